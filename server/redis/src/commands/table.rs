//! Finds commands in the tables of all groups.

use crate::commands::command::Command;
use crate::commands::options::is;
use crate::commands::{
    bits, geo, hashes, hyperloglog, keys, lists, script, server, session, sets, sort, sorted_sets,
    streams, strings, subscribe, transaction,
};
use slotcask_resp::Arguments;
use std::sync::LazyLock;

/// All commands. Of two names with the same hash, the earlier one is found faster.
pub static COMMANDS: LazyLock<Vec<&Command>> = LazyLock::new(|| {
    let data = [strings::COMMANDS, keys::COMMANDS, lists::COMMANDS, bits::COMMANDS];
    let data = data.into_iter().chain([hashes::COMMANDS, sets::COMMANDS, sorted_sets::COMMANDS]);
    let data =
        data.chain([streams::COMMANDS, hyperloglog::COMMANDS, geo::COMMANDS, sort::COMMANDS]);
    let clients = [transaction::COMMANDS, script::COMMANDS, subscribe::COMMANDS, session::COMMANDS];
    data.chain(clients).chain([session::CLUSTER, server::COMMANDS]).flatten().collect()
});

/// Number of places in [`BY_HASH`]. Most of them must stay empty.
const PLACES: usize = 1024;

/// Each command is in the first free place from the hash of its name on.
static BY_HASH: LazyLock<[Option<&Command>; PLACES]> = LazyLock::new(|| {
    let mut places = [None; PLACES];
    for command in COMMANDS.iter() {
        let free = probes(command.name.as_bytes()).find(|at| places[*at].is_none());
        places[free.expect("there are more places than commands")] = Some(*command);
    }
    places
});

/// The places at which a name may be. The hash ignores case, and all but the start of a long name.
fn probes(name: &[u8]) -> impl Iterator<Item = usize> {
    let add = |hash: usize, byte: &u8| (hash * 37 + usize::from(byte | 0x20)) % PLACES;
    let hash = name.iter().take(16).fold(0, add);
    (hash..hash + PLACES).map(|at| at % PLACES)
}

/// Finds a command by name, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    let places = &*BY_HASH;
    probes(name).map_while(|at| places[at]).find(|command| is(name, command.name))
}

/// Returns whether release 0.2.0 would refuse a call with a valid number of arguments.
pub fn is_newer(arguments: Arguments<'_>) -> bool {
    find(arguments.get(0)).is_some_and(|command| (command.is_newer)(arguments))
}

/// The names of all commands, in lower case.
pub fn names() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|command| command.name)
}

impl Command {
    /// Number of the command and its subcommand, for [`last_command`]: an address within the command's entry.
    pub fn number(&self, arguments: Arguments<'_>) -> usize {
        // `COMMAND` works without a subcommand, and is reported without one.
        let subcommands = if self.arity == -2 { self.subcommands } else { &[] };
        let subcommand = subcommands.iter().position(|known| is(arguments.get(1), known.name));
        std::ptr::from_ref(self).addr() + subcommand.map_or(0, |at| at + 1)
    }
}

/// Returns the name for a command number, such as `client|list`. The number 0 gives `NULL`.
pub fn last_command(number: usize) -> String {
    let name = |command: &&Command| match number.checked_sub(std::ptr::from_ref(*command).addr())? {
        0 => Some(command.name.to_owned()),
        at => Some(format!(
            "{}|{}",
            command.name,
            command.subcommands.get(at - 1)?.name.to_ascii_lowercase()
        )),
    };
    COMMANDS.iter().find_map(name).unwrap_or_else(|| "NULL".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places_in(line: &str) -> Vec<(usize, usize)> {
        let (mut places, mut at) = (Vec::new(), 0);
        for word in line.split(' ') {
            places.push((at, at + word.len()));
            at += word.len() + 1;
        }
        places
    }

    #[test]
    fn commands_and_options_after_release_0_2_0_are_known() {
        let is_newer = |line: &str| is_newer(Arguments::new(line.as_bytes(), &places_in(line)));
        let mut newer = Vec::from_iter(names().filter(|it| is_newer(&format!("{it} and 1 a b"))));
        newer.sort_unstable();
        let expected = "delex delifeq digest hexpire hexpireat hexpiretime hgetdel hgetex hpersist hpexpire hpexpireat \
            hpexpiretime hpttl hsetex httl msetex xackdel xdelex xnack";
        assert_eq!(newer.join(" "), expected);
        for (older, newer) in [
            ("set ifeq v nx", "set k v ifeq old"),
            ("hscan k 0 match novalues", "hscan k 0 count 5 novalues"),
            ("xadd k * keepref v", "xadd k keepref * f v"),
            ("xtrim k maxlen 1", "xtrim k maxlen 1 acked"),
            ("xread streams k $", "xread streams k +"),
            ("bitop xor a b c", "bitop diff a b c"),
            ("geosearch k frommember m bybox 1 1 m", "geosearch k bypolygon 3 0 0 0 1 1 0"),
            ("geosearchstore a k frommember m bybox 1 1 m", "geosearchstore a k bypolygon 3"),
            ("zinter 1 k aggregate sum", "zinter 1 k aggregate count"),
            ("zunion 1 k aggregate sum", "zunion 1 k aggregate count"),
            ("zinterstore a 1 k aggregate sum", "zinterstore a 1 k aggregate count"),
            ("zunionstore a 1 k aggregate sum", "zunionstore a 1 k aggregate count"),
        ] {
            assert_eq!([is_newer(older), is_newer(newer)], [false, true], "{newer}");
        }
    }

    #[test]
    fn keys_are_told_from_other_arguments() {
        for (line, expected) in [
            ("getrange a 0 5", "a"),
            ("mget a b c", "a b c"),
            ("mset a 1 b 2", "a b"),
            ("lcs a b len", "a b"),
            ("blpop a b 0", "a b"),
            ("bitop and a b c", "a b c"),
            ("object encoding a", "a"),
            ("object help", ""),
            ("zunionstore a 2 b c weights 1 2", "a b c"),
            ("blmpop 0 1 a left", "a"),
            ("xreadgroup group streams c count 1 streams a b > 0", "a b"),
            ("georadius a 0 0 1 m store b asc storedist c", "a c"),
            ("sort a by store get store store b", "a b"),
            ("dbsize", ""),
            ("eval x 1 a", ""),
        ] {
            let places = places_in(line);
            let arguments = Arguments::new(line.as_bytes(), &places);
            let command = find(arguments.get(0)).unwrap();
            let keys: Vec<&[u8]> = command.keys_of(arguments).collect();
            assert_eq!(keys.join(&b' '), expected.as_bytes(), "{line}");
        }
    }

    /// The expected names are those of `ACL CAT` in Redis 7.0.
    #[test]
    fn categories_are_those_of_redis() {
        use crate::commands::command::Categories;
        let of = |category| {
            let all = COMMANDS.iter().filter(|command| command.categories.contains(category));
            all.map(|command| command.name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            of(Categories::KEYSPACE | Categories::DANGEROUS),
            "keys restore slotcask.extend flushdb flushall swapdb"
        );
        assert_eq!(of(Categories::TRANSACTION), "multi exec discard watch unwatch");
        let connection = "wait ping echo hello auth quit select reset client readonly readwrite cluster asking command waitaof";
        assert_eq!(of(Categories::CONNECTION), connection);
    }

    #[test]
    fn names_are_small_and_stand_once() {
        for (at, command) in COMMANDS.iter().enumerate() {
            assert_eq!(command.name, command.name.to_ascii_lowercase());
            assert!(
                COMMANDS[..at].iter().all(|other| other.name != command.name),
                "{}",
                command.name
            );
            let found = find(command.name.to_ascii_uppercase().as_bytes());
            assert!(found.is_some_and(|found| std::ptr::eq(found, *command)));
            assert!(command.subcommands.len() < size_of::<Command>());
        }
    }
}
