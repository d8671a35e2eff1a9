//! File-level operations on a store's directory: creating the store, locking it, and replacing it with a copy.
//! [`tools`] reads the files of closed stores.

#![forbid(unsafe_code)]

mod beside;
mod create;
mod creation;
mod files;
mod history;
mod identity;
mod lock;
mod look;
mod superblock;
pub mod swap;
mod target;
mod temporary;
pub mod tools;
mod unfinished;
mod witness;

pub use beside::{LiveHistory, Visit, read_beside};
pub use create::{create, make_root, sweep};
pub use creation::{Creation, LOG_SIZE_DEFAULT, Origin};
pub use files::SmallFile;
pub use history::{read_history, write_history};
pub use identity::{adopt, verify_identity};
pub use lock::{
    SharedLock, guarded, guarded_writer, keep_closed, kept_closed, lock, lock_to_read,
    poison_when_lost,
};
pub use look::{Found, LOST_AND_FOUND, look, look_before_lock};
pub use superblock::{place_superblock, prepare_superblock, require_feature, write_superblock};
pub use target::Target;
pub use temporary::lock_temporary;
pub use unfinished::{WORK, is_work_name, refuse_unfinished};
pub use witness::undisturbed;
