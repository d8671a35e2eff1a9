//! Runs steps on Redis, and judges the answers that the server under test gave to them.

use super::generate::{DATABASES, Step};
use super::open::{is_same_double, settle, settle_fractions, settle_texts};
use super::wire::{Answer, Wire, Words, shown, words};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// Type, expiry time and content of each key, by database and name.
pub type Contents = BTreeMap<(&'static str, Vec<u8>), Vec<Answer>>;

pub struct Oracle {
    pub redis: Wire,
    pub address: SocketAddr,
    /// Whether this Redis is older than 8.8.
    pub is_old: bool,
}

fn with_key(name: &str, key: &[u8], rest: &str) -> Words {
    let rest = rest.split_whitespace().map(Vec::from);
    words(name).into_iter().chain([key.to_vec()]).chain(rest).collect()
}

/// Names the first place at which two answers differ.
pub fn compare(ours: &Answer, theirs: &Answer) -> Result<(), String> {
    let has_same_frame = match (ours, theirs) {
        _ if ours == theirs || is_same_double(ours, theirs) => return Ok(()),
        // Redis 8 refuses an empty weight of `SORT`, which is 0 here. The comparison with Redis 7 checks this error.
        (Answer::Many(..), Answer::One(b'-', text))
            if text.starts_with(b"ERR One or more scores") =>
        {
            return Ok(());
        }
        (Answer::Many(kind, ours), Answer::Many(other, theirs)) => {
            kind == other && ours.len() == theirs.len()
        }
        _ => false,
    };
    let pairs = ours.items().iter().zip(theirs.items()).enumerate();
    let mut inner =
        pairs.filter_map(|(at, (ours, theirs))| Some((at, compare(ours, theirs).err()?)));
    match inner.next() {
        Some((at, difference)) => Err(format!("item {at}: {difference}")),
        None if has_same_frame => Ok(()),
        None => Err(format!("{ours:?}, but Redis has {theirs:?}")),
    }
}

/// The types and lengths of an answer, without its strings.
fn shape(answer: &Answer) -> Answer {
    match answer {
        Answer::Many(kind, items) => Answer::Many(*kind, items.iter().map(shape).collect()),
        Answer::One(kind @ (b'$' | b','), _) => Answer::One(*kind, Vec::new()),
        other => other.clone(),
    }
}

pub fn is_scan(step: &Step) -> bool {
    matches!(step, Step::Alone(command) if command[0].ends_with(b"SCAN"))
}

/// Follows a scan's cursor to the end. Returns the distinct results in order, or an error.
pub fn scan(wire: &mut Wire, command: &Words) -> Answer {
    let mut command = command.clone();
    let cursor_at = if command[0] == b"SCAN" { 1 } else { 2 };
    let has_values = command.last().is_some_and(|word| word != b"NOVALUES");
    let width = if command[0] == b"HSCAN" && has_values || command[0] == b"ZSCAN" { 2 } else { 1 };
    let mut found = BTreeSet::new();
    for _ in 0..100_000 {
        let answer = wire.ask(command.clone());
        let [cursor, items] = answer.items() else { return answer };
        found.extend(items.items().chunks(width).map(<[Answer]>::to_vec));
        if cursor.bytes() == b"0" {
            return Answer::Many(b'*', found.into_iter().flatten().collect());
        }
        command[cursor_at] = cursor.bytes().to_vec();
    }
    panic!("the scan does not end");
}

impl Oracle {
    pub fn at(address: SocketAddr) -> Self {
        let mut redis = Wire::to(address);
        // Redis ends the waits of blocking commands at this rate.
        assert!(!redis.ask(words("CONFIG SET hz 500")).is_error());
        let info = redis.ask(words("INFO server"));
        let info = String::from_utf8_lossy(info.bytes());
        let (_, version) = info.split_once("redis_version:").expect("Redis has a version");
        let is_old = version.split('.').map_while(|it| it.parse::<u32>().ok()).lt([8, 8]);
        Self { redis, address, is_old }
    }

    /// Runs the step, and compares the answers to its requests. For a scan, `ours` is the result of [`scan`].
    pub fn judge(&mut self, step: &Step, mut ours: Vec<Answer>) -> Result<(), String> {
        let requests = step.requests();
        let mut theirs = match (step, &requests[0][0][..]) {
            _ if is_scan(step) => vec![scan(&mut self.redis, &requests[0])],
            (
                Step::Alone(command),
                b"SPOP" | b"SRANDMEMBER" | b"HRANDFIELD" | b"ZRANDMEMBER" | b"RANDOMKEY",
            ) => {
                return self.judge_draw(command, ours.remove(0));
            }
            _ => self.redis.ask_all(&requests),
        };
        for answers in [&mut ours, &mut theirs] {
            for (request, answer) in requests.iter().zip(answers.iter_mut()) {
                settle(request, answer);
            }
            if let (Step::Transaction(..) | Step::Script(..), Some(last)) =
                (step, answers.last_mut())
            {
                for (command, answer) in step.commands().iter().zip(last.items_mut()) {
                    settle(command, answer);
                }
            }
            answers.iter_mut().for_each(|answer| settle_texts(answer, self.is_old));
        }
        ours.iter().zip(&theirs).try_for_each(|(ours, theirs)| compare(ours, theirs))
    }

    /// A draw must have the shape of Redis's, and only elements that exist. They repeat only with a negative count.
    fn judge_draw(&mut self, command: &Words, mut ours: Answer) -> Result<(), String> {
        let key = command.get(1).cloned().unwrap_or_default();
        let (all, pool_width) = match command[0][0] {
            b'S' => (with_key("SMEMBERS", &key, ""), 1),
            b'H' => (with_key("HGETALL", &key, ""), 2),
            b'Z' => (with_key("ZRANGE", &key, "0 -1 WITHSCORES"), 2),
            _ => (words("KEYS *"), 1),
        };
        let (mut pool, mut theirs) = (self.redis.ask(all), self.redis.ask(command.clone()));
        if command[0] == b"SPOP" && !theirs.is_error() && !ours.is_error() {
            // Makes Redis lose the same members. If it has popped all, both have.
            let [ours, theirs] =
                [&ours, &theirs].map(|answer| BTreeSet::from_iter(answer.leaves()));
            for (name, members) in [("SADD", &theirs - &ours), ("SREM", &ours - &theirs)] {
                let members = members.into_iter().map(<[u8]>::to_vec);
                self.redis.ask(with_key(name, &key, "").into_iter().chain(members).collect());
            }
        }
        for answer in [&mut ours, &mut theirs, &mut pool] {
            settle_fractions(answer);
            settle_texts(answer, self.is_old);
        }
        compare(&shape(&ours), &shape(&theirs))?;
        if ours.is_error() {
            return Ok(());
        }
        let width = if command.len() == 4 { 2 } else { 1 };
        let (pool, drawn) = (pool.leaves(), ours.leaves());
        let pool: BTreeSet<_> = pool.chunks(pool_width).map(|element| &element[..width]).collect();
        let distinct: BTreeSet<_> = drawn.chunks(width).collect();
        let may_repeat = command.get(2).is_some_and(|count| count.starts_with(b"-"));
        if distinct.is_subset(&pool) && (may_repeat || distinct.len() == drawn.len() / width) {
            return Ok(());
        }
        Err(format!("{ours:?} has an element that is repeated or does not exist"))
    }

    /// Reads all keys of the server at this address.
    pub fn contents(&self, address: SocketAddr) -> Contents {
        let (mut wire, mut contents) = (Wire::to(address), Contents::new());
        for database in DATABASES {
            assert!(!wire.ask(words(&format!("SELECT {database}"))).is_error());
            let keys = wire.ask(words("KEYS *"));
            let keys = keys.leaves();
            let types: Vec<_> = keys.iter().map(|key| with_key("TYPE", key, "")).collect();
            let types = wire.ask_all(&types);
            let reads = keys.iter().zip(&types).flat_map(|(key, kind)| {
                let (name, rest) = match kind.bytes() {
                    b"list" => ("LRANGE", "0 -1"),
                    b"hash" => ("HGETALL", ""),
                    b"set" => ("SMEMBERS", ""),
                    b"zset" => ("ZRANGE", "0 -1 WITHSCORES"),
                    b"stream" if self.is_old => ("XRANGE", "- +"),
                    b"stream" => ("XINFO STREAM", "FULL COUNT 0"),
                    _ if key.starts_with(b"u") => ("PFCOUNT", ""),
                    _ => ("GET", ""),
                };
                [with_key("PEXPIRETIME", key, ""), with_key(name, key, rest)]
            });
            let reads: Vec<_> = reads.collect();
            let mut answers = wire.ask_all(&reads);
            for (read, answer) in reads.iter().zip(&mut answers) {
                settle(read, answer);
                settle_texts(answer, self.is_old);
            }
            for ((key, kind), rest) in keys.iter().zip(types).zip(answers.chunks(2)) {
                let times = (kind.bytes() == b"hash" && !self.is_old).then(|| {
                    let fields = rest[1].items().iter().step_by(2).map(|it| it.bytes().to_vec());
                    let start = with_key("HPEXPIRETIME", key, &format!("FIELDS {}", fields.len()));
                    wire.ask(start.into_iter().chain(fields).collect())
                });
                contents
                    .insert((database, key.to_vec()), [&[kind], rest, times.as_slice()].concat());
            }
        }
        contents
    }

    /// Compares the contents of the server under test with those of Redis.
    pub fn judge_contents(&self, ours: &Contents) -> Result<(), String> {
        let theirs = self.contents(self.address);
        ours.keys().chain(theirs.keys()).try_for_each(|place| {
            let [ours, theirs] = [ours, &theirs].map(|contents| {
                Answer::Many(b'*', contents.get(place).cloned().unwrap_or_default())
            });
            let explain = |text| format!("key {} of database {}: {text}", shown(&place.1), place.0);
            compare(&ours, &theirs).map_err(explain)
        })
    }
}
