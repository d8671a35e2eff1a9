//! Collections of any size, stored as small rows. The crate does no I/O, and knows no commands.
//!
//! A collection has a **head**, which the caller stores under its key. A small collection is only its head. A large one
//! also has numbered **parts**, which it reads from a [`Source`]. Changes stay in memory until [`Collection::finish`]
//! returns the new head and the changed parts. Their cost follows the change, not the size of the collection.
//!
//! | type | structure |
//! | --- | --- |
//! | [`Hash`](type@Hash), [`Set`] | [`Buckets`], by linear hashing. Fields that expire lie in two [`Tree`]s |
//! | [`List`] | a [`Tree`] by position, and the items of both ends in the head |
//! | [`SortedSet`] | a [`Tree`] by score, and [`Buckets`] by member |
//! | [`Stream`] | [`Tree`]s of entries, groups and pending entries, and the newest entries in the head |
//! | [`LongString`] | a [`Tree`] of chunks |
//!
//! [`geo`] keeps places in sorted sets, and [`hyperloglog`] counts in strings.

#![forbid(unsafe_code)]

mod buckets;
mod collection;
pub mod encoding;
mod error;
pub mod fuzzing;
pub mod geo;
mod hash;
pub mod hyperloglog;
mod list;
mod long_string;
mod memory;
mod node;
mod parts;
mod sorted_set;
pub mod stream;
mod tree;

pub use buckets::Buckets;
pub use collection::{Collection, Finished, Kind};
pub use error::{Error, Result, require};
pub use hash::{Fields, Hash, Lifetime, News, Set};
pub use list::{End, List};
pub use long_string::LongString;
pub use memory::Memory;
pub use parts::{Census, Extent, Parts, Source, Summary};
pub use sorted_set::SortedSet;
pub use stream::Stream;
pub use tree::Tree;

/// Maximum bytes of the elements in a head. A larger collection gets parts.
pub const SMALL_MAX: usize = 2048;

/// Maximum bytes of the elements of a collection that may not have parts.
pub const UNSPLIT_MAX: usize = 64 << 10;
