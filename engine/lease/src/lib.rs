//! Leases: their deadlines and states.
//!
//! The [`Lessor`] receives the time from its caller, starts no thread and reads no file. Grant, renewal, revocation and
//! the check for expired leases take constant time. The [`SharedLessor`] shares a lessor between threads; its callers
//! remove the values of ended leases. [`FencingToken`]s order the holders of a lock.

#![forbid(unsafe_code)]

mod lessor;
mod queues;
mod shared_lessor;
mod token;

pub use lessor::{Cause, Ended, Lease, Lessor};
pub use shared_lessor::{Pin, Running, SharedLessor};
pub use token::FencingToken;
