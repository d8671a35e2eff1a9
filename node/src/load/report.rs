//! Report of a load.

use crate::counts::RowCount;
use crate::text::{count, number};
use serde_json::{Value, json};
use std::time::Duration;

/// Reason why a load ended before the end of its input.
#[derive(Debug, Clone)]
pub struct Stopped {
    /// Number of the first line that was not loaded, from 1.
    pub line: u64,
    /// Reason why the load ended.
    pub reason: String,
}

/// Report of a load.
#[derive(Debug, Clone)]
pub struct Report {
    /// Number of rows that the store acknowledged.
    pub acknowledged: u64,
    /// Number of these rows that are known to be durable.
    pub durable: u64,
    /// Number of bytes read.
    pub bytes: u64,
    /// Time from the first line to the last sync.
    pub elapsed: Duration,
    /// `sync` or `buffered`.
    pub durability: &'static str,
    /// Number of rows in the table after the load.
    pub table_rows: RowCount,
    /// This load created the table.
    pub table_created: bool,
    /// Name of the key column in the header.
    pub key_column: Option<String>,
    /// Names of the columns that form the value.
    pub value_columns: Vec<String>,
    /// Warnings about rows that look like mistakes.
    pub notes: Vec<String>,
    /// Set if the load ended before the end of its input.
    pub stopped: Option<Stopped>,
}

impl Report {
    fn rows_per_second(&self) -> u64 {
        let seconds = self.elapsed.as_secs_f64().max(1e-9);
        (self.acknowledged as f64 / seconds) as u64
    }

    /// The report as JSON.
    pub fn object(&self) -> Value {
        let stopped = self.stopped.as_ref();
        json!({
            "acknowledged": self.acknowledged,
            "durable": self.durable,
            "bytes": self.bytes,
            "seconds": self.elapsed.as_secs_f64(),
            "rows_per_second": self.rows_per_second(),
            "durability": self.durability,
            "table_rows": self.table_rows.rows,
            "table_rows_estimated": self.table_rows.is_estimate,
            "table_created": self.table_created,
            "key_column": self.key_column,
            "value_columns": self.value_columns,
            "notes": self.notes,
            "stopped": stopped.map(|at| json!({ "line": at.line, "reason": at.reason })),
        })
    }

    /// The report as text.
    pub fn text(&self) -> String {
        if self.acknowledged == 0 && self.stopped.is_some() {
            return "no row was loaded".to_owned();
        }
        let durable = if self.durable == self.acknowledged {
            "all durable".to_owned()
        } else {
            format!("{} of them known to be durable", number(self.durable))
        };
        let key = self.key_column.as_ref();
        let columns = key.map_or(String::new(), |name| {
            format!("; key: {name}, value: {}", self.value_columns.join(", "))
        });
        format!(
            "{} in {:.2} s, {} rows/s ({}); {durable}; the table holds {}{columns}",
            count(self.acknowledged, "row"),
            self.elapsed.as_secs_f64(),
            number(self.rows_per_second()),
            self.durability,
            self.table_rows
        )
    }
}
