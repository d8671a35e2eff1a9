//! Random workloads whose results must equal those of a model.

mod changes;
mod leases;
mod log_memory;
mod read_ahead;
pub mod tables;
mod watch;
