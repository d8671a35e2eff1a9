//! Certificates that OpenSSL and Go accept work on both ports, and in our own clients. Others get their cause.

use crate::certificates::{Authority, Files, Secure};
use crate::common::{Place, Server, serve, slotcask, wait_for};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod,
    KeyPair, RevokedCertParams, date_time_ymd,
};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// A file that `openssl/make.sh` has made.
fn made(name: &str) -> String {
    format!("{}/tests/serve/openssl/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// A server with TLS on the ports for Redis and for etcd.
struct Ports {
    server: Server,
    etcd: String,
    place: Place,
}

impl Ports {
    /// `own` has the certificate and the key.
    fn open(own: &str, ca: &str, more: &[&str]) -> Self {
        let place = Place::new();
        let mut command =
            serve(&place.db(), &["--listen", "none", "--tls-listen", "0", "--etcd", "0"]);
        for option in ["--tls-cert-file", "--tls-key-file", "--etcd-cert-file", "--etcd-key-file"] {
            command.args([option, own]);
        }
        command.args(["--tls-ca-cert-file", ca, "--etcd-trusted-ca-file", ca]).args(more);
        let mut server = Server::of(command.stderr(Stdio::piped()));
        let mut lines = (&mut server.output).lines().map(Result::unwrap);
        let etcd =
            lines.find_map(|it| Some(it.strip_prefix("etcd's API on ")?.to_owned())).unwrap();
        Self { server, etcd, place }
    }

    /// Connects to both ports, which must agree. Returns the error of the first client.
    fn connect(&self, own: &str, ca: &str) -> Result<(), String> {
        let (redis, copy) = (self.server.address.to_string(), self.place.path("copy"));
        let clients =
            [&["status", &redis][..], &["etcd", "import", &self.etcd, copy.to_str().unwrap()]];
        let [redis, etcd] = clients.map(|verb| {
            slotcask(verb).args(["--ca-cert", ca, "--cert", own, "--key", own]).output().unwrap()
        });
        drop(std::fs::remove_dir_all(copy));
        assert_eq!(redis.status.success(), etcd.status.success(), "{own}: {redis:?}, {etcd:?}");
        redis.status.success().then_some(()).ok_or(String::from_utf8(redis.stderr).unwrap())
    }

    fn logs(&mut self, text: &str) {
        let log = BufReader::new(self.server.child.stderr.as_mut().unwrap());
        assert!(log.lines().any(|line| line.unwrap().contains(text)));
    }
}

#[test]
fn certificates_that_openssl_accepts() {
    for (own, ca) in [
        ("ca.pem", "ca.pem"),
        ("marked.pem", "ca.pem"),
        ("p521.pem", "ca.pem"),
        ("below-p521.pem", "ca-p521.pem"),
        ("sha512.pem", "ca.pem"),
        ("bare-key.pem", "ca.pem"),
        ("sha512.pem", "sha512.pem"),
    ] {
        let (own, ca) = (made(own), made(ca));
        assert_eq!(Ports::open(&own, &ca, &[]).connect(&own, &ca), Ok(()), "{own}");
    }
}

#[test]
fn version_1_needs_a_true_signature_and_has_no_name() {
    let (ca, old) = (made("ca.pem"), made("version1.pem"));
    let mut ports = Ports::open(&made("marked.pem"), &ca, &[]);
    assert_eq!(ports.connect(&old, &ca), Ok(()));
    for forged in ["version1-forged.pem", "namesake.pem"] {
        assert!(ports.connect(&made(forged), &ca).is_err(), "{forged}");
    }
    ports.logs("another authority of the same name");
    let error = Ports::open(&old, &ca, &[]).connect(&old, &ca).unwrap_err();
    assert!(error.contains("-extfile FILE, with subjectAltName="), "{error}");
}

#[test]
fn an_unsupported_signature_gets_its_cause_and_a_command() {
    let (ca, weak) = (made("ca.pem"), made("sha1.pem"));
    let error = Ports::open(&weak, &ca, &[]).connect(&ca, &ca).unwrap_err();
    assert!(error.contains("such as SHA-1") && error.contains("x509 -req -sha256"), "{error}");
}

#[test]
fn a_listed_certificate_still_needs_its_dates_and_its_purpose() {
    let (place, authority, own) = (Place::new(), Authority::new(), made("ca.pem"));
    let identities = [
        authority.sign(),
        authority.sign_with(|it| it.not_after = date_time_ymd(2021, 1, 1)),
        authority
            .sign_with(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
        authority.sign(),
    ];
    let listed: String = identities[..3].iter().map(|it| it.certificate.as_str()).collect();
    let ports = Ports::open(&own, &place.file("listed.pem", &listed), &[]);
    let accepted = identities.map(|it| {
        ports.connect(&place.file("client.pem", &(it.certificate + &it.key)), &own).is_ok()
    });
    assert_eq!(accepted, [true, false, false, false]);
}

#[test]
fn a_new_revocation_list_applies_without_a_signal() {
    let (place, ca, client) = (Place::new(), made("ca.pem"), made("version1.pem"));
    let list = |name| place.file("list.crl", &std::fs::read_to_string(made(name)).unwrap());
    let file = list("none-revoked.crl");
    let mut ports = Ports::open(&ca, &ca, &["--tls-crl-file", &file, "--etcd-crl-file", &file]);
    assert_eq!(ports.connect(&client, &ca), Ok(()));
    list("version1-revoked.crl");
    let log = BufReader::new(ports.server.child.stderr.as_mut().unwrap()).lines();
    assert_eq!(log.filter(|it| it.as_ref().unwrap().contains("were reloaded")).take(2).count(), 2);
    assert!(ports.connect(&client, &ca).unwrap_err().contains("is revoked"));
    assert_eq!(ports.connect(&made("marked.pem"), &ca), Ok(()));
}

/// Parameters of an authority with this serial number and these attributes.
fn authority(serial: u64, name: &[(DnType, DnValue)]) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.serial_number = Some(serial.into());
    parameters.distinguished_name = DistinguishedName::new();
    for (kind, value) in name {
        parameters.distinguished_name.push(kind.clone(), value.clone());
    }
    parameters
}

/// A revocation list with one serial number, from an authority with this name.
fn list_of(name: &[(DnType, DnValue)], serial: u64) -> String {
    let time = date_time_ymd(2020, 1, 1);
    let list = CertificateRevocationListParams {
        this_update: time,
        next_update: date_time_ymd(2120, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: time,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let issuer = Issuer::new(authority(1, name), KeyPair::generate().unwrap());
    list.signed_by(&issuer).unwrap().pem().unwrap()
}

/// Returns for each pair of issuer and serial number whether the server accepts such a client.
fn accepted<const N: usize>(
    [authorities, lists]: [&str; 2],
    clients: [(&Issuer<'_, KeyPair>, u64); N],
) -> [bool; N] {
    let (place, own) = (Place::new(), made("ca.pem"));
    let (ca, lists) = (place.file("ca.pem", authorities), place.file("lists.crl", lists));
    let ports = Ports::open(&own, &ca, &["--tls-crl-file", &lists, "--etcd-crl-file", &lists]);
    clients.map(|(issuer, serial)| {
        let (mut parameters, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        parameters.serial_number = Some(serial.into());
        let client = parameters.signed_by(&key, issuer).unwrap().pem() + &key.serialize_pem();
        ports.connect(&place.file("client.pem", &client), &own).is_ok()
    })
}

#[test]
fn a_revocation_list_applies_however_it_encodes_its_issuer() {
    let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
    let name = [
        (DnType::CommonName, "Our CA".into()),
        (DnType::OrganizationName, "We".into()),
        (email, "ca@example.org".into()),
    ];
    let root = CertifiedIssuer::self_signed(authority(1, &name), KeyPair::generate().unwrap());
    let printable = |text: &str| DnValue::PrintableString(text.try_into().unwrap());
    let as_in_go =
        [(DnType::OrganizationName, printable("We")), (DnType::CommonName, printable("Our CA"))];
    let lists = list_of(&as_in_go, 1) + &list_of(&[(DnType::CommonName, "Other CA".into())], 2);
    let root = root.unwrap();
    assert_eq!(accepted([&root.pem(), &lists], [(&root, 1), (&root, 2)]), [false, true]);
}

#[test]
fn a_revoked_authority_is_not_trusted_even_if_it_is_listed() {
    let (name, key) =
        (|it: &str| [(DnType::CommonName, it.into())], || KeyPair::generate().unwrap());
    let root = CertifiedIssuer::self_signed(authority(1, &name("root")), key()).unwrap();
    let [revoked, valid] = [(2, "revoked"), (3, "valid")].map(|(serial, it)| {
        CertifiedIssuer::signed_by(authority(serial, &name(it)), key(), &root).unwrap()
    });
    let files = [root.pem() + &revoked.pem() + &valid.pem(), list_of(&name("root"), 2)];
    assert_eq!(accepted([&files[0], &files[1]], [(&revoked, 9), (&valid, 9)]), [false, true]);
}

#[test]
fn a_listed_client_cannot_sign_other_certificates() {
    let key = || KeyPair::generate().unwrap();
    let named = |name: &str, is_ca| {
        let mut parameters = authority(1, &[(DnType::CommonName, name.into())]);
        parameters.is_ca = is_ca;
        parameters
    };
    let root = CertifiedIssuer::self_signed(named("unmarked root", IsCa::NoCa), key()).unwrap();
    let ann = CertifiedIssuer::self_signed(named("ann", IsCa::ExplicitNoCa), key()).unwrap();
    let bob = CertifiedIssuer::signed_by(named("bob", IsCa::NoCa), key(), &root).unwrap();
    let (place, own) = (Place::new(), made("ca.pem"));
    let listed = place.file("listed.pem", &(root.pem() + &ann.pem() + &bob.pem()));
    let ports = Ports::open(&own, &listed, &[]);
    let accepted = [&root, &ann, &bob].map(|issuer| {
        let key = key();
        let client = named("eve", IsCa::NoCa).signed_by(&key, issuer).unwrap().pem();
        ports.connect(&place.file("client.pem", &(client + &key.serialize_pem())), &own).is_ok()
    });
    assert_eq!(accepted, [true, false, false]);
}

#[test]
fn a_listed_authority_needs_its_dates() {
    let keys = [(); 3].map(|()| KeyPair::generate().unwrap());
    let dated = |at: usize, from, to| {
        let mut parameters = authority(1, &[(DnType::CommonName, at.to_string().into())]);
        parameters.not_before = date_time_ymd(from, 1, 1);
        parameters.not_after = date_time_ymd(to, 1, 1);
        let key = KeyPair::from_pem(&keys[at].serialize_pem()).unwrap();
        CertifiedIssuer::self_signed(parameters, key).unwrap()
    };
    let (expired, early) = (dated(0, 2001, 2002), dated(1, 3000, 3001));
    let (old, renewed) = (dated(2, 2001, 2002), dated(2, 2002, 3000));
    let listed = [&expired, &early, &old, &renewed].map(|it| it.pem()).concat();
    let list = list_of(&[(DnType::CommonName, "other".into())], 2);
    let clients = [(&*expired, 9), (&*early, 9), (&*old, 9)];
    assert_eq!(accepted([&listed, &list], clients), [false, false, true]);
}

#[test]
fn a_renewed_certificate_is_used_without_a_signal() {
    let (place, files) = Files::in_new_place();
    let server = Server::start(&place.db(), &files.only());
    let authority = Authority::new();
    let renewed = authority.sign();
    place.file("cert.pem", &renewed.certificate);
    place.file("key.pem", &renewed.key);
    wait_for("the new certificate", || Secure::to(server.address, &authority, None).ok());
}
