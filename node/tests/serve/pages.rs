//! HTTP pages for health checks and Prometheus.

use crate::common::{Place, Server, assert_begins, assert_has, serve, wait_for, wait_until};
use crate::replicated::{await_answer, lead_with_a};
use std::io::{BufRead, Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

pub fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

/// Reads the address of the pages from the second line of output.
pub fn pages_of(server: &mut Server) -> String {
    let mut line = String::new();
    server.output.read_line(&mut line).unwrap();
    let address = line.trim().strip_prefix("metrics on http://").unwrap();
    address.strip_suffix("/metrics").unwrap().to_owned()
}

/// Value of a metric. `name` includes its labels.
fn sample(address: &str, name: &str) -> Option<f64> {
    let metrics = get(address, "/metrics");
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.map(|value| value.parse().unwrap())
}

#[test]
fn health_and_metrics() {
    let mut server = Server::fresh(&["--metrics", "127.0.0.1:0"]);
    let address = &pages_of(&mut server);
    let mut client = server.client();
    client.ask("SET a 1");
    client.ask("GET a");
    assert!(get(address, "/healthz").starts_with("HTTP/1.1 200 OK\r\n"));
    assert!(get(address, "/readyz").ends_with("\r\n\r\nready\n"));
    assert!(get(address, "/other").starts_with("HTTP/1.1 404 "));
    let metrics = get(address, "/metrics");
    assert_has(
        &metrics,
        &[
            "\nslotcask_server_commands_total 2\n",
            "\nslotcask_server_hits_total 1\n",
            "\nslotcask_server_clients 1\n",
            "\nslotcask_server_keys 1\n",
            "\nslotcask_flush_seconds_count ",
            "\nslotcask_server_command_seconds_count{class=\"read\"} 1\n",
            "\nslotcask_server_command_seconds_count{class=\"write\"} 1\n",
            "\nslotcask_server_refused_writes_total{reason=\"disk_full\"} 0\n",
            "\nslotcask_disk_free_bytes ",
        ],
    );
}

#[test]
fn the_pages_are_ready_before_the_server_announces_itself() {
    // A full socket as standard output holds the server at its announcement.
    let (mut output, _unread) = UnixStream::pair().unwrap();
    output.set_nonblocking(true).unwrap();
    while output.write(&[0; 4096]).is_ok() {}
    output.set_nonblocking(false).unwrap();
    let (place, address) = (Place::new(), &crate::addresses::free_address().to_string());
    let mut command = serve(&place.db(), &["--metrics", address]);
    let mut server = command.stdout(OwnedFd::from(output)).spawn().unwrap();
    wait_for("the pages", || TcpStream::connect(address).ok());
    wait_until("readiness", || get(address, "/readyz").ends_with("\nready\n"));
    let keys = sample(address, "slotcask_server_keys");
    server.kill().unwrap();
    server.wait().unwrap();
    assert_eq!(keys, Some(0.0));
}

/// Checks the same rules as `promtool check metrics`.
#[test]
fn every_sample_has_a_type_and_a_help_text() {
    let place = Place::new();
    let pages = ["--metrics", "127.0.0.1:0", "--backups", &place.at("backups")];
    let (_leader, replicate) = lead_with_a(&place.at("leader"));
    let mut follower =
        Server::start(&place.at("copy"), &[&pages[..], &["--leader-addr", &replicate]].concat());
    let address = pages_of(&mut follower);
    await_answer(follower.address, "GET a", "'1'");
    let metrics = get(&address, "/metrics");
    let (_, metrics) = metrics.split_once("\r\n\r\n").unwrap();
    let (mut helped, mut typed) = (String::new(), String::new());
    let mut count = 0;
    for line in metrics.lines().filter(|line| !line.is_empty()) {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, text) = rest.split_once(' ').expect("a text");
            assert!(text.ends_with('.'), "{line}");
            name.clone_into(&mut helped);
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            rest.split(' ').next().unwrap().clone_into(&mut typed);
        } else {
            assert!(line.starts_with(&helped) && helped == typed, "{line} follows {helped}");
            count += 1;
        }
    }
    assert!(count > 100, "{metrics}");
}

/// A counter must never decrease, nor stall until its source catches up with an old value. Both would make `rate()`
/// wrong.
#[test]
fn counters_go_on_after_a_promotion() {
    let place = Place::new();
    let (leader, replicate) = lead_with_a(&place.at("leader"));
    let options = ["--metrics", "127.0.0.1:0", "--leader-addr", &replicate];
    let mut follower = Server::start(&place.at("copy"), &options);
    let address = pages_of(&mut follower);
    await_answer(follower.address, "GET a", "'1'");
    let mut client = follower.client();
    for _ in 0..50 {
        client.ask("GET a");
    }
    drop(client);
    let hits = || sample(&address, "slotcask_server_hits_total").unwrap();
    let before = hits();
    assert!(before >= 50.0, "{before}");
    drop(leader);
    assert_eq!(follower.client().ask("REPLICAOF NO ONE"), "OK");
    wait_for("the promotion", || {
        let mut client = crate::common::Client::over(TcpStream::connect(follower.address).ok()?);
        (client.ask_or_end("SET b 2") == "OK").then_some(())
    });
    assert_eq!(follower.client().ask("GET b"), "'2'");
    assert_eq!(hits(), before + 1.0);
}

#[test]
fn writes_that_are_refused_for_want_of_space_show() {
    let place = Place::new();
    let options = ["--metrics", "127.0.0.1:0", "--listen", "127.0.0.1:0"];
    // A shell counts blocks of 512 bytes: the maximum file size is 512 KiB.
    let limited = "ulimit -f 1024; exec \"$0\" \"$@\"";
    let mut command = Command::new("sh");
    command.args(["-c", limited, env!("CARGO_BIN_EXE_slotcask"), "serve", &place.db()]);
    // Discard the error output, because the limit would also apply if it goes to a file.
    command.stderr(std::process::Stdio::null());
    let mut server = Server::of(command.args(options));
    let address = pages_of(&mut server);
    let value = "x".repeat(1 << 20);
    assert_begins(&server.client().ask(&format!("SET a {value}")), "-MISCONF ");
    let ready = get(&address, "/readyz");
    assert!(ready.starts_with("HTTP/1.1 503 ") && ready.contains("writes are refused"), "{ready}");
    let full = "slotcask_server_refused_writes_total{reason=\"disk_full\"}";
    assert_eq!(sample(&address, full), Some(1.0));
}

/// The server notifies systemd of its start and its end (`Type=notify`).
#[test]
fn the_service_manager_is_told() {
    let place = Place::new();
    let path = place.path("notify");
    let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(crate::common::PATIENCE)).unwrap();
    let mut server = Server::of(serve(&place.db(), &[]).env("NOTIFY_SOCKET", &path));
    let next = || {
        let mut bytes = [0; 64];
        let len = socket.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..len]).trim().to_owned()
    };
    assert_eq!(next(), "READY=1");
    server.signal("TERM");
    assert_eq!(next(), "STOPPING=1");
    assert_eq!(server.ended().code(), Some(0));
}
