//! The figures of a run, by row, column and round. Produces the table and the JSON.

use crate::bars::{Against, Bar, Better, OURS, RAW, ROWS, Row, row};
use crate::costs::Cost;
use crate::measure::median;
use crate::ratio::Ratio;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;

/// The result of checking one bar (a required limit).
#[derive(Debug, Clone, serde::Serialize)]
pub struct Verdict {
    /// Name of the figure that it was compared with.
    pub against: String,
    /// The ratio, or the figure itself if the bar is an absolute limit.
    pub figure: f64,
    /// The range of the rounds' ratios; `None` for an absolute limit.
    pub ratio: Option<Ratio>,
    /// The limit.
    pub limit: f64,
    /// Whether the limit is met.
    pub met: bool,
}

/// Figures of a run.
#[derive(Debug, Default)]
pub struct Report {
    figures: BTreeMap<&'static str, BTreeMap<&'static str, Vec<f64>>>,
    costs: BTreeMap<&'static str, BTreeMap<&'static str, Vec<Cost>>>,
}

impl Report {
    /// Adds a round's figure.
    ///
    /// # Panics
    /// When there is no such row.
    pub fn add(&mut self, id: &str, column: &'static str, figure: f64) {
        let row = row(id).unwrap_or_else(|| panic!("{id} is not listed in bars.rs"));
        self.figures.entry(row.id).or_default().entry(column).or_default().push(figure);
    }

    /// Like [`Report::add`], with the costs of the round.
    pub fn add_with_cost(&mut self, id: &str, column: &'static str, figure: f64, cost: Cost) {
        self.add(id, column, figure);
        if let Some(row) = row(id) {
            self.costs.entry(row.id).or_default().entry(column).or_default().push(cost);
        }
    }

    /// The median of each cost of a row, by column.
    fn costs_of(&self, id: &str) -> BTreeMap<&'static str, Cost> {
        let medians = |(column, rounds): (&&'static str, &Vec<Cost>)| {
            let of = |part: fn(&Cost) -> f64| median(&rounds.iter().map(part).collect::<Vec<_>>());
            let cost = Cost {
                processor_ms: of(|cost| cost.processor_ms),
                flushes: of(|cost| cost.flushes),
                written_mb: of(|cost| cost.written_mb),
                read_mb: of(|cost| cost.read_mb),
            };
            (*column, cost)
        };
        self.costs.get(id).into_iter().flatten().map(medians).collect()
    }

    /// The table of costs that `compare` prints: a line for each row and engine.
    #[must_use]
    pub fn cost_table(&self) -> String {
        let line = |id: &str, column: &str, [a, b, c, d]: [String; 4]| {
            format!("{id:<30} {column:<14} {a:>12} {b:>9} {c:>11} {d:>9}\n")
        };
        let heads = ["processor ms", "flushes", "written MB", "read MB"];
        let mut text = line("row", "engine", heads.map(str::to_owned));
        for row in self.measured() {
            for (column, cost) in self.costs_of(row.id) {
                let parts = [cost.processor_ms, cost.flushes, cost.written_mb, cost.read_mb];
                text += &line(row.id, column, parts.map(|part| format!("{part:.0}")));
            }
        }
        text
    }

    /// Adds slotcask's figures to two rows.
    pub fn add_ours(&mut self, ids: [&str; 2], figures: [f64; 2]) {
        ids.into_iter().zip(figures).for_each(|(id, figure)| self.add(id, OURS, figure));
    }

    /// Adds slotcask's figure and that of the raw loop to a row.
    pub fn add_beside_raw(&mut self, id: &str, figures: [f64; 2]) {
        [OURS, RAW]
            .into_iter()
            .zip(figures)
            .for_each(|(column, figure)| self.add(id, column, figure));
    }

    /// Adds the turns of [`alternate`](crate::measure::alternate) to a row: side 0 in `column`, side 1 as slotcask's.
    pub fn add_beside(&mut self, id: &str, column: &'static str, sides: [Vec<f64>; 2]) {
        for (column, figures) in [column, OURS].into_iter().zip(sides) {
            figures.into_iter().for_each(|figure| self.add(id, column, figure));
        }
    }

    /// The figure of each round.
    #[must_use]
    pub fn rounds(&self, id: &str, column: &str) -> &[f64] {
        self.figures.get(id).and_then(|row| row.get(column)).map_or(&[], Vec::as_slice)
    }

    /// Median over the rounds; `None` when the row was not measured for the column.
    #[must_use]
    pub fn median(&self, id: &str, column: &str) -> Option<f64> {
        let rounds = self.rounds(id, column);
        (!rounds.is_empty()).then(|| median(rounds))
    }

    /// The columns of a row, except slotcask and raw loops.
    fn peers(&self, id: &str) -> impl Iterator<Item = &'static str> {
        let columns = self.figures.get(id).into_iter().flat_map(BTreeMap::keys);
        columns.copied().filter(|column| *column != OURS && *column != RAW)
    }

    /// The best peer of a row. Considers only `kin`, unless that is empty.
    fn best_peer(&self, row: &Row, kin: &[&str]) -> Option<&'static str> {
        let goodness = |column: &&'static str| {
            let figure = self.median(row.id, column).unwrap_or(f64::NAN);
            if row.better == Better::Higher { figure } else { -figure }
        };
        let wanted = self.peers(row.id).filter(|peer| kin.is_empty() || kin.contains(peer));
        wanted.max_by(|a, b| goodness(a).total_cmp(&goodness(b)))
    }

    /// Name and rounds of the figure that slotcask's is compared with; `None` if there is none.
    #[must_use]
    pub fn opponent(&self, row: &Row, against: Against) -> Option<(String, &[f64])> {
        let column = match against {
            Against::BestPeer => self.best_peer(row, &[])?,
            Against::BestOf(kin) => self.best_peer(row, kin)?,
            Against::Column(column) => column,
            Against::Row(id) => return Some((format!("our {id}"), self.rounds(id, OURS))),
            Against::Itself => return None,
        };
        Some((column.to_owned(), self.rounds(row.id, column)))
    }

    /// The result of a bar of a row; `None` when the run lacks a figure for it.
    #[must_use]
    pub fn judge(&self, row: &Row, &(limit, against): &Bar) -> Option<Verdict> {
        if against == Against::Itself {
            let figure = self.median(row.id, OURS)?;
            let met = if row.better == Better::Lower { figure <= limit } else { figure >= limit };
            return Some(Verdict { against: "itself".to_owned(), figure, ratio: None, limit, met });
        }
        let (against, theirs) = self.opponent(row, against)?;
        let ratio = Ratio::of(row.better, self.rounds(row.id, OURS), theirs)?;
        let figure = ratio.of_medians;
        Some(Verdict { against, figure, ratio: Some(ratio), limit, met: figure >= limit })
    }

    /// All verdicts of the run.
    #[must_use]
    pub fn verdicts(&self) -> Vec<Verdict> {
        let verdicts = |row: &'static Row| row.bars.iter().filter_map(|bar| self.judge(row, bar));
        ROWS.iter().flat_map(verdicts).collect()
    }

    fn measured(&self) -> impl Iterator<Item = &'static Row> {
        ROWS.iter().filter(|row| self.figures.contains_key(row.id))
    }

    /// The table that `compare` prints: each row that was measured, each column, each bar.
    #[must_use]
    pub fn table(&self) -> String {
        let mut columns = vec![OURS, RAW];
        for peer in self.measured().flat_map(|row| self.peers(row.id)) {
            if !columns.contains(&peer) {
                columns.push(peer);
            }
        }
        let mut text = format!("{:<42} {:>9}", "row", "unit");
        columns.iter().for_each(|column| text += &format!(" {column:>12}"));
        text.push_str("  bar\n");
        for row in self.measured() {
            let _ = write!(text, "{:<42} {:>9}", row.id, row.unit);
            for column in &columns {
                let figure = self.median(row.id, column).map_or_else(|| "-".to_owned(), short);
                let _ = write!(text, " {figure:>12}");
            }
            for bar in row.bars {
                let verdict = self.judge(row, bar).map(|verdict| verdict_text(row, &verdict));
                text = text + "  " + verdict.as_deref().unwrap_or("not measured");
            }
            text.push('\n');
        }
        text
    }

    /// Rows, rounds, medians and verdicts.
    #[must_use]
    pub fn json(&self) -> Value {
        let rows = self.measured().map(|row| {
            let figures = self.figures[row.id].iter().map(|(column, rounds)| {
                ((*column).to_owned(), json!({ "median": median(rounds), "rounds": rounds }))
            });
            let verdicts = row.bars.iter().filter_map(|bar| self.judge(row, bar));
            json!({
                "group": row.group,
                "row": row.id,
                "unit": row.unit,
                "better": row.better,
                "durability": row.durability,
                "figures": figures.collect::<serde_json::Map<_, _>>(),
                "costs": self.costs_of(row.id),
                "bars": verdicts.collect::<Vec<_>>(),
            })
        });
        rows.collect()
    }
}

fn verdict_text(row: &Row, verdict: &Verdict) -> String {
    let word = if verdict.met { "ok" } else { "SHORT" };
    let limit = short(verdict.limit);
    match verdict.ratio {
        None if row.better == Better::Higher => format!("at least {limit}: {word}"),
        None => format!("at most {limit}: {word}"),
        Some(ratio) => {
            let [figure, low, high] = [ratio.of_medians, ratio.low, ratio.high].map(short);
            let level = if ratio.is_level() { ", level" } else { "" };
            format!(
                "{figure} ({low} to {high}{level}) of {}, at least {limit}: {word}",
                verdict.against
            )
        }
    }
}

/// Formats a figure with about three significant digits.
fn short(figure: f64) -> String {
    match figure.abs() {
        size if size >= 100.0 => format!("{figure:.0}"),
        size if size >= 10.0 => format!("{figure:.1}"),
        size if size >= 0.1 => format!("{figure:.2}"),
        _ => format!("{figure:.5}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(id: &str, figures: &[(&'static str, f64)]) -> Option<Verdict> {
        let mut report = Report::default();
        figures.iter().for_each(|(column, figure)| report.add(id, column, *figure));
        let row = row(id).unwrap();
        report.judge(row, &row.bars[0])
    }

    #[test]
    fn lower_is_better_turns_the_ratio_round() {
        let verdict = judge("load", &[(OURS, 100.0), ("fjall", 150.0), ("redb", 400.0)]).unwrap();
        assert_eq!(verdict.against, "fjall");
        assert!((verdict.figure - 1.5).abs() < 1e-9 && !verdict.met);
    }

    #[test]
    fn a_bar_against_itself_is_a_ceiling() {
        let is_met = |figure| judge("stalls, p99.9", &[(OURS, figure)]).unwrap().met;
        assert!(is_met(20.0) && !is_met(20.1));
    }

    #[test]
    fn each_cost_is_the_median_of_its_rounds() {
        let mut report = Report::default();
        for (processor_ms, flushes) in [(9.0, 1.0), (1.0, 2.0), (5.0, 7.0)] {
            let cost = Cost { processor_ms, flushes, ..Cost::default() };
            report.add_with_cost("load", OURS, 1.0, cost);
        }
        let table = report.cost_table();
        let line: Vec<&str> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(line, ["load", OURS, "5", "2", "0", "0"]);
        assert_eq!(report.json()[0]["costs"][OURS]["flushes"], 2.0);
    }

    #[test]
    fn without_peers_there_is_no_verdict() {
        assert!(judge("load", &[(OURS, 1.0)]).is_none());
    }
}
