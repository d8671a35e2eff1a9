//! Many concurrent clients, vanished clients, and a lack of descriptors.

use crate::common::{Client, Place, Server, run, serve, wait_for};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

#[test]
fn many_clients_may_connect_at_once() {
    let server = Server::fresh(&[]);
    // The stopped server accepts no connection, so the system must queue them.
    server.signal("STOP");
    let connect = || TcpStream::connect_timeout(&server.address, crate::common::PATIENCE / 10);
    let clients: Vec<_> = (0..500).map(|_| connect()).collect();
    server.signal("CONT");
    for client in clients {
        assert_eq!(Client::over(client.expect("there is room")).ask("PING"), "PONG");
    }
}

#[test]
fn both_interfaces_carry_values_of_all_sizes_and_the_last_answer() {
    for options in [&[][..], &["--no-io-uring"]] {
        let (_server, mut client) = Server::with_client(options);
        assert!(options.is_empty() || client.ask("INFO server").contains("multiplexing_api:epoll"));
        let values = [1, 8100, 8192, 20_000, 3 << 20].map(|len| "x".repeat(len));
        values.iter().for_each(|value| client.send(&format!("ECHO {value}")));
        client.send("QUIT");
        values.iter().for_each(|value| assert!(client.receive().unwrap() == format!("'{value}'")));
        assert_eq!([client.receive(), client.receive()], [Some("OK".to_owned()), None]);
    }
}

/// Timer of the server's socket as shown in `/proc/net/tcp`; 2 is keepalive.
fn timer(server: SocketAddr, client: SocketAddr) -> Option<String> {
    let hex = |address: SocketAddr| format!("0100007F:{:04X}", address.port());
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    sockets.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_it = fields[1] == hex(server) && fields[2] == hex(client);
        is_it.then(|| fields[5].split(':').next().unwrap_or_default().to_owned())
    })
}

#[test]
fn the_system_notices_clients_that_are_gone() {
    let (server, mut client) = Server::with_client(&[]);
    assert_eq!(client.ask("PING"), "PONG");
    let from = client.stream.local_addr().unwrap();
    // Once the answer is acknowledged, only the keepalive timer runs.
    wait_for("the keepalive timer", || timer(server.address, from).filter(|timer| timer == "02"));
}

/// The store has more data files than descriptors. Clients above the limit get an error at once, and none hangs.
#[test]
fn under_a_memory_limit_no_command_ends_the_server() {
    let place = Place::new();
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -d 80000 && exec \"$0\" \"$@\""]);
    let server = serve(&place.db(), &["--threads", "2", "--request-max", "200M"]);
    let server = Server::of(limited.arg(server.get_program()).args(server.get_args()));
    let mut client = server.client();
    assert_eq!(client.ask("SET key kept"), "OK");
    let script = "EVAL local~t={}~for~i=1,1e4~do~t[i]=string.rep('x',1e5)..i~end 0";
    assert_eq!(client.ask("SETRANGE long 150000000 x"), ":150000001");
    for command in [script, "GET long", "BITOP NOT other long"] {
        client.refuses(command, "-OOM", "ulimit -d");
    }
    let mut greedy = server.client();
    let word = [b"$1000000\r\n", &vec![b'x'; 1_000_000][..], b"\r\n"].concat();
    greedy.raw(b"*151\r\n$6\r\nEXISTS\r\n");
    (0..70).for_each(|_| greedy.raw(&word));
    let answer = greedy.text();
    assert!(answer.starts_with("-OOM") && answer.contains("ulimit -d"), "{answer}");
    assert_eq!(client.ask("EVAL return~redis.call('get','key') 0"), "'kept'");
}

#[test]
fn few_descriptors_and_many_files() {
    let place = Place::new();
    let store = ["create", &place.db(), "--shards", "4", "--log-size", "32M"];
    run(&[&store[..], &["--table", "keys", "--kind", "cask"]].concat(), 0);
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 64 && exec \"$0\" \"$@\""]);
    let server = serve(&place.db(), &[]);
    limited.arg(server.get_program()).args(server.get_args());
    let server = Server::of(&mut limited);
    let mut first = server.client();
    let value = "v".repeat(1_000_000);
    for number in 0..100 {
        // While the server refuses this client, the store can take the spare descriptor.
        drop(server.client());
        assert_eq!(first.ask(&format!("SET key{number} {value}")), "OK");
    }
    let mut others: Vec<Client> = (0..60).map(|_| server.client()).collect();
    for client in &mut others {
        client.raw(b"PING\r\n");
        let answer = client.text();
        let is_refused = answer == "-ERR max number of clients reached" || answer.is_empty();
        assert!(answer == "PONG" || is_refused, "{answer}");
    }
    assert_eq!(first.ask("STRLEN key1"), ":1000000");
}

#[test]
fn clients_leave_descriptors_for_the_store() {
    let place = Place::new();
    let mut limited = Command::new("sh");
    let script = "ulimit -n 256 && exec \"$0\" \"$@\"";
    limited.args(["-c", script]);
    let server = serve(&place.db(), &[]);
    limited.arg(server.get_program()).args(server.get_args());
    let server = Server::of(&mut limited);
    let mut first = server.client();
    let mut others: Vec<Client> = (0..400).map(|_| server.client()).collect();
    // The server accepts these clients, or answers that there are too many.
    others.iter_mut().for_each(|client| client.raw(b"PING\r\n"));
    let served = others.iter_mut().filter_map(|client| client.receive());
    let served = served.filter(|answer| answer == "PONG").count();
    assert!((50..250).contains(&served), "{served}");
    first.all_ok((0..100).map(|number| format!("SET key{number} {}", "v".repeat(100_000))));
}
