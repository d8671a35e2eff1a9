//! The health of a server, or of its cluster. `serve/monitor` gathers the facts, `verdict` judges them, and `text` prints
//! the report.

pub mod report;
mod text;
mod verdict;

pub use text::lines;
pub use verdict::{STUCK_SECONDS, judge};
