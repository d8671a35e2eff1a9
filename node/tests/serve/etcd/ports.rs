//! Conflicting options, TLS, the HTTP endpoints, and server shutdown.

use super::*;
use crate::certificates::{Authority, Files};
use crate::common::{run, wait_for};
use std::io::{Read, Write};

#[test]
fn unsafe_and_contradicting_options_are_refused_by_name() {
    let (place, taken) = (Place::new(), address());
    // The port is already in use, so none of these servers ever listens.
    let _taken = TcpListener::bind(&taken).unwrap();
    let open = taken.replace("127.0.0.1", "0.0.0.0");
    let files = Files::new(&place);
    let tls = ["--etcd-cert-file", &files.certificate, "--etcd-key-file", &files.key];
    let cases: [(&[&str], &[&str], &str); 7] = [
        (&["--etcd", &open], &[], "--etcd-no-auth"),
        (&["--etcd", &open], &tls, "--etcd-trusted-ca-file"),
        (&["--etcd", &open], &["--etcd-no-auth"], "without authentication"),
        (&["--etcd", &taken], &["--replicate", &taken], "--etcd excludes"),
        (&["--etcd", &taken], &["--leader-addr", &taken], "--etcd excludes"),
        (&["--etcd", &taken], &tls[..2], "--etcd-key-file"),
        (&["--listen", &taken], &tls, "needs --etcd"),
    ];
    for (port, options, expected) in cases {
        let output = slotcask(&["serve", &place.db(), "--wait", "0"])
            .args(port)
            .args(options)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && text.contains(expected), "{options:?}: {text}");
    }
}

#[test]
fn only_clients_with_a_certificate_of_the_authority_are_served() {
    let (place, files) = Files::in_new_place();
    let Files { ca, certificate, key, .. } = &files;
    let options =
        ["--etcd-cert-file", certificate, "--etcd-key-file", key, "--etcd-trusted-ca-file", ca];
    let servers = Servers::start(1, &options);
    let (address, dir) = (&servers.addresses[0], place.db());
    wait_for("the port", || std::net::TcpStream::connect(address).ok());
    let import =
        |options: &[&str], code| run(&[&["etcd", "import", address, &dir], options].concat(), code);
    let stranger = Authority::new().sign();
    let stranger =
        [place.file("other.pem", &stranger.certificate), place.file("other.key", &stranger.key)];
    import(&[], 6);
    import(&["--ca-cert", ca], 6);
    import(&["--ca-cert", ca, "--cert", &stranger[0], "--key", &stranger[1]], 6);
    import(&["--ca-cert", ca, "--cert", certificate, "--key", key], 0);
}

#[tokio::test]
async fn pages_answer_and_a_signal_ends_streams() {
    let mut servers = Servers::start(1, &[]);
    let client = servers.client(0).await;
    put(&client, "key", "value", 0).await;
    let pages = [
        ("/health", r#"{"health":"true","reason":""}"#),
        ("/version", r#""etcdserver":"3.5."#),
        ("/metrics", "\netcd_debugging_mvcc_current_revision 2\n"),
        ("/v3/kv/range", "405 Method Not Allowed"),
    ];
    for (path, expected) in pages {
        let (mut stream, mut text) =
            (std::net::TcpStream::connect(&servers.addresses[0]).unwrap(), String::new());
        write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
            .unwrap();
        stream.read_to_string(&mut text).unwrap();
        assert!(text.contains(expected), "{path}: {text}");
    }
    let mut redis = crate::common::Client::to(servers.redis[0].parse().unwrap());
    let follow = format!("REPLICAOF {}", servers.members[0].replace(':', " "));
    assert!(redis.ask(&follow).contains("--etcd follows no leader"));
    let mut watch = Watch::open(&client, WatchCreateRequest::default()).await.unwrap();
    assert!(watch.next().await.created);
    let Process(child) = servers.running[0].as_mut().unwrap();
    assert!(Command::new("kill").arg(child.id().to_string()).status().unwrap().success());
    assert_eq!(
        watch.responses.message().await.unwrap_err().message(),
        "etcdserver: server stopped"
    );
    assert!(until("the end", async || child.try_wait().unwrap()).await.success());
}
