//! Decides from two histories whether a store may write to the archive of a copy of itself.

use slotcask_archive::writer::Standing;
use slotcask_format::history::{Epoch, EpochKind, History};
use std::ops::RangeInclusive;

/// The store that asks.
pub(super) struct Own {
    pub history: History,
    /// For each shard, the sequences after which the log can be read.
    pub kept: Vec<RangeInclusive<u64>>,
    /// This copy has written the archive's last line.
    pub is_writer: bool,
}

/// Compares a store with the archive's history and the time of its last take-over, and with its last sequences, which
/// may be unknown.
pub(super) fn standing(own: &Own, (theirs, taken_ms): (&History, u64), ends: &[u64]) -> Standing {
    let is_same = |(a, b): &(&Epoch, &Epoch)| (a.number, a.id) == (b.number, b.id);
    let common = own.history.epochs.iter().zip(&theirs.epochs).take_while(is_same).count();
    let (own_since, theirs_since) = (&own.history.epochs[common..], &theirs.epochs[common..]);
    let newest =
        |epochs: &[Epoch], kind| epochs.iter().rfind(|it| it.kind == kind).map(|it| it.time_ms);
    if newest(own_since, EpochKind::Restored).is_some() {
        return Standing::Refused(
            "belongs to the store from which this one was restored or copied",
        );
    }
    if newest(theirs_since, EpochKind::Restored).is_some() {
        return Standing::Refused("belongs to a restored store that has replaced this one");
    }
    // A take-over has rejected the histories of all earlier promotions, also on their followers.
    let is_rejected =
        own_since.iter().any(|it| it.kind == EpochKind::Promoted && it.time_ms <= taken_ms);
    let promoted = newest(own_since, EpochKind::Promoted).filter(|_| !is_rejected);
    // Of two promotions that do not know each other, the later one need not be the right one.
    let is_heir = promoted.is_some() && newest(theirs_since, EpochKind::Promoted).is_none();
    if !is_heir && !own.is_writer {
        return Standing::Refused("belongs to another copy of this store, which has led since");
    }
    let has_end = |(shard, end): (usize, &u64)| {
        own.kept.get(shard).is_some_and(|kept| end <= kept.end())
            && own_since.iter().all(|epoch| *end <= epoch.cuts[shard])
    };
    match theirs_since.is_empty() && ends.iter().enumerate().all(has_end) {
        false if is_heir => Standing::NeedsBase,
        false => Standing::Refused(
            "has later writes than this store, which is an older copy, has lost records, or was replaced by a clone of its volume",
        ),
        true if ends.len() == own.kept.len()
            && own.kept.iter().zip(ends).all(|(it, end)| it.contains(end)) =>
        {
            Standing::Continues
        }
        true => Standing::NeedsBase,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use EpochKind::{Created, Promoted, Recovered, Restored};

    /// Epochs by kind, time and cut. The time also serves as the id.
    fn history(epochs: &[(EpochKind, u8, u64)]) -> History {
        let epoch = |(&(kind, time, cut), number)| Epoch {
            number,
            kind,
            id: [time; 16],
            time_ms: time.into(),
            cuts: vec![cut],
        };
        History { epochs: [(Created, 0, 0)].iter().chain(epochs).zip(1..).map(epoch).collect() }
    }

    #[test]
    fn only_the_writer_and_its_heirs_continue() {
        // The archive ends at sequence 50.
        let of = |is_writer, own: &[_], kept, theirs: &[_]| {
            let own = Own { history: history(own), kept: vec![kept], is_writer };
            match standing(&own, (&history(theirs), 0), &[50]) {
                Standing::Continues => "continues",
                Standing::NeedsBase => "base",
                Standing::Refused(_) => "refused",
            }
        };
        assert_eq!(of(true, &[(Recovered, 1, 60)], 50..=70, &[]), "continues");
        assert_eq!(of(true, &[(Recovered, 1, 60)], 51..=70, &[]), "base");
        assert_eq!(of(true, &[(Recovered, 1, 49)], 0..=70, &[]), "refused");
        assert_eq!(of(true, &[(Recovered, 2, 60)], 0..=70, &[(Recovered, 1, 40)]), "refused");
        assert_eq!(of(false, &[(Promoted, 1, 50)], 0..=70, &[]), "continues");
        assert_eq!(of(false, &[(Promoted, 1, 49)], 0..=70, &[]), "base");
        assert_eq!(of(false, &[(Promoted, 2, 60)], 0..=70, &[(Promoted, 1, 40)]), "refused");
        assert_eq!(of(false, &[(Promoted, 2, 60)], 0..=70, &[(Recovered, 1, 40)]), "base");
        assert_eq!(of(false, &[(Promoted, 1, 60)], 0..=70, &[(Promoted, 2, 40)]), "refused");
        assert_eq!(of(false, &[(Recovered, 2, 60)], 0..=70, &[(Promoted, 1, 40)]), "refused");
        assert_eq!(of(false, &[(Restored, 1, 60), (Promoted, 2, 60)], 0..=70, &[]), "refused");
        assert_eq!(of(false, &[(Promoted, 2, 60)], 0..=70, &[(Restored, 1, 40)]), "refused");
    }
}
