//! Clients that send invalid, oversized or slow requests, or do not read answers. Each gets an error, and other clients
//! are not affected.

use crate::common::{Client, Server, encode, wait_for, wait_until};
use std::io::Write;

#[test]
fn what_cannot_be_understood_ends_the_connection_with_its_name() {
    let (server, mut other) =
        Server::with_client(&["--request-max", "1M", "--arguments-max", "1000"]);
    for (sent, answer) in [
        (
            "*1\r\n$4294967296\r\n",
            "invalid bulk length: a command has at most 1048576 bytes (--request-max)",
        ),
        (
            "*2\r\n$3\r\nGET\r\n$1048577\r\n",
            "invalid bulk length: a command has at most 1048576 bytes (--request-max)",
        ),
        (
            "*1001\r\n",
            "invalid multibulk length: a command has at most 1000 arguments (--arguments-max)",
        ),
        ("*2\r\n*1\r\n", "expected '$', got '*'"),
        (
            "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
            "this is not an HTTP server; it speaks the Redis protocol",
        ),
        ("SET \"a\r\n", "unbalanced quotes in request"),
    ] {
        let mut client = server.client();
        client.raw(sent.as_bytes());
        assert_eq!(client.text(), format!("-ERR Protocol error: {answer}"));
        assert!(client.receive().is_none(), "{sent:?}");
        assert_eq!(other.ask("PING"), "PONG");
    }
    // The arguments are short enough, but the command is too long.
    let mut client = server.client();
    client.raw(&encode(&[b"MSET", b"a", &[b'x'; 600 << 10], b"b", &[b'x'; 600 << 10]]));
    assert!(client.text().contains("at most 1048576 bytes (--request-max)"));
    // A value that the table refuses fails only its command, not the connection.
    let mut client = server.client();
    let key = "k".repeat(70_000);
    assert!(client.ask(&format!("SET {key} v")).starts_with("-ERR "));
    assert_eq!(client.ask("PING"), "PONG");
}

#[test]
fn an_answer_that_is_too_long_is_refused() {
    let (_server, mut client) = Server::with_client(&["--answer-max", "1M"]);
    let value = "v".repeat(300_000);
    assert_eq!(client.ask(&format!("SET k {value}")), "OK");
    assert!(client.ask("MGET k k k k").contains("more than 1048576 bytes (--answer-max)"));
    assert_eq!(client.ask("MGET k k k").len(), 3 * 300_000 + 3 * 2 + 2 + 2);
}

#[test]
fn sorts_and_scans_stop_collecting_at_the_limit_of_answers() {
    let server = Server::fresh(&["--answer-max", "64K"]);
    let (mut client, value) = (server.client(), "v".repeat(40_000));
    assert_eq!(client.ask(&format!("RPUSH l {value} {value} a")), ":3");
    assert_eq!(client.ask(&format!("HSET h a {value} b {value} c 1")), ":3");
    // `SORT` ends before it finds that the elements are no numbers.
    for command in ["SORT l", "HSCAN h 0"] {
        assert!(client.ask(command).contains("--answer-max"), "{command}");
    }
    assert_eq!(client.ask("SORT l ALPHA LIMIT 0 1"), "['a']");
    assert_eq!(client.ask("SORT l ALPHA STORE m"), ":3");
    assert_eq!(client.ask("HSCAN h 0 MATCH c"), "['0' ['c' '1']]");
}

#[test]
fn clients_wait_for_each_other_when_the_buffers_are_full() {
    let server = Server::fresh(&["--buffers-max", "2M"]);
    let value = "v".repeat(1 << 20);
    let work = |at: usize| {
        let mut client = server.client();
        for _ in 0..10 {
            assert_eq!(client.ask(&format!("SET k{at} {value}")), "OK");
            client.raw(format!("GET k{at}\r\n").repeat(5).as_bytes());
            (0..5).for_each(|_| assert_eq!(client.text().len(), value.len() + 2));
        }
    };
    std::thread::scope(|scope| (0..8).for_each(|at| drop(scope.spawn(move || work(at)))));
    // The server subtracts an answer after sending it, so a client can have the last one while it still counts.
    let mut other = server.client();
    wait_until("the buffers to be empty", || {
        other.ask("INFO memory").contains("client_buffers_bytes:0\r")
    });
}

#[test]
fn buffers_are_bounded_over_all_clients() {
    let options = ["--buffers-max", "2M", "--request-timeout", "1s"];
    let (server, mut other) = Server::with_client(&options);
    let part = [&b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4000000\r\n"[..], &[b'x'; 900_000]].concat();
    let mut clients: Vec<Client> = (0..8).map(|_| server.client()).collect();
    for client in &mut clients {
        client.stream.set_nonblocking(true).unwrap();
        // The server may stop reading before the end.
        let _ = client.stream.write(&part);
        client.stream.set_nonblocking(false).unwrap();
    }
    assert_eq!(other.ask("PING"), "PONG");
    // No command is ever complete, and the error names the option that ended the wait.
    let errors: Vec<String> = clients.iter_mut().map(Client::text).collect();
    let names_option =
        |error: &String| error.contains("(--buffers-max)") || error.contains("(--request-timeout)");
    assert!(errors.iter().all(names_option), "{errors:?}");
}

#[test]
fn slow_clients_run_out_of_time() {
    let options = ["--request-timeout", "300ms", "--idle-timeout", "400ms"];
    let (server, mut client) = Server::with_client(&options);
    // Sending a byte now and then does not extend the timeout.
    let mut writer = client.stream.try_clone().unwrap();
    let slow = std::thread::spawn(move || {
        let command = encode(&[b"SET", b"k", &[b'x'; 100_000]]);
        for byte in command {
            if writer.write_all(&[byte]).is_err() {
                return;
            }
            std::thread::park_timeout(std::time::Duration::from_millis(5));
        }
    });
    assert_eq!(client.text(), "-ERR the command was not complete after 300ms (--request-timeout)");
    assert!(client.receive().is_none());
    drop(client);
    slow.join().unwrap();
    assert_eq!(server.client().text(), "-ERR no command came for 400ms (--idle-timeout)");
}

#[test]
fn a_client_that_does_not_read_is_cut_off() {
    let (server, mut other) = Server::with_client(&["--answer-timeout", "300ms"]);
    let value = "v".repeat(1 << 20);
    assert_eq!(other.ask(&format!("SET k {value}")), "OK");
    let client = server.client();
    let mut writer = client.stream.try_clone().unwrap();
    // Request more data than all buffers between client and server can hold.
    let greedy = std::thread::spawn(move || {
        let get = encode(&[b"GET", b"k"]);
        while writer.write_all(&get).is_ok() {}
    });
    wait_until("the connection to end", || {
        other.ask("INFO clients").contains("connected_clients:1\r")
    });
    greedy.join().unwrap();
    drop(client);
}

#[test]
fn a_client_that_sends_and_does_not_read_is_cut_off_too() {
    let (server, mut other) = Server::with_client(&["--answer-timeout", "2s"]);
    let value = "v".repeat(1 << 20);
    assert_eq!(other.ask(&format!("SET k {value}")), "OK");
    let mut client = server.client();
    assert_eq!(client.ask("CLIENT SETNAME greedy"), "OK");
    client.raw(&b"GET k\r\n".repeat(30));
    let listed = wait_for("answers that wait", || {
        let list = other.ask("CLIENT LIST");
        let line = list.lines().find(|line| line.contains("name=greedy"))?.to_owned();
        (!line.contains("omem=0 ")).then_some(line)
    });
    assert!(!listed.contains("tot-mem=0 "), "{listed}");
    // Keep sending until the server closes the connection.
    while client.stream.write_all(b"PING\r\n").is_ok() {
        std::thread::yield_now();
    }
    assert_eq!(other.ask("PING"), "PONG");
}

#[test]
fn too_many_clients() {
    let (server, [mut first, mut second]) = Server::with_clients(&["--clients-max", "2"]);
    assert_eq!((first.ask("PING"), second.ask("PING")), ("PONG".to_owned(), "PONG".to_owned()));
    let mut third = server.client();
    assert_eq!(third.text(), "-ERR max number of clients reached");
    assert!(third.receive().is_none());
    drop(second);
    wait_until("a place", || server.client().ask_or_end("PING") == "PONG");
    assert_eq!(first.ask("PING"), "PONG");
}
