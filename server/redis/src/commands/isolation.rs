//! The ways in which a command that runs alone is isolated from other writers. It begins with the cheapest way that suits it,
//! and moves to safer ones after conflicts.

use crate::commands::Command;
use crate::commands::long::Length;
use crate::keyspace::locks::Mode;
use crate::stats::counters::Class;

/// Number of conflicts after which a command counts as contended.
const CONTENDED_AFTER: usize = 2;

/// Number of conflicts after which a short command locks its keys.
const LOCKS_AFTER: usize = 4;

/// The isolation of one evaluation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// It reads one key directly. The result holds if no batch was being applied meanwhile.
    BetweenBatches,
    /// It reads several keys directly. The result holds if the store has accepted no write meanwhile.
    SameSequence,
    /// The commit validates its reads. An error holds if no batch was being applied meanwhile.
    Validated,
    /// As `Validated`, but any error holds, so that a failing command locks no keys of a busy server.
    Contended,
    /// It reads a snapshot, and locks nothing.
    Snapshot,
    /// It has locked its keys, and reads a snapshot.
    LockedKeys,
    /// It has locked out all other writers.
    LockedAll,
}

/// The isolations of a command without a lock.
#[derive(Debug, Clone, Copy)]
pub struct Ladder {
    first: Isolation,
    contended: Isolation,
}

impl Ladder {
    /// Judges a command.
    #[inline]
    pub fn of(command: &Command, length: Length) -> Self {
        let first = match length {
            Length::LongRead => Isolation::Snapshot,
            _ if command.reads_one_key() => Isolation::BetweenBatches,
            _ if command.reads_keys() => Isolation::SameSequence,
            _ => Isolation::Validated,
        };
        let has_snapshot = command.class == Class::Read;
        Self {
            first,
            contended: if has_snapshot { Isolation::Snapshot } else { Isolation::Contended },
        }
    }
}

impl Isolation {
    /// Chooses the isolation of a command that holds `lock`, and has met a number of conflicts.
    #[inline]
    pub fn choose(ladder: Ladder, lock: Option<Mode>, conflicts: usize) -> Self {
        match lock {
            Some(Mode::All) => Self::LockedAll,
            Some(Mode::Keys) => Self::LockedKeys,
            _ if conflicts == 0 || ladder.first == Self::Snapshot => ladder.first,
            _ if conflicts < CONTENDED_AFTER => Self::Validated,
            _ => ladder.contended,
        }
    }

    /// Returns whether an error holds only if no batch was being applied.
    pub const fn doubts_errors(self) -> bool {
        matches!(self, Self::BetweenBatches | Self::SameSequence | Self::Validated)
    }
}

/// Returns whether a command asks for the lock of its keys after this number of conflicts.
pub const fn locks_keys_after(conflicts: usize) -> bool {
    conflicts >= LOCKS_AFTER
}

#[cfg(test)]
mod tests {
    use super::Isolation::*;
    use super::*;
    use crate::commands::find;

    #[test]
    fn conflicts_lead_each_kind_of_command_to_a_lock() {
        for (name, length, expected) in [
            ("get", Length::Short, [BetweenBatches, Validated, Snapshot, Snapshot]),
            ("mget", Length::Short, [SameSequence, Validated, Snapshot, Snapshot]),
            ("hgetall", Length::LongRead, [Snapshot; 4]),
            ("exec", Length::LongRead, [Snapshot; 4]),
            ("incr", Length::Short, [Validated, Validated, Contended, Contended]),
        ] {
            let ladder = Ladder::of(find(name.as_bytes()).unwrap(), length);
            let after = |conflicts| {
                let lock = locks_keys_after(conflicts).then_some(Mode::Keys);
                Isolation::choose(ladder, lock, conflicts)
            };
            assert_eq!(([0, 1, 2, 3].map(after), after(4)), (expected, LockedKeys), "{name}");
            assert_eq!(Isolation::choose(ladder, Some(Mode::Shared), 0), expected[0]);
            assert_eq!(Isolation::choose(ladder, Some(Mode::All), 0), LockedAll);
        }
    }
}
