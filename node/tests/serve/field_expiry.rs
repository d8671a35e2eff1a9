//! Fields of hashes expire. `random_commands` compares the commands with Redis, and `tests/scenarios/upgrade` tries the
//! required feature beside earlier releases.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server, leader_and_follower, run, stop, wait_until};
use crate::replicated::await_answer;
use crate::sweeping::{read_at_rest, size};
use slotcask::Store;
use slotcask_format::feature::Feature;

/// Runs lines of the form `command => answer`.
#[track_caller]
fn play(client: &mut Client, lines: &str) {
    for line in lines.trim().lines() {
        let (command, answer) = line.trim().split_once(" => ").unwrap();
        assert_eq!(client.ask(command), answer, "{command}");
    }
}

/// Gives a hash the fields from 0 on, with values of 40 bytes.
fn fill(client: &mut Client, key: &str, time: &str, count: usize) {
    let pairs = Vec::from_iter((0..count).map(|at| format!("{at} {at:040}"))).join(" ");
    assert_eq!(client.ask(&format!("HSETEX {key} {time} FIELDS {count} {pairs}")), ":1");
}

/// Deletes the timer rows of a stopped store, and returns their number.
fn take_timers(db: &str) -> usize {
    let store = Store::open(db).unwrap();
    let meta = store.open_cask("keys.meta").unwrap();
    let keys = Vec::from_iter(meta.iter().map(|row| row.unwrap().0));
    keys.iter()
        .filter(|key| key[2..].starts_with(b"timer"))
        .map(|key| meta.delete(key).unwrap())
        .filter(|it| *it)
        .count()
}

const COMMANDS: &str = "
    HSET h a 1 b 2 c 3 => :3
    HPEXPIREAT h 4000000000001 FIELDS 3 a b z => [:1 :1 :-2]
    HEXPIRE h 100 GT FIELDS 2 a c => [:0 :0]
    HINCRBY h a 1 => :2
    HSET h b 5 => :0
    HEXPIRETIME h FIELDS 3 a b z => [:4000000001 :-1 :-2]
    OBJECT ENCODING h => 'listpackex'
    TTL h => :-1
    HSETEX h NX FIELDS 1 d 4 => :0
    HSETEX h XX FXX KEEPTTL FIELDS 1 a 7 => :1
    HSETEX h FNX FIELDS 2 d 4 a 1 => :0
    HSETEX h FIELDS 1 d 4 EX => -ERR missing expire time
    HPEXPIREAT h 70368744177664 FIELDS 1 a => -ERR invalid expire time in 'hpexpireat' command
    COPY h copy => :1
    RENAME copy other => OK
    EVAL return~redis.call('restore',KEYS[1],0,redis.call('dump',KEYS[1]),'replace') 1 other => OK
    HPEXPIRETIME other FIELDS 2 a b => [:4000000000001 :-1]
    HGETEX other PERSIST FIELDS 2 a z => ['7' nil]
    HPERSIST other FIELDS 1 a => [:-1]
    HGETDEL h FIELDS 3 b b c => ['5' nil '3']
    HSCAN h 0 NOVALUES => ['0' ['a']]
    HEXPIRE h 0 FIELDS 1 a => [:2]
    WATCH h => OK
    HSETEX h PXAT 1 FIELDS 1 a 1 => :1
    MULTI => OK
    EXEC => nil
    DEL h other => :1";

/// The sweeper removes fields that no command touches, and tells the subscribers and trackers of `reader`.
fn fields_expire(writer: &Server, reader: &Server) {
    let (mut client, mut events, mut tracker) = (writer.client(), reader.client(), reader.client());
    play(&mut client, COMMANDS);
    assert_eq!(events.ask("CONFIG SET notify-keyspace-events Khg"), "OK");
    events.ask("SUBSCRIBE __keyspace@0__:e");
    let mut expect = |names: &[&str]| {
        names.iter().for_each(|name| {
            assert_eq!(events.text(), format!("['message' '__keyspace@0__:e' '{name}']"))
        });
    };
    play(&mut client, "HSET e a 1 b 2 => :2 \n HPEXPIRE e 300 FIELDS 1 a => [:1]");
    expect(&["hset", "hexpire"]);
    tracker.ask("HELLO 3");
    tracker.ask("CLIENT TRACKING ON");
    if tracker.ask("HGET e a") == "'1'" {
        assert_eq!(tracker.text(), ">['invalidate' ['e']]");
    }
    expect(&["hexpired"]);
    play(&mut client, "HGETALL e => ['b' '2'] \n HGETEX e PX 1 FIELDS 1 b => ['2']");
    expect(&["hexpire", "hexpired", "del"]);

    play(&mut client, "HSET large stays 1 => :1");
    fill(&mut client, "large", "PX 300", 1100);
    play(&mut client, "RENAME large moved => OK \n MOVE moved 1 => :1 \n SWAPDB 1 2 => OK");
    wait_until("the space", || size(&mut client) < 500);
    play(&mut client, "SELECT 2 => OK \n HKEYS moved => ['stays']");
}

#[test]
fn fields_expire_on_one_shard_and_on_several() {
    for shards in [1, 4] {
        let place = Place::new();
        slotcask::Options::new().shards(shards).open(place.db()).unwrap().close().unwrap();
        let server = Server::start(&place.db(), &[]);
        fields_expire(&server, &server);
        stop(server);
        run(&["check", &place.db()], 0);
    }
}

#[test]
fn fields_expire_in_a_cluster_and_after_the_loss_of_its_leader() {
    let mut trio = Trio::new();
    await_answer(trio.servers[0].address, "HSETEX first PX 1 FIELDS 1 a 1", ":1");
    let leader = trio.leader(0);
    fields_expire(&trio.servers[(leader + 1) % 3], &trio.servers[leader]);
    trio.compare();
    fill(&mut trio.client(leader), "last", "PX 500", 1);
    trio.servers.remove(leader);
    await_answer(trio.servers[0].address, "DBSIZE", ":0");
}

#[test]
fn a_follower_without_its_leader_hides_expired_fields() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let mut client = leader.client();
    fill(&mut client, "some", "PX 1500", 200);
    fill(&mut client, "all", "PX 1500", 200);
    play(&mut client, "HSET some stays 1 => :1 \n RPUSH list some => :1");
    await_answer(follower.address, "LLEN list", ":1");
    drop(leader);
    await_answer(follower.address, "HLEN all", ":0");
    let reads = "
        HGETALL some => ['stays' '1']
        HMGET some 0 stays => [nil '1']
        HRANDFIELD some -2 => ['stays' 'stays']
        HSCAN some 0 => ['0' ['stays' '1']]
        HTTL some FIELDS 1 0 => [:-2]
        SORT_RO list BY *->0 GET *->0 GET *->stays => [nil '1']
        EXISTS all => :0
        EXISTS all some => :1
        TYPE all => none
        TTL all => :-2
        GET all => nil
        STRLEN all => :0
        DUMP all => nil
        KEYS al* => []
        SCAN 0 COUNT 1000 TYPE hash => ['0' ['some']]";
    play(&mut follower.client(), reads);
}

#[test]
fn check_reports_a_lost_timer_row_and_a_new_value_inherits_nothing_from_a_spent_hash() {
    let place = Place::new();
    let (server, mut client) = place.serve(&[]);
    for (key, time) in [("stays", "EX 9999"), ("a", "PX 700"), ("b", "PX 700")] {
        fill(&mut client, key, time, 1);
        client.ask(&format!("EXPIRE {key} 9999"));
    }
    stop(server);
    // Without these rows, the sweeper leaves the hashes alone.
    take_timers(&place.db());
    let server = Server::start(&place.db(), &[]);
    await_answer(server.address, "HLEN b", ":0");
    play(&mut server.client(), "INCR a => :1 \n TTL a => :-1 \n HSET b 0 1 => :1 \n TTL b => :-1");
    stop(server);
    assert!(run(&["check", &place.db()], 1).contains("timer row"));
}

#[test]
fn the_sweeper_reads_no_other_keys_and_leaves_no_timer_rows() {
    let place = Place::new();
    let (server, mut client) = place.serve(&[]);
    (0..200).for_each(|at| _ = client.ask(&format!("SET {at} {}", "x".repeat(10_000))));
    for key in ["deleted", "replaced", "persisted", "flushed"] {
        fill(&mut client, key, "EX 9999", 1);
    }
    fill(&mut client, "soon", "PX 300", 1);
    stop(server);
    let server = Server::start(&place.db(), &[]);
    await_answer(server.address, "DBSIZE", ":204");
    let changes = "
        DEL deleted => :1
        SET replaced 1 => OK
        HPERSIST persisted FIELDS 1 0 => [:1]
        MOVE flushed 1 => :1
        SELECT 1 => OK
        FLUSHDB => OK";
    play(&mut server.client(), changes);
    let read = read_at_rest(&server);
    assert!(read < 1_000_000, "{read}");
    // The sweeper works in the order of the times, so the later of these follows all earlier work.
    for _ in 0..2 {
        fill(&mut server.client(), "last", "PX 1", 1);
        await_answer(server.address, "DBSIZE", ":202");
    }
    stop(server);
    assert_eq!(take_timers(&place.db()), 0);
}

#[test]
fn only_an_expiring_field_sets_the_feature_and_a_reshard_keeps_its_timer() {
    let place = Place::new();
    let has_feature = |db: &str| Store::open(db).unwrap().requires(&Feature::FIELD_EXPIRY);
    let server = Server::start(&place.db(), &[]);
    play(
        &mut server.client(),
        "HSETEX h FIELDS 1 a 1 => :1 \n HEXPIRE h 9 FIELDS 1 z => [:-2] \n HEXPIRE h 0 FIELDS 1 a => [:2]",
    );
    stop(server);
    assert!(!has_feature(&place.db()));
    let server = Server::start(&place.db(), &[]);
    (0..9).for_each(|at| fill(&mut server.client(), &at.to_string(), "PX 700", 1));
    stop(server);
    let copy = place.at("copy");
    run(&["reshard", &place.db(), &copy, "--shards", "4"], 0);
    assert!(has_feature(&copy));
    let server = Server::start(&copy, &[]);
    await_answer(server.address, "DBSIZE", ":0");
    stop(server);
    assert_eq!(take_timers(&copy), 0);
}

#[test]
fn exports_and_copies_keep_the_times_and_need_a_newer_version_only_for_them() {
    let place = Place::new();
    let (source, target) =
        (Server::start(&place.db(), &[]), Server::start(&place.at("target"), &[]));
    let (from, to) = (source.address.to_string(), target.address.to_string());
    let export = |name: &str, version| {
        run(&["redis", "export", &from, &place.at(name), "--rdb-version", version], 0);
        assert!(std::fs::read(place.at(name)).unwrap().starts_with(name.as_bytes()), "{name}");
    };
    play(&mut source.client(), "HSETEX h EX 9999 FIELDS 1 a 1 => :1 \n HSET h a 2 => :0");
    export("REDIS0011", "11");
    fill(&mut source.client(), "h", "PXAT 4000000000001", 200);
    let copied =
        "HPEXPIRETIME h FIELDS 2 a 199 => [:-1 :4000000000001] \n HLEN h => :201 \n DEL h => :1";
    for (name, version) in [("REDIS0012", "11"), ("VALKEY080", "80")] {
        export(name, version);
        run(&["redis", "import", &place.at(name), &to], 0);
        play(&mut target.client(), copied);
    }
    assert!(source.client().ask("SLOTCASK.EXPORT 10").contains("version 12"));
    run(&["redis", "export", &from, &place.at("old"), "--rdb-version", "10"], 2);
    stop(source);
    run(&["redis", "copy", &place.db(), &to, "--match", "*"], 0);
    play(&mut target.client(), copied);
}
