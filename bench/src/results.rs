//! The JSON of `raft` and `replicate`. Its rows have the keys of `compare`.

use crate::Outcome;
use crate::bars::Better;
use crate::measure::median;
use serde_json::{Map, Value, json};

/// A row with the figures of each engine in each round.
#[must_use]
pub fn row(group: &str, id: &str, unit: &str, better: Better, engines: &[(&str, &[f64])]) -> Value {
    let figures = engines.iter().map(|&(engine, rounds)| {
        (engine.to_owned(), json!({ "median": median(rounds), "rounds": rounds }))
    });
    let figures: Map<String, Value> = figures.collect();
    let better = if better == Better::Higher { "higher" } else { "lower" };
    json!({ "group": group, "row": id, "unit": unit, "better": better, "figures": figures })
}

/// Writes the rows to the file that the program's second argument names, if it has one.
pub fn write(rows: &[Value]) -> Outcome<()> {
    if let Some(path) = std::env::args_os().nth(2) {
        let document = json!({ "version": env!("CARGO_PKG_VERSION"), "rows": rows });
        std::fs::write(path, format!("{document:#}\n"))?;
    }
    Ok(())
}
