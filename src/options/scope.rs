//! Options that limit what an opening loads, and how long its store lasts.

use super::Options;
use slotcask_shard::{Error, Result};
use std::sync::Arc;

impl Options {
    /// Creates a store that removes itself when it is closed, or when its last handle is dropped. Tables and maps are
    /// handles too. [`Options::open_temporary`] also chooses the directory. Default: false.
    ///
    /// The directory must be missing or empty; otherwise the opening fails with [`Error::Options`], and changes nothing.
    /// Only the store's own files are removed, and the directory if the opening has created it. A process that is killed
    /// or calls `exit` leaves them behind. A follower, a cluster and a read-only store cannot be temporary.
    #[must_use]
    pub const fn temporary(mut self, yes: bool) -> Self {
        self.temporary = yes;
        self
    }

    /// Loads only these tables, with their types and indexes. Needs [`Options::read_only`]. Default: all tables.
    ///
    /// Opening another table returns [`Error::Options`], as do [`tables`](crate::Store::tables) and
    /// [`stats`](crate::Store::stats). Damage to the files of other tables may go unnoticed.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let path = directory.path().join("s");
    /// # slotcask::Store::open(&path)?.map::<u64, String>("names")?.put(&1, "Ann")?;
    /// let store = slotcask::Options::new().read_only(true).only_tables(["names"]).open(&path)?;
    /// assert_eq!(store.map::<u64, String>("names")?.get(&1)?.unwrap(), "Ann");
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    #[must_use]
    pub fn only_tables(mut self, names: impl IntoIterator<Item: AsRef<str>>) -> Self {
        let names = names.into_iter().map(|name| name.as_ref().to_owned());
        self.selection.names = Some(Arc::new(names.collect()));
        self
    }

    /// Opens ordered fixed and cask tables as unordered ones, which saves reading and sorting their keys. Needs
    /// [`Options::read_only`]. Ranges of such tables, and opening them as maps, return [`Error::Options`]. Default: false.
    #[must_use]
    pub const fn omit_order(mut self, yes: bool) -> Self {
        self.selection.omits_order = yes;
        self
    }

    /// Refuses a table that [`Options::only_tables`] omits. `None` stands for all tables.
    pub(crate) fn check_loaded(&self, table: Option<&str>) -> Result<()> {
        let reason = match table {
            Some(name) if !self.selection.has(name) => {
                format!("it omits the table {name:?}; add that name to the list")
            }
            None if self.selection.names.is_some() => {
                "this call needs all tables; open the store without the option".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Error::Options { option: "only_tables", reason })
    }

    /// The error of a call that needs the order of a table without one.
    #[cold]
    pub(crate) fn not_ordered(&self, table: &str) -> Error {
        if !self.selection.omits_order {
            return Error::NotOrdered { table: table.to_owned() };
        }
        let reason = format!(
            "this call needs the order of table {table:?}; open the store without the option"
        );
        Error::Options { option: "omit_order", reason }
    }

    pub(crate) fn check_scope(&self) -> Result<()> {
        if !self.read_only && (self.selection.names.is_some() || self.selection.omits_order) {
            let option = if self.selection.omits_order { "omit_order" } else { "only_tables" };
            let reason =
                "it needs read_only(true), because a writer maintains all tables".to_owned();
            return Err(Error::Options { option, reason });
        }
        let excluded = [
            ("read_only", self.read_only),
            ("create(false)", !self.create),
            ("followers and copies", self.follow || self.origin.is_some()),
            #[cfg(feature = "replication")]
            ("leader_addr", self.leader.address.is_some()),
            ("a cluster", self.is_guarded || self.is_time_driven),
        ];
        if let Some((other, _)) = excluded.iter().find(|(_, is_set)| self.temporary && *is_set) {
            let reason = format!("it excludes {other}; leave one of them out");
            return Err(Error::Options { option: "temporary", reason });
        }
        Ok(())
    }
}
