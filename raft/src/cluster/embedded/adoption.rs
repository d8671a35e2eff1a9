//! Prepares the copy of a plain store for a cluster, which has only cask tables and keeps its leases in rows.

use crate::cluster::leader::overlay::Rows;
use crate::error::{Error, Result};
use crate::store::{Head, Write, WriteSet, Writes};
use slotcask::{CaskOptions, Lease, LeasedKey, Store, TableKind, driven};

/// Refuses a store that has large tables. Changes nothing.
pub(crate) fn check(store: &Store) -> Result<()> {
    let large = store.tables()?.into_iter().filter(|table| table.kind == TableKind::Large);
    let names: Vec<String> = large.map(|table| format!("{:?}", table.name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    let reason = format!(
        "a cluster cannot hold large tables, and the store has {}: copy their rows to cask tables and drop them, or replicate the store with a leader and followers",
        names.join(", ")
    );
    Err(Error::Founding { reason })
}

/// Moves the maps of a store to cask tables, and turns its leases into those of a cluster. A lease that stayed with
/// the store would end on each member by itself, outside of the log.
pub(crate) fn adopt(store: &Store) -> Result<()> {
    let with_keys = |lease: Lease| Ok((store.leases().keys(lease.id)?, lease));
    let leases: Result<Vec<_>> = store.leases().list()?.into_iter().map(with_keys).collect();
    let leases = leases?;
    driven::move_maps_to_casks(store)?;
    for (keys, lease) in leases {
        move_lease(store, &lease, &keys)?;
    }
    for table in store.tables()?.iter().filter(|table| table.kind == TableKind::Fixed) {
        tracing::warn!(
            table = table.name,
            "a cluster cannot open a fixed table that is no map; it keeps the rows for `slotcask cluster leave`"
        );
    }
    Ok(())
}

fn move_lease(store: &Store, lease: &Lease, keys: &[LeasedKey]) -> Result<()> {
    let mut rows = Rows::new(store);
    rows.grant(lease.id, lease.ttl.as_millis() as u64)?;
    for LeasedKey { table: name, key } in keys {
        let table = match store.open_cask(name) {
            Err(slotcask::Error::TableKind { .. }) => continue,
            table => table?,
        };
        if let Some(value) = table.get(key)? {
            // The put detaches the key from the lease of the store.
            table.put(key, value)?;
            rows.attach(name, key, Some(lease.id))?;
        }
    }
    apply(store, rows.finish())?;
    match store.leases().revoke(lease.id) {
        // The time to live has passed during the conversion.
        Err(slotcask::Error::NoSuchLease { .. }) => Ok(()),
        revoked => Ok(revoked?),
    }
}

/// Applies the puts of a write set to ordered tables.
fn apply(store: &Store, writes: WriteSet) -> Result<()> {
    let (encoded, mut table) = (writes.encode(Head::default()), None);
    let decoded = Writes::decode(&encoded).map_err(|reason| Error::machine(reason.to_string()))?;
    for write in decoded.writes {
        match (write, &table) {
            (Write::Table(name) | Write::Ordered(name), _) => {
                table = Some(store.cask_or_create(name, CaskOptions::new().ordered(true))?);
            }
            (Write::Put { key, value, .. }, Some(table)) => table.put(key, value)?,
            (write, _) => return Err(Error::machine(format!("a new lease needs no {write:?}"))),
        }
    }
    Ok(())
}
