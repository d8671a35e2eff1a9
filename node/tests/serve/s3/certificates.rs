//! A trusted certificate works, whoever has signed it. Its name, dates and key are verified.

use super::*;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ALL_VERSIONS, ServerConfig, SupportedProtocolVersion};

/// A certificate like that of `openssl req -x509`.
fn authority(name: &str, [from, to]: [i32; 2]) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(to, 1, 1));
    params
}

fn serve(
    shown: &Certificate,
    key: &KeyPair,
    version: &'static SupportedProtocolVersion,
) -> Service {
    let provider = slotcask_net::tls::provider();
    let key = provider.key_provider.load_private_key(key.serialize_der().try_into().unwrap());
    let identity =
        SingleCertAndKey::from(CertifiedKey::new(vec![shown.der().clone()], key.unwrap()));
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[version]);
    let config = builder.unwrap().with_no_client_auth().with_cert_resolver(Arc::new(identity));
    Service::start(Some(Arc::new(config)), |head, _, out| out.write_all(usual(head).as_bytes()))
}

#[test]
fn a_trusted_certificate_needs_its_name_dates_and_key() {
    let (host, now) = ("127.0.0.1", [2000, 2999]);
    let [key, other] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let [own, misnamed, expired, early] =
        [(host, now), ("127.0.0.2", now), (host, [2000, 2001]), (host, [2998, 2999])]
            .map(|(name, years)| authority(name, years).self_signed(&key).unwrap());
    let twin = authority(host, now).self_signed(&other).unwrap();
    let leaf = CertificateParams::new([host.to_owned()]).unwrap();
    let signed = leaf.signed_by(&other, &Issuer::new(authority(host, now), &key)).unwrap();
    let cases = [
        (&own, &key, &own, None),
        (&signed, &other, &own, None),
        (&signed, &other, &twin, Some("BadSignature")),
        (&own, &other, &own, Some("BadSignature")),
        (&twin, &other, &own, Some("UnknownIssuer")),
        (&misnamed, &key, &misnamed, Some("not valid for name")),
        (&expired, &key, &expired, Some("expired")),
        (&early, &key, &early, Some("not valid yet")),
    ];
    side_by_side(cases, |(shown, key, trusted, fault)| {
        let place = Place::new();
        let file =
            place.file("trusted", &format!("\u{feff}{}", trusted.pem().replace('\n', "\r\n")));
        for version in ALL_VERSIONS {
            let service = serve(shown, key, version);
            let listed =
                LIST(&*service.open(&[("AWS_CA_BUNDLE", &format!("'{file}'\n"))]).unwrap());
            let error = listed.err().map(|error| error.to_string());
            assert_eq!(error.is_some(), fault.is_some(), "{fault:?}: {error:?}");
            if let Some((error, fault)) = error.zip(fault) {
                assert!(error.contains(fault) && error.contains("AWS_CA_BUNDLE"), "{error}");
            }
        }
    });
    let (place, service) = (Place::new(), serve(&own, &key, ALL_VERSIONS[0]));
    let mut command = service.command(&["archive", "list", URL]);
    let output = command.env("SSL_CERT_FILE", place.file("own", &own.pem())).output().unwrap();
    assert!(!service.seen().is_empty(), "{output:?}");
}
