//! The keys of the writes that Redis and Valkey replicate.

use slotcask_resp::client::number;

/// The keys of a command, as positions among its words.
#[derive(Debug, PartialEq, Eq)]
pub enum Access {
    /// It changes one key, and reads no other.
    Change(usize),
    /// It replaces one key by a value that depends only on these keys.
    Store(usize, Vec<usize>),
    /// As `Store`, but the old value counts too.
    Merge(usize, Vec<usize>),
    /// It replaces one key, and reads keys that it does not name.
    Lookup(usize),
    /// It moves an element from the first key to the second.
    Shift,
    /// It belongs to a module, to another type, or to a newer release.
    Unknown,
}

/// `name` is in upper case, and `words` has at least one argument. All positions are valid.
pub fn of(name: &[u8], words: &[Vec<u8>]) -> Access {
    let len = words.len();
    let has = |option: &str| (3..len).any(|at| words[at].eq_ignore_ascii_case(option.as_bytes()));
    match str::from_utf8(name).unwrap_or_default() {
        // `KEEPTTL` reads the old key, unless `NX` shows that there was none.
        "SET" if !has("KEEPTTL") || has("NX") => Access::Store(1, Vec::new()),
        "SETNX" | "GETSET" => Access::Store(1, Vec::new()),
        "APPEND" | "BITFIELD" | "DECR" | "DECRBY" | "GEOADD" | "HDEL" | "HGETDEL" | "HINCRBY"
        | "HINCRBYFLOAT" | "HMSET" | "HPERSIST" | "HPEXPIREAT" | "HSET" | "HSETEX" | "HSETNX"
        | "INCR" | "INCRBY" | "INCRBYFLOAT" | "LINSERT" | "LPOP" | "LPUSH" | "LPUSHX" | "LREM"
        | "LSET" | "LTRIM" | "PERSIST" | "PEXPIREAT" | "PFADD" | "PFCOUNT" | "RPOP" | "RPUSH"
        | "RPUSHX" | "SADD" | "SET" | "SETBIT" | "SETRANGE" | "SREM" | "XACK" | "XACKDEL"
        | "XADD" | "XCLAIM" | "XDEL" | "XDELEX" | "XNACK" | "XSETID" | "XTRIM" | "ZADD"
        | "ZINCRBY" | "ZPOPMAX" | "ZPOPMIN" | "ZREM" | "ZREMRANGEBYLEX" | "ZREMRANGEBYRANK"
        | "ZREMRANGEBYSCORE" => Access::Change(1),
        "PFMERGE" => Access::Merge(1, (2..len).collect()),
        _ if len < 3 => Access::Unknown,
        "XGROUP" => Access::Change(2),
        "BITOP" => Access::Store(2, (3..len).collect()),
        "SDIFFSTORE" | "SINTERSTORE" | "SUNIONSTORE" => Access::Store(1, (2..len).collect()),
        "ZDIFFSTORE" | "ZINTERSTORE" | "ZUNIONSTORE" => {
            Access::Store(1, (3..len).take(number(&words[2]).unwrap_or(0)).collect())
        }
        "ZRANGESTORE" | "GEOSEARCHSTORE" => Access::Store(1, vec![2]),
        "RPOPLPUSH" => Access::Shift,
        "LMOVE" | "SMOVE" if len > 3 => Access::Shift,
        "SORT" => stored(words, 2),
        "GEORADIUSBYMEMBER" => stored(words, 5),
        "GEORADIUS" => stored(words, 6),
        _ => Access::Unknown,
    }
}

/// Finds the destination among the options that begin at a position.
fn stored(words: &[Vec<u8>], mut at: usize) -> Access {
    let (mut destination, mut has_patterns) = (None, false);
    while let Some([option, value, ..]) = words.get(at..) {
        at += 2;
        match &option.to_ascii_uppercase()[..] {
            b"STORE" | b"STOREDIST" => destination = Some(at - 1),
            b"BY" | b"GET" => has_patterns |= value.contains(&b'*'),
            _ => at -= 1,
        }
    }
    match destination {
        Some(at) if has_patterns => Access::Lookup(at),
        Some(at) => Access::Store(at, vec![1]),
        None => Access::Unknown,
    }
}
