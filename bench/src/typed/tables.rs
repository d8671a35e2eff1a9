//! The interface between the typed workloads and the engines. Each method is one call or one transaction of an
//! application, so that each engine can do it in the way that its documentation teaches.

use crate::engine::{Durability, Outcome};
use std::ops::Range;
use std::path::Path;

/// A key: a group, such as a user, in the high half, and a member of it in the low half.
pub type Id = u64;
/// Bytes of a value in the layout [`Layout::Fixed`].
pub const FIXED_LEN: usize = 16;
/// The place of the email address in a value of the layout [`Layout::Indexed`].
pub const EMAIL: Range<usize> = 16..44;
/// Number of posts in a feed.
pub const NEWEST: usize = 10;

pub const fn id(group: u64, member: u64) -> Id {
    group << 32 | member
}

/// The key of a peer that compares bytes.
#[cfg(feature = "peers")]
#[expect(clippy::big_endian_bytes, reason = "the bytes must sort as the numbers do")]
pub const fn bytes(id: Id) -> [u8; 8] {
    id.to_be_bytes()
}

/// The tables of a store. Every layout has a table of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// Values of [`FIXED_LEN`] bytes.
    Fixed,
    /// Short values of any length.
    Cask,
    /// Long values.
    Blobs,
    /// The rows are posts. A second table has the profiles.
    Feed,
    /// Like `Feed`, but slotcask has large maps.
    LargeFeed,
    /// The rows are users, with a unique index of their addresses. For the peers, that is a second table.
    Indexed,
}

#[cfg(feature = "peers")]
impl Layout {
    pub const fn has_second_table(self) -> bool {
        matches!(self, Self::Feed | Self::LargeFeed | Self::Indexed)
    }
}

/// How a store is opened.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub layout: Layout,
    pub durability: Durability,
    /// Shards of slotcask.
    pub shards: u32,
}

/// One open store. Reads pass values to a closure, which checks them.
pub trait Tables: Sync + Sized {
    /// Name of the engine in reports.
    const NAME: &'static str;
    /// Whether the engine syncs buffered writes every 100 ms. Otherwise a thread of the benchmark does.
    const SYNCS_ITSELF: bool = false;

    /// Opens the store and its tables, and creates them in an empty directory.
    fn open(dir: &Path, setup: Setup) -> Outcome<Self>;

    /// Stores rows with one commit.
    fn load(&self, rows: &[(Id, Vec<u8>)]) -> Outcome<()>;

    /// Stores profiles with one commit.
    fn load_profiles(&self, profiles: &[(Id, Vec<u8>)]) -> Outcome<()>;

    /// Stores users with one commit, and maintains the index. Fails if another user has one of the addresses.
    fn put_users(&self, users: &[(Id, Vec<u8>)]) -> Outcome<()>;

    fn put(&self, id: Id, value: &[u8]) -> Outcome<()>;

    /// Reads a row that must exist.
    fn get(&self, id: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()>;

    /// Removes the first row. No row lies before `from`, which helps an engine that keeps tombstones.
    fn pop(&self, from: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()>;

    /// Reads a user's profile, and then the [`NEWEST`] last rows of that group in descending order.
    fn feed(&self, user: u64, check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()>;

    /// Reads the rows of a group from a new snapshot.
    fn snapshot(&self, group: u64, check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()>;

    /// Reads, changes and stores two rows in one transaction.
    fn transfer(&self, ids: [Id; 2], change: impl Fn(Id, &mut [u8]) -> Outcome<()>) -> Outcome<()>;

    /// Reads the user who has an address.
    fn by_email(&self, email: &str, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()>;

    /// Makes all writes durable.
    fn sync(&self) -> Outcome<()>;

    /// Ends the loading.
    fn settle(&self) -> Outcome<()> {
        self.sync()
    }

    /// Makes all writes durable, and closes the store.
    fn close(self) -> Outcome<()>;
}

/// Fails for a missing row.
#[inline]
pub fn found<T>(row: Option<T>) -> Outcome<T> {
    row.ok_or_else(|| "a row is missing".into())
}

/// The error of [`Tables::put_users`].
#[cfg(feature = "peers")]
pub const DUPLICATE: &str = "two users have one address";
