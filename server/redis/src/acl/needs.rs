//! The permissions that a call needs: for its command, and for each key and channel that it names.

use crate::commands::command::{Command, Special, counted};
use crate::rules::call::{Access, Call, Need};
use crate::rules::names::Entry;
use crate::words::is;
use slotcask_resp::Arguments;

impl<'a> Call<'a> {
    /// Describes a call with a valid number of arguments.
    pub fn new(command: &Command, arguments: Arguments<'a>) -> Self {
        let (entry, first) = (Entry::of(command.name, arguments), arguments.get(1));
        let needs = match &*entry.name {
            "publish" | "spublish" => vec![Need::Channel(first)],
            "subscribe" | "ssubscribe" => arguments.from(1).map(Need::Channel).collect(),
            "psubscribe" => arguments.from(1).map(Need::Channels).collect(),
            "client|tracking" => tracked(arguments).into_iter().map(Need::Prefix).collect(),
            "slotcask.watch" => vec![Need::Prefix(watched(arguments))],
            "slotcask.export" => vec![Need::Prefix(b"")],
            _ => keys(command, arguments),
        };
        Self { entry, first, needs }
    }
}

fn keys<'a>(command: &Command, arguments: Arguments<'a>) -> Vec<Need<'a>> {
    let (first, others) = access(command, arguments);
    let need = |(at, key)| Need::Key(key, if at == 0 { first } else { others });
    if command.special == Special::Eval {
        let declared = counted::<2>(arguments).into_iter().map(|at| arguments.get(at));
        return declared.enumerate().map(need).collect();
    }
    command.keys_of(arguments).enumerate().map(need).collect()
}

/// The access to the first key, and to the others, as in Redis. A write also counts as a read if its answer shows data.
pub fn access(command: &Command, arguments: Arguments<'_>) -> (Access, Access) {
    let (read, write, both) = (Access::READ, Access::WRITE, Access::all());
    let all = match command.name {
        "set" if arguments.from(3).any(|word| is(word, "GET")) => both,
        "bitfield" if only_gets(arguments) => read,
        "exists" | "hexists" | "hlen" | "hstrlen" | "llen" | "memory" | "object" | "scard"
        | "sismember" | "strlen" | "touch" | "type" | "watch" | "xlen" | "zcard" => Access::empty(),
        "append" | "del" | "expire" | "expireat" | "geoadd" | "hdel" | "hmset" | "hset"
        | "hsetnx" | "linsert" | "lpush" | "lpushx" | "lrem" | "lset" | "ltrim" | "mset"
        | "msetnx" | "persist" | "pexpire" | "pexpireat" | "pfadd" | "psetex" | "restore"
        | "rpush" | "rpushx" | "sadd" | "set" | "setex" | "setnx" | "setrange" | "srem"
        | "slotcask.extend" | "unlink" | "xack" | "xadd" | "xautoclaim" | "xclaim" | "xdel"
        | "xgroup" | "xsetid" | "xtrim" | "zadd" | "zrem" | "zremrangebylex"
        | "zremrangebyrank" | "zremrangebyscore" => write,
        "delex" | "delifeq" | "msetex" | "xackdel" | "xdelex" => write,
        "hexpire" | "hexpireat" | "hpersist" | "hpexpire" | "hpexpireat" | "hsetex" => write,
        "xreadgroup" => read,
        "xnack" => write,
        "eval" | "evalsha" => both,
        "blmove" | "brpoplpush" | "lmove" | "rename" | "renamenx" | "rpoplpush" | "smove" => {
            return (both, write);
        }
        "bitop" | "geosearchstore" | "sdiffstore" | "sinterstore" | "sunionstore"
        | "zdiffstore" | "zinterstore" | "zrangestore" | "zunionstore" => return (write, read),
        "copy" | "georadius" | "georadiusbymember" | "sort" => return (read, write),
        "pfmerge" => return (both, read),
        _ if command.is_write() => both,
        _ => read,
    };
    (all, all)
}

/// Returns whether a `BITFIELD` changes nothing.
fn only_gets(arguments: Arguments<'_>) -> bool {
    let mut at = 2;
    while at < arguments.len() {
        at += match arguments.get(at) {
            word if is(word, "GET") => 3,
            word if is(word, "OVERFLOW") => 2,
            _ => return false,
        };
    }
    true
}

/// The prefixes of `CLIENT TRACKING ON BCAST`.
fn tracked(arguments: Arguments<'_>) -> Vec<&[u8]> {
    let (mut words, mut prefixes, mut is_broadcast) = (arguments.from(3), Vec::new(), false);
    while let Some(word) = words.next() {
        is_broadcast |= is(word, "BCAST");
        if is(word, "PREFIX") {
            prefixes.extend(words.next());
        }
    }
    match is_broadcast && is(arguments.get(2), "ON") {
        true if prefixes.is_empty() => vec![b""],
        true => prefixes,
        false => Vec::new(),
    }
}

/// The prefix of `SLOTCASK.WATCH`.
fn watched(arguments: Arguments<'_>) -> &[u8] {
    let (mut words, mut prefix) = (arguments.from(2), &b""[..]);
    while let Some(word) = words.next() {
        if is(word, "PREFIX") {
            prefix = words.next().unwrap_or_default();
        } else if is(word, "FROM") {
            words.next();
        }
    }
    prefix
}
