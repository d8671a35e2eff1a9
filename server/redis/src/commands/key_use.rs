//! The uses of keys by commands, as in Redis. A row of a table names one of these constants after its keys.

use crate::commands::conditions::Comparison;
use crate::commands::options::is;
use crate::rules::call::Access;
use slotcask_resp::Arguments;

/// The use of one key.
#[derive(Debug, Clone, Copy)]
pub struct KeyUse {
    /// The permission that it needs. A write also counts as a read if its answer shows data.
    pub access: Access,
    /// The flags of `COMMAND GETKEYSANDFLAGS`: whether the call reads (`RO`), modifies (`RW`), overwrites (`OW`) or
    /// removes (`RM`) the key, and what it does with the data.
    pub flags: &'static str,
}

/// The uses of the first key of a call, and of its other keys.
pub type Uses = fn(Arguments<'_>) -> [KeyUse; 2];

const fn key(access: Access, flags: &'static str) -> KeyUse {
    KeyUse { access, flags }
}

const READ: KeyUse = key(Access::READ, "RO access");
const UPDATE: KeyUse = key(Access::WRITE, "RW update");
const INSERT: KeyUse = key(Access::WRITE, "RW insert");
const DELETE: KeyUse = key(Access::WRITE, "RW delete");
const REPLACE: KeyUse = key(Access::WRITE, "OW update");
const CREATE: KeyUse = key(Access::WRITE, "OW insert");
const REMOVE: KeyUse = key(Access::WRITE, "RM delete");
const EXCHANGE: KeyUse = key(Access::all(), "RW access update");
const POP: KeyUse = key(Access::all(), "RW access delete");

/// The default of commands that do not write.
pub const READS: Uses = |_| [READ; 2];
/// The default of commands that write.
pub const EXCHANGES: Uses = |_| [EXCHANGE; 2];
pub const ASKS: Uses = |_| [key(Access::empty(), "RO"); 2];
pub const UPDATES: Uses = |_| [UPDATE; 2];
pub const INSERTS: Uses = |_| [INSERT; 2];
pub const DELETES: Uses = |_| [DELETE; 2];
pub const REPLACES: Uses = |_| [REPLACE; 2];
pub const CREATES: Uses = |_| [CREATE; 2];
pub const REMOVES: Uses = |_| [REMOVE; 2];
pub const POPS: Uses = |_| [POP; 2];
pub const MOVES: Uses = |_| [POP, INSERT];
pub const STORES: Uses = |_| [REPLACE, READ];
pub const COPIES: Uses = |_| [READ, REPLACE];

pub const RENAME: Uses = |_| [POP, REPLACE];
pub const RENAMENX: Uses = |_| [POP, CREATE];
pub const PFCOUNT: Uses = |_| [key(Access::READ, "RW access"); 2];
pub const PFDEBUG: Uses = |_| [key(Access::all(), "RW access"); 2];
pub const PFMERGE: Uses = |_| [key(Access::all(), "RW access insert"), READ];
pub const XACKDEL: Uses = |_| [key(Access::WRITE, "RW update delete"); 2];
pub const BITFIELD: Uses = |words| [if only_gets(words) { READ } else { EXCHANGE }; 2];
pub const DELEX: Uses = |words| [if compares(words, 2) { DELETE } else { REMOVE }; 2];

pub const SET: Uses = |words| match words.from(3).any(|word| is(word, "GET")) {
    true => [EXCHANGE; 2],
    false if compares(words, 3) => [UPDATE; 2],
    false => [REPLACE; 2],
};

pub const XGROUP: Uses = |words| match words.get(1) {
    word if is(word, "CREATE") || is(word, "CREATECONSUMER") => [INSERT; 2],
    word if is(word, "DESTROY") || is(word, "DELCONSUMER") => [DELETE; 2],
    _ => [UPDATE; 2],
};

/// Returns whether an option such as `IFEQ` is among the words from `first` on.
pub fn compares(words: Arguments<'_>, first: usize) -> bool {
    words.from(first).any(|word| Comparison::of_option(word).is_some())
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
