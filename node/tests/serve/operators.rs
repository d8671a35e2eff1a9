//! The settings and commands that tools for Redis's operators use.

use crate::common::{Place, Server, run, wait_until};

#[test]
fn options_set_the_name_and_the_keyspace_events() {
    let place = Place::new();
    let server =
        Server::start(&place.db(), &["--server-name", "redis", "--notify-keyspace-events", "En"]);
    let mut client = server.client();
    assert!(client.ask("HELLO 2").starts_with("['server' 'redis' 'version' '7.4."));
    client.ask("PSUBSCRIBE *");
    server.client().ask("SET a 1");
    assert_eq!(client.text(), "['pmessage' '*' '__keyevent@0__:new' 'a']");
    run(&["serve", &place.db(), "--notify-keyspace-events", "Q"], 2);
}

#[test]
fn the_server_reports_its_directory_and_memory() {
    let place = Place::new();
    let (_server, mut client) = place.serve(&[]);
    assert_eq!(client.ask("CONFIG GET dir"), format!("['dir' '{}']", place.db()));
    assert!(client.ask("CONFIG SET dir other").starts_with("-ERR CONFIG SET failed"));
    client.all_ok(["MSET a 1 b 2", "SELECT 3", "SET a 1"]);
    let stats = client.ask("MEMORY STATS");
    assert!(stats.contains("'keys.count' :3 ") && !stats.contains("allocated' :0"), "{stats}");
}

#[test]
fn old_and_idle_connections_can_be_closed() {
    let (_server, [mut old, mut admin]) = Server::with_clients(&[]);
    assert_eq!([old.ask("PING"), admin.ask("CLIENT KILL MAXAGE 100000")], ["PONG", ":0"]);
    wait_until("the kill", || admin.ask("CLIENT KILL MAXAGE 1") == ":1");
    assert_eq!(old.receive(), None);
    admin.raw(b"CONFIG SET timeout 1\r\nCONFIG GET timeout\r\n");
    assert_eq!([admin.text(), admin.text()], ["OK", "['timeout' '1']"]);
    assert!(admin.text().contains("--idle-timeout"));
    assert_eq!(admin.receive(), None);
}
