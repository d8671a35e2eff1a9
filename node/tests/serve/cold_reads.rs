//! After a restart, commands read about as much of the disk as their job needs.
#![cfg(target_os = "linux")]

use crate::common::{Client, Place, Server, encode, wait_for};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

struct Cold {
    server: Server,
    client: Client,
    place: Place,
}

/// The number of reads and their bytes, of the process or thread with this directory in `/proc`.
fn reads_of(directory: &Path) -> [u64; 2] {
    let text = std::fs::read_to_string(directory.join("io")).unwrap();
    ["syscr: ", "rchar: "]
        .map(|name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap())
}

impl Cold {
    fn new() -> Self {
        let place = Place::new();
        let server = Server::start(&place.db(), &[]);
        Self { client: server.client(), server, place }
    }

    fn restart(&mut self) {
        self.server.stop();
        self.server = Server::start(&self.place.db(), &["--value-cache", "16M"]);
        self.client = self.server.client();
    }

    /// Sends a command with its first words, followed by many others.
    fn send(&mut self, first: &str, others: impl Iterator<Item = String>) -> String {
        let words: Vec<_> = first.split(' ').map(str::to_owned).chain(others).collect();
        self.client.raw(&encode(&words.iter().map(String::as_bytes).collect::<Vec<_>>()));
        let answer = self.client.text();
        assert!(!answer.starts_with('-'), "{first}: {answer}");
        answer
    }

    /// Returns the result of `f`, and the server's number of reads and their bytes meanwhile. The upkeep does not
    /// count: a second after the start, the shard reads an old segment of the log, and after the first removal, the sweeper
    /// reads the names of all keys with parts. The check of health reads the kernel's figures once a second.
    fn count<T>(&mut self, f: impl FnOnce(&mut Self) -> T) -> (T, u64, u64) {
        let process = PathBuf::from(format!("/proc/{}", self.server.child.id()));
        let of_upkeep = || {
            let threads =
                std::fs::read_dir(process.join("task")).unwrap().map(|it| it.unwrap().path());
            let name =
                |thread: &Path| std::fs::read_to_string(thread.join("comm")).unwrap_or_default();
            let upkeep = ["slotcask-0", "slotcask-merge0", "sweeper", "serve-health"];
            let own = threads.filter(|it| upkeep.contains(&name(it).trim()));
            own.map(|it| reads_of(&it)).fold([0; 2], |sum, it| [sum[0] + it[0], sum[1] + it[1]])
        };
        let counters = || {
            wait_for("a moment without a read of the upkeep", || {
                let (upkeep, all) = (of_upkeep(), reads_of(&process));
                (upkeep == of_upkeep()).then(|| [0, 1].map(|at| all[at] - upkeep[at]))
            })
        };
        let (before, result, after) = (counters(), f(self), counters());
        (result, after[0] - before[0], after[1] - before[1])
    }

    fn ask(&mut self, line: &str) -> (String, u64, u64) {
        let (answer, reads, bytes) = self.count(|cold| cold.client.ask(line));
        println!("{line}: {reads} reads, {bytes} bytes");
        (answer, reads, bytes)
    }

    fn scan(&mut self, options: &str) -> Vec<String> {
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        loop {
            let answer = self.client.ask(&format!("SCAN {cursor} {options}"));
            let mut words = answer.split(['\'', '[', ']', ' ']).filter(|word| !word.is_empty());
            cursor = words.next().unwrap().to_owned();
            found.extend(words.map(str::to_owned));
            if cursor == "0" {
                return found;
            }
        }
    }
}

#[test]
fn a_scan_reads_the_keys_about_once() {
    const LEN: usize = 40_000;
    let mut cold = Cold::new();
    for first in (0..LEN).step_by(1000) {
        cold.send(
            "MSET",
            (first..first + 1000).flat_map(|at| [format!("key:{at}"), "v".repeat(100)]),
        );
    }
    cold.client.ask("HSET hash a b");
    cold.restart();
    for (options, expected) in [("COUNT 10", LEN + 1), ("COUNT 1000", LEN + 1), ("TYPE hash", 1)] {
        let (found, reads, bytes) = cold.count(|cold| cold.scan(options));
        println!("SCAN {options}: {reads} reads, {bytes} bytes");
        assert_eq!((found.len(), BTreeSet::from_iter(&found).len()), (expected, expected));
        assert!(reads < 1000 && bytes < 2 * 152 * LEN as u64, "{options}: {reads}, {bytes}");
    }
    assert!(cold.ask("SCAN 0").1 < 20 && cold.ask("RANDOMKEY").1 < 5);
}

#[test]
fn parts_of_collections_are_read_together() {
    let (mut cold, word) = (Cold::new(), |at: usize| format!("{at:0100}"));
    for first in (0..8000).step_by(1000) {
        let some = || first..first + 1000;
        cold.send("RPUSH list", some().map(word));
        cold.send("HSET hash", some().flat_map(|at| [at.to_string(), word(at)]));
        cold.send("ZADD zset", some().flat_map(|at| [(at * 7919 % 8000).to_string(), word(at)]));
        cold.send("SADD set", some().map(word));
    }
    cold.send("HSET long", (0..400).flat_map(|at| [at.to_string(), word(at).repeat(20)]));
    cold.send("SADD other", (0..1000).map(|at| word(8 * at)));
    cold.send("SETRANGE string 0", ["x".repeat(2 << 20)].into_iter());
    let fields: String = (0..4000).map(|at| format!(" {at}")).collect();
    let lines = [
        "LPOS list missing",
        "LRANGE list 1000 7000",
        "HGETALL hash",
        "HVALS long",
        "ZRANGE zset 0 -1 REV",
        "SMEMBERS set",
        "SINTERCARD 2 set other",
        "BITCOUNT string",
        &format!("HMGET hash{fields}"),
    ];
    let answers = lines.map(|line| cold.client.ask(line));
    for (line, expected) in lines.into_iter().zip(answers) {
        cold.restart();
        let (answer, reads, bytes) = cold.count(|cold| cold.client.ask(line));
        println!("{line:.22}: {reads} reads, {bytes} bytes");
        assert!(answer == expected && reads < 300, "{line:.22}: {reads} reads, {bytes} bytes");
    }
    cold.restart();
    assert!(cold.ask("LRANGE list 4000 4020").1 < 12);
    let (answer, reads, _) = cold.ask("COPY hash copy");
    assert!(answer == ":1" && reads < 300, "{answer}: {reads} reads");
    assert_eq!(cold.client.ask("HGETALL copy"), cold.client.ask("HGETALL hash"));
    cold.restart();
    let (answer, reads, _) = cold.ask("ZREMRANGEBYRANK zset 0 3499");
    assert!(answer == ":3500" && reads < 300, "{answer}: {reads} reads");
}

#[test]
fn small_commands_read_little_of_a_long_string() {
    const LEN: usize = 3_000_000;
    let mut cold = Cold::new();
    let value: String = (0..LEN / 10).map(|at| format!("{at:010}")).collect();
    for key in ["plain", "deleted", "expiring", "part"] {
        let options = ["EX", "9999"].map(str::to_owned).into_iter().filter(|_| key == "expiring");
        cold.send(&format!("SET {key}"), [value.clone()].into_iter().chain(options));
    }
    assert_eq!(cold.client.ask("EXPIRE part 9999"), ":1");
    cold.restart();
    let assert_small = |cold: &mut Cold, line: &str, expected: &str| {
        let (answer, _, bytes) = cold.ask(line);
        assert!(answer == expected && bytes < 50_000, "{line}: {answer:.40}, {bytes} bytes");
    };
    assert_small(&mut cold, "DEL deleted", ":1");
    for key in ["plain", "expiring", "part"] {
        if key == "expiring" {
            // Only the checksum of the whole value covers the expiry time.
            assert_eq!(cold.client.ask("EXPIRE expiring 5 NX"), ":0");
        }
        for (line, expected) in [
            ("EXISTS {}", ":1"),
            ("STRLEN {}", ":3000000"),
            ("TYPE {}", "string"),
            ("OBJECT ENCODING {}", "'raw'"),
            ("SETNX {} x", ":0"),
            ("EXPIRE {} 99999 LT XX", ":0"),
        ] {
            assert_small(&mut cold, &line.replace("{}", key), expected);
        }
        // The first read of its bytes verifies the value.
        assert_eq!(cold.client.ask(&format!("GETBIT {key} 2")), ":1");
        for (line, expected) in [
            ("GETRANGE {} 1638390 1638409", "'00001638390000163840'"),
            ("GETRANGE {} -3 -1", "'999'"),
            ("GETBIT {} 8000002", ":1"),
            ("SETBIT {} 4000002 1", ":1"),
            ("BITFIELD {} GET u8 #2000000 SET u8 #2000000 48", "[:48 :48]"),
            ("BITPOS {} 1 2500000", ":20000002"),
            ("EVAL return~redis.call('GETRANGE',KEYS[1],700005,700009) 1 {}", "'70000'"),
        ] {
            let (answer, _, bytes) = cold.ask(&line.replace("{}", key));
            assert!(answer == expected && bytes < 100_000, "{line} {key}: {answer}, {bytes}");
        }
    }
    for line in ["MULTI", "SET plain short", "STRLEN plain", "APPEND expiring x", "STRLEN expiring"]
    {
        cold.client.ask(line);
    }
    assert_eq!(cold.client.ask("EXEC"), "[OK :5 :3000001 :3000001]");
    assert!(cold.client.ask("GET expiring") == format!("'{value}x'"));
    assert!(cold.client.ask("GET part") == format!("'{value}'"));
}
