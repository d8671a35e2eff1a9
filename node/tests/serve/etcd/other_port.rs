//! Redis clients reach neither the tables of etcd's API nor those of Raft.

use super::*;
use crate::common::{Client as Redis, Server, serve, wait_for};

#[test]
fn reserved_tables_cannot_be_watched_or_served() {
    let place = Place::new();
    let server = Server::start(&place.db(), &["--etcd", "127.0.0.1:0"]);
    for table in ["etcd.revisions", "etcd.latest", "etcd.meta", "etcd.none", "raft-state"] {
        let answer = server.client().ask(&format!("SLOTCASK.WATCH {table} FROM oldest"));
        assert!(answer.starts_with(&format!("-ERR the table {table} belongs to")), "{answer}");
    }
    drop(server);
    let (secret, member) = (place.file("secret", "a secret that members share"), address());
    let cluster = ["--table", "raft-state", "--cluster", &member, "--cluster-secret-file", &secret];
    for options in [&["--table", "etcd.revisions"][..], &cluster] {
        let mut process =
            Process(serve(&place.db(), options).stdout(Stdio::null()).spawn().unwrap());
        let status = wait_for("the refusal", || process.0.try_wait().unwrap());
        assert_eq!(status.code(), Some(2), "{options:?}");
    }
    // A user's own table may have such a name.
    let server = Server::start(&place.db(), &["--table", "etcd.mine"]);
    assert_eq!(Redis::to(server.address).ask("SLOTCASK.WATCH etcd.mine"), "OK");
}
