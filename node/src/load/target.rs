//! Where `load` writes its rows: into a table, or into the bulk load of a new large table.

use crate::errors::Failure;
use crate::load::args::{LoadArgs, When};
use crate::marks::Marks;
use crate::opening::{AnyTable, Lengths};
use crate::types::MapTypes;
use slotcask::{Error, Loader, Store, WriteOptions};
use slotcask_format::layer::LARGE_KEY_LEN_MAX;
use slotcask_format::record::VALUE_LEN_MAX;

/// The destination of a load.
#[derive(Debug)]
pub enum Target {
    /// Each batch is written to the table at once.
    Table(AnyTable),
    /// The table appears at [`Target::finish`].
    Bulk(Box<Loader>),
}

impl Target {
    /// Opens the table. Creates it if it does not exist and the options describe it; the second result is true then.
    pub fn open(args: &LoadArgs, store: &Store) -> Result<(Self, bool), Failure> {
        let name = &args.at.table;
        crate::unfinished::refuse(store, name)?;
        match AnyTable::open(store, name) {
            Ok(table) => check_there(args, store, &table).map(|()| (Self::Table(table), false)),
            Err(error @ Error::NoSuchTable { .. }) => {
                // A bulk load cannot make single batches durable.
                if args.shape.is_large() && args.durability == When::Buffered {
                    let loader = store.loader(name, &args.shape.large_options())?;
                    return Ok((Self::Bulk(Box::new(loader.any_order())), true));
                }
                if args.shape.create(store, name)? {
                    return Ok((Self::Table(AnyTable::open(store, name)?), true));
                }
                let help =
                    "give --key-len and --value-len, --kind cask or --kind large to create it";
                Err(Failure { help: help.to_owned(), ..Failure::from(error) })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The table, if it exists already.
    pub const fn table(&self) -> Option<&AnyTable> {
        match self {
            Self::Table(table) => Some(table),
            Self::Bulk(_) => None,
        }
    }

    /// Lengths of keys and values.
    pub fn lengths(&self) -> Lengths {
        let large = Lengths { key: LARGE_KEY_LEN_MAX, value: VALUE_LEN_MAX, exact: false };
        self.table().map_or(large, AnyTable::lengths)
    }

    /// The type marks that values of the table may have.
    pub fn marks(&self, types: &MapTypes) -> Marks {
        self.table().map_or_else(Marks::default, |table| Marks::of(table, types))
    }

    /// As [`AnyTable::check_pair`].
    pub fn check_pair(&self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        match self {
            Self::Table(table) => table.check_pair(key, value),
            Self::Bulk(loader) => loader.check_pair(key, value),
        }
    }

    /// Stores many pairs.
    pub fn put_many(
        &mut self,
        pairs: &[(Vec<u8>, Vec<u8>)],
        options: &WriteOptions,
    ) -> Result<(), Error> {
        match self {
            Self::Table(table) => table.put_many(pairs, options),
            Self::Bulk(loader) => {
                pairs.iter().try_for_each(|(key, value)| loader.push_with(key, value, options))
            }
        }
    }

    /// Returns the table with all rows so far. After an error, a bulk load leaves nothing.
    pub fn finish(self) -> Result<AnyTable, Error> {
        match self {
            Self::Table(table) => Ok(table),
            Self::Bulk(loader) => loader.finish().map(AnyTable::Large),
        }
    }
}

/// Refuses an existing table that differs from the options.
fn check_there(args: &LoadArgs, store: &Store, table: &AnyTable) -> Result<(), Failure> {
    let (found, info) = (table.lengths(), table.info());
    args.shape.check_kind(&args.at.table, info.kind)?;
    args.shape.check_there(&info, store.shard_count())?;
    let up_to = if found.exact { "" } else { "at most " };
    match args.shape.lengths().map(|(key, value)| Lengths { key, value, exact: found.exact }) {
        Some(wanted) if wanted != found => Err(Failure::usage(
            format!(
                "table {} has keys of {up_to}{} and values of {up_to}{} bytes, not {} and {}",
                args.at.table, found.key, found.value, wanted.key, wanted.value
            ),
            "leave out --key-len and --value-len, or load another table",
        )),
        _ => Ok(()),
    }
}
