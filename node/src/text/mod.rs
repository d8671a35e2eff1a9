//! Conversion between bytes and text.

mod csv;
mod duration;
mod escape;
mod field;
mod hex;
mod json;
mod size;

pub use csv::append as append_csv;
pub use duration::{parse as parse_duration, parse_seconds, parse_time_limit};
pub use escape::{NOTICE as ESCAPES_NOTICE, is_unprintable, printable, unescape};
pub use field::{Style, argument, count, fit, number, shown, unpadded};
pub use hex::decode as decode_hex;
pub use json::{insert_stored, name_of, to_json};
pub use size::{display as display_size, parse as parse_size};
pub use slotcask_net::shell_word;
