//! The 16 databases. `random_commands` compares their answers with Redis.

use crate::common::{Place, Server, assert_begins};

#[test]
fn info_counts_the_expiring_keys_of_each_database() {
    let (_server, mut client) = Server::with_client(&[]);
    client.all_ok(["SET a 1", "SELECT 1", "SET a 1", "SET b 1 EX 1000"]);
    let lines = "db0:keys=1,expires=0,avg_ttl=0\r\ndb1:keys=2,expires=1,avg_ttl=0\r\n";
    assert_eq!(client.ask("INFO keyspace"), format!("'# Keyspace\r\n{lines}'"));
}

#[test]
fn a_flush_leaves_the_other_databases_alone() {
    let (_server, mut client) = Server::with_client(&[]);
    assert_eq!(
        client.ask_list("SET k 0,SELECT 1,FLUSHDB,GET k,DBSIZE,SET k 1"),
        "OK OK OK nil :0 OK"
    );
    let transaction =
        "MULTI,SET a 1,SELECT 2,SET b 2,SELECT 1,FLUSHDB,SET c 3,KEYS *,SELECT 2,EXEC,KEYS *";
    assert!(client.ask_list(transaction).ends_with("[OK OK OK OK OK OK ['c'] OK] ['b']"));
    assert_eq!(client.ask_list("SELECT 1,KEYS *,RESET,GET k"), "OK ['c'] RESET '0'");
    assert_eq!(client.ask_list("SELECT 16"), "-ERR DB index is out of range");
}

#[test]
fn a_swap_survives_a_kill_and_ends_a_watch() {
    let place = Place::new();
    let mut server = Server::start(&place.db(), &[]);
    let (mut client, mut watcher) = (server.client(), server.client());
    assert_eq!(client.ask_list("SET k 0,SELECT 7,SET other 7"), "OK OK OK");
    assert_eq!(watcher.ask_list("WATCH other,MULTI,SET new 1"), "OK OK QUEUED");
    assert_eq!([client.ask("SWAPDB 0 7"), watcher.ask("EXEC")], ["OK", "nil"]);
    server.kill();
    let server = Server::start(&place.db(), &[]);
    assert_eq!(server.client().ask_list("KEYS *,SELECT 7,KEYS *"), "['other'] OK ['k']");
}

#[test]
fn one_of_several_first_writers_of_a_database_gets_a_lock() {
    let server = Server::fresh(&["--threads", "4"]);
    let mut clients = [(); 4].map(|()| server.client());
    for db in 1..16 {
        clients.iter_mut().for_each(|client| assert_eq!(client.ask(&format!("SELECT {db}")), "OK"));
        clients.iter_mut().for_each(|client| client.send("SETNX lock mine"));
        let mut answers = clients.each_mut().map(|client| client.receive().unwrap());
        answers.sort();
        assert_eq!(answers, [":0", ":0", ":0", ":1"]);
    }
}

#[test]
fn reset_ends_an_export() {
    let (_server, mut client) = Server::with_client(&[]);
    for _ in 0..2 {
        assert_begins(&client.ask("SLOTCASK.EXPORT 11"), "'REDIS0011");
        assert_eq!(client.ask("RESET"), "RESET");
    }
}

#[test]
fn a_database_with_the_name_of_a_large_table_is_refused() {
    let place = Place::new();
    let (db, rows) = (&place.db(), place.file("rows.tsv", "a\t1\n"));
    crate::common::run(&["create", db, "--log-size", "16M"], 0);
    crate::common::run(&["load", db, "keys.db1", &rows, "--large"], 0);
    let server = Server::start(db, &[]);
    let mut client = server.client();
    assert_eq!(client.ask_list("SET b 1,SELECT 1"), "OK OK");
    for command in ["GET a", "TTL a", "DBSIZE", "SCAN 0", "DEL a", "FLUSHDB", "SET a 2"] {
        let answer = client.ask(command);
        assert!(answer.contains("the name of the table keys.db1"), "{command}: {answer}");
    }
    assert_eq!(client.ask_list("SELECT 0,GET b,FLUSHALL,GET b"), "OK '1' OK nil");
}

#[test]
fn databases_share_the_highest_maxmemory() {
    let server = Server::fresh(&[]);
    let commands = format!("SET a 1,SELECT 1,SET a 2,CONFIG SET maxmemory {},GET a", u64::MAX);
    assert_eq!(server.client().ask_list(&commands), "OK OK OK OK '2'");
}
