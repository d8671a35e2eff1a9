//! Decides between the diverged histories of a follower and its leader.

use crate::divergence::Divergence;
use crate::position::beyond;
use crate::wire::{ErrorCode, ErrorFrame};
use slotcask_format::history::{Epoch, EpochKind, History};

/// Checks that the leader's history is the valid one. That is the case if the leader's first epoch after the fork is a
/// promotion: the follower's extra records then come from a former leader. `ends` has the last sequences of `shard` on
/// the follower and on the leader.
///
/// # Errors
/// Fails if the follower may have the better copy. The error says how many records only one side has, and lists the
/// remedies.
pub(super) fn judge(
    own: &History,
    leader: &History,
    shard: u8,
    ends: (u64, u64),
) -> Result<(), ErrorFrame> {
    let code = match beyond(leader, own).first() {
        Some(epoch) if epoch.kind == EpochKind::Promoted => return Ok(()),
        Some(_) => ErrorCode::ForkedHistory,
        // The follower was promoted, or has followed a newer leader.
        None => ErrorCode::FollowerAhead,
    };
    let parted = || beyond(leader, own).first().into_iter().chain(beyond(own, leader).first());
    let cut = |epoch: &Epoch| epoch.cuts[usize::from(shard)];
    let common = parted().map(cut).fold(ends.0.min(ends.1), u64::min);
    let since_ms = parted().map(|epoch| epoch.time_ms).min();
    let (follower, leader) = ends;
    Err(Divergence { shard, common, follower, leader, since_ms }.error(code))
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::history::Epoch;

    fn epoch(number: u32, id: u8, kind: EpochKind) -> Epoch {
        Epoch { number, kind, id: [id; 16], time_ms: 0, cuts: vec![0] }
    }

    #[test]
    fn a_promotion_decides_which_history_is_right() {
        let first = epoch(1, 1, EpochKind::Created);
        let own =
            |epochs: &[Epoch]| History { epochs: [std::slice::from_ref(&first), epochs].concat() };
        let restarted = own(&[epoch(2, 2, EpochKind::Reopened), epoch(3, 3, EpochKind::Recovered)]);
        let code = |leader: &[Epoch]| {
            let leader = History { epochs: leader.to_vec() };
            judge(&restarted, &leader, 0, (10, 0)).map_err(|error| error.code)
        };
        let promoted = [first.clone(), epoch(2, 9, EpochKind::Promoted)];
        assert_eq!(code(&promoted), Ok(()));
        let restored = [first.clone(), epoch(2, 9, EpochKind::Recovered)];
        assert_eq!(code(&restored), Err(ErrorCode::ForkedHistory));
        assert_eq!(code(&restarted.epochs[..2]), Err(ErrorCode::FollowerAhead));
    }

    /// The follower was promoted by mistake at sequence 100, and since then its former leader has written more records
    /// than the follower.
    #[test]
    fn both_sides_learn_how_much_each_has_alone() {
        let first = epoch(1, 1, EpochKind::Created);
        let promoted = Epoch { cuts: vec![100], ..epoch(2, 2, EpochKind::Promoted) };
        let (leader, own) = ([first.clone()].to_vec(), vec![first, promoted]);
        let (own, leader) = (History { epochs: own }, History { epochs: leader });
        let error = judge(&own, &leader, 0, (101, 5000)).unwrap_err();
        assert_eq!(
            (error.code, error.expected, error.found),
            (ErrorCode::FollowerAhead, 5000, 100)
        );
        for part in
            ["1970-01-01", " 1 record that the leader lacks", "4900 records that the follower"]
        {
            assert!(error.text.contains(part), "{part}: {}", error.text);
        }
    }
}
