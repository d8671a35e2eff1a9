//! Permissions for prefixes, and the end of all that a withdrawn permission covered.

use super::{Port, log_in, words};
use crate::clusters::Trio;
use crate::common::{Client, Server, wait_until};
use std::net::SocketAddr;

/// Changes users through `admin`, and checks the connections to `address`.
fn withdraw(admin: &mut Client, address: SocketAddr) {
    let cases = [
        ("SUBSCRIBE news", "ACL SETUSER u resetchannels &other"),
        ("PSUBSCRIBE news", "ACL SETUSER u -psubscribe"),
        ("SSUBSCRIBE news", "ACL DELUSER u"),
        ("SUBSCRIBE __keyspace@0__:a:1", "ACL SETUSER u resetchannels &news"),
        ("SLOTCASK.WATCH keys PREFIX a:", "ACL SETUSER u resetkeys %W~a:* ~a:1"),
        ("CLIENT TRACKING ON BCAST PREFIX a:", "ACL SETUSER u resetkeys"),
        ("MONITOR", "ACL SETUSER u -@admin"),
        ("PING", "ACL DELUSER u"),
    ];
    admin.ok("ACL SETUSER stays on >word +@all &news");
    let mut stays = log_in(address, "stays");
    stays.gets("SUBSCRIBE news", "['subscribe' ");
    for (begin, change) in cases {
        admin.ok("ACL SETUSER u reset on >word +@all ~a:* &news &__keyspace@0__:a:*");
        let mut client = log_in(address, "u");
        assert!(!client.say(begin).starts_with('-'), "{begin}");
        if begin.starts_with("SLOTCASK.WATCH") {
            assert!(client.text().starts_with("['created' "));
        }
        assert!(!admin.say(change).starts_with('-'), "{change}");
        // A monitor may still have lines.
        while let Some(line) = client.receive() {
            assert_eq!(begin, "MONITOR", "{line}");
        }
    }
    admin.ok("ACL SETUSER stays -get &more");
    admin.say("PUBLISH news text");
    assert_eq!(stays.text(), "['message' 'news' 'text']");

    admin.ok("ACL SETUSER u reset on >word +@all ~a:*");
    let (mut blocked, mut local) = (log_in(address, "u"), Client::to(address));
    blocked.raw(&words("BLPOP a:list 0"));
    wait_until("the waiter", || local.say("CLIENT LIST").contains("flags=b"));
    admin.ok("ACL SETUSER u resetkeys %W~a:*");
    assert_eq!(blocked.text(), "-NOPERM No permissions to access a key");
    assert_eq!([blocked.say("RPUSH a:list job"), admin.say("LPOP a:list")], [":1", "'job'"]);

    // A new user of the same name does not inherit the connection.
    admin.raw(&[words("ACL DELUSER u"), words("ACL SETUSER u on >other +@all ~*")].concat());
    assert_eq!([admin.text(), admin.text()], [":1", "OK"]);
    assert_eq!(blocked.receive(), None);
    admin.ok("ACL SETUSER u >word");
    let mut own = log_in(address, "u");
    assert!(local.say("CLIENT LIST").contains(" user=u "));
    assert_eq!(local.say("CLIENT KILL USER u"), ":1");
    assert_eq!(own.receive(), None);
    let mut own = log_in(address, "u");
    assert_eq!((own.say("ACL DELUSER u"), own.receive()), (":1".to_owned(), None));
}

#[test]
fn on_a_single_server() {
    let server = Server::fresh(&[]);
    withdraw(&mut server.client(), server.address);
}

#[test]
fn on_another_member() {
    let trio = Trio::steady();
    let leader = trio.leader(0);
    withdraw(&mut trio.client((leader + 1) % 3), trio.servers[(leader + 2) % 3].address);
}

#[test]
fn commands_that_read_unnamed_keys_need_a_pattern_for_all_of_them() {
    let (server, mut admin) = Server::with_client(&[]);
    admin.ok("ACL SETUSER u on >word +@all ~a:* ~b:? %W~c:*");
    admin.ok("ACL SETUSER listener on >word +@pubsub ~* &*");
    let mut client = log_in(server.address, "u");
    for line in [
        "SLOTCASK.WATCH keys",
        "SLOTCASK.WATCH keys PREFIX a",
        "SLOTCASK.WATCH keys PREFIX b:1",
        "SLOTCASK.WATCH keys PREFIX c:",
        "SLOTCASK.WATCH keys PREFIX a: PREFIX d",
        "SLOTCASK.WATCH program PREFIX a:",
        "SLOTCASK.EXPORT 11",
        "CLIENT TRACKING ON BCAST",
        "CLIENT TRACKING ON BCAST PREFIX a: PREFIX d",
        "SORT a:1 STORE d",
        "COPY c:1 a:1",
        "SET c:1 v GET",
    ] {
        client.gets(line, "-NOPERM ");
    }
    client.gets("SORT a:1 BY a:*", "-ERR BY option of SORT denied");
    client.gets("SORT_RO a:1 GET d*", "-ERR GET option of SORT denied");
    client.gets(
        "EVAL return{redis.acl_check_cmd('get','a:1'),redis.acl_check_cmd('get','d')} 0",
        "[:1 nil]",
    );
    log_in(server.address, "listener").gets("SLOTCASK.WATCH keys", "-NOPERM ");
    admin.gets("SLOTCASK.WATCH \0redis-users FROM oldest", "-ERR the table ");

    // A refused read does not make its key tracked.
    client.say("HELLO 3");
    client.ok("CLIENT TRACKING ON");
    client.gets("GET d", "-NOPERM ");
    client.gets("GET a:1", "nil");
    admin.ok("MSET d 1 a:1 1");
    assert_eq!([client.text(), client.say("PING")], [">['invalidate' ['a:1']]", "PONG"]);
}
