//! Watches. A watcher holds no events, only the revision from which it continues: its events are a range of the table of
//! revisions. So a slow watcher takes no memory, and any member can resume a watch.

mod history;
mod index;
mod plan;
mod watchers;

pub use history::{Change, Revision};
pub use index::Index;
pub use plan::Plan;
pub use watchers::{Delivery, NO_WATCHER, Watchers};
