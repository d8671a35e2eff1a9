//! Cask tables: keys and values of any length, in the log and in data files.

mod excerpt;
mod iter;
mod key_pages;
mod key_plan;
mod limits;
mod load;
mod many;
mod options;
mod page;
mod read;
mod shared;
mod ttl;
mod write;

pub use iter::CaskIter;
pub use key_pages::KeyPages;
pub(crate) use key_plan::AllPlans;
pub use options::{CaskOptions, Compression};
pub use shared::CaskTable;

pub(crate) use iter::{NEAR_MAX, is_near};
pub(crate) use options::check_compression;
pub(crate) use read::with_buffer;
pub(crate) use shared::CaskRoute;
