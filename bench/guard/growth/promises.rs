//! Reads the table of promises, and compares the counts of a small and a big store with it.

use crate::Outcome;
use crate::meter::{COUNTS, Counts};
use crate::scale::Scale;
use std::collections::{BTreeMap, BTreeSet};

/// What ten times the size may cost, in tenths: if the promise is constant or logarithmic, and if it is linear.
const FLAT: u64 = 15;
const LINEAR: u64 = 130;

pub struct Promises {
    /// For each operation, the axes in which it is linear: with a warm cache, and with a cold one.
    linear: BTreeMap<String, [Scale; 2]>,
    /// The reads that need no disk when they are repeated.
    pub cached: BTreeSet<String>,
}

impl Promises {
    pub fn read() -> Outcome<Self> {
        let (mut promises, mut cached) = (BTreeMap::new(), BTreeSet::new());
        let lines = include_str!("promises.txt").lines();
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let [subjects, calls, promise] = line.split('|').map(str::trim).collect::<Vec<_>>()[..]
            else {
                return Err(format!("a promise needs three columns: {line}").into());
            };
            let axes = |promise: &str| match promise {
                "constant" | "logarithmic" => Ok(Scale::default()),
                _ => {
                    promise.strip_prefix("linear in ").ok_or(format!("no promise: {line}"))?.parse()
                }
            };
            let of_read = promise.strip_suffix("; repeated: no disk");
            let promise = of_read.unwrap_or(promise);
            let (warm, cold) = promise.split_once("; cold: ").unwrap_or((promise, promise));
            let linear = [axes(warm)?, axes(cold)?];
            for subject in subjects.split(", ") {
                for call in calls.split(", ") {
                    cached.extend(of_read.map(|_| format!("{subject}: {call}")));
                    if promises.insert(format!("{subject}: {call}"), linear.clone()).is_some() {
                        return Err(format!("{subject}: {call} has two promises").into());
                    }
                }
            }
        }
        Ok(Self { linear: promises, cached })
    }

    pub fn operations(&self) -> impl Iterator<Item = &String> {
        self.linear.keys()
    }

    /// Returns a line for each count of the operation that has grown more than promised.
    pub fn broken(
        &self,
        name: &str,
        (scale, is_cold): (&Scale, bool),
        small: &Counts,
        big: &Counts,
    ) -> Outcome<Vec<String>> {
        let linear = self.linear.get(name).ok_or(format!("promises.txt lacks `{name}`"))?;
        let tenths = if linear[usize::from(is_cold)].shares_axis(scale) { LINEAR } else { FLAT };
        let counts = COUNTS.iter().zip(small.iter().zip(big));
        let broken = counts.filter(|((_, noise), (small, big))| {
            **small != u64::MAX && **big > **small * tenths / 10 + noise
        });
        Ok(broken.map(|((count, _), (small, big))| format!("{small} -> {big} {count}")).collect())
    }
}
