//! Schemas for tests below the catalogue.

use slotcask_format::schema::{Placement, TableKind, TableSchema};

/// Returns the schema of a fixed table named `things`, over all shards, with no optional feature.
pub fn fixed_schema(key_len: u32, value_len: u32, slot_count_max: u32) -> TableSchema {
    TableSchema {
        name: "things".to_owned(),
        kind: TableKind::Fixed,
        placement: Placement::Hashed,
        key_len,
        value_len,
        deadlines: false,
        ordered: false,
        slot_count_max,
        compression: None,
        rows_max: None,
        size_max: None,
    }
}
