//! Marks the table that `copy` fills, because after a kill it would look complete.
//!
//! The mark is a second, empty table. A rename would be simpler, but gives the store a feature that early releases refuse.

use crate::errors::Failure;
use crate::opening::AnyTable;
use crate::text::shown;
use slotcask::{Error, Store, TableOptions};
use slotcask_format::{checksum::route_hash, schema::TABLE_NAME_LEN_MAX};

/// Returns the name of the mark of a table.
pub fn mark_of(name: &str) -> String {
    let mark = format!("slotcask.unfinished/{name}");
    let short = || format!("slotcask.unfinished/{:x}", route_hash(name.as_bytes()));
    if mark.len() <= TABLE_NAME_LEN_MAX { mark } else { short() }
}

/// Creates a marked table with the options of `like`.
pub fn begin(like: &AnyTable, store: &Store, name: &str) -> Result<AnyTable, Failure> {
    refuse(store, name)?;
    // An existing table must not get the mark.
    if AnyTable::open(store, name).is_err() {
        store.create_table(&mark_of(name), TableOptions::fixed(1, 1))?;
    }
    Ok(like.create_like(store, name).inspect_err(|_| _ = unmark(store, name))?)
}

/// Removes the mark of a table, if it has one.
pub fn unmark(store: &Store, name: &str) -> Result<(), Error> {
    store.open_table(&mark_of(name)).map_or(Ok(()), |_| store.drop_table(&mark_of(name)))
}

/// Drops a table, and then its mark.
pub fn drop_table(store: &Store, name: &str) -> Result<(), Error> {
    store.drop_table(name).and_then(|()| unmark(store, name))
}

/// Refuses a table that has the mark. A writable store loses a mark whose table is missing.
pub fn refuse(store: &Store, name: &str) -> Result<(), Failure> {
    let mark = mark_of(name);
    if store.open_table(&mark).is_err() {
        return Ok(());
    } else if let Err(Error::NoSuchTable { .. }) = AnyTable::open(store, name) {
        _ = store.drop_table(&mark);
        return Ok(());
    }
    Err(Failure::usage(
        format!("the table {} may lack rows, because its `copy` has not ended", shown(name)),
        format!("drop it, and copy again. To use it as it is, drop the table {}", shown(&mark)),
    ))
}

/// Refuses a table of Redis's keys if it has the mark, or if one of its further tables has it.
pub fn refuse_family(store: &Store, name: &str) -> Result<(), Failure> {
    // The store of a member may have closed meanwhile.
    let (tables, further) = (store.tables().unwrap_or_default(), format!("{name}."));
    let names = tables.iter().map(|it| it.name.as_str()).filter(|it| it.starts_with(&further));
    names.chain([name]).try_for_each(|name| refuse(store, name))
}
