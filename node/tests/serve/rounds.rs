//! Consecutive writes of a pipeline share one commit, and have the same effects as if each came alone.

use crate::common::{Client, Place, Server, create_keys, json, run, wait_until};

fn lines(text: &str) -> Vec<String> {
    text.split("; ").map(str::to_owned).collect()
}

/// Runs of commands on one key. The collections grow beyond one value in the first half, and vanish in the second.
fn commands() -> Vec<String> {
    let (mut random, mut all) = (fastrand::Rng::with_seed(3), Vec::new());
    for step in 0..500 {
        let (kind, grows) = (random.usize(..5), step < 250);
        for _ in 0..random.usize(1..30) {
            let (name, number) = (format!("element-{:012}", random.usize(..400)), random.u16(..));
            let key = ["list", "hash", "set", "zset", "stream"][kind];
            all.push(match (random.usize(..150), kind, grows) {
                (0, ..) => format!("INCR {key}"),
                (1, ..) => format!("PEXPIREAT {key} 41024448{number:05}"),
                (2, ..) => format!("PEXPIRETIME {key}"),
                (3, ..) => format!("PERSIST {key}"),
                (4, ..) => "INCR counter".to_owned(),
                (5, ..) if step % 4 == 0 => format!("MOVE {key} 1"),
                (_, 0, true) => format!("{} list {name}", ["LPUSH", "RPUSH"][step % 2]),
                (_, 0, false) => format!("{} list 2", ["LPOP", "RPOP"][step % 2]),
                (_, 1, true) => {
                    format!("HSET hash {name} {}", "v".repeat(usize::from(number) % 300 + 1))
                }
                (_, 1, false) => format!("HDEL hash {name}"),
                (_, 2, true) => format!("SADD set {name}"),
                (_, 2, false) => format!("SREM set {name}"),
                (_, 3, true) => format!("ZINCRBY zset {number} {name}"),
                (_, 3, false) => "ZPOPMIN zset".to_owned(),
                _ => format!("XADD stream MAXLEN {} 1-* {name} 1", if grows { 300 } else { 3 }),
            });
        }
    }
    all
}

fn contents(client: &mut Client) -> Vec<String> {
    let reads = "LRANGE list 0 -1; HGETALL hash; SORT set ALPHA; ZRANGE zset 0 -1 WITHSCORES; XRANGE stream - +";
    let times =
        "PEXPIRETIME list; PEXPIRETIME hash; PEXPIRETIME set; PEXPIRETIME zset; PEXPIRETIME stream";
    let all = format!("SELECT 1; {reads}; {times}; SELECT 0; {reads}; {times}; GET counter");
    lines(&all).iter().map(|line| client.ask(line)).collect()
}

#[test]
fn a_pipeline_has_the_answers_and_effects_of_single_commands_and_logs_less() {
    let places = [Place::new(), Place::new()];
    let mut servers = places.each_ref().map(|place| Server::start(&place.db(), &[]));
    let [mut together, mut apart] = servers.each_ref().map(Server::client);
    for chunk in commands().chunks(40) {
        // A command that no round takes keeps the others apart.
        let singles: Vec<_> =
            chunk.iter().flat_map(|line| [line, "PING"]).map(str::to_owned).collect();
        let expected: Vec<_> = apart.pipeline(&singles).into_iter().step_by(2).collect();
        assert_eq!(together.pipeline(chunk), expected, "{chunk:?}");
    }
    servers[0].kill();
    servers[0] = Server::start(&places[0].db(), &[]);
    assert_eq!(contents(&mut servers[0].client()), contents(&mut apart));
    drop(servers);
    let [together, apart] = places.each_ref().map(|place| {
        run(&["check", &place.db()], 0);
        json(&["stat", &place.db()], 0)["shards"][0]["last_sequence"].as_u64().unwrap()
    });
    assert!(together < apart * 3 / 4, "{together} records, and {apart} without rounds");
}

#[test]
fn pipelines_of_several_threads_lose_no_write() {
    // The small log fills, so that writers also wait for it. Without a cache, they also read parts from the disk.
    [("256M", "64M"), ("1M", "64M"), ("1M", "0")].into_iter().for_each(write_together);
}

fn write_together((log_size, cache): (&str, &str)) {
    let place = Place::new();
    create_keys(&place.db(), &["--log-size", log_size]);
    let server = Server::start(&place.db(), &["--threads", "3", "--value-cache", cache]);
    let write = |writer: usize| {
        let (mut client, mut lengths) = (server.client(), Vec::new());
        for round in 0..40 {
            let of = |command: &'static str| {
                (0..8).map(move |at| format!("{command} {writer}-{round}-{at}"))
            };
            let counts = std::iter::repeat_n("INCR counter".to_owned(), 8);
            let all: Vec<_> = of("RPUSH list").chain(of("ZADD zset 1")).chain(counts).collect();
            lengths.extend(client.pipeline(&all).drain(..8));
        }
        lengths
    };
    let lengths: std::collections::BTreeSet<_> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..6).map(|writer| scope.spawn(move || write(writer))).collect();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    assert_eq!(lengths.len(), 1920);
    let answers = server.client().pipeline(&lines("LLEN list; ZCARD zset; GET counter"));
    assert_eq!(answers, [":1920", ":1920", "'1920'"]);
    assert!(server.client().ask("INFO commandstats").contains("cmdstat_rpush:calls=1920,"));
    drop(server);
    run(&["check", &place.db()], 0);
}

#[test]
fn a_waiter_is_served_before_the_next_command_of_a_pipeline() {
    let (_server, [mut waiter, mut client]) = Server::with_clients(&[]);
    waiter.send("BLPOP jobs 0");
    wait_until("the waiter", || client.ask("INFO clients").contains("blocked_clients:1\r"));
    let answers =
        client.pipeline(&lines("INCR n; RPUSH jobs a; LPOP jobs; RPUSH jobs b; LPOP jobs"));
    assert_eq!(answers, [":1", ":1", "nil", ":1", "'b'"]);
    assert_eq!(waiter.text(), "['jobs' 'a']");
}

#[test]
fn monitors_and_subscribers_see_each_command_once_also_around_an_error() {
    let server = Server::fresh(&[]);
    let [mut client, mut monitor, mut subscriber] = [(); 3].map(|()| server.client());
    assert_eq!(client.ask("CONFIG SET notify-keyspace-events KAn"), "OK");
    subscriber.ask("PSUBSCRIBE __keyspace@0__:*");
    assert_eq!(client.ask("SADD first a"), ":1");
    assert_eq!(monitor.ask("MONITOR"), "OK");
    let sent = [
        lines("HSET h a 1; HSET h b 2; HDEL h a; INCR n; INCR n"),
        lines("INCR n; INCR h; HDEL h b"),
    ];
    let answers = sent.each_ref().map(|lines| client.pipeline(lines)).concat();
    assert_eq!(answers[..6], [":1", ":1", ":1", ":1", ":2", ":3"]);
    assert!(answers[6].starts_with("-WRONGTYPE") && answers[7] == ":1", "{answers:?}");
    for line in sent.concat() {
        let shown = monitor.text();
        assert!(shown.replace('"', "").ends_with(&line), "{shown} is not {line}");
    }
    for event in lines(
        "first new; first sadd; h new; h hset; h hset; h hdel; n new; n incrby; n incrby; n incrby; h hdel; h del",
    ) {
        let heard = subscriber.text();
        assert!(
            heard.ends_with(&format!(":{}']", event.replace(' ', "' '"))),
            "{heard} is not {event}"
        );
    }
}

#[test]
fn a_watch_gets_each_value_of_a_string() {
    let (server, mut watcher) = Server::with_client(&[]);
    assert_eq!(watcher.ask("SLOTCASK.WATCH keys"), "OK");
    assert!(watcher.text().contains("created"));
    let piece = "x".repeat(300);
    server.client().pipeline(&vec![format!("APPEND text {piece}"); 50]);
    for count in 1..=50 {
        assert!(watcher.text().contains(&format!("'{}'", piece.repeat(count))), "value {count}");
    }
}

#[test]
fn a_watched_key_that_comes_and_goes_in_one_commit_ends_the_transaction() {
    let (_server, [mut watcher, mut client]) = Server::with_clients(&[]);
    for commands in ["RPUSH k a; LPOP k", "MULTI; SET k a; DEL k; EXEC"] {
        assert_eq!(watcher.ask("WATCH k"), "OK");
        client.pipeline(&lines(commands));
        assert_eq!(watcher.pipeline(&lines("MULTI; PING; EXEC"))[2], "nil", "{commands}");
    }
}

#[test]
fn a_pipeline_stops_at_the_same_key_under_maxmemory() {
    let [together, apart] = [None, Some("PING".to_owned())].map(|between| {
        let (_server, mut client) = Server::with_client(&[]);
        assert_eq!(client.ask("CONFIG SET maxmemory-policy noeviction maxmemory 10000"), "OK");
        let writes = (0..64).map(|key| format!("SETNX {key} {}", "v".repeat(500)));
        let all: Vec<_> =
            writes.flat_map(|write| [Some(write), between.clone()]).flatten().collect();
        client.pipeline(&all).iter().filter(|answer| answer.starts_with("-OOM")).count()
    });
    assert!(together == apart && apart > 0, "{together} and {apart} were refused");
}
