//! A client's text adds no line to `INFO` or to the status, and a backup goes only where its name says.

use crate::common::{Place, Server, run, serve};

#[test]
fn names_with_control_characters_are_refused() {
    let place = Place::new();
    let backups = place.path("backups");
    let (_server, mut client) = place.serve(&["--backups", backups.to_str().unwrap()]);
    for name in ["a\nforged", "a\r\nforged", "a\u{1b}[2J", "a\u{2028}forged", "a\u{202e}b"] {
        let answer = client.ask(&format!("SLOTCASK BACKUP {name}"));
        assert!(answer.starts_with("-ERR the name has a control character"), "{answer}");
        // The zero byte keeps a server without this check from looking the host up.
        let answer = client.ask(&format!("REPLICAOF {name}\0 1"));
        assert!(answer.contains("is not a valid leader address"), "{answer}");
    }
    assert!(!backups.exists());
    assert!(client.ask("INFO replication").contains("role:master"));
}

#[test]
fn a_backup_goes_to_no_url_of_a_client_and_into_no_store() {
    let place = Place::new();
    let backups = place.path("");
    let server = Server::start(&place.db(), &["--backups", backups.to_str().unwrap()]);
    assert!(server.client().ask("SLOTCASK BACKUP s3://b/x").starts_with("-ERR s3://.. is a URL"));
    assert!(server.client().ask("SLOTCASK BACKUP db/shard-009").contains("db is a store"));
    run(&["backup", &server.address.to_string(), "days/monday"], 0);
    drop(server);

    let server = Server::of(serve(&place.db(), &["--backups", "gs://b"]).current_dir(&backups));
    assert!(server.client().ask("BGSAVE").starts_with("-ERR gs://.. is no URL of an archive"));
    assert!(server.client().ask("SLOTCASK BACKUP s3://b/x").starts_with("-ERR s3://.. is a URL"));
    assert!(!place.path("s3:").exists() && !place.path("gs:").exists());
}
