//! Commands that talk to a server with TLS.

use crate::certificates::{Authority, Files};
use crate::common::{Server, json, run, slotcask};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

#[test]
fn status_and_watch() {
    let (place, files) = Files::in_new_place();
    let client = files.authority.sign();
    let cert = place.file("client.pem", &client.certificate);
    let key = place.file("client-key.pem", &client.key);
    let ca = ["--tls-ca-cert-file", &files.ca];
    let server = Server::start(&place.db(), &[&files.only()[..], &ca].concat());
    let address = server.address.to_string();
    let tls = ["--tls", "--ca-cert", &files.ca, "--cert", &cert, "--key", &key];
    let status = json(&[&["status", &address], &tls[..]].concat(), 0);
    assert_eq!(status["role"], "leader", "{status}");

    let mut watch = slotcask(&["watch", &address, "keys", "--from", "oldest", "--count", "1"]);
    let mut watch = watch.args(tls).stdout(Stdio::piped()).spawn().unwrap();
    let writer = crate::certificates::Secure::to(server.address, &files.authority, Some(&client));
    assert_eq!(writer.unwrap().ask("SET a 1"), "OK");
    let mut line = String::new();
    BufReader::new(watch.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert_eq!(line, "put\ta\t1\n");
    assert!(watch.wait().unwrap().success());
}

#[test]
fn what_prevents_a_connection() {
    let (place, files) = Files::in_new_place();
    let foreign = place.file("foreign.pem", &Authority::new().pem());
    let plain = Server::start(&place.db(), &[]);
    let other = place.at("other");
    let ca = ["--tls-ca-cert-file", &files.ca];
    let server = Server::start(&other, &[&files.only()[..], &ca].concat());
    let (plain, server) = (plain.address.to_string(), server.address.to_string());
    for (address, options, help) in [
        (&plain, &["--tls", "--ca-cert", &files.ca][..], "that port does not use TLS"),
        (&server, &["--ca-cert", &foreign], "names the authority that signed the server's"),
        (&server, &["--tls"], "names the authority that signed the server's"),
        (&server, &["--ca-cert", &files.ca], "give --cert FILE and --key FILE"),
        (&server, &["--ca-cert", &files.ca, "--cert", &files.certificate], "both --cert FILE and"),
        (&server, &[], "give --tls, and --ca-cert FILE"),
    ] {
        let output = slotcask(&["status", address]).args(options).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && error.contains(help), "{options:?}: {error}");
    }
    run(&["status", &plain], 0);
}
