//! Files, directories and URLs of other products are named, and nothing is written for them.

use crate::common::{Place, Run, command, slotcask};
use std::path::Path;

#[test]
fn files_of_other_databases_are_named() {
    let at = |offset: usize, magic: &[u8]| [&vec![0; offset], magic, b"\tv\n"].concat();
    let table_end = 0x88e2_41b7_85f4_cff7_u64.to_le_bytes();
    let place = Place::with_cask();
    for (bytes, name) in [
        (at(0, b"REDIS0011\xfa\x09redis-ver"), "Redis dump"),
        (at(0, b"VALKEY080\xfa"), "Redis dump"),
        (at(0, b"*2\r\n$6\r\nSELECT\r\n"), "AOF"),
        (at(0, b"#TS:1700000000\r\n*2\r\n$6\r\nSELECT\r\n"), "AOF"),
        (b"file a.aof.1.base.rdb seq 1 type b\n".to_vec(), "manifest of a Redis log"),
        (at(16, b"\xed\xda\x0c\xed"), "etcd"),
        (at(0, b"\x04\0\0\0\0\0\0\x84\x08\x04\x10\0"), "etcd"),
        (at(16, b"\xde\xc0\xef\xbe"), "LMDB"),
        (at(0, b"SQLite format 3\0"), "SQLite"),
        ([&b"k\tv\n".repeat(20_000)[..], &table_end].concat(), "RocksDB"),
    ] {
        let file = place.file("data", &bytes);
        slotcask(&["load", &place.db(), "t", &file]).fails(2).says(name);
        slotcask(&["stat", &file]).fails(2).says(name);
    }
    assert_eq!(slotcask(&["scan", &place.db(), "t"]).exits(0).stdout, "");
}

#[test]
fn directories_of_other_databases_are_named() {
    for (entries, name) in [
        (&["member/snap/db"][..], "etcd"),
        (&["dump.rdb"], "Redis"),
        (&["CURRENT", "IDENTITY", "LOCK"], "RocksDB"),
        (&["data.mdb", "lock.mdb"], "LMDB"),
    ] {
        let place = Place::new();
        let dir = place.path("other");
        for path in entries.iter().map(|entry| Path::new(&dir).join(entry)) {
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "x").unwrap();
        }
        slotcask(&["stat", &dir]).fails(2).says(name);
        slotcask(&["create", &dir]).fails(2).says(name);
        slotcask(&["serve", &dir, "--listen", "127.0.0.1:0"]).fails(2).says(name);
        slotcask(&["load", &place.db(), "t", &dir, "--kind", "cask"]).fails(2).says(name);
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), entries.len());
    }
}

#[test]
fn a_url_is_no_path() {
    let (place, db) = Place::with_cask().and_db();
    let run = |arguments: &[&str]| {
        Run::from_output(command(arguments).current_dir(place.path("")).output().unwrap())
    };
    for arguments in [
        &["create", "s3://b/x"][..],
        &["cluster", "leave", &db, "s3://b/x"],
        &["status", "s3://user:password@b:1"],
    ] {
        let refused = run(arguments).fails(2).says("s3://.. is a URL");
        assert!(!refused.stderr.contains("password"));
    }
    assert!(!Path::new(&place.path("s3:")).exists());
    run(&["put", &db, "t", "s3://key", "s3://value"]).exits(0);
    // A backup that an older version has made under such a name stays usable.
    std::fs::create_dir_all(place.path("s3:/b")).unwrap();
    run(&["backup", &db, "./s3:/b/x"]).exits(0);
    run(&["restore", "s3://b/x", "new"]).exits(0);
}
