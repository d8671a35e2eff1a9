//! An import obeys the rules of Redis Cluster: one database, and one hash slot for each command.

use super::Groups;
use crate::common::{Client, Place, Server, encode, json, run};
use crate::migration::{PATIENT, complaint, eval, following_with, path};
use crate::replies::Redis;

fn group() -> (Place, Server, String) {
    let place = Place::new();
    let server = Server::start(&place.db(), &[&PATIENT[..], &["--redis-cluster"]].concat());
    crate::replicated::await_answer(server.address, "SET old 1", "OK");
    let address = server.address.to_string();
    (place, server, address)
}

fn ask(mut client: Client, lines: &str) -> String {
    Vec::from_iter(lines.split(',').map(|line| client.ask(line))).join(" ")
}

#[test]
fn large_values_arrive_whatever_their_names() {
    let (place, server, to) = group();
    let plain = Server::start(&path(&place, "plain"), &PATIENT);
    let fill = "for _, key in ipairs{'long', '{tag}ged', 'a}b', '{}', ''} do \
        for i = 1, 1001 do redis.call('rpush', key, i) end end";
    eval(plain.address, fill);
    let dump = path(&place, "dump");
    json(&["redis", "export", &plain.address.to_string(), &dump], 0);
    json(&["redis", "import", &dump, &to, "--flush"], 0);
    assert_eq!(ask(server.client(), "DBSIZE,LLEN a}b,LLEN '',TTL {}"), ":5 :1001 :1001 :-1");
}

#[test]
fn a_write_across_hash_slots_is_split_or_refused_beforehand() {
    let (place, server, to) = group();
    let file = path(&place, "log");
    let write = |more: &str| {
        let lines = format!("MSET a 1 b 2 c 3,DEL b c,SADD s 1 2,SMOVE s t 1,RPUSH l 1 2,{more}");
        let command = |line: &str| encode(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        std::fs::write(&file, Vec::from_iter(lines.split(',').flat_map(command))).unwrap();
    };
    let import = ["redis", "import", &file, &to, "--flush"];
    for line in [
        "RENAME a x",
        "COPY a x",
        "RPOPLPUSH l x",
        "SUNIONSTORE x s t",
        "SORT l BY w* STORE {l}x",
        "SORT l STORE x",
        "MOVE a 1",
        "SELECT 1,SET x 1",
    ] {
        write(line);
        assert_eq!(json(&[&import[..], &["--dry-run"]].concat(), 1)["unsupported"], 1, "{line}");
        complaint(&import, 2);
        assert_eq!(server.client().ask("KEYS *"), "['old']", "{line}");
    }
    write("RENAME a {a}x,SORT l BY {l}* STORE {l}x,RPOPLPUSH l x");
    json(&[&import[..], &["--skip-unsupported"]].concat(), 0);
    assert_eq!(
        ask(server.client(), "GET {a}x,SMEMBERS s,SMEMBERS t,LRANGE l 0 -1,LLEN {l}x,DBSIZE"),
        "'1' ['2'] ['1'] ['1'] :2 :5"
    );
}

#[test]
fn each_group_follows_its_part_of_a_source() {
    let groups = Groups::new(2);
    let Some(redis) = Redis::start(&groups.place) else { return };
    groups.await_answer(0, "SET b old", "OK");
    groups.shift(0, 1, (8192, 16_383));
    groups.await_answer(1, "SET a old", "OK");
    let (from, to) = (redis.address.to_string(), groups.address(0));
    for more in [&["--dry-run"][..], &[]] {
        let import = [&["redis", "import", &from, &to, "--flush", "--follow"], more].concat();
        assert!(complaint(&import, 2).contains("--this-group"));
    }
    assert_eq!(groups.ask(0, "GET b"), "'old'");
    let imports =
        [0, 1].map(|at| following_with(&redis, &groups.servers[at], "--merge --this-group"));
    ask(Client::to(redis.address), "MSET a 1 b 2 c 3 d 4,DEL c d,SADD s 1,SUNIONSTORE {s}t s {s}u");
    for (mut import, notices) in imports {
        import.signal("INT");
        assert!(import.ended().success(), "{:?}", Vec::from_iter(notices));
    }
    assert_eq!(ask(groups.client(0), "GET b,GET c,SMEMBERS {s}t"), "'2' nil ['1']");
    assert_eq!(ask(groups.client(1), "GET a,GET d"), "'1' nil");
}

#[test]
fn a_restored_group_refuses_a_dry_run_and_its_export_warns() {
    let mut groups = Groups::new(2);
    groups.await_answer(0, "SET b old", "OK");
    groups.stop(0);
    run(&["cluster", "reset", &groups.dir(0), &groups.dir("reset"), &groups.members[0]], 0);
    groups.servers[0] = groups.start(0, &groups.dir("reset"));
    let (at, dump) = (groups.address(0), groups.dir("dump"));
    assert!(complaint(&["redis", "export", &at, &dump], 0).contains("one of several groups"));
    let import = ["redis", "import", &dump, &at, "--merge", "--dry-run"];
    assert!(complaint(&import, 6).contains("CLUSTERDOWN"));
}

/// Such a tool flushes as soon as it has the limits, whoever owns its keys.
#[test]
fn a_tool_of_an_earlier_release_gets_the_limits_from_one_group_only() {
    let groups = Groups::new(2);
    groups.await_answer(1, "SLOTCASK.EXTEND limits ''", &groups.moved(2716, 0));
    assert!(groups.ask(0, "SLOTCASK.EXTEND limits ''").starts_with('['));
    assert!(groups.ask(1, "SLOTCASK.EXTEND LIMITS ''").starts_with('['));
}
