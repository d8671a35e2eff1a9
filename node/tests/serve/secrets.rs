//! Authentication of clients and followers. The secret never appears in any output.

use crate::common::{Client, Place, Server, refusal, serve, slotcask, stderr_of};
use std::io::Read;
use std::process::Stdio;

const SECRET: &str = "correct-horse";

#[test]
fn commands_need_the_secret() {
    let place = Place::new();
    let file = place.file("secret", &format!("{SECRET}\n"));
    let mut command = serve(&place.db(), &["--secret-file", &file]);
    let mut server = Server::of(command.env("RUST_LOG", "trace").stderr(Stdio::piped()));
    let mut client = server.client();
    assert_eq!(client.ask("GET a"), "-NOAUTH Authentication required.");
    assert_eq!(client.ask("nonsense"), "-NOAUTH Authentication required.");
    assert!(client.ask("HELLO 3").starts_with("-NOAUTH HELLO must be called"));
    assert!(client.ask("AUTH wrong").starts_with("-WRONGPASS "));
    assert!(client.ask(&format!("AUTH other {SECRET}")).starts_with("-WRONGPASS "));
    assert!(client.ask(&format!("AUTH {SECRET}x")).starts_with("-WRONGPASS "));
    assert_eq!(client.ask("GET a"), "-NOAUTH Authentication required.");
    assert_eq!(client.ask(&format!("AUTH {SECRET}")), "OK");
    assert_eq!(client.ask("GET a"), "nil");
    assert!(server.client().ask(&format!("HELLO 3 AUTH default {SECRET}")).starts_with('{'));

    for command in ["CONFIG GET *", "CLIENT LIST", "INFO", "COMMAND DOCS", "CONFIG GET requirepass"]
    {
        assert!(!client.ask(command).contains(SECRET), "{command}");
    }
    client.ask("SHUTDOWN NOSAVE x");
    client.send("SHUTDOWN");
    assert!(client.receive().is_none());
    assert_eq!(server.ended().code(), Some(0));
    let mut log = String::new();
    server.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
    assert!(!log.contains(SECRET), "{log}");
}

#[test]
fn the_slow_log_hides_secrets() {
    let (_server, mut client) = Server::with_client(&[]);
    assert_eq!(client.ask("CONFIG SET slowlog-log-slower-than 0"), "OK");
    for command in [
        "CONFIG SET requirepass X",
        "config set maxmemory 0 MASTERAUTH X",
        "CONFIG SET tls-key-file-pass X odd",
        "AUTH default X",
        "HELLO 2 AUTH default X",
        "MULTI",
        "CONFIG SET requirepass X",
        "EXEC",
    ] {
        client.ask(&command.replace(" X", &format!(" {SECRET}")));
    }
    let log = client.ask("SLOWLOG GET -1");
    assert!(log.contains("'0' 'MASTERAUTH' '(redacted)'") && !log.contains(SECRET), "{log}");
}

#[test]
fn an_error_in_the_options_does_not_repeat_a_secret() {
    let place = Place::new();
    for line in ["requirepass ", "requirepass = ", "secret = "] {
        let file = place.file("options", &format!("# Options\n{line}{SECRET}\n"));
        let error = stderr_of(&mut serve(&place.db(), &["--config", &file]));
        assert!(error.contains("the file is TOML") && !error.contains(SECRET), "{error}");
    }
}

#[test]
fn strangers_cost_little() {
    let place = Place::new();
    let mut command = serve(&place.db(), &[]);
    let server = Server::of(command.env("SLOTCASK_SECRET", SECRET));
    for (sent, answer) in [
        ("*11\r\n", "-ERR Protocol error: unauthenticated multibulk length"),
        ("*2\r\n$4\r\nAUTH\r\n$20000\r\n", "-ERR Protocol error: unauthenticated bulk length"),
    ] {
        let mut client = server.client();
        client.raw(sent.as_bytes());
        assert_eq!(client.text(), answer);
        assert!(client.receive().is_none());
    }
    assert_eq!(Client::to(server.address).ask(&format!("AUTH {SECRET}")), "OK");
}

#[test]
fn other_machines_need_a_secret() {
    let place = Place::new();
    let text = refusal(&mut slotcask(&["serve", &place.db(), "--listen", "0.0.0.0:0"]), 2);
    assert!(text.contains("--secret-file FILE or SLOTCASK_SECRET"), "{text}");
    assert!(!place.path("db").exists(), "nothing was created");
}
