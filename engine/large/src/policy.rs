//! Chooses the layers to merge: four or more neighbours of similar size, or all of them once a
//! third of the oldest is dead, or the newer ones are as large as it.

use crate::home::Sizes;
use crate::layers::{Layer, Layers};
use crate::merge::Job;
use std::ops::Range;
use std::sync::Arc;

/// Number of similar layers that are merged.
const TIER: usize = 4;
/// With this many layers, the smallest neighbours are merged even if they are not similar.
const CROWDED: usize = 12;
/// With this many layers, the small ones go first. A merge of all may take longer than the program
/// runs, and begins anew after an opening.
const OVERCROWDED: usize = 20;
/// All layers are merged once the dead rows reach this part of the oldest.
const BASE_PART: u64 = 3;
/// A table at rest is merged once this part of it is dead, and at least this many bytes.
const REST_PART: u64 = 5;
const REST_MIN: u64 = 64 << 10;

/// How much a merge of all layers is wanted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Urge {
    /// Only if it is worth its cost.
    #[default]
    Usual,
    /// No writer competes with it: also if it frees [`Layers::waste_at_rest`].
    Rest,
    /// The disk is short: also if it frees a little.
    Space,
    /// Unless there is nothing to gain.
    Thorough,
}

impl Layers {
    /// Returns the merge that is due among the layers from position `first` on. Running merges have
    /// those before it.
    #[must_use]
    pub fn due(&self, first: usize, (sizes, urge): (&Sizes, Urge), now_ms: u64) -> Option<Job> {
        let layers = match first == 0 && self.is_all_due(sizes, urge, now_ms) {
            true => 0..self.list.len(),
            false => {
                let tier = tier(self.list.get(first..)?, sizes.memtable / 16)?;
                first + tier.start..first + tier.end
            }
        };
        let bytes = self.list[layers.clone()].iter().map(|layer| layer.bytes).sum();
        Some(Job {
            layers,
            bytes,
            era: self.era,
            is_begun: false,
            is_thorough: urge == Urge::Thorough,
            damaged: None,
        })
    }

    /// The earliest expiry time of a row.
    #[must_use]
    pub fn first_expiry_ms(&self) -> Option<u64> {
        self.pieces().map(|piece| piece.state.first_expiry_ms).filter(|at| *at != 0).min()
    }

    /// The next time at which expired rows may make a merge due.
    #[must_use]
    pub fn next_expiry_ms(&self, now_ms: u64) -> Option<u64> {
        self.pieces().map(|piece| piece.state.half_expired_ms).filter(|at| *at > now_ms).min()
    }

    /// Returns whether there are deletes, range marks, or files whose rows have expired at `now_ms`.
    #[must_use]
    pub fn has_removed_rows(&self, now_ms: u64) -> bool {
        self.list.iter().any(|layer| layer.has_marks || layer.expired_bytes(now_ms) > 0)
            || self.pieces().any(|piece| piece.state.deletes > 0)
    }

    /// Estimates the bytes of the rows that are hidden or expired.
    pub(crate) fn dead_bytes(&self, now_ms: u64) -> u64 {
        let hidden = self.list.iter().skip(1).map(|layer| layer.hides);
        let expired = self.list.iter().map(|layer| layer.expired_bytes(now_ms));
        hidden.chain(expired).fold(0, u64::saturating_add)
    }

    /// Estimates the bytes of dead rows and of deletes; `None` if a table at rest may keep them.
    #[must_use]
    pub fn waste_at_rest(&self, now_ms: u64) -> Option<u64> {
        let files = self.pieces().map(|piece| &piece.state);
        let deletes =
            files.map(|it| u64::from(it.size) * u64::from(it.deletes) / u64::from(it.rows.max(1)));
        let waste = deletes.fold(self.dead_bytes(now_ms), u64::saturating_add);
        (waste > REST_MIN.max(self.bytes() / REST_PART)).then_some(waste)
    }

    /// Returns whether `dead` bytes are worth a merge of all layers.
    pub(crate) fn is_worth_freeing(&self, dead: u64) -> bool {
        self.list.first().is_some_and(|oldest| dead > oldest.bytes / BASE_PART)
    }

    fn is_all_due(&self, sizes: &Sizes, urge: Urge, now_ms: u64) -> bool {
        let Some((oldest, newer)) = self.list.split_first() else { return false };
        let dead = self.dead_bytes(now_ms);
        let added: u64 = newer.iter().map(|layer| layer.bytes).sum();
        // Each checkpoint adds a layer, however small. A few of them cost less than a merge.
        let added = if added < sizes.memtable && newer.len() < TIER - 1 { 0 } else { added };
        let is_worth = self.is_worth_freeing(dead) || added >= oldest.bytes.max(1);
        match urge {
            Urge::Usual => is_worth && self.filled().count() < OVERCROWDED,
            Urge::Rest => is_worth || self.waste_at_rest(now_ms).is_some(),
            Urge::Space => is_worth || dead > 0,
            Urge::Thorough => {
                !newer.is_empty()
                    || oldest.pieces.iter().any(|it| it.has_waste() || it.has_expired(now_ms))
            }
        }
    }
}

/// Finds the newest run of similar layers. Layers below `tiny` bytes count as equal.
fn tier(layers: &[Arc<Layer>], tiny: u64) -> Option<Range<usize>> {
    let similar = (TIER..=layers.len()).rev().find_map(|end| {
        let mut largest = layers[end - 1].bytes.max(tiny);
        let run = layers[..end].iter().rev().take_while(|layer| {
            let is_similar = layer.bytes <= 2 * largest;
            largest = largest.max(layer.bytes);
            is_similar
        });
        let count = run.count();
        (count >= TIER).then_some(end - count..end)
    });
    let bytes = |start: &usize| layers[*start..start + TIER].iter().map(|it| it.bytes).sum::<u64>();
    let smallest = || (0..=layers.len() - TIER).min_by_key(bytes).map(|start| start..start + TIER);
    similar.or_else(|| (layers.len() >= CROWDED).then(smallest).flatten())
}
