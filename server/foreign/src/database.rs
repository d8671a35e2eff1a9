//! Recognizes the files and directories of other databases.

use super::{Foreign, Remedy, SIGNATURE_LEN_MAX, Start, start_of};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;

const fn kind(name: &'static str, remedy: &'static str) -> Foreign {
    Foreign { name, remedy: Remedy::Say(remedy) }
}

/// How to copy the keys of a running Redis server.
pub const FROM_REDIS: &str = "`slotcask redis import REDIS_HOST:PORT HOST:PORT --follow` copies its keys and later writes to a writable server";

const IMPORT_RDB: &str = "import it: slotcask redis import FILE NEW_DIR";
const OPEN_REDIS: &str =
    "import its dump.rdb, or a running redis-server: slotcask redis import FILE|HOST:PORT NEW_DIR";
const REPLAY: &str = "start redis-server on its data with `--appendonly yes`, and run: slotcask redis import HOST:PORT NEW_DIR";
const PIPE: &str = "send it to `slotcask serve`: redis-cli -p PORT --pipe < FILE";
const OPEN_ETCD: &str = "start etcd on its data, and run: slotcask etcd import HOST:PORT NEW_DIR; or run `slotcask etcd restore` on a snapshot, or on member/snap/db after a clean stop";
const BOLT: &str = "for a snapshot of etcd, run: slotcask etcd restore FILE NEW_DIR";
const LDB: &str = "print its rows with RocksDB's `ldb scan`, convert them to TSV, and load that";
const MDB: &str = "print its rows with mdb_dump, convert them to TSV, and load that";
const EXPORT: &str = "write its rows as CSV or NDJSON with the program that made it, and load that";

const RDB: Foreign = kind("a Redis dump (RDB)", IMPORT_RDB);
const SORTED_TABLE: Foreign = kind("a table file of RocksDB or LevelDB", LDB);

/// Signatures with their offsets.
const FILES: [(usize, &[u8], Foreign); 11] = [
    (16, b"\xed\xda\x0c\xed", kind("a bbolt database, such as a snapshot of etcd", BOLT)),
    (0, b"\x04\0\0\0\0\0\0\x84\x08\x04\x10", kind("a log (WAL) of etcd", OPEN_ETCD)),
    (16, b"\xde\xc0\xef\xbe", kind("an LMDB database", MDB)),
    (0, b"\xde\xc0\xef\xbe", kind("the lock file of an LMDB database", MDB)),
    (7, b"\x01\x1aleveldb.", kind("the manifest of RocksDB or LevelDB", LDB)),
    (0, b"\x37\x7f\x06\x82", kind("a log (WAL) of SQLite", EXPORT)),
    (0, b"\x37\x7f\x06\x83", kind("a log (WAL) of SQLite", EXPORT)),
    (12, b"\x62\x31\x05\0", kind("a Berkeley DB database", EXPORT)),
    (12, b"\x61\x15\x06\0", kind("a Berkeley DB database", EXPORT)),
    (0, b"redb\x1a\n\xa9\r\n", kind("a redb database", EXPORT)),
    (0, b"PGDMP\x01", kind("a dump of PostgreSQL", EXPORT)),
];

/// The last 8 bytes of a table file of RocksDB, and of LevelDB.
const TABLE_ENDS: [u64; 2] = [0x88e2_41b7_85f4_cff7, 0xdb47_7524_8b80_fb57];

/// Directory of etcd. A member of our clusters has a file named `member`.
pub const ETCD_DIRECTORY: Foreign = kind("a data directory of etcd", OPEN_ETCD);

/// Directories, by the entries that they all have.
const DIRECTORIES: [(&[&str], Foreign); 11] = [
    (&["member/snap"], ETCD_DIRECTORY),
    (&["snap/db", "wal"], ETCD_DIRECTORY),
    (&["appendonlydir"], kind("a directory of Redis", REPLAY)),
    (&["appendonly.aof"], kind("a directory of Redis", REPLAY)),
    (&["appendonly.aof.manifest"], kind("a directory of Redis", REPLAY)),
    (&["dump.rdb"], kind("a directory of Redis", OPEN_REDIS)),
    (&["CURRENT", "IDENTITY"], kind("a RocksDB database", LDB)),
    (&["CURRENT"], kind("a LevelDB or RocksDB database", LDB)),
    (&["data.mdb"], kind("an LMDB database", MDB)),
    (&["KEYREGISTRY", "MANIFEST"], kind("a Badger database", EXPORT)),
    (&["PG_VERSION"], kind("a data directory of PostgreSQL", EXPORT)),
];

/// Recognizes a database's file by its first bytes.
pub(super) fn by_start(bytes: &[u8]) -> Option<Foreign> {
    let has = |at: usize, magic: &[u8]| bytes.get(at..).is_some_and(|it| it.starts_with(magic));
    if let Some((.., foreign)) = FILES.iter().find(|(at, magic, _)| has(*at, magic)) {
        return Some(*foreign);
    }
    // The version is followed by an operation code, which is no byte of UTF-8.
    let is_dump = |name: &[u8]| {
        let version = bytes.get(name.len()..9).unwrap_or_default();
        has(0, name) && version.iter().all(u8::is_ascii_digit) && bytes.get(9) >= Some(&0xf5)
    };
    if is_dump(b"REDIS") || is_dump(b"VALKEY") {
        return Some(RDB);
    }
    let commands = after_number(bytes, b"#TS:").unwrap_or(bytes);
    if after_number(commands, b"*").and_then(|rest| after_number(rest, b"$")).is_some() {
        return Some(kind("a log of Redis commands (AOF)", PIPE));
    }
    let line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let words: Vec<&[u8]> = line.splitn(7, |byte| *byte == b' ').collect();
    matches!(words[..], [b"file", _, b"seq", _, b"type", b"b" | b"h" | b"i", ..])
        .then_some(kind("the manifest of a Redis log (AOF)", REPLAY))
}

/// Skips a line that has `prefix` and a number, and ends with CR LF.
fn after_number<'a>(bytes: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    let rest = bytes.strip_prefix(prefix)?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    rest[digits..].strip_prefix(b"\r\n").filter(|_| digits > 0)
}

/// Recognizes a database's file of `size` bytes by its last bytes.
pub fn by_end(file: &File, size: u64) -> Option<Foreign> {
    let mut end = [0; 8];
    file.read_exact_at(&mut end, size.checked_sub(8)?).ok()?;
    TABLE_ENDS.contains(&u64::from_le_bytes(end)).then_some(SORTED_TABLE)
}

/// Recognizes a file or directory of another program.
pub fn at(path: &Path) -> Option<Foreign> {
    let metadata = path.metadata().ok()?;
    if metadata.is_dir() {
        let has_all = |names: &[&str]| names.iter().all(|name| path.join(name).exists());
        return DIRECTORIES.iter().find(|(names, _)| has_all(names)).map(|it| it.1);
    }
    // Opening a pipe would block.
    let file = metadata.is_file().then(|| File::open(path).ok())??;
    let mut head = Vec::new();
    (&file).take(SIGNATURE_LEN_MAX as u64).read_to_end(&mut head).ok()?;
    match start_of(&head) {
        Start::Foreign(foreign) => Some(foreign),
        _ => by_end(&file, metadata.len()),
    }
}
