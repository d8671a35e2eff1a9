//! The sizes of a store, each of which can be made ten times as large.

use crate::Outcome;
use std::fmt;
use std::str::FromStr;

/// Something that grows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Axis {
    /// Rows of the measured table, or members of the measured collection.
    Rows,
    /// Bytes of one value.
    Value,
    /// Index keys of one row.
    IndexKeys,
    /// Rows of other tables, or other keys of the server.
    OtherRows,
    /// Other tables, of each kind.
    Tables,
    /// Data files.
    Files,
    /// Deleted and expired rows.
    Dead,
    /// Waiters, watchers, leases and open snapshots.
    Waiters,
}

/// Each axis, its name, and its small size.
const AXES: [(Axis, &str, u64); 8] = [
    (Axis::Rows, "rows", 400),
    (Axis::Value, "value", 10_000),
    (Axis::IndexKeys, "index keys", 20),
    (Axis::OtherRows, "other rows", 500),
    (Axis::Tables, "tables", 10),
    (Axis::Files, "files", 20),
    (Axis::Dead, "dead rows", 100),
    (Axis::Waiters, "waiters", 10),
];

/// The axes that have ten times their small size.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scale(pub Vec<Axis>);

impl Scale {
    /// Returns one scale for each axis.
    pub fn each_axis() -> Vec<Self> {
        AXES.iter().map(|(axis, ..)| Self(vec![*axis])).collect()
    }

    pub fn of(&self, axis: Axis) -> u64 {
        AXES[axis as usize].2 * if self.0.contains(&axis) { 10 } else { 1 }
    }

    pub fn shares_axis(&self, other: &Self) -> bool {
        self.0.iter().any(|axis| other.0.contains(axis))
    }
}

impl fmt::Display for Scale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.0.iter().map(|axis| AXES[*axis as usize].1).collect();
        f.write_str(&names.join(", "))
    }
}

impl FromStr for Scale {
    type Err = Box<dyn std::error::Error>;

    fn from_str(text: &str) -> Outcome<Self> {
        let axis = |name: &str| {
            let found = AXES.iter().find(|(_, known, _)| *known == name);
            found.map(|(axis, ..)| *axis).ok_or(format!("nothing grows under the name `{name}`"))
        };
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        Ok(Self(names.map(axis).collect::<Result<_, _>>()?))
    }
}
