//! Fixed tables: checkpoints, growth, crashes and damage.

mod bit_flips;
mod checkpoint_steps;
mod clear;
mod common;
mod crashes;
mod double_write;
mod growth;
mod headers;
mod lost_page_write;
mod map_copies;
mod reload;
mod scrub;
mod torn_slot;
mod verdicts;
