//! Counters and latencies for `INFO`, `SLOWLOG` and metrics.

pub mod calls;
pub mod counters;
pub mod error_codes;
pub mod histogram;
pub mod slow_log;
