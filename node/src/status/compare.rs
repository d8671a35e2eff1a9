//! Compares two copies of a store.

use super::Status;

/// Difference between two copies of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Difference {
    /// Number of the shard.
    pub shard: u32,
    /// Last sequence in the first copy.
    pub here: u64,
    /// Last sequence in the second copy.
    pub there: u64,
    /// Number of records that only the second copy has.
    pub missing: u64,
    /// Number of records that only the first copy has.
    pub own: u64,
}

/// Compares two copies of a store by shard.
pub fn differences(here: &Status, there: &Status) -> Vec<Difference> {
    let same = here.epochs.iter().zip(&there.epochs).take_while(|(a, b)| a.id == b.id).count();
    // Records after the first different epoch are in one copy only.
    let parted = [here, there].map(|copy| copy.epochs.get(same));
    let pairs = here.shards.iter().zip(&there.shards);
    let compare = |(at, (own, other)): (usize, (&super::Shard, &super::Shard))| {
        let cuts = parted.iter().flatten().filter_map(|epoch| epoch.cuts.get(at).copied());
        let common = cuts.chain([own.sequence, other.sequence]).min().unwrap_or(0);
        Difference {
            shard: own.shard,
            here: own.sequence,
            there: other.sequence,
            missing: other.sequence - common,
            own: own.sequence - common,
        }
    };
    pairs.enumerate().map(compare).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{Epoch, Role, Shard, State};
    use super::*;

    /// A copy with one shard that ends at `sequence`. `epochs` has their ids and cuts.
    fn copy(sequence: u64, epochs: &[(&str, u64)]) -> Status {
        let epochs = epochs.iter().zip(1..).map(|((id, cut), number)| Epoch {
            number,
            kind: "reopened".to_owned(),
            id: (*id).to_owned(),
            time_ms: 0,
            cuts: vec![*cut],
        });
        Status {
            role: Role::Follower,
            state: State::Closed,
            epoch: 1,
            shards: vec![Shard { sequence, ..Shard::default() }],
            epochs: epochs.collect(),
            ..Status::default()
        }
    }

    fn compare(here: &Status, there: &Status) -> (u64, u64) {
        let found = differences(here, there)[0];
        (found.missing, found.own)
    }

    #[test]
    fn copies_have_the_same_up_to_where_their_histories_part() {
        let short = copy(100, &[("a", 0)]);
        let long = copy(120, &[("a", 0)]);
        assert_eq!(compare(&short, &long), (20, 0));
        assert_eq!(compare(&long, &short), (0, 20));
        // The old leader began another epoch, and the other copy was promoted at 100.
        let old = copy(130, &[("a", 0), ("b", 120)]);
        let promoted = copy(150, &[("a", 0), ("c", 100)]);
        assert_eq!(compare(&promoted, &old), (30, 50));
        assert_eq!(compare(&short, &old), (30, 0));
        // The leader lost its last records, which the follower has.
        let recovered = copy(95, &[("a", 0), ("b", 90)]);
        assert_eq!(compare(&short, &recovered), (5, 10));
    }
}
