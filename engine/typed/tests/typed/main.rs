//! Encodings of typed keys and values.

mod keys;
mod values;
