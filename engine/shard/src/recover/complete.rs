//! Completes an interrupted change of the catalogue in memory, for stores that are opened for reading.

use crate::catalogue::is_on_shard;
use crate::context::{ShardContext, index_hash};
use crate::error::{Error, Result};
use crate::recover::ReadShard;
use crate::state::NewTable;
use slotcask_cask::Keydir;
use slotcask_fixed::FixedTable;
use slotcask_format::schema::{DdlAction, TableKind, TableSchema};
use slotcask_large::{Layers, Part};
use std::sync::Arc;

/// Applies the newest catalogue change in memory to the shards that lack it, and counts it in their
/// reports. Unlike a writable opening, this logs nothing.
///
/// # Errors
/// Fails if a table cannot be created.
pub fn complete_ddl_in_memory(context: &ShardContext, shards: &mut [ReadShard]) -> Result<()> {
    let newest = shards.iter().max_by_key(|shard| shard.state.catalogue.number());
    let Some(newest) = newest.and_then(|shard| shard.state.catalogue.ddl.clone()) else {
        return Ok(());
    };
    for shard in shards.iter_mut() {
        if shard.state.catalogue.number() >= newest.number {
            continue;
        }
        let new = match &newest.action {
            DdlAction::Create(schema) if is_on_shard(schema, shard.number) => {
                new_table(context, shard, newest.table, schema)?
            }
            _ => NewTable::Nothing,
        };
        // The change takes effect after all records that were read.
        let sequence = shard.report.last_sequence + 1;
        shard.state.apply(shard.number, &newest, sequence, new);
        shard.report.ddl_completed += 1;
    }
    Ok(())
}

fn new_table(
    context: &ShardContext,
    shard: &ReadShard,
    table: u32,
    schema: &TableSchema,
) -> Result<NewTable> {
    if schema.kind == TableKind::Large {
        return Ok(NewTable::Large(Part::new(
            &shard.large.home,
            schema.compression.is_some(),
            Layers::default(),
        )));
    }
    if schema.kind == TableKind::Cask {
        let ordered = schema.ordered.then_some((context.hash_seed, &shard.cache));
        return Ok(NewTable::Cask(Arc::new(Keydir::new(ordered, context.huge_pages))));
    }
    let shard = shard.number;
    let hash = |key: &[u8]| index_hash(context.hash_seed, key);
    let loading = context.missing_table(shard, table, schema, false)?;
    let empty: Result<FixedTable> = loading
        .finish_reading(0, &|_, _| true, hash)
        .map(|(table, _)| table)
        .map_err(|error| Error::of_fixed(error, u32::from(shard), &schema.name));
    Ok(NewTable::Fixed(Box::new(empty?)))
}
