//! A server replicates and archives the large tables of its store, and serves none of them.

use crate::addresses::free_address;
use crate::common::{PATIENCE, Place, Server, json, run, serve, slotcask, stop};
use crate::pages::{get, pages_of};
use crate::replicated::{await_answer, follow, lead};
use slotcask::archive::{ArchiveOptions, Archiver};
use std::process::Command;

const ROWS: &str = "a\t1\nb\t2\n";

/// A store with one large table.
fn with_large(table: &str) -> Place {
    let place = Place::new();
    run(&["create", &place.db(), "--log-size", "16M"], 0);
    run(&["load", &place.db(), table, &place.file("rows.tsv", ROWS), "--large"], 0);
    place
}

#[track_caller]
pub fn refused(mut command: Command, words: &str) {
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains(words), "{said}");
}

#[test]
fn no_server_or_cluster_takes_a_large_table() {
    for (table, options) in [("keys", &[][..]), ("etcd.meta", &["--etcd", "127.0.0.1:0"])] {
        let place = with_large(table);
        refused(serve(&place.db(), options), &format!("table {table} is a large table"));
    }
    // As with a user's table of another kind, the server keeps to database 0.
    let place = with_large("keys.db1");
    let (_server, mut client) = place.serve(&[]);
    let replies = [client.ask("SELECT 1"), client.ask("SET a 1")];
    assert!(replies.iter().any(|it| it.starts_with('-') && it.contains("keys.db1")), "{replies:?}");

    let place = with_large("t");
    let (db, secret) = (&place.db(), place.file("secret", "a secret that members share"));
    let member = ["--cluster", &free_address().to_string(), "--cluster-secret-file", &secret];
    refused(serve(db, &member), "cannot hold large tables");
    assert!(!place.path("db/member.new").exists());
    assert_eq!(run(&["export", db, "t"], 0), ROWS);

    let other = Place::new();
    let server = Server::start(&other.db(), &[]);
    let import = ["cluster", "import", &server.address.to_string(), db, "t"];
    refused(slotcask(&import), "table t is a large table");
    assert_eq!(server.client().ask("DBSIZE"), ":0");
}

#[test]
fn a_follower_gets_large_tables_and_sets_its_own_rows_aside() {
    let place = with_large("t");
    let (db, copy) = (&place.db(), place.path("copy"));
    let copy = copy.to_str().unwrap();
    let (leader, address) = lead(db, "127.0.0.1:0", &[]);
    assert_eq!(leader.client().ask("SET k 1"), "OK");
    let follower = follow(copy, &address);
    await_answer(follower.address, "GET k", "'1'");
    stop(leader);
    assert_eq!(follower.client().ask("REPLICAOF NO ONE"), "OK");
    await_answer(follower.address, "SET k 2", "OK");
    stop(follower);
    assert_eq!(run(&["export", copy, "t"], 0), ROWS);

    // The former leader gets a row that the new one lacks.
    run(&["put", db, "t", "c", "3"], 0);
    let (_leader, address) = lead(copy, "127.0.0.1:0", &[]);
    let former = follow(db, &address);
    await_answer(former.address, "GET k", "'2'");
    stop(former);
    assert_eq!(run(&["export", db, "t"], 0), ROWS);
    let aside = &json(&["aside", db], 0)[0];
    assert!(aside["tables"].as_array().unwrap().iter().any(|it| it["table"] == "t"), "{aside}");
    assert_eq!(run(&["get", aside["path"].as_str().unwrap(), "t", "c"], 0), "3\n");
}

#[test]
fn metrics_have_the_files_of_large_tables() {
    let place = with_large("t");
    let mut server = Server::start(&place.db(), &["--metrics", "127.0.0.1:0"]);
    let metrics = get(&pages_of(&mut server), "/metrics");
    for (name, value) in [("files", 1), ("layers", 1), ("merges_total", 0), ("merge_failed", 0)] {
        let line = format!("\nslotcask_large_{name}{{shard=\"0\"}} {value}\n");
        assert!(metrics.contains(&line), "{metrics}");
    }
}

#[test]
fn an_archive_lists_and_restores_the_changes_of_a_large_table() {
    let place = with_large("t");
    let [url, restored] = ["archive", "restored"].map(|name| place.path(name));
    let store = slotcask::Store::open(place.db()).unwrap();
    let archiver = Archiver::start(&store, &ArchiveOptions::new(&url)).unwrap();
    archiver.flush(PATIENCE).unwrap();
    let table = store.open_large("t").unwrap();
    table.put("c", "3").unwrap();
    table.clear_range("a".."b").unwrap();
    archiver.flush(PATIENCE).unwrap();
    archiver.stop(PATIENCE).unwrap();
    let [url, restored] = [&url, &restored].map(|path| path.to_str().unwrap());
    let changes = run(&["archive", "changes", url, "--table", "t", "--values"], 0);
    assert!(changes.contains("\tput\tt\tc\t3\n"), "{changes}");
    assert!(changes.contains("\tdelete-range\tt\ta\tb\n"), "{changes}");
    run(&["restore", url, restored], 0);
    assert_eq!(run(&["export", restored, "t"], 0), "b\t2\nc\t3\n");
}

#[test]
fn a_large_table_beside_collections_is_refused_with_advice() {
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    assert_eq!(server.client().ask("HSET h a 1"), ":1");
    stop(server);
    run(&["load", &place.db(), "keys.db2", &place.file("rows.tsv", ROWS), "--large"], 0);
    refused(serve(&place.db(), &[]), "table keys.db2 is a large table");
}
