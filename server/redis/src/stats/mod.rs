//! Counters and latencies for `INFO`, `SLOWLOG`, `LATENCY` and metrics.

pub mod calls;
pub mod counters;
pub mod durations;
pub mod error_codes;
pub mod histogram;
pub mod secrets;
pub mod slow_log;
pub mod spikes;
