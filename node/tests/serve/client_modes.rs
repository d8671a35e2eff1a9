//! `CLIENT PAUSE`, `REPLY` and other modes, and `SLOWLOG`.

use crate::common::{Client, Place, Server, encode_line, wait_until};
use std::net::Shutdown;

/// Waits until this number of clients is blocked.
#[track_caller]
fn await_blocked(client: &mut Client, count: usize) {
    let expected = format!("blocked_clients:{count}\r\n");
    wait_until("blocked clients", || client.ask("INFO clients").contains(&expected));
}

#[test]
fn a_pause_of_writes_stops_what_may_write() {
    let (server, mut admin) = Server::with_client(&[]);
    assert_eq!(admin.ask("SET a 1"), "OK");
    let mut queued = server.client();
    queued.ask_each(&["MULTI", "GET a", "INCR a"]);
    assert_eq!(admin.ask("CLIENT PAUSE 3600000 WRITE"), "OK");
    // A shorter pause changes nothing.
    assert_eq!(admin.ask("CLIENT PAUSE 1 WRITE"), "OK");
    let refused = "-ERR wrong number of arguments for 'set' command";
    admin.check(&[
        ("GET a", "'1'"),
        ("PING", "PONG"),
        ("EVAL_RO return~1 0", ":1"),
        ("EVAL #!lua~flags=no-writes\nreturn~2 0", ":2"),
        ("SET a", refused),
    ]);
    let commands = ["SET b 1", "PUBLISH c x", "EVAL return~1 0"];
    let mut clients = commands.map(|command| {
        let mut client = server.client();
        client.send(command);
        client
    });
    queued.send("EXEC");
    await_blocked(&mut admin, 4);
    assert_eq!(admin.ask("MGET a b"), "['1' nil]");
    assert_eq!(admin.ask("CLIENT UNPAUSE"), "OK");
    let answers = clients.each_mut().map(Client::text);
    assert_eq!(answers, ["OK", ":0", ":1"]);
    assert_eq!(queued.text(), "['1' :2]");
}

#[test]
fn a_pause_of_all_commands_ends_by_itself() {
    let (_server, [mut admin, mut client]) = Server::with_clients(&[]);
    assert_eq!(admin.ask("CLIENT PAUSE 3600000"), "OK");
    client.send("GET a");
    await_blocked(&mut admin, 1);
    assert_eq!(admin.ask("CLIENT UNPAUSE"), "OK");
    assert_eq!(client.text(), "nil");
    assert_eq!(admin.ask("CLIENT PAUSE 50 ALL"), "OK");
    assert_eq!(client.ask("GET a"), "nil");
}

#[test]
fn a_pause_within_a_transaction_begins_at_its_end() {
    let (_server, [mut admin, mut client]) = Server::with_clients(&[]);
    admin.ask_each(&["MULTI", "SET a 1", "CLIENT PAUSE 3600000 WRITE", "SET b 2"]);
    assert_eq!(admin.ask("EXEC"), "[OK OK OK]");
    client.send("INCR a");
    await_blocked(&mut admin, 1);
    assert_eq!(admin.ask("MGET a b"), "['1' '2']");
    assert_eq!(admin.ask("CLIENT UNPAUSE"), "OK");
    assert_eq!(client.text(), ":2");
}

/// The client closes its side of the connection before it has an answer.
#[test]
fn a_transaction_that_pauses_all_commands_ends_and_so_does_its_client() {
    let (_server, [mut admin, mut client, mut leaving]) = Server::with_clients(&[]);
    let commands = ["MULTI", "SET a 1", "CLIENT PAUSE 3600000", "PING", "EXEC"];
    leaving.raw(&commands.map(encode_line).concat());
    leaving.stream.shutdown(Shutdown::Write).expect("it is connected");
    let answers = commands.map(|_| leaving.text());
    assert_eq!(answers, ["OK", "QUEUED", "QUEUED", "QUEUED", "[OK OK PONG]"]);
    assert_eq!(leaving.receive(), None);
    client.send("INCR a");
    await_blocked(&mut admin, 1);
    assert_eq!(admin.ask("CLIENT UNPAUSE"), "OK");
    assert_eq!(client.text(), ":2");
    admin.ask_each(&["MULTI", "CLIENT PAUSE 3600000", "CLIENT UNPAUSE"]);
    assert_eq!(admin.ask("EXEC"), "[OK OK]");
    assert_eq!(client.ask("GET a"), "'2'");
}

/// A paused command does not keep the server from ending.
#[test]
fn a_server_ends_during_a_pause() {
    let place = Place::new();
    let mut server = Server::start(&place.db(), &[]);
    let (mut admin, mut client) = (server.client(), server.client());
    assert_eq!(admin.ask("CLIENT PAUSE 3600000"), "OK");
    client.send("SET a 1");
    await_blocked(&mut admin, 1);
    server.signal("TERM");
    assert_ne!(client.text(), "OK");
    assert!(server.ended().success());
    assert_eq!(Server::start(&place.db(), &[]).client().ask("GET a"), "nil");
}

#[test]
fn a_client_gets_only_the_answers_that_it_wants() {
    let (_server, mut client) = Server::with_client(&[]);
    client.send("CLIENT REPLY SKIP");
    client.send("SET a 1");
    assert_eq!(client.ask("GET a"), "'1'");
    client.send("CLIENT REPLY OFF");
    client.send_each(&["INCR a", "nonsense", "CLIENT REPLY SKIP", "INCR a", "INCR a"]);
    assert_eq!(client.ask("CLIENT REPLY ON"), "OK");
    assert_eq!(client.ask("GET a"), "'4'");
    assert_eq!(client.ask("CLIENT REPLY x"), "-ERR syntax error");
}

#[test]
fn no_answer_comes_later_than_the_client_wants_it() {
    let (_server, mut client) = Server::with_client(&[]);
    client.send_each(&["CLIENT REPLY SKIP", "WAIT 0 0"]);
    assert_eq!(client.ask("PING"), "PONG");
    client.send_each(&[
        "CLIENT REPLY OFF",
        "WAIT 0 0",
        "SUBSCRIBE",
        "MULTI",
        "SUBSCRIBE c",
        "DISCARD",
    ]);
    assert_eq!(client.ask("CLIENT REPLY ON"), "OK");
    client.send("CLIENT REPLY OFF");
    assert_eq!(client.ask("SUBSCRIBE c"), "['subscribe' 'c' :1]");
}

#[test]
fn modes_show_in_the_list_of_clients_until_a_reset() {
    let (_server, mut client) = Server::with_client(&[]);
    for (command, flags) in [
        ("CLIENT NO-EVICT ON", " flags=e "),
        ("CLIENT NO-TOUCH ON", " flags=eT "),
        ("CLIENT NO-EVICT OFF", " flags=T "),
        ("RESET", " flags=N "),
    ] {
        client.ask(command);
        let info = client.ask("CLIENT INFO");
        assert!(info.contains(flags), "{command}: {info}");
    }
}

#[test]
fn slow_commands_are_kept_with_their_arguments() {
    let (_server, mut client) = Server::with_client(&[]);
    let settings = "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 4";
    client.all_ok([settings, "SLOWLOG RESET", "CLIENT SETNAME tester"]);
    let long = "x".repeat(130);
    client.ask("AUTH secret");
    client.ask_each(&["MULTI", "GET b", "DBSIZE", "EXEC"]);
    client.ask("CONFIG SET slowlog-log-slower-than -1");
    // Each command of the transaction is logged once, although it ran twice. EXEC is not logged.
    let entries = client.ask("SLOWLOG GET");
    let mut from = 0;
    for words in ["['DBSIZE']", "['GET' 'b']", "['MULTI']", "['AUTH' '(redacted)']"] {
        let at = entries[from..].find(words);
        from += at.unwrap_or_else(|| panic!("{words} in {entries}"));
    }
    assert_eq!(client.ask("SLOWLOG LEN"), ":4");
    assert!(entries.contains(" 'tester']") && entries.contains("'127.0.0.1:"), "{entries}");
    client.ask("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 100");
    client.ask(&format!("SET a {long}"));
    client.ask(&format!("DEL{}", " b".repeat(40)));
    let entries = client.ask("SLOWLOG GET -1");
    for words in [
        format!("['SET' 'a' '{}... (2 more bytes)']", "x".repeat(128)),
        format!("['DEL'{} '... (10 more arguments)']", " 'b'".repeat(30)),
    ] {
        assert!(entries.contains(&words), "{words} in {entries}");
    }
}
