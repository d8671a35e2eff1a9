//! Lists: their type, and clients that wait for items. `random_commands` compares the answers with Redis.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, refusal, run, slotcask, wait_until};

/// Sends a blocking pop, and returns when the server has run the commands before it.
fn begin_pop(client: &mut Client, command: &str) {
    client.raw(format!("PING\r\n{command}\r\n").as_bytes());
    assert_eq!(client.receive().as_deref(), Some("PONG"));
}

#[test]
fn a_list_keeps_its_type_and_expiry_time_after_a_kill() {
    let place = Place::new();
    let (mut server, mut client) = place.serve(&[]);
    client.ask_each(&[
        "SET text a",
        "RPUSH old b c",
        "EXPIRE old 1000",
        "LPUSH old a",
        "RENAME old l",
    ]);
    server.kill();
    let (_server, mut client) = place.serve(&[]);
    assert_eq!(client.ask("LRANGE l 0 -1"), "['a' 'b' 'c']");
    assert_eq!(client.ask("PERSIST l"), ":1");
    assert_eq!(client.ask("MGET l text"), "[nil 'a']");
    assert_eq!(client.ask("SCAN 0 COUNT 1000 TYPE list"), "['0' ['l']]");
    for command in ["GET l", "APPEND l x", "LPUSH text x", "BLPOP text 0"] {
        assert!(client.ask(command).starts_with("-WRONGTYPE"), "{command}");
    }
}

#[test]
fn notifications_name_the_command_that_changed_a_list() {
    let (_server, [mut subscriber, mut client]) = Server::with_clients(&[]);
    client.ask("CONFIG SET notify-keyspace-events Klg");
    subscriber.ask("SUBSCRIBE __keyspace@0__:l");
    for (command, name) in [("RPUSH l a b", "rpush"), ("EXPIRE l 99", "expire"), ("LPOP l", "lpop")]
    {
        client.ask(command);
        assert_eq!(
            subscriber.receive().unwrap(),
            format!("['message' '__keyspace@0__:l' '{name}']")
        );
    }
}

#[test]
fn waiters_get_items_in_the_order_of_their_arrival() {
    let (server, [mut first, mut second, mut pusher]) = Server::with_clients(&[]);
    let mut gone = server.client();
    begin_pop(&mut gone, "BLPOP l 0");
    begin_pop(&mut first, "BLPOP other l 0");
    begin_pop(&mut second, "BLPOP l 0\r\nLLEN l");
    drop(gone);
    wait_until("a closed connection", || {
        pusher.ask("INFO clients").contains("connected_clients:3")
    });
    assert_eq!(pusher.ask("RPUSH l a b c"), ":3");
    let items = [first.receive().unwrap(), second.receive().unwrap()];
    assert_eq!(items, ["['l' 'a']", "['l' 'b']"]);
    assert_eq!(second.receive().unwrap(), ":1");
    assert_eq!(first.ask("BRPOP none 0.01"), "nil");
    first.ask_each(&["MULTI", "BLPOP none 0"]);
    assert_eq!(first.ask("EXEC"), "[nil]");
}

#[test]
fn a_push_on_one_member_reaches_a_waiter_on_another() {
    let trio = Trio::steady();
    let leader = trio.leader(0);
    let (mut waiter, mut pusher) = (trio.client((leader + 1) % 3), trio.client((leader + 2) % 3));
    assert_eq!(waiter.ask("BLPOP l 0.05"), "nil");
    begin_pop(&mut waiter, "BRPOP l 0\r\nLRANGE l 0 -1");
    assert_eq!(pusher.ask("RPUSH l a b"), ":2");
    assert_eq!([waiter.receive().unwrap(), waiter.receive().unwrap()], ["['l' 'b']", "['a']"]);
}

#[test]
fn an_import_into_a_cluster_keeps_lists() {
    let (place, trio) = (Place::new(), Trio::steady());
    let mut server = Server::start(&place.db(), &[]);
    assert_eq!(server.client().ask("RPUSH l a b"), ":2");
    server.terminate();
    run(&["cluster", "import", &trio.servers[0].address.to_string(), &place.db(), "keys"], 0);
    assert_eq!(trio.client(1).ask("LRANGE l 0 -1"), "['a' 'b']");
}

#[test]
fn an_import_into_a_cluster_warns_of_the_users_that_it_leaves() {
    let (place, trio) = (Place::new(), Trio::steady());
    let address = trio.servers[0].address.to_string();
    for (line, warnings) in [("SET k v", 0), ("ACL SETUSER default >password", 1)] {
        let mut server = Server::start(&place.db(), &[]);
        assert_eq!(server.client().ask(line), "OK");
        server.terminate();
        let import = ["--json", "cluster", "import", &address, &place.db(), "keys"];
        let output = slotcask(&import).output().unwrap();
        assert!(output.status.success());
        for text in [output.stderr, output.stdout].map(String::from_utf8) {
            assert_eq!(text.unwrap().matches("users are not copied").count(), warnings);
        }
    }
}

#[test]
fn an_import_into_a_cluster_writes_nothing_if_it_cannot_take_all_keys() {
    let trio = Trio::steady();
    let (address, strings) = (
        trio.servers[trio.leader(0)].address.to_string(),
        "for~i=1,3000~do~redis.call('set',i,i)~end",
    );
    for (last, reason) in
        [("HSET h f v", "holds a hash"), ("SWAPDB 0 1", "only a part"), ("MOVE 1 1", "only a part")]
    {
        let place = Place::new();
        let mut server = Server::start(&place.db(), &["--script-time", "10m"]);
        assert_eq!(server.client().ask(&format!("EVAL {strings} 0")), "nil");
        assert!(!server.client().ask(last).starts_with('-'));
        server.terminate();
        let error =
            refusal(&mut slotcask(&["cluster", "import", &address, &place.db(), "keys"]), 2);
        assert!(error.contains(reason), "{error}");
        assert_eq!(trio.client(1).ask("DBSIZE"), ":0");
    }
}

#[test]
fn a_blocking_pop_continues_under_a_new_leader() {
    let trio = Trio::new();
    let leader = trio.leader(0);
    let (other, heir) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut waiter = trio.client(other);
    begin_pop(&mut waiter, "BLPOP l 0");
    run(&["switchover", &trio.servers[heir].address.to_string()], 0);
    assert_eq!(trio.client(heir).ask("RPUSH l a"), ":1");
    assert_eq!(waiter.receive().unwrap(), "['l' 'a']");
}

#[test]
fn pushes_of_a_script_do_not_count_as_messages() {
    let server = Server::fresh(&["--script-time", "10m"]);
    let script = "for~i=1,3000~do~redis.call('lpush',KEYS[1],'x')~redis.call('ltrim',KEYS[1],0,0)~end~return~1";
    assert_eq!(server.client().ask(&format!("EVAL {script} 1 {}", "k".repeat(30_000))), ":1");
}
