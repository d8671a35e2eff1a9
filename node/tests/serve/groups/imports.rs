//! An import obeys the rules of Redis Cluster: one database, and one hash slot for each command.

use super::{A, Groups};
use crate::common::{Client, Place, Server, encode, json, run, slotcask, wait_until};
use crate::migration::{PATIENT, complaint, eval, following_with};
use crate::replies::Redis;
use std::process::Stdio;

fn group() -> (Place, Server, String) {
    let place = Place::new();
    let server = Server::start(&place.db(), &[&PATIENT[..], &["--redis-cluster"]].concat());
    crate::replicated::await_answer(server.address, "SET old 1", "OK");
    let address = server.address.to_string();
    (place, server, address)
}

#[test]
fn large_values_arrive_whatever_their_names() {
    let (place, server, to) = group();
    let plain = Server::start(&place.at("plain"), &PATIENT);
    let fill = "for _, key in ipairs{'long', '{tag}ged', 'a}b', '{}', ''} do \
        for i = 1, 1001 do redis.call('rpush', key, i) end end";
    eval(plain.address, fill);
    let dump = place.at("dump");
    json(&["redis", "export", &plain.address.to_string(), &dump], 0);
    json(&["redis", "import", &dump, &to, "--flush"], 0);
    assert_eq!(server.client().ask_list("DBSIZE,LLEN a}b,LLEN '',TTL {}"), ":5 :1001 :1001 :-1");
}

#[test]
fn a_write_across_hash_slots_is_split_or_refused_beforehand() {
    let (place, server, to) = group();
    let file = place.at("log");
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
        server.client().ask_list("GET {a}x,SMEMBERS s,SMEMBERS t,LRANGE l 0 -1,LLEN {l}x,DBSIZE"),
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
    let options = format!("--merge --strict {}", groups.this_group(0));
    let imports = [0, 1].map(|at| following_with(&redis, &groups.servers[at], &options));
    Client::to(redis.address)
        .ask_list("MSET a 1 b 2 c 3 d 4,DEL c d,SADD s 1,SUNIONSTORE {s}t s {s}u");
    for (mut import, notices) in imports {
        import.signal("INT");
        assert!(import.ended().success(), "{:?}", Vec::from_iter(notices));
    }
    assert_eq!(groups.client(0).ask_list("GET b,GET c,SMEMBERS {s}t"), "'2' nil ['1']");
    assert_eq!(groups.client(1).ask_list("GET a,GET d"), "'1' nil");
}

#[test]
fn a_strict_import_follows_a_plain_redis_until_a_write_spans_hash_slots() {
    let (place, server, _) = group();
    let Some(redis) = Redis::start(&place) else { return };
    let (mut import, notices) = following_with(&redis, &server, "--flush --strict");
    assert_eq!(Client::to(redis.address).ask_list("SET a 1,RENAME a b"), "OK OK");
    assert_eq!(import.ended().code(), Some(2));
    assert!(String::from_iter(notices).contains("another hash slot"));
}

#[test]
fn a_move_during_an_import_fails_it() {
    let groups = Groups::new(2);
    let Some(redis) = Redis::start(&groups.place) else { return };
    groups.await_answer(0, "SET b old", "OK");
    assert_eq!(Client::to(redis.address).ask("SET a session EX 600"), "OK");
    let imports = [(0, "--flush"), (1, &format!("--merge {}", groups.this_group(1)))]
        .map(|(at, options)| following_with(&redis, &groups.servers[at], options));
    groups.shift(0, 1, (A, A));
    for (mut import, notices) in imports {
        assert_eq!(import.terminate().code(), Some(6));
        assert!(String::from_iter(notices).contains("import into each group again"));
    }
}

#[test]
fn a_move_between_the_imports_for_two_groups_fails_the_second() {
    let (groups, from) = (Groups::new(2), Place::new());
    groups.await_answer(0, "SET b old", "OK");
    groups.shift(0, 1, (A, A));
    run(&["load", &from.db(), "keys", &from.file("rows", "a\tnew\nb\tnew\n"), "--kind=cask"], 0);
    let (dump, this_group) = (groups.dir("dump"), groups.this_group(0));
    run(&["redis", "export", &from.db(), &dump], 0);
    let import = |at, this_group: &str, code| {
        complaint(&["redis", "import", &dump, &groups.address(at), "--merge", this_group], code)
    };
    import(0, &this_group, 0);
    // Neither run would choose `a`.
    groups.shift(1, 0, (A, A));
    let (text, this_group) = (import(1, &this_group, 6), groups.this_group(1));
    assert!(text.contains(&this_group), "{text}");
    [0, 1].into_iter().for_each(|at| drop(import(at, &this_group, 0)));
    assert_eq!(groups.client(0).ask_list("GET a,GET b"), "'new' 'new'");
    // The same set of hash slots in another group is another layout.
    groups.shift(0, 1, (0, 16_383));
    import(0, &this_group, 6);
}

#[test]
fn a_move_during_a_copy_fails_it() {
    let (groups, from) = (Groups::new(2), Place::new());
    groups.await_answer(0, "SET b old", "OK");
    groups.shift(0, 1, (0, 0));
    // The copy asks for the hash slots, and then waits for this server's store.
    let mut holder = Server::start(&from.db(), &[]);
    assert_eq!(holder.client().ask("SET a 1"), "OK");
    let calls = || {
        let text = groups.ask(1, "INFO commandstats");
        text.split("cmdstat_").find(|it| it.starts_with("cluster")).map(str::to_owned)
    };
    let (this_group, before, to) = (groups.this_group(1), calls(), groups.address(1));
    let mut copy = slotcask(&["redis", "copy", &from.db(), &to, "a", &this_group, "--wait=120"]);
    let copy = copy.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("the question of the copy", || calls() != before);
    groups.shift(0, 1, (A, A));
    holder.stop();
    let output = copy.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(6), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("for each group again"));
}

#[test]
fn a_group_that_does_not_serve_is_backed_up_but_not_exported() {
    let mut groups = Groups::apart(1);
    groups.stop(0);
    let options = ["--redis-cluster-join", "--backups", &groups.dir("backups")];
    groups.servers[0] = groups.start_with(0, &groups.dir(0), &options);
    let (at, dump) = (groups.address(0), groups.dir("dump"));
    for more in [&[][..], &["--strict", "--this-group"]] {
        let text = complaint(&[&["redis", "export", &at, &dump], more].concat(), 6);
        assert!(text.contains("does not serve") && text.contains("slotcask health"), "{text}");
        assert!(!groups.place.path("dump").exists());
    }
    assert!(complaint(&["backup", &at, "monday"], 0).contains("does not serve"));
}

#[test]
fn a_restored_group_refuses_a_dry_run_and_an_export() {
    let mut groups = Groups::new(2);
    groups.await_answer(0, "SET b old", "OK");
    run(&["redis", "export", &groups.address(0), &groups.dir("dump")], 0);
    groups.stop(0);
    run(&["cluster", "reset", &groups.dir(0), &groups.dir("reset"), &groups.members[0]], 0);
    groups.servers[0] = groups.start(0, &groups.dir("reset"));
    let (at, dump) = (groups.address(0), groups.dir("dump"));
    assert!(complaint(&["redis", "export", &at, "-"], 6).contains("group recover"));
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
