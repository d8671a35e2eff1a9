//! A store with each kind of table and two caches, and the rows that all its copies must have.

use crate::layers::until;
use slotcask::{
    CaskOptions, Durability, EncryptionKeys, Options, Store, TableOptions, WriteOptions, tools,
};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

pub const PATIENCE: Duration = Duration::from_secs(120);
pub const TABLES: [&str; 5] = ["fixed", "fixed-ordered", "cask", "cask-ordered", "large"];
pub const CACHES: [&str; 2] = ["cache", "cache-ordered"];
pub const CACHE_ROWS: u64 = 30;
/// Number of keys that a round writes to each table.
pub const KEYS: u64 = 120;
/// An expiry time in the year 2100.
pub const LATE_MS: u64 = 4_102_444_800_000;
const MARKER: &str = "secret";

/// Values and expiry times by key.
pub type Rows = BTreeMap<String, (String, Option<u64>)>;

/// Evaluates an expression with a table, whose name tells its kind.
macro_rules! with_table {
    ($store:expr, $name:expr, |$table:ident| $body:expr) => {
        if $name.starts_with("fixed") {
            let $table = $store.open_table($name).unwrap();
            $body
        } else if $name == "large" {
            let $table = $store.open_large($name).unwrap();
            $body
        } else {
            let $table = $store.open_cask($name).unwrap();
            $body
        }
    };
}
pub(super) use with_table;

pub fn key(number: u64) -> String {
    format!("key-{number:04}")
}

pub fn value(number: u64, round: u64) -> String {
    format!("{MARKER}{number:05}{round:05}")
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

/// The rows of a table. Asserts that its iterator agrees with its gets, and is sorted if the table is ordered.
pub fn rows(store: &Store, name: &str) -> Rows {
    let listed: slotcask::Result<Vec<_>> = match name {
        "fixed" => store.open_table(name).unwrap().iter().collect(),
        "cask" | "cache" => store.open_cask(name).unwrap().iter().collect(),
        _ => with_table!(store, name, |table| table.scan().unwrap().collect()),
    };
    let mut listed: Vec<_> = listed.unwrap().iter().map(|(k, v)| (text(k), text(v))).collect();
    if ["fixed", "cask", "cache"].contains(&name) {
        listed.sort();
    }
    let row = |key: String| {
        with_table!(store, name, |table| {
            let value = text(&table.get(&key).unwrap()?);
            let expires_at = table.expiry(&key).unwrap().unwrap().deadline_ms();
            Some((key, (value, expires_at)))
        })
    };
    let rows: Rows = (0..KEYS).map(key).filter_map(row).collect();
    let got: Vec<_> = rows.iter().map(|(key, row)| (key.clone(), row.0.clone())).collect();
    assert_eq!(listed, got, "{name}");
    rows
}

pub struct Sample {
    pub store: Store,
    /// Options that open the store and its copies.
    pub options: Options,
    pub keys: Option<EncryptionKeys>,
    pub expected: BTreeMap<&'static str, Rows>,
    round: u64,
    dir: tempfile::TempDir,
}

impl Sample {
    /// A plain store with one shard, and an encrypted one with three.
    pub fn both() -> impl Iterator<Item = Self> {
        let settings = [(1, None), (3, Some(EncryptionKeys::new([7; 32])))];
        settings.into_iter().map(|(shards, keys)| Self::new(shards, keys))
    }

    /// Creates a store whose first round of writes has reached the files of the tables.
    pub fn new(shards: u32, keys: Option<EncryptionKeys>) -> Self {
        println!("{shards} shards, encrypted: {}", keys.is_some());
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new().durability(Durability::Buffered).huge_pages(false);
        let options = keys.iter().cloned().fold(options, Options::encryption);
        let small = options.clone().segment_size(128 << 10).log_size(u64::from(shards) << 20);
        let store = small.shards(shards).open(dir.path().join("store")).unwrap();
        for (end, is_ordered) in [("", false), ("-ordered", true)] {
            let fixed = TableOptions::fixed(8, 16).deadlines(true).ordered(is_ordered);
            let cask = || CaskOptions::new().ordered(is_ordered);
            store.create_table(&format!("fixed{end}"), fixed).unwrap();
            store.cask_or_create(&format!("cask{end}"), cask()).unwrap();
            store.cask_or_create(&format!("cache{end}"), cask().rows_max(CACHE_ROWS)).unwrap();
        }
        store.large("large").unwrap();
        let mut sample = Self { store, options, keys, expected: BTreeMap::new(), round: 0, dir };
        sample.write();
        sample.store.checkpoint().unwrap();
        sample
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn open(&self, name: &str) -> Store {
        self.options.clone().create(false).open(self.path(name)).unwrap()
    }

    /// Writes a round to all tables, and overfills the caches.
    pub fn write(&mut self) {
        self.round += 1;
        TABLES.into_iter().for_each(|name| self.write_table(name));
        for name in CACHES {
            let cache = self.store.open_cask(name).unwrap();
            // Only the shards' threads evict. Beside an evicting writer, they may remove a further row at any time.
            let limits = cache.limits();
            cache.set_limits(slotcask::CacheLimits::new());
            for number in 0..KEYS {
                let late = WriteOptions::new().deadline_ms(LATE_MS + number);
                cache.put_with(key(number), value(number, self.round), &late).unwrap();
            }
            cache.set_limits(limits);
            until("the evictions", || cache.len() <= CACHE_ROWS);
            // The choice of evicted rows is random, so the store must tell it.
            let left = rows(&self.store, name);
            assert_eq!(left.len() as u64, CACHE_ROWS, "{name}");
            self.expected.insert(name, left);
        }
        self.store.sync().unwrap();
    }

    /// Puts, deletes, expires or keeps each row, in turns. An ordered table also loses a range.
    fn write_table(&mut self, name: &'static str) {
        let rows = self.expected.entry(name).or_default();
        with_table!(self.store, name, |table| {
            for number in 0..KEYS {
                let (key, value) = (key(number), value(number, self.round));
                match (number + self.round) % 7 {
                    0 | 2 => {
                        table.put(&key, &value).unwrap();
                        rows.insert(key, (value, None));
                    }
                    1 => {
                        table.delete(&key).unwrap();
                        rows.remove(&key);
                    }
                    3 => {
                        let brief = WriteOptions::new().ttl(Duration::from_millis(1));
                        table.put_with(&key, &value, &brief).unwrap();
                        rows.remove(&key);
                    }
                    4 => {
                        let late = WriteOptions::new().deadline_ms(LATE_MS + number);
                        table.put_with(&key, &value, &late).unwrap();
                        rows.insert(key, (value, Some(LATE_MS + number)));
                    }
                    _ => {}
                }
            }
            for gone in (0..KEYS).map(key).filter(|key| !rows.contains_key(key)) {
                until("an expiry", || table.get(&gone).unwrap().is_none());
            }
            if !["fixed", "cask"].contains(&name) {
                let range = key(self.round * 10)..key(self.round * 10 + 10);
                rows.retain(|key, _| !range.contains(key));
                table.delete_range(range).unwrap();
            }
        });
    }

    #[track_caller]
    pub fn assert_rows(&self, copy: &Store) {
        for (name, expected) in &self.expected {
            assert_eq!(rows(copy, name), *expected, "{name}");
        }
    }

    /// Asserts that the files of a directory show values only if the sample is plain.
    pub fn assert_encryption(&self, name: &str) {
        let files = crate::common::picture_of_dir(&self.path(name));
        let shows = files.values().any(|bytes| String::from_utf8_lossy(bytes).contains(MARKER));
        assert_eq!(shows, self.keys.is_none(), "{name}");
    }

    /// Asserts that a closed copy has the rows, takes another round of writes, still evicts, and passes a check.
    pub fn continue_in(mut self, name: &str) {
        self.store = self.open(name);
        self.assert_rows(&self.store);
        self.write();
        self.assert_rows(&self.store);
        self.store.close().unwrap();
        let report = tools::check(&self.options.env(), &self.path(name), &mut |_, _| {}).unwrap();
        assert!(report.is_sound(), "{report:?}");
        self.assert_encryption(name);
    }
}
