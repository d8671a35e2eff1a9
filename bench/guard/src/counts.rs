//! The counts of all operations as a table of text, and their comparison.

use std::fmt::{self, Write};
use std::str::FromStr;

/// Instructions are per call; the other counts are totals.
const COLUMNS: [&str; 5] = ["instructions", "syncs", "bytes written", "reads", "bytes read"];
/// Index of the instructions among the counts.
pub const INSTRUCTIONS: usize = 0;
/// A count may be this much above its recorded value, in percent.
const TOLERANCE: u64 = 3;

/// The counts of one operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    pub name: String,
    pub calls: u64,
    pub counts: [u64; COLUMNS.len()],
}

/// The counts of all operations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    pub operations: Vec<Operation>,
}

impl Counts {
    /// Returns a report of the differences, and whether all counts are within the tolerance.
    pub fn compare(&self, recorded: &Self) -> (String, bool) {
        let names = |counts: &Self| -> Vec<(String, u64)> {
            counts.operations.iter().map(|it| (it.name.clone(), it.calls)).collect()
        };
        if names(self) != names(recorded) {
            return ("the operations are not those that were recorded\n".to_owned(), false);
        }
        let (mut report, mut is_within) = (self.to_string(), true);
        for (now, then) in self.operations.iter().zip(&recorded.operations) {
            for ((column, count), before) in COLUMNS.iter().zip(now.counts).zip(then.counts) {
                let verdict = match count * 100 {
                    hundred if hundred > before * (100 + TOLERANCE) => "ABOVE",
                    hundred if hundred < before * (100 - TOLERANCE) => "below; record it",
                    _ => continue,
                };
                is_within &= count < before;
                let name = &now.name;
                let _ =
                    writeln!(report, "{name}, {column}: {count} instead of {before}: {verdict}");
            }
        }
        (report, is_within)
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<28}| {:>6}", "operation", "calls")?;
        COLUMNS.iter().try_for_each(|column| write!(f, " | {column:>13}"))?;
        for Operation { name, calls, counts } in &self.operations {
            write!(f, "\n{name:<28}| {calls:>6}")?;
            counts.iter().try_for_each(|count| write!(f, " | {count:>13}"))?;
        }
        writeln!(f)
    }
}

impl FromStr for Counts {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let operation = |line: &str| {
            let (name, rest) = line.split_once('|')?;
            let numbers = rest.split('|').map(|number| number.trim().parse().ok());
            let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
            let (calls, counts) = numbers.split_first()?;
            let (name, counts) = (name.trim().to_owned(), counts.try_into().ok()?);
            Some(Operation { name, calls: *calls, counts })
        };
        let lines = text.lines().skip(1);
        let lines = lines.map(|line| operation(line).ok_or(format!("not a row of counts: {line}")));
        Ok(Self { operations: lines.collect::<Result<_, _>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(counts: [u64; 5]) -> Counts {
        Counts { operations: vec![Operation { name: "a put".to_owned(), calls: 9, counts }] }
    }

    #[test]
    fn more_than_three_percent_of_any_count_fail() {
        let recorded: Counts = counts([1000, 100, 4096, 0, 0]).to_string().parse().unwrap();
        let is_within = |now| counts(now).compare(&recorded).1;
        assert!(is_within([1030, 103, 4096, 0, 0]) && is_within([500, 1, 0, 0, 0]));
        assert!(!is_within([1031, 100, 4096, 0, 0]));
        assert!(!is_within([1000, 104, 4096, 0, 0]));
        assert!(!is_within([900, 100, 4096, 1, 0]));
        assert!(!Counts::default().compare(&recorded).1, "an operation is missing");
        assert!("head\na put | 9 | 1".parse::<Counts>().is_err());
    }
}
