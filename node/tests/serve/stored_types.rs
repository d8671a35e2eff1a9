//! The verbs of the command line on a store with collections, long strings and several databases.

use crate::common::{Client, Place, Server, assert_fails, json, run, slotcask};
use slotcask::Store;

fn with_server(db: &str, f: impl FnOnce(&mut Client)) {
    // `watch` reads the changes after the server has closed its store.
    let mut server = Server::start(db, &["--history-size", "256M"]);
    f(&mut server.client());
    server.stop();
}

fn text() -> String {
    "long".repeat(10_000) + "er"
}

/// Creates a long string, a list and a hash with parts. The hash is in database 1.
fn filled(place: &Place) -> String {
    let words: String = (0..400).map(|number| format!(" {number:040}")).collect();
    with_server(&place.db(), |client| {
        assert_eq!(client.ask(&format!("SET text {}", &text()[..40_000])), "OK");
        assert_eq!(client.ask("APPEND text er"), ":40002");
        assert_eq!(client.ask(&format!("RPUSH list{words}")), ":400");
        assert_eq!(
            [client.ask("SELECT 1"), client.ask(&format!("HSET hash{words}"))],
            ["OK", ":200"]
        );
    });
    place.db()
}

#[track_caller]
fn refused(arguments: &[&str], reason: &str) {
    assert_fails(&mut slotcask(arguments), 2, &[reason]);
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn strings_and_lists_leave_the_store_whole_and_heads_never() {
    let place = Place::new();
    let db = &filled(&place);
    assert_eq!(run(&["get", db, "keys", "text", "--raw"], 0), text());
    assert_eq!(run(&["scan", db, "keys", "--prefix", "text"], 0), format!("text\t{}\n", text()));
    assert_eq!(run(&["scan", db, "keys.db1", "--prefix", "hash"], 0), "hash\t(hash)\n");
    assert_eq!(json(&["scan", db, "keys.db1", "--prefix", "hash"], 0)[0]["type"], "hash");
    assert!(run(&["watch", db, "keys.db1"], 0).starts_with("put\thash\t(hash)\n"));
    refused(&["get", db, "keys.db1", "hash"], "holds a hash");

    let [file, loaded, copied] = ["rows.tsv", "loaded", "copied"].map(|name| place.at(name));
    refused(&["export", db, "keys.db1", "--output", &file], "slotcask redis export");
    refused(&["copy", db, "keys.db1", "alias"], "slotcask redis export");
    run(&["export", db, "keys", "--output", &file], 0);
    run(&["load", &loaded, "keys", &file, "--kind", "cask"], 0);
    run(&["copy", db, "keys", "--to", &copied], 0);
    for copy in [loaded, copied] {
        with_server(&copy, |client| {
            assert_eq!(
                [client.ask("GET text"), client.ask("LLEN list")],
                [format!("'{}'", text()), ":400".into()]
            );
        });
    }

    let head =
        Store::open(db).unwrap().open_cask("keys.db1").unwrap().get("hash").unwrap().unwrap();
    let file = place.file("head.tsv", &format!("00\t{}\n", hex(&head)));
    refused(&["--hex", "load", db, "keys", &file, "--stored"], "slotcask redis export");
    for verb in [
        &["put", "a", "b"][..],
        &["del", "a"],
        &["ttl", "a", "--clear"],
        &["clear", "--yes"],
        &["drop", "--yes"],
    ] {
        refused(&[&[verb[0], db, "keys.parts"], &verb[1..]].concat(), "belongs to");
    }
    refused(&["load", db, "keys.meta", &file], "belongs to");
    refused(&["serve", db, "--listen", "0", "--table", "keys.db1"], "belongs to");
    assert_eq!(json(&["check", db], 0)["collections"], 3);
}

#[test]
fn parts_follow_their_keys_through_reshard_clear_and_drop() {
    let place = Place::new();
    let (db, spread) = (&filled(&place), &place.at("spread"));
    assert_eq!(json(&["reshard", db, spread, "--shards", "4"], 0)["pinned"], serde_json::json!([]));
    with_server(spread, |client| {
        assert_eq!([client.ask("APPEND text !"), client.ask("MOVE list 2")], [":40003", ":1"]);
    });
    run(&["check", spread], 0);

    let parts = json(&["check", db], 0)["parts"].as_u64().unwrap();
    run(&["del", db, "keys", "text"], 0);
    let waiting = json(&["check", db], 0);
    assert!(waiting["parts"] == parts && waiting["parts_to_sweep"].as_u64() > Some(0), "{waiting}");
    run(&["clear", db, "keys", "--yes"], 0);
    let left = json(&["check", db], 0);
    assert!(left["collections"] == 1 && left["parts_to_sweep"] == 0, "{left}");
    run(&["drop", db, "keys.db1", "--yes"], 0);
    assert_eq!(json(&["check", db], 0)["parts"], 0);
    for table in ["keys", "keys.parts", "keys.meta"] {
        run(&["drop", db, table, "--yes"], 0);
    }
}

#[test]
fn check_names_each_fault_and_salvage_mends_all_but_damaged_values() {
    let place = Place::new();
    let (db, saved) = (&filled(&place), &place.at("saved"));
    let store = Store::open(db).unwrap();
    let [keys, second, parts, meta] =
        ["keys", "keys.db1", "keys.parts", "keys.meta"].map(|it| store.open_cask(it).unwrap());
    // The id follows the type mark and the tag.
    let (text, list) = (keys.get("text").unwrap().unwrap(), keys.get("list").unwrap().unwrap());
    let part = |head: &[u8], number: u32| [&head[17..25], &number.to_le_bytes()].concat();
    assert!(parts.delete(part(&list, 1)).unwrap());
    assert!(meta.delete([b"o", &second.get("hash").unwrap().unwrap()[17..25]].concat()).unwrap());
    parts.put(part(&text, 9_000), "beyond its head").unwrap();
    parts.put([7; 12], "without a head").unwrap();
    second.put("alias", &text).unwrap();
    store.close().unwrap();

    let found = run(&["check", db], 1);
    for line in [
        "table keys, key list: the list is damaged: part 1 is missing",
        "table keys.db1, key hash: the owner row is missing",
        "table keys.db1, key alias: another key owns the parts",
        "table keys.parts, key 0707070707070707: orphaned parts: 1",
        &format!("table keys.parts, key {}: orphaned parts: 1", hex(&text[17..25])),
        "5 damages found",
    ] {
        assert!(found.contains(line), "{line}: {found}");
    }
    assert!(run(&["salvage", db, saved], 1).contains("key list: the list is damaged"));
    assert_eq!(json(&["check", saved], 1)["damage"], 1);
    run(&["del", saved, "keys", "list"], 0);
    assert_eq!(json(&["check", saved], 0)["collections"], 2);
}

#[test]
fn tables_of_a_program_with_the_names_of_the_server_stay_untouched() {
    let place = Place::new();
    let db = &place.db();
    for table in ["keys.db1", "keys.meta", "keys.parts"] {
        run(&["create", db, "--table", table, "--kind", "cask"], 0);
        run(&["put", db, table, "a", "mine"], 0);
    }
    with_server(db, |client| {
        assert_eq!([client.ask("SET a 1"), client.ask("RPUSH list a")], ["OK", ":1"]);
        let answer = client.ask("HSET hash a 1");
        assert!(answer.starts_with("-ERR") && answer.contains("keys.db1"), "{answer}");
        assert_eq!(client.ask("SELECT 1"), "OK");
        assert_eq!(client.ask("GET a"), answer);
        assert_eq!(client.ask("FLUSHALL"), "OK");
    });
    assert_eq!(run(&["get", db, "keys.db1", "a"], 0), "mine\n");
    run(&["check", db], 0);
}

#[test]
fn a_hash_is_reported_as_packed_up_to_512_fields() {
    with_server(&Place::new().db(), |client| {
        let pairs: String = (0..512).map(|field| format!(" {field} v")).collect();
        assert_eq!(client.ask(&format!("HSET h{pairs}")), ":512");
        let answers = ["OBJECT ENCODING h", "HSET h f v", "OBJECT ENCODING h"];
        assert_eq!(answers.map(|line| client.ask(line)), ["'listpack'", ":1", "'hashtable'"]);
    });
}
