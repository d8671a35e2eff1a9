//! One model test for all kinds of tables. Each test in `workloads` is a row of tables, options and weighted operations.
//! An operation is a method of `Life`: it applies a call to a table and to a `BTreeMap`, and compares the answers.
//!
//! `SLOTCASK_SEEDS` sets the number of lives of each workload; `SLOTCASK_SEED` runs a single one.

pub mod any;
mod life;
mod model;
mod reads;
mod scans;
mod upkeep;
mod workloads;
mod writes;
