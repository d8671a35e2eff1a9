//! An import lists, skips and chooses keys, reads append-only files, and shares its target with other imports.

use crate::common::{
    Client, Place, Server, assert_has, encode, json, slotcask, stderr_of, wait_for, wait_until,
};
use crate::migration::{complaint, dump_with, following_with};
use crate::replies::Redis;
use std::time::Duration;

/// Encodes the commands between commas.
fn log(lines: &str) -> Vec<u8> {
    lines
        .split(',')
        .flat_map(|line| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()))
        .collect()
}

fn words<'a>(from: &'a str, to: &'a str, options: &'a str) -> Vec<&'a str> {
    ["redis", "import", from, to].into_iter().chain(options.split(' ')).collect()
}

fn target() -> (Place, Server, String) {
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    let address = server.address.to_string();
    (place, server, address)
}

#[test]
fn a_dry_run_lists_all_that_an_import_can_skip() {
    let (place, server, to) = target();
    let parts: [&[u8]; 6] = [
        b"\xf5\x04code\x07\x03j\x1b\n\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x02{}\x00",
        b"\x1c\x03arr\x02\x01\x01\x00\x03\x01x\x01\x0112345678\x00\x01a\x011",
        b"\x00\x80\x00\x01\x00\x00",
        &[b'n'; 1 << 16],
        b"\x01v\xfe\x03\x00\x01b\x012",
        b"\xfe\x14\x00\x01c\x013",
    ];
    let file = dump_with(&place, "dump", &parts.concat());
    assert_eq!(server.client().ask("SET old 1"), "OK");
    for to in [&to, &place.at("new")] {
        let dry = json(&words(&file, to, "--dry-run --flush"), 1);
        assert_eq!(["keys", "unsupported", "functions"].map(|it| dry[it].clone()), [2, 4, 1]);
        assert_eq!(dry["sample"][0]["key"], "j\x1b\n");
    }
    let text = String::from_utf8(
        slotcask(&words(&file, &to, "--dry-run --merge")).output().unwrap().stdout,
    )
    .unwrap();
    assert!(
        text.contains("0\tarr\tarrays are") && text.lines().count() == 6 && !text.contains('\x1b'),
        "{text}"
    );
    assert!(complaint(&words(&file, &to, "--flush"), 2).contains("so far: 4"));
    assert!(complaint(&words(&file, &to, "--flush --match typo"), 2).contains("choose none"));
    assert!(server.client().ask("KEYS *") == "['old']" && !place.path("new").exists());

    let skipped = json(&words(&file, &to, "--flush --skip-unsupported --renumber 20=3"), 0);
    assert_eq!(skipped["sample"][3]["reason"], "it has no place: database 20 gets its number");
    assert_eq!(server.client().ask_list("KEYS *,SELECT 3,KEYS *"), "['a'] OK ['c']");
    let options = "--flush --match ? --match a* --skip arr --database 0,3 --renumber 0=3,3=0";
    assert_eq!(json(&words(&file, &to, options), 0)["excluded"], 4);
    assert_eq!(server.client().ask_list("KEYS *,SELECT 3,KEYS *"), "['b'] OK ['a']");
    assert!(complaint(&words(&file, &to, "--renumber 1=3,2=3"), 2).contains("repeats"));
}

#[test]
fn a_log_decides_which_keys_have_expired() {
    let (place, server, to) = target();
    let base = std::fs::read(dump_with(&place, "a b.rdb", b"\xfc\x05\0\0\0\0\0\0\0\x00\x01k\x011"))
        .unwrap();
    let first = log("INCR k,SET gone 1 PXAT 7,SET late 1 PXAT 7,SELECT 1,SET other 1");
    let last = [
        &b"#TS:17\r\n"[..],
        &log("PERSIST k,INCR gone,MULTI,INCR late,PEXPIREAT late 4000000000000,EXEC"),
    ]
    .concat();
    let write = |name, parts: &[&[u8]]| std::fs::write(place.path(name), parts.concat()).unwrap();
    let import = |from, code| {
        let text = complaint(&words(&place.at(from), &to, "--flush"), code);
        assert_eq!(
            server.client().ask_list("MGET k gone late,TTL k,PEXPIRETIME late"),
            "['2' nil '2'] :-1 :4000000000000"
        );
        text
    };
    place.file("a.manifest", "file \"a b.rdb\" seq 2 type b\nfile old seq 1 type h\nfile one seq 2 type i\nfile two seq 3 type i\n");
    write("one", &[&first]);
    for tail in [&b""[..], b"#T", b"*2\r\n$4\r\nINCR\r\n$1\r\nk\r", &log("MULTI,INCR k")] {
        write("two", &[&last, tail]);
        assert_eq!(
            import("", 0).contains(&format!("its last {} bytes", tail.len())),
            !tail.is_empty()
        );
    }
    for start in [&base, &log("SET k 1 PXAT 5")] {
        write("single.aof", &[start, &first, &log("SELECT 0"), &last]);
        import("single.aof", 0);
    }
    assert!(complaint(&words(&place.at(""), &to, "--merge"), 2).contains("redis copy"));
    write("two", &[&last, b"\0", &last]);
    assert!(
        import("", 3).contains(&format!("two is damaged or truncated after byte {}", last.len()))
    );
    write("two", &[&last, b"*2\r\n$4\r\nINCR\r\n$900\r\nk\r\n", &last]);
    assert!(import("", 3).contains("two is damaged"));
    write("one", &[&first[..first.len() - 1]]);
    assert!(import("", 3).contains("one is damaged"));
    place.file("a.manifest", "file ../one seq 1 type i\n");
    assert!(import("", 3).contains("a.manifest is damaged"));
}

#[test]
fn a_write_across_the_selection_is_exact_or_refused() {
    let (place, server, to) = target();
    let file = place.at("log");
    let write = |lines: &str| {
        std::fs::write(
            &file,
            log(&format!("MSET a 1 xa 2,RPUSH l 1 2 3,RPUSH xl 4,SADD s 1,SADD xs 2,{lines}")),
        )
        .unwrap()
    };
    write(
        "LMOVE l xl LEFT LEFT,SMOVE xs s 2,SMOVE s xs 1,COPY a b DB 1,RENAME a xb,SET c 1,MOVE c 2,JSON.SET xj . 1,SELECT 2,FLUSHDB",
    );
    json(&words(&file, &to, "--skip x* --database 0,1 --renumber 1=2"), 0);
    assert_eq!(
        server.client().ask_list("DBSIZE,LRANGE l 0 -1,SMEMBERS s,SELECT 2,KEYS *"),
        ":2 ['2' '3'] ['2'] OK ['b']"
    );
    for line in [
        "RENAME xa l",
        "RPOPLPUSH xl l",
        "SUNIONSTORE l s xs",
        "SORT s BY x* STORE l",
        "ARSET l 0 1",
    ] {
        write(&format!("{line},RPUSH l 5,COPY l a REPLACE,COPY l b,SET b 7"));
        assert!(
            complaint(&words(&file, &to, "--flush --skip x*"), 2)
                .contains("\"l\" of database 0 is written by")
        );
        assert_eq!(
            json(&words(&file, &to, "--flush --skip x* --skip-unsupported"), 0)["unsupported"],
            3
        );
        assert_eq!(server.client().ask_list("EXISTS l a,GET b"), ":0 '7'", "{line}");
    }
    write("FLUSHDB,SET a 1");
    for choice in ["--flush --match typo", "--flush --database 5"] {
        assert!(complaint(&words(&file, &to, choice), 2).contains("choose none"));
    }
    write("SWAPDB 0 1");
    assert!(
        complaint(&words(&file, &to, "--flush --database 0"), 2)
            .contains("SWAPDB cannot be replayed")
    );
}

#[test]
fn fields_keep_or_lose_their_times() {
    let (place, server, to) = target();
    let base =
        std::fs::read(dump_with(&place, "dump", b"\x16\x01h\x02\x05\x01a\x011\x05\x01b\x012"))
            .unwrap();
    let writes = log(
        "HPEXPIREAT h 4000000000000 FIELDS 1 a GT,HSETEX h KEEPTTL FIELDS 1 a 3,HSETEX h PXAT 9 FIELDS 1 c 4,RENAME h i",
    );
    let file = place.at("log");
    std::fs::write(&file, [base, writes].concat()).unwrap();
    let drops = "--flush --drop-field-expiry";
    for options in ["--flush", drops] {
        assert_eq!(json(&words(&place.at("dump"), &to, options), 0)["keys"], 0);
    }
    json(&words(&file, &to, "--flush"), 0);
    assert!(complaint(&words(&file, &to, drops), 2).contains("expired fields would return"));
    assert_eq!(
        server.client().ask_list("HGET i a,HPEXPIRETIME i FIELDS 3 a b c"),
        "'3' [:4000000000000 :-2 :-2]"
    );
    let dump =
        dump_with(&place, "live", b"\x16\x01h\x02\x81\0\0\x04\0\0\0\0\0\x01a\x011\x05\x01b\x012");
    json(&words(&dump, &to, drops), 0);
    assert_eq!(server.client().ask("HPEXPIRETIME h FIELDS 2 a b"), "[:-1 :-2]");
}

#[test]
fn a_conditional_write_replaces_a_refused_key() {
    let (place, server, to) = target();
    let file = place.at("log");
    for (line, expected) in [
        ("SET k b XX", "'bc'"),
        ("SET k XX xx GET PXAT 4000000000000", "'XXc'"),
        ("SET k b IFEQ a", "'bc'"),
        ("MSETEX 1 k b XX", "'bc'"),
        ("MSETEX 1 k b EXAT 1 PXAT 4000000000000", "'bc'"),
        ("GETSET k b", "'bc'"),
        ("SET k b XX KEEPTTL", "nil"),
        ("SADD tmp:2 m,RENAME tmp:2 k,SREM k m,SET k b NX KEEPTTL", "'bc'"),
    ] {
        std::fs::write(&file, log(&format!("SET tmp:1 a,RENAME tmp:1 k,{line},APPEND k c")))
            .unwrap();
        json(&words(&file, &to, "--flush --skip tmp:* --skip-unsupported"), 0);
        assert_eq!(server.client().ask("GET k"), expected, "{line}");
    }
    assert!(complaint(&words(&file, &to, "--flush --skip tmp:*"), 2).contains("BGREWRITEAOF"));
}

#[test]
fn a_dry_run_lists_a_write_whose_elements_exceed_a_row_together() {
    let place = Place::new();
    let (server, _follower) = crate::several_shards::beside_older_follower(&place.db());
    let (file, to, half) = (place.at("log"), server.address.to_string(), "v".repeat(40_000));
    let lines = format!(
        "RPUSH l a{half} b{half},XADD x 1 a {half} b {half},ZADD z 1 a{half} 2 b{half},SADD s {half}"
    );
    std::fs::write(&file, log(&lines)).unwrap();
    assert_eq!(json(&words(&file, &to, "--dry-run"), 1)["unsupported"], 3);
    json(&words(&file, &to, "--skip-unsupported"), 0);
    assert_eq!(server.client().ask("KEYS *"), "['s']");
}

#[test]
fn an_inexact_replay_and_a_newer_dump_get_warnings() {
    let (place, server, to) = target();
    std::fs::create_dir(place.path("appendonlydir")).unwrap();
    let lines = "ZADD z 0x10 a,SORT z BY w* ALPHA STORE s,XADD x ACKED MAXLEN 1 1 a b,GEORADIUS g 0 0 1 m COUNT 1 STORE p";
    std::fs::write(place.path("appendonlydir/one"), log(lines)).unwrap();
    place.file("appendonlydir/a.manifest", "file one seq 1 type i\n");
    let dump = std::fs::File::open(place.file("dump.rdb", "REDIS")).unwrap();
    dump.set_modified(dump.metadata().unwrap().modified().unwrap() + Duration::from_secs(3))
        .unwrap();
    let text = complaint(&words(&place.at(""), &to, "--flush"), 0);
    assert_has(&text, &["dump.rdb is newer", "equal weights", "with ACKED", "equal distances"]);
    assert_eq!(server.client().ask("ZSCORE z a"), "'16'");
}

#[test]
fn a_followed_replica_without_its_primary_gets_a_warning() {
    let ((place, server, _), other) = (target(), Place::new());
    let Some((primary, replica)) = Redis::start(&place).zip(Redis::start(&other)) else { return };
    let has_link =
        |state| Client::to(replica.address).ask("INFO replication").contains(state).then_some(());
    Client::to(primary.address).ask("CONFIG SET repl-diskless-sync-delay 0");
    Client::to(replica.address).ask(&format!(
        "REPLICAOF {} {}",
        primary.address.ip(),
        primary.address.port()
    ));
    wait_for("the link", || has_link("master_link_status:up"));
    let (mut import, notices) = following_with(&replica, &server, "--flush");
    drop(primary);
    wait_for("its end", || has_link("master_link_status:down"));
    import.signal("INT");
    assert!(import.ended().success());
    assert!(notices.collect::<String>().contains("lost its primary"));
}

#[test]
fn a_log_is_never_merged_and_ignores_its_neighbours() {
    let (place, _server, to) = target();
    let [file, other] = ["a.aof", "b.aof"].map(|it| place.at(it));
    for name in [&file, &other] {
        std::fs::write(name, log("FLUSHALL,SET k 1")).unwrap();
    }
    std::fs::File::open(&file).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(complaint(&words(&file, &to, "--merge"), 2).contains("cannot be merged"));
    assert!(!complaint(&words(&file, &to, "--flush"), 0).contains("b.aof"));
}

#[test]
fn a_failed_load_of_a_base_leaves_the_original_times() {
    let (place, server, to) = target();
    let file =
        dump_with(&place, "log", b"\xfc\0\0\0\0\0\x04\0\0\x00\x01a\x011\xfe\x01\x00\x01b\x012");
    std::fs::write(&file, [std::fs::read(&file).unwrap(), log("INCR a")].concat()).unwrap();
    assert_eq!(server.client().ask("ACL SETUSER default -select +select|0"), "OK");
    assert_has(&stderr_of(&mut slotcask(&["redis", "import", &file, &to])), &["refused SELECT"]);
    assert_eq!(server.client().ask("PEXPIRETIME a"), format!(":{}", 1_u64 << 42));
}

#[test]
fn imports_that_share_a_target_touch_only_their_own_keys() {
    let ((place, server, _), other) = (target(), Place::new());
    let Some((one, two)) = Redis::start(&place).zip(Redis::start(&other)) else { return };
    server.client().ask_list("MSET kept 1 counter 7,SADD set x");
    Client::to(one.address).ask_list("SET early 1");
    Client::to(two.address).ask_list("SET second 2 PXAT 4000000000000");
    let imports = [&one, &two].map(|it| following_with(it, &server, "--merge"));
    Client::to(one.address).ask_list(
        "MSET late 1 x 1,DEL x kept,FLUSHALL,INCR counter,SADD own y,SUNIONSTORE union own set",
    );
    wait_until("the writes", || server.client().ask("SMEMBERS union") == "['y']");
    for (mut import, notices) in imports {
        assert_ne!(server.client().ask("PEXPIRETIME second"), ":4000000000000");
        import.signal("INT");
        assert!(import.ended().success(), "{:?}", notices.collect::<Vec<_>>());
    }
    assert_eq!(
        server.client().ask_list("MGET early late kept counter,SCARD set,PEXPIRETIME second"),
        "[nil nil '1' '1'] :1 :4000000000000"
    );
    // The source comes back empty, and offers only a full resynchronization.
    let (mut import, notices) = following_with(&one, &server, "--merge");
    let _restarted = one.restart(&place);
    let (code, text) = (import.ended().code(), notices.collect::<String>());
    assert!(code == Some(6) && !text.contains("--flush"), "{text}");
    assert_eq!(server.client().ask("DBSIZE"), ":6");
}

/// The answers are those of Redis 8.8 and Valkey 9.1.
#[test]
fn the_server_runs_the_writes_that_have_no_translation() {
    let (_place, server, _) = target();
    server.client().ask_list("MSET a s b U c A,ZADD z 5 m 6 n,SADD s m,GEOADD g 13.36 38.11 a 15.08 37.5 b 15.9 39 c,XADD x 1 a b,XGROUP CREATE x g 0",
    );
    for (lines, expected) in [
        ("BITOP ONE d a b c,GET d,BITOP ANDOR d a b c,GET d", ":1 '&' :1 'Q'"),
        ("BITOP DIFF d a c,GET d,BITOP DIFF1 d c a b,GET d", ":1 '2' :1 '6'"),
        ("ZUNION 2 z s WEIGHTS 2 3 AGGREGATE COUNT WITHSCORES", "['n' '2' 'm' '5']"),
        (
            "GEOSEARCH g BYPOLYGON 3 13 37 16 37 13 40 ASC WITHDIST",
            "[['a' '58352.1407'] ['b' '109502.4467']]",
        ),
        (
            "XNACK x g FAIL IDS 1 1,XNACK x g FAIL IDS 2 1 2 FORCE,XCLAIM x g c 9999999 1 JUSTID",
            ":0 :1 ['1-0']",
        ),
    ] {
        assert_eq!(server.client().ask_list(lines), expected, "{lines}");
    }
}
