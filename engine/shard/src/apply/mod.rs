//! The write path of a shard. No other code changes the slots or keydirs of an open store.
//!
//! Every change is made under the shard lock ([`ShardGuard`]), in two phases:
//!
//! | phase | work |
//! | --- | --- |
//! | prepare | finds the key, reserves log space and a slot for a new key. May fail with [`WriteBlocked`], changing nothing |
//! | apply | appends the record, saves the previous value, and updates the slot or the keydir. Cannot fail |
//!
//! Puts, deletes, conditional writes and expiry use [`ShardGuard::find`] and [`ShardGuard::write`]; batches,
//! transactions and replicated records use [`ShardGuard::write_batch`]; range deletes have a record that names all keys
//! they remove. Neighbouring changes of an ordered cask table form [runs](run). A writer that is refused waits without the
//! lock, in [`Shard::wait`](crate::Shard::wait).

mod batch;
mod brake;
mod change;
mod guard;
mod key;
mod keydir;
mod large;
mod load;
mod memory;
mod previous;
mod range;
mod run;
mod spanning;
mod turns;
mod wait;

pub use batch::{Absent, Step};
pub use change::Change;
pub use guard::ShardGuard;
pub use key::{HashedKey, Row};
pub use load::{LoadFile, LoadPlan};
pub use range::{KeyRange, RangeRemoval, TableRef, prefix_end};
pub use run::{Hashed, Paged};
pub use spanning::{Blocked, try_lock_with_room, write_spanning};
pub use wait::{WaitPolicy, WriteBlocked, without_disk_waits};

pub(crate) use brake::Brake;
pub(crate) use keydir::{follow_key, follow_range_delete, follow_record};
pub(crate) use memory::{CHECK_BYTES, growth_for};
pub(crate) use range::EXPIRED;
pub(crate) use spanning::in_one_wave;
