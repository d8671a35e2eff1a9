//! Runs the web example on a store with the data of its first version, and then on a cluster made from that store.

#[allow(dead_code)]
#[path = "../../examples/web/main.rs"]
mod example;

use slotcask_io::{Clock, SystemClock};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);

/// Returns the status and the body.
fn ask(address: SocketAddr, method: &str, email: &str, body: &str) -> String {
    let (mut stream, mut answer, len) =
        (TcpStream::connect(address).unwrap(), String::new(), body.len());
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!(
        "{method} /users/{email} HTTP/1.1\r\nhost: test\r\nconnection: close\r\ncontent-length: {len}"
    );
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    stream.read_to_string(&mut answer).unwrap();
    format!("{} {}", &answer[9..12], answer.split_once("\r\n\r\n").unwrap().1.trim_end())
}

#[test]
fn the_service_runs_on_a_store_and_on_a_cluster() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), SystemClock::new());
    let path = dir.path().join("data").to_str().unwrap().to_owned();
    let store = slotcask::Options::new().log_size(16 << 20).open(&path).unwrap();
    store
        .map::<u64, String>("addresses")
        .unwrap()
        .put(&1, "ann@example.org")
        .and(store.close())
        .unwrap();
    for (id, flags) in [(2, &[][..]), (3, &["--cluster".to_owned()])] {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let (address, arguments) =
            (listener.local_addr().unwrap(), [std::slice::from_ref(&path), flags].concat());
        runtime.spawn(async { example::run(arguments, listener).await.unwrap() });
        assert_eq!(ask(address, "GET", "Ann@example.org", ""), "200 1: ann, welcomed: true");
        assert_eq!(ask(address, "POST", "ANN@example.org", "Anna"), "409 user 1 has this address");
        let email = format!("{id}@example.org");
        assert_eq!(ask(address, "GET", &email, ""), "404 no user has this address");
        assert_eq!(ask(address, "POST", &email, "Bob"), format!("201 {id}"));
        while ask(address, "GET", &email, "") != format!("200 {id}: Bob, welcomed: true") {
            assert!(clock.monotonic() < PATIENCE, "the worker does not do the job");
        }
        drop(runtime);
        if flags.is_empty() {
            // A thread of the store may still hold it for a moment.
            slotcask::Options::new().lock_timeout(PATIENCE).open(&path).unwrap();
        }
    }
}
