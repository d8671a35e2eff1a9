//! Loads a file into a table.

mod args;
mod array;
mod columns;
mod decoding;
mod delimiter;
mod header;
mod input;
mod key;
mod lines;
mod members;
mod names;
mod notes;
mod object;
mod quotes;
mod records;
mod report;
mod row;
mod run;
mod source;
mod stream;
mod target;

pub use args::LoadArgs;
pub use decoding::parse as parse_encoding;
pub use delimiter::parse as parse_delimiter;
pub use header::names_value_first;
pub use key::KeyFrom;
pub use names::Names;
pub use run::run;
