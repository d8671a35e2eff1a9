//! Certificates and keys: bad files at the start, and new ones while the server runs.

use crate::certificates::{Authority, Files};
use crate::common::{Server, assert_fails, serve, slotcask, stderr_of, wait_until};
use rcgen::date_time_ymd;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

#[test]
fn what_is_wrong_with_the_options() {
    let (place, files) = Files::in_new_place();
    let other = place.file("other.pem", &Authority::new().sign().key);
    let (cert, key) = (files.certificate.as_str(), files.key.as_str());
    let listen = ["--tls-listen", "0"];
    for (options, what, help) in [
        (&listen[..], "--tls-listen needs a certificate", "--tls-cert-file FILE and"),
        (&["--tls-cert-file", cert], "--tls-cert-file needs --tls-listen", "--tls-listen ADDRESS"),
        (&["--listen", "none"], "no client could connect", "--tls-listen ADDRESS"),
        (
            &["--tls-listen", "0", "--tls-cert-file", cert, "--tls-key-file", &other],
            "other.pem is not the key of --tls-cert-file",
            "made with the certificate",
        ),
        (
            &["--tls-listen", "0", "--tls-cert-file", key, "--tls-key-file", key],
            "has no complete certificate",
            "each names its file",
        ),
        (
            &["--tls-listen", "0", "--tls-cert-file", "none.pem", "--tls-key-file", key],
            "--tls-cert-file none.pem: No such file",
            "name a file",
        ),
        (
            &[&files.options()[..], &["--tls-auth-clients", "yes"]].concat(),
            "--tls-auth-clients needs the authority",
            "--tls-ca-cert-file FILE",
        ),
        (
            &[&files.options()[2..], &["--tls-listen", "0.0.0.0:0"]].concat(),
            "can be reached from other machines, and there is no secret",
            "--secret-file FILE",
        ),
    ] {
        assert_fails(&mut serve(&place.db(), options), 2, &[what, help]);
    }
    assert!(!place.path("db").exists(), "nothing was created");
    let same = ["serve", &place.db(), "--listen", "127.0.0.1:1", "--tls-listen", "1"];
    let error = stderr_of(slotcask(&same).args(&files.options()[2..]));
    assert!(error.contains("--listen and --tls-listen have the same address"), "{error}");
}

#[test]
fn a_hangup_reads_the_files_again() {
    let (place, files) = Files::in_new_place();
    let mut command = serve(&place.db(), &files.only());
    let mut server = Server::of(command.stderr(Stdio::piped()));
    let mut log = BufReader::new(server.child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let mut old = files.client(server.address);
    let before = old.certificate();

    // The certificate was replaced, but its key was not yet.
    let renewed = files.authority.sign();
    place.file("cert.pem", &renewed.certificate);
    server.signal("HUP");
    let line = log.find(|line| line.contains("ERROR")).unwrap();
    assert!(line.contains("is not the key of") && line.contains("stays in use"), "{line}");
    assert_eq!(files.client(server.address).certificate(), before);

    place.file("key.pem", &renewed.key);
    server.signal("HUP");
    wait_until("the new certificate", || files.client(server.address).certificate() != before);
    assert_eq!(old.ask("PING"), "PONG");
}

#[test]
fn an_expired_certificate_is_used_with_a_warning() {
    let (place, files) = Files::in_new_place();
    let expired = files.authority.sign_with(|parameters| {
        parameters.not_before = date_time_ymd(2020, 1, 1);
        parameters.not_after = date_time_ymd(2021, 1, 1);
    });
    place.file("cert.pem", &expired.certificate);
    place.file("key.pem", &expired.key);
    let mut command = serve(&place.db(), &files.only());
    let mut server = Server::of(command.stderr(Stdio::piped()));
    let log = BufReader::new(server.child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let warning = log.take(1).next().unwrap();
    assert!(warning.contains("WARN") && warning.contains("expired on 2021-01-01"), "{warning}");
}
