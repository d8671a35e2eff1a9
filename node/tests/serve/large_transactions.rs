//! A transaction of short commands passes although the values that it changes exceed a batch of the log.

use crate::common::{Client, Place, Server, create_keys, run};
use crate::power_cuts::{Running, open};
use crate::replicated::{await_answer, follow, lead};
use slotcask::Store;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::cluster::{Application, Evaluated};
use slotcask_raft::store::{Head, Write, WriteSet, Writes};
use slotcask_redis::{Backend, Evaluator};
use tokio::runtime::Runtime;

/// Each template once for each number, which replaces `#`.
fn each(count: usize, templates: &[&str]) -> Vec<String> {
    let of = |at: usize| templates.iter().map(move |it| it.replace('#', &at.to_string()));
    (0..count).flat_map(of).collect()
}

fn transaction(client: &mut Client, commands: &[String]) -> String {
    assert_eq!(client.ask("MULTI"), "OK");
    assert!(client.pipeline(commands).iter().all(|answer| answer == "QUEUED"));
    client.ask("EXEC")
}

/// Creates a store whose batches have at most 256 KiB.
pub fn create_small(db: &str) {
    create_keys(db, &["--log-size", "2M"]);
}

#[test]
fn values_of_all_types_end_as_without_a_transaction() {
    const COUNT: usize = 40;
    let place = Place::new();
    create_small(&place.db());
    let (mut server, replicate) = lead(&place.db(), "127.0.0.1:0", &[]);
    let follower = follow(&place.at("follower"), &replicate);
    let mut client = server.client();
    let elements = |count, each: &str| -> String {
        (0..count).map(|at| format!(" {}{at:0100}", each.replace('%', &at.to_string()))).collect()
    };
    let fill = [
        format!("HSET h#{}", elements(17, "f% ")),
        format!("SADD s#{}", elements(17, "")),
        format!("ZADD z#{}", elements(16, "% ")),
        format!("ZADD y#{}", elements(60, "% ")),
        format!("RPUSH l#{}", elements(17, "")),
        format!("RPUSH m#{}", elements(40, "")),
        format!("SET t# {:02000}", 0),
        format!("SET u# {:020000}", 0),
        format!("XADD x# 1-1{}", elements(12, "f% ")),
        "EXPIREAT h# 99999999999".to_owned(),
    ];
    let change = [
        "HINCRBY h# visits 1",
        "SADD s# new",
        "ZINCRBY z# 3.5 new",
        "ZINCRBY y# 3.5 new",
        "RPUSH l# new",
        "LPUSH m# new",
        "APPEND t# new",
        "APPEND u# new",
        "XADD x# 1-* f new",
        "EXPIREAT t# 99999999998",
        "COPY y# c# REPLACE",
        "ZADD c# 1 own",
        "RENAME m# n#",
        "RENAME n# m#",
    ];
    let reads = each(
        COUNT,
        &[
            "HGETALL h#",
            "SORT_RO s# ALPHA",
            "ZRANGE z# 0 -1 WITHSCORES",
            "ZSCORE z# new",
            "ZRANGE y# 0 -1 WITHSCORES",
            "ZRANGE c# 0 -1",
            "LRANGE l# 0 -1",
            "LRANGE m# 0 -1",
            "MGET t# u#",
            "XRANGE x# - +",
            "EXPIRETIME h#",
            "EXPIRETIME t#",
        ],
    );
    let (fill, change) = (each(COUNT, &fill.each_ref().map(String::as_str)), each(COUNT, &change));
    for db in ["SELECT 0", "SELECT 1"] {
        client.ask(db);
        client.pipeline(&fill);
    }
    let mut plain = server.client();
    // The second transaction changes values that the first has left in parts.
    for _ in 0..2 {
        let expected = format!("[{}]", plain.pipeline(&change).join(" "));
        assert_eq!(transaction(&mut client, &change), expected);
        assert!(client.pipeline(&reads) == plain.pipeline(&reads));
    }
    let expected = plain.pipeline(&reads);
    client.ask("SELECT 0");
    assert_eq!(client.ask("SET end 1"), "OK");
    await_answer(follower.address, "GET end", "'1'");
    server.kill();
    let mut server = Server::start(&place.db(), &[]);
    for mut client in [server.client(), follower.client()] {
        client.ask("SELECT 1");
        assert!(client.pipeline(&reads) == expected);
    }
    server.terminate();
    run(&["check", &place.db()], 0);
}

#[test]
fn too_many_keys_are_refused_with_advice_and_nothing_is_written() {
    let place = Place::new();
    create_small(&place.db());
    let (_server, mut client) = place.serve(&[]);
    let answer = transaction(&mut client, &each(1500, &[&format!("HSET h# f {:0300}", 0)]));
    assert!(answer.starts_with("-ERR a batch or transaction of"), "{answer:.200}");
    assert!(answer.contains("Each changed key counts") && answer.contains("without MULTI"));
    assert_eq!(client.ask("DBSIZE"), ":0");
}

/// Applies the writes of an entry, as a member does.
fn apply(store: &Store, writes: WriteSet) {
    let (entry, mut table) = (writes.encode(Head::default()), None);
    for write in Writes::decode(&entry).unwrap().writes {
        match (write, &table) {
            (Write::Table(name), _) => table = Some(store.cask(name).unwrap()),
            (Write::Put { key, value, .. }, Some(table)) => table.put(key, value).unwrap(),
            (other, _) => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_cluster_shows_all_writes_with_the_last_of_several_entries() {
    const ROOM: usize = 20 << 10;
    let (store, runtime) = (open(&SimDisk::new(SimOptions::default())), Runtime::new().unwrap());
    let mut running = Running::start(&store, Backend::Local(None), &runtime);
    running.ask(&format!("APPEND tables {:020000}", 0));
    each(50, &[&format!("HSET h# f {:01000}", 0)]).iter().for_each(|it| drop(running.ask(it)));
    let mut request = vec![0, 1, 3, 0, 0, 0];
    for word in ["EVAL", "for i = 0, 49 do redis.call('hincrby', 'h' .. i, 'n', 1) end", "0"] {
        request.extend((word.len() as u32).to_le_bytes().iter().chain(word.as_bytes()));
    }
    let (evaluator, requests) = (Evaluator::default(), [request.into()]);
    evaluator.serve(&running.0);
    // A cluster's sweeps wait in the evaluator's queue. This single server's sweeper would write between `run` and `apply`.
    running.0.stop();
    let is_last = |_: &usize| {
        let Evaluated { answers, writes } = evaluator.run(&store, &requests, ROOM);
        assert!(writes.size() <= ROOM);
        apply(&store, writes);
        let expected = if answers.is_empty() { "nil" } else { "'1'" };
        each(50, &["HGET h# n"]).iter().for_each(|it| assert_eq!(running.ask(it), expected));
        !answers.is_empty()
    };
    assert!((0..20).find(is_last) > Some(1));
}
