//! The options that describe a new table, for `create` and `load`.

use crate::errors::Failure;
use slotcask::{
    CaskOptions, Compression, Error, LargeOptions, Placement, Store, TableInfo, TableKind,
    TableOptions,
};
use slotcask_format::layer::LARGE_KEY_LEN_MAX;
use slotcask_format::record::{KEY_LEN_MAX, VALUE_LEN_MAX};
use slotcask_format::schema::{FIXED_KEY_LEN_MAX, FIXED_VALUE_LEN_MAX};
use std::num::NonZeroUsize;

/// Advice for options that describe no table.
pub const SAY_SHAPE: &str =
    "give --key-len and --value-len for a fixed table, or --kind cask, or --kind large";

/// Options of a large table.
pub fn large_options(pinned: Option<u8>, is_lz4: bool) -> LargeOptions {
    let options = pinned.into_iter().fold(LargeOptions::new(), LargeOptions::pinned);
    if is_lz4 { options.compression(Compression::Lz4) } else { options }
}

/// As [`large_options`], for a cask table.
pub fn cask_options(pinned: Option<u8>, is_lz4: bool) -> CaskOptions {
    let options = pinned.into_iter().fold(CaskOptions::new(), CaskOptions::pinned);
    if is_lz4 { options.compression(Compression::Lz4) } else { options }
}

/// The shard of a pinned table.
pub const fn pinned_shard(table: &TableInfo) -> Option<u8> {
    match table.placement {
        Placement::Pinned(shard) => Some(shard),
        Placement::Hashed => None,
    }
}

/// Kind, lengths and options of a new table.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct ShapeArgs {
    /// Kind of the new table: fixed keeps rows in slots, cask takes keys and values of any length, large also
    /// keeps the keys on disk [default: fixed]
    #[arg(long, value_enum, value_name = "KIND")]
    kind: Option<Kind>,
    /// Short for --kind large
    #[arg(long, conflicts_with = "kind")]
    large: bool,
    /// Length of keys in bytes (cask: maximum length)
    #[arg(long, value_name = "N")]
    key_len: Option<NonZeroUsize>,
    /// Length of values in bytes (cask: maximum length)
    #[arg(long, value_name = "N")]
    value_len: Option<usize>,
    /// Keep the whole new table on this shard, or on shard 0 if there is no such shard
    #[arg(long, value_name = "SHARD")]
    pinned: Option<u8>,
    /// Maximum number of rows (fixed)
    #[arg(long, value_name = "N")]
    slot_count_max: Option<u32>,
    /// Allow values that expire (put --ttl), which takes 8 bytes per row; other kinds always allow them
    #[arg(long)]
    expiry: bool,
    /// Keep the keys in order (scan --from, del --prefix); takes up to 40 bytes of memory per row with 16-byte keys
    #[arg(long)]
    ordered: bool,
    /// Compress each value (cask) or block (large) of the new table [default: none]
    #[arg(long, value_enum, value_name = "NAME")]
    compression: Option<Packing>,
}

/// Compression algorithms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Packing {
    /// No compression
    None,
    /// LZ4, if it makes a value shorter
    Lz4,
}

/// Kinds of tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// Keys and values of fixed length, in memory
    Fixed,
    /// Keys and values of any length up to --key-len and --value-len, on disk
    Cask,
    /// Sorted keys of up to 1024 bytes and values of any length, on disk; the keys need no memory
    Large,
}

impl ShapeArgs {
    fn kind(&self) -> Option<TableKind> {
        Some(match self.kind.or(self.large.then_some(Kind::Large))? {
            Kind::Fixed => TableKind::Fixed,
            Kind::Cask => TableKind::Cask,
            Kind::Large => TableKind::Large,
        })
    }

    pub fn is_large(&self) -> bool {
        self.kind() == Some(TableKind::Large)
    }

    pub fn is_cask(&self) -> bool {
        self.kind == Some(Kind::Cask)
    }

    /// True if the options describe a table.
    pub fn is_given(&self) -> bool {
        self.is_cask() || self.is_large() || self.lengths().is_some()
    }

    /// Refuses conflicting options, values above the limits, and table options given without key and value lengths.
    /// Creates nothing.
    ///
    /// # Errors
    /// A usage error.
    pub fn check(&self) -> Result<(), Failure> {
        if self.is_cask() && self.slot_count_max.is_some() {
            return Err(Failure::usage(
                "cask tables have no slots; --slot-count-max only applies to fixed tables",
                "leave out --slot-count-max, or leave out --kind cask",
            ));
        }
        let has_length = self.key_len.is_some() || self.value_len.is_some();
        if self.is_large() && (self.slot_count_max.is_some() || has_length) {
            return Err(Failure::usage(
                format!(
                    "large tables take any number of rows, with keys of up to {LARGE_KEY_LEN_MAX} bytes"
                ),
                "leave out --key-len, --value-len and --slot-count-max, or choose another kind",
            ));
        }
        if has_length && self.lengths().is_none() {
            return Err(Failure::usage(
                "only one of the two lengths is given",
                "give both --key-len and --value-len",
            ));
        }
        if self.compression.is_some() && !self.is_cask() && !self.is_large() {
            return Err(Failure::usage(
                "only cask tables and large tables compress their values",
                "leave out --compression, or give --kind cask or --kind large",
            ));
        }
        if let Some((key_len, value_len)) = self.lengths() {
            let (kind, key_len_max, value_len_max) = if self.is_cask() {
                ("cask", KEY_LEN_MAX, VALUE_LEN_MAX)
            } else {
                ("fixed", FIXED_KEY_LEN_MAX as usize, FIXED_VALUE_LEN_MAX as usize)
            };
            for (what, len, max) in
                [("keys", key_len, key_len_max), ("values", value_len, value_len_max)]
            {
                if len > max {
                    return Err(Failure::usage(
                        format!("{what} of {kind} tables have at most {max} bytes, not {len}"),
                        "see the limits in `slotcask create --help`",
                    ));
                }
            }
        }
        let in_part = self.kind.is_some()
            || self.pinned.is_some()
            || self.slot_count_max.is_some()
            || self.expiry
            || self.ordered;
        if in_part && !self.is_given() {
            return Err(Failure::usage("the new table needs a kind or lengths", SAY_SHAPE));
        }
        Ok(())
    }

    /// Refuses an existing table whose kind differs from `--kind`.
    ///
    /// # Errors
    /// A usage error.
    pub fn check_kind(&self, table: &str, found: TableKind) -> Result<(), Failure> {
        match self.kind() {
            Some(kind) if kind != found => {
                let (found, option) = (found.name(), if self.large { "--large" } else { "--kind" });
                Err(Failure::usage(
                    format!("table {table} is there already, a {found} table"),
                    format!("leave out {option}, or load another table"),
                ))
            }
            _ => Ok(()),
        }
    }

    /// Refuses an existing table that differs from the requested options.
    ///
    /// # Errors
    /// A usage error.
    pub fn check_there(&self, table: &TableInfo, shard_count: u32) -> Result<(), Failure> {
        let is_lz4 = table.compression.as_deref() == Some("lz4");
        // Fall back to shard 0, as the store does when it creates a table.
        let wanted =
            self.pinned.map(|shard| if u32::from(shard) < shard_count { shard } else { 0 });
        let differs = [
            ("--ordered", self.ordered && !table.ordered),
            ("--expiry", self.expiry && !table.deadlines),
            ("--pinned", wanted.is_some() && wanted != pinned_shard(table)),
            (
                "--slot-count-max",
                self.slot_count_max.is_some_and(|count| count != table.slot_count_max),
            ),
            (
                "--compression",
                self.compression.is_some_and(|wanted| (wanted == Packing::Lz4) != is_lz4),
            ),
        ];
        match differs.into_iter().find(|(_, differs)| *differs) {
            Some((option, _)) => Err(Failure::usage(
                format!(
                    "table {} is there already, and was created without this {option}",
                    table.name
                ),
                format!("leave {option} out, or load another table"),
            )),
            None => Ok(()),
        }
    }

    /// Creates the table if the options describe one. Returns true if it did.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn create(&self, store: &Store, name: &str) -> Result<bool, Error> {
        if self.is_large() {
            return store.create_large(name, &self.large_options()).map(|_| true);
        }
        if self.is_cask() {
            let is_lz4 = self.compression == Some(Packing::Lz4);
            let mut options = cask_options(self.pinned, is_lz4).ordered(self.ordered);
            if let Some((key, value)) = self.lengths() {
                options = options.key_len_max(key).value_len_max(value);
            }
            return store.create_cask(name, &options).map(|_| true);
        }
        match self.table_options() {
            Some(options) => store.create_table(name, options).map(|_| true),
            None => Ok(false),
        }
    }

    /// Options of a large table for the library.
    pub fn large_options(&self) -> LargeOptions {
        large_options(self.pinned, self.compression == Some(Packing::Lz4))
    }

    /// Lengths of key and value, if given.
    pub fn lengths(&self) -> Option<(usize, usize)> {
        self.key_len.map(NonZeroUsize::get).zip(self.value_len)
    }

    /// Options of a fixed table for the library, if lengths were given.
    fn table_options(&self) -> Option<TableOptions> {
        let (key_len, value_len) = self.lengths()?;
        let mut options = TableOptions::fixed(key_len, value_len);
        if let Some(shard) = self.pinned {
            options = options.pinned(shard);
        }
        if let Some(count) = self.slot_count_max {
            options = options.slot_count_max(count);
        }
        Some(options.deadlines(self.expiry).ordered(self.ordered))
    }
}
