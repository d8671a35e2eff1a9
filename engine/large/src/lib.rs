//! Large tables: rows in memtables and in layers of sorted files, so that no key needs memory.
//!
//! A table has one [`Part`] on each of its shards. Writes go to a memtable, which a spill turns into
//! the newest layer. The newest row of a key counts, and a range mark hides the rows that are older
//! than itself. This crate knows neither the log nor the manifest: the shard commits its results.
//!
//! | module | job |
//! | --- | --- |
//! | `home`, `memory`, `blocks` | what the files of a shard share |
//! | `writer`, `file`, `verify` | write, read and check one file |
//! | `memtable`, `layers`, `part` | the rows of a table |
//! | `cursor`, `expired` | read all of them in key order; find the expired ones |
//! | `output`, `merge`, `policy`, `dead` | spills, bulk loads and merges, and when they are due |

#![forbid(unsafe_code)]

mod blocks;
mod cursor;
mod dead;
mod errand;
mod error;
mod expired;
mod file;
mod home;
mod layers;
mod memory;
mod memtable;
mod merge;
mod output;
mod part;
mod policy;
mod verify;
mod writer;

pub use cursor::{Cursor, Gap};
pub use dead::Dead;
pub use error::{LargeError, Result};
pub use expired::Expiring;
pub use file::LayerFile;
pub use home::{Counters, Home, Settings, Sizes};
pub use layers::{Layer, Layers, Piece};
pub use merge::{Job, Step};
pub use output::{Loader, Spill};
pub use part::{InMemory, Part, View};
pub use policy::Urge;
pub use slotcask_format::layer::rows::Row;
pub use verify::verify;
pub use writer::Host;
