//! Both versions of the Redis protocol, pipelines, inline commands, and commands that clients send when they connect.

use crate::common::{Server, assert_has, encode};

#[test]
fn version_3_has_maps_and_its_own_nothing() {
    let (_server, mut client) = Server::with_client(&[]);
    let hello = client.ask("HELLO 3 SETNAME me");
    assert!(hello.starts_with('{') && hello.contains("'proto' :3"), "{hello}");
    assert_eq!(client.ask("CONFIG GET databases"), "{'databases' '16'}");
    assert_eq!(client.ask("GET none"), "nil");
    assert_has(&client.ask("CLIENT LIST"), &["name=me", "resp=3"]);
    assert!(client.ask("HELLO 2").starts_with('['));
    assert_eq!(client.ask("CONFIG GET databases"), "['databases' '16']");
}

#[test]
fn a_pipeline_is_answered_in_its_order() {
    let (_server, mut client) = Server::with_client(&[]);
    let mut stream = Vec::new();
    for number in 0..5_000 {
        let (key, value) = (format!("k{}", number % 7), number.to_string());
        stream.extend(encode(&[b"SET", key.as_bytes(), value.as_bytes()]));
        stream.extend(encode(&[b"GET", key.as_bytes()]));
    }
    let mut writer = client.stream.try_clone().unwrap();
    let sender = std::thread::spawn(move || std::io::Write::write_all(&mut writer, &stream));
    for number in 0..5_000 {
        assert_eq!(client.text(), "OK");
        assert_eq!(client.text(), format!("'{number}'"), "a connection sees its own writes");
    }
    sender.join().unwrap().unwrap();
}

/// Regression test: `redis-protocol` 6.0.0 writes a NUL byte after some long integers, which breaks all later answers.
#[test]
fn integers_of_all_lengths_leave_the_stream_whole() {
    let (_server, mut client) = Server::with_client(&[]);
    for version in ["HELLO 2", "HELLO 3"] {
        client.ask(version);
        for number in [999_999_999_999_999, 99_999_999_999_999_999, i64::MAX, i64::MIN + 1] {
            for number in [number, -number] {
                assert_eq!(client.ask(&format!("SET n {number}")), "OK");
                assert_eq!(client.ask("INCRBY n 0"), format!(":{number}"));
                assert_eq!(client.ask("PING"), "PONG");
            }
        }
    }
}

#[test]
fn clients_that_listen_are_listed_by_type() {
    let (_server, [mut client, mut listener]) = Server::with_clients(&[]);
    client.ask("CLIENT SETNAME asks");
    listener.ask("CLIENT SETNAME listens");
    listener.ask("SUBSCRIBE a");
    let mut names = |list: &str| {
        let lines = client.ask(list);
        let names = lines.split_whitespace().filter_map(|field| field.strip_prefix("name="));
        names.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(names("CLIENT LIST"), ["asks", "listens"]);
    assert_eq!(names("CLIENT LIST TYPE normal"), ["asks"]);
    assert_eq!(names("CLIENT LIST TYPE PUBSUB"), ["listens"]);
    assert_eq!(listener.ask("RESET"), "RESET");
    assert_eq!(names("CLIENT LIST TYPE normal"), ["asks", ""]);
    assert!(client.ask("CLIENT HELP").starts_with("[CLIENT <subcommand>"));
}

#[test]
fn commands_are_counted_by_their_names() {
    let (_server, mut client) = Server::with_client(&[]);
    client.ask_each(&["SET a x", "GET a", "GET b", "GET", "INCR a"]);
    assert!(!client.ask("INFO").contains("cmdstat_"));
    let stats = client.ask("INFO commandstats");
    let line = |name: &str| {
        let line = stats.lines().find(|line| line.starts_with(name)).expect("it was sent");
        let fields = line.split([':', ',']).filter(|field| !field.starts_with("usec"));
        fields.skip(1).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(line("cmdstat_get:"), "calls=2 rejected_calls=1 failed_calls=0");
    assert_eq!(line("cmdstat_incr:"), "calls=1 rejected_calls=0 failed_calls=1");
    assert!(client.ask("INFO all").contains("\ncmdstat_set:calls=1,usec="));
}

#[test]
fn lines_of_words_are_commands_too() {
    let (_server, mut client) = Server::with_client(&[]);
    client.raw(b"\r\nSET k \"a b\\x00\\n\"\r\nSTRLEN k\nget k");
    assert_eq!((client.text(), client.text()), ("OK".to_owned(), ":5".to_owned()));
    client.raw(b"\n");
    assert_eq!(client.text(), "'a b\0\n'");
}

#[test]
fn info_has_what_tools_read() {
    let (server, mut client) = Server::with_client(&[]);
    client.ask("MSET a 1 b 2");
    client.ask("EXPIRE b 1000");
    client.ask("MGET a none");
    let info = client.ask("INFO");
    let port = format!("\ntcp_port:{}\r", server.address.port());
    let pid = format!("\nprocess_id:{}\r", server.child.id());
    for field in [
        &port,
        &pid,
        "# Server\r",
        "\nredis_version:7.",
        "\nconnected_clients:1\r",
        "\nused_memory:",
        "\nloading:0\r",
        "\nkeyspace_hits:1\r",
        "\nkeyspace_misses:1\r",
        "\nrole:master\r",
        "\nused_cpu_user:",
        "\ncluster_enabled:0\r",
        "\naof_last_write_status:ok\r",
        "\ndb0:keys=2,expires=1,avg_ttl=0\r",
    ] {
        assert!(info.contains(field), "{field:?} is not in {info}");
    }
}

#[test]
fn counts_begin_again_after_a_reset() {
    let (_server, mut client) = Server::with_client(&[]);
    assert_eq!(client.ask("SET a 1"), "OK");
    assert_eq!(client.ask("GET a"), "'1'");
    assert!(client.ask("INFO stats").contains("keyspace_hits:1\r"));
    assert_eq!(client.ask("CONFIG RESETSTAT"), "OK");
    assert!(client.ask("INFO stats").contains("keyspace_hits:0\r"));
    let commands = client.ask("INFO commandstats");
    assert!(!commands.contains("cmdstat_get") && commands.contains("cmdstat_info"), "{commands}");
}
