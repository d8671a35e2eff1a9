//! The formats on disk: round trips, golden files, damaged and hostile bytes.

#[path = "../samples/mod.rs"]
mod samples;

mod damage;
mod features;
mod file_names;
mod golden;
mod hostile;
mod layer_blocks;
mod layer_filter;
mod layer_index;
mod layer_rows;
mod layer_state;
mod round_trip;
mod sorted;
mod tlv;
