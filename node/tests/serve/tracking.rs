//! `CLIENT TRACKING`: a client that caches answers is told when they are old.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, leader_and_follower};
use crate::replicated::await_answer;
use std::collections::BTreeMap;

const ALL: &str = ">['invalidate' nil]";

fn tracker(server: &Server, options: &str) -> Client {
    let mut client = server.client();
    assert!(client.ask("HELLO 3").starts_with('{'));
    assert_eq!(client.ask(format!("CLIENT TRACKING ON {options}").trim_end()), "OK");
    client
}

fn stale(key: &str) -> String {
    format!(">['invalidate' ['{key}']]")
}

/// Sends commands, none of which may be preceded by an invalidation.
#[track_caller]
fn ask_all(client: &mut Client, commands: &[&str]) {
    for command in commands {
        let answer = client.ask(command);
        assert!(!answer.starts_with(['-', '>']), "{command}: {answer}");
    }
}

/// Reads at `reader`, and expects an invalidation after each way in which `writer` can change the key.
fn each_change_invalidates(writer: &Server, reader: &Server) {
    let (mut client, mut other) = (tracker(reader, ""), writer.client());
    let cases: [(&[&str], &str, &str); 7] = [
        (&["GET k1"], "SET k1 1", "k1"),
        (&["HGETALL k2"], "HSET k2 f 1", "k2"),
        (&["MULTI", "PTTL k3", "EXEC"], "RPUSH k3 a", "k3"),
        (&["EVAL_RO return~redis.call('get',KEYS[1]) 1 k4"], "INCR k4", "k4"),
        (&["ZUNION 2 none k5"], "ZADD k5 1 m", "k5"),
        (&["GET k1"], "DEL k1", "k1"),
        (&["GET k4"], "SWAPDB 0 1", ""),
    ];
    for (reads, write, key) in cases {
        ask_all(&mut client, reads);
        ask_all(&mut other, &[write]);
        assert_eq!(client.text(), if key.is_empty() { ALL.to_owned() } else { stale(key) });
    }
    // The value may expire before the read, whose key is then tracked as missing.
    ask_all(&mut client, &["GET soon"]);
    ask_all(&mut other, &["SET soon 1 PX 300"]);
    assert_eq!(client.text(), stale("soon"));
    if client.ask("GET soon") == "'1'" {
        assert_eq!(client.text(), stale("soon"));
    }
    ask_all(&mut other, &["FLUSHDB"]);
    let push = client.text();
    assert_eq!(if push == stale("soon") { client.text() } else { push }, ALL);
}

/// A client that fills its cache beside a writer ends with the last values only.
fn a_cache_converges(writer: &Server, reader: &Server) {
    const KEYS: usize = 4;
    const ROUNDS: usize = 60;
    let (mut client, mut cache) = (tracker(reader, ""), BTreeMap::<String, String>::new());
    let last = format!("'{ROUNDS}'");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut other = writer.client();
            (0..ROUNDS * KEYS)
                .for_each(|at| ask_all(&mut other, &[&format!("INCR c{}", at % KEYS)]));
        });
        // Without an invalidation for an old value, the wait for the next push fails.
        while cache.len() < KEYS || cache.values().any(|value| *value != last) {
            let mut missing =
                (0..KEYS).map(|at| format!("c{at}")).find(|key| !cache.contains_key(key));
            missing.iter().for_each(|key| client.send(&format!("GET {key}")));
            loop {
                let answer = client.receive().expect("the connection stays open");
                if answer.starts_with('>') {
                    cache.retain(|key, _| answer != stale(key) && answer != ALL);
                } else {
                    cache.insert(missing.take().expect("a read was sent"), answer);
                }
                if missing.is_none() {
                    break;
                }
            }
        }
    });
}

#[test]
fn a_single_server_invalidates() {
    let server = Server::fresh(&[]);
    each_change_invalidates(&server, &server);
    a_cache_converges(&server, &server);
}

#[test]
fn a_follower_invalidates_and_ends_tracking_with_its_role() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    each_change_invalidates(&leader, &follower);
    a_cache_converges(&leader, &follower);
    let mut receiver = follower.client();
    receiver.ask("HELLO 3");
    let id = receiver.ask("CLIENT ID");
    let mut client = tracker(&follower, &format!("REDIRECT {}", &id[1..]));
    assert_eq!(follower.client().ask("REPLICAOF NO ONE"), "OK");
    assert_eq!((receiver.text(), client.receive()), (ALL.to_owned(), None));
}

#[test]
fn a_member_invalidates_before_it_answers_the_next_command() {
    let trio = Trio::steady();
    let leader = trio.leader(0);
    let (first, second) = (&trio.servers[(leader + 1) % 3], &trio.servers[(leader + 2) % 3]);
    each_change_invalidates(first, second);
    a_cache_converges(&trio.servers[leader], second);
    let (mut client, mut other) = (tracker(first, ""), first.client());
    for _ in 0..20 {
        ask_all(&mut client, &["GET own"]);
        ask_all(&mut other, &["INCR own"]);
        assert_eq!((client.ask("PING"), client.text()), (stale("own"), "PONG".to_owned()));
    }
    for options in ["NOLOOP", "NOLOOP BCAST"] {
        let mut client = tracker(first, options);
        ask_all(
            &mut client,
            &["GET own", "SET own 1", "INCR own", "MULTI", "DEL own", "EXEC", "PING"],
        );
        ask_all(&mut tracker(second, "NOLOOP"), &["SET own 2"]);
        assert_eq!(client.text(), stale("own"));
    }
}

#[test]
fn options_choose_the_tracked_keys() {
    let server = Server::fresh(&[]);
    let (mut opts_in, mut opts_out) =
        (tracker(&server, "OPTIN"), tracker(&server, "OPTOUT NOLOOP"));
    let mut prefixes = tracker(&server, "BCAST PREFIX a PREFIX x");
    ask_all(&mut opts_in, &["CLIENT CACHING YES", "MULTI", "PING", "GET a", "EXEC", "GET b"]);
    ask_all(&mut opts_out, &["CLIENT CACHING NO", "GET a", "GET b", "SET b own", "PING"]);
    ask_all(&mut server.client(), &["MSET a 1 ab 1 b 1"]);
    assert_eq!((opts_in.text(), opts_out.text()), (stale("a"), stale("b")));
    assert_eq!(prefixes.text(), ">['invalidate' ['a' 'ab']]");
    assert_eq!(
        prefixes.ask("CLIENT TRACKINGINFO"),
        "{'flags' ['on' 'bcast'] 'redirect' :0 'prefixes' ['a' 'x']}"
    );
    assert!(prefixes.ask("CLIENT TRACKING ON BCAST PREFIX ab").contains("overlaps"));
    let many = " PREFIX y".repeat(5000);
    assert!(prefixes.ask(&format!("CLIENT TRACKING ON BCAST{many}")).contains("at most 1 MiB"));
    for client in [&mut opts_in, &mut opts_out, &mut prefixes] {
        ask_all(client, &["PING", "RESET"]);
    }
    assert!(opts_in.ask("INFO clients").contains("tracking_clients:0\r"));
}

#[test]
fn a_receiver_hears_of_evictions_and_its_loss_is_reported() {
    let (server, mut receiver) = Server::with_client(&[]);
    let id = receiver.ask("CLIENT ID");
    receiver.ask("SUBSCRIBE __redis__:invalidate");
    let mut client = tracker(&server, &format!("REDIRECT {}", &id[1..]));
    ask_all(&mut client, &["CONFIG SET tracking-table-max-keys 2", "MGET a b", "GET c"]);
    assert_eq!(receiver.text(), "['message' '__redis__:invalidate' ['a']]");
    ask_all(&mut client, &["SET b 1", "GET b"]);
    assert_eq!(receiver.text(), "['message' '__redis__:invalidate' ['b']]");
    ask_all(&mut client, &["CONFIG SET maxmemory-policy allkeys-lru maxmemory 1", "SET newer 1"]);
    assert_eq!(receiver.text(), "['message' '__redis__:invalidate' ['b']]");
    assert_eq!((receiver.ask("QUIT"), receiver.receive()), ("OK".to_owned(), None));
    await_answer(server.address, &format!("CLIENT LIST ID {}", &id[1..]), "''");
    ask_all(&mut client, &["CONFIG SET maxmemory 0", "SET c 1"]);
    assert_eq!(client.text(), format!(">['tracking-redir-broken' {id}]"));
}
