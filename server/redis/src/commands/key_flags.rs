//! The flags of `COMMAND GETKEYSANDFLAGS`. They refine the access that the rules of users check.

use crate::acl::needs::access;
use crate::commands::Command;
use crate::commands::conditions::Comparison;
use crate::commands::options::is;
use crate::rules::call::Access;
use slotcask_resp::Arguments;

/// The flags of the first key of a call, or of its other keys.
pub fn of(command: &Command, words: Arguments<'_>, is_first: bool) -> Vec<&'static str> {
    let (first, others) = access(command, words);
    let access = if is_first { first } else { others };
    let reads = access.contains(Access::READ);
    let (mode, changes) = match command.name {
        "pfcount" | "pfdebug" => ("RW", ""),
        _ if !access.contains(Access::WRITE) => ("RO", ""),
        name => of_write(name, words, reads),
    };
    [mode].into_iter().chain(reads.then_some("access")).chain(changes.split_whitespace()).collect()
}

/// Whether a call modifies (`RW`), overwrites (`OW`) or removes (`RM`) a key, and how it changes the data. `reads` tells
/// the source of a move from its destination.
fn of_write(name: &str, words: Arguments<'_>, reads: bool) -> (&'static str, &'static str) {
    let is_among = |names: &str| names.split(' ').any(|known| known == name);
    let has_word = |names: [&str; 2]| names.iter().any(|name| is(words.get(1), name));
    let compares = |from| words.from(from).any(|word| Comparison::of_option(word).is_some());
    match name {
        "set" if reads || compares(3) => ("RW", "update"),
        "delex" if compares(2) => ("RW", "delete"),
        "xackdel" => ("RW", "update delete"),
        "xgroup" if has_word(["CREATE", "CREATECONSUMER"]) => ("RW", "insert"),
        "xgroup" if has_word(["DESTROY", "DELCONSUMER"]) => ("RW", "delete"),
        "del" | "delex" | "delifeq" | "unlink" => ("RM", "delete"),
        _ if reads && is_among(MOVES) => ("RW", "delete"),
        "msetnx" | "renamenx" | "setnx" => ("OW", "insert"),
        _ if is_among(OVERWRITES) || name.ends_with("store") => ("OW", "update"),
        _ if is_among(INSERTS) || is_among(MOVES) => ("RW", "insert"),
        _ if is_among(DELETES) || name.contains("pop") => ("RW", "delete"),
        _ => ("RW", "update"),
    }
}

const MOVES: &str = "blmove brpoplpush lmove rename renamenx rpoplpush smove";
const OVERWRITES: &str =
    "bitop copy georadius georadiusbymember mset msetex psetex rename set setex sort";
const INSERTS: &str = "append hsetnx linsert lpush lpushx pfadd pfmerge rpush rpushx sadd";
const DELETES: &str = "getdel hdel hgetdel lrem ltrim srem xautoclaim xdel xdelex xtrim zrem zremrangebylex \
    zremrangebyrank zremrangebyscore";
