//! The model of a table: a sorted map of its live rows.

use slotcask::{Expiry, WriteOptions};
use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::time::Duration;

pub type Pair = (Vec<u8>, Vec<u8>);
pub type Span = (Bound<Vec<u8>>, Bound<Vec<u8>>);
pub type Rows = BTreeMap<Vec<u8>, Row>;

pub const ALL: Span = (Unbounded, Unbounded);
/// The clock advances by ticks. Each reading advances it a little too, so values expire halfway between two ticks.
pub const TICK: Duration = Duration::from_secs(100);

#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    pub value: Vec<u8>,
    /// The number of ticks that end the row.
    pub ticks: Option<u32>,
}

pub fn ttl(ticks: u32) -> Duration {
    TICK * ticks - TICK / 2
}

pub fn expiring(ticks: Option<u32>) -> WriteOptions {
    ticks.map_or(WriteOptions::new(), |ticks| WriteOptions::new().ttl(ttl(ticks)))
}

pub fn ticks_of(expiry: Expiry) -> Option<u32> {
    expiry.left().map(|left| left.as_secs().div_ceil(TICK.as_secs()) as u32)
}

/// The first `count` pairs of a span. A span that ends before it begins is empty.
pub fn pairs(rows: &Rows, span: &Span, descends: bool, count: usize) -> Vec<Pair> {
    let within = match span {
        (Excluded(from), Excluded(to)) if from == to => return Vec::new(),
        (Included(from) | Excluded(from), Included(to) | Excluded(to)) if from > to => {
            return Vec::new();
        }
        _ => rows.range(span.clone()).map(|(key, row)| (key.clone(), row.value.clone())),
    };
    if descends { within.rev().take(count).collect() } else { within.take(count).collect() }
}

pub fn within(rows: &Rows, span: &Span) -> Vec<Pair> {
    pairs(rows, span, false, usize::MAX)
}
