//! The required features: changes of the formats that earlier builds must refuse instead of misreading.
//!
//! Each feature has one row here. The superblock, the catalogue, leaders and clusters all read [`Feature::ALL`].

use crate::schema::{TableKind, TableSchema};

/// A required feature, with the marks that stop earlier builds in stores, followers and clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Feature {
    /// Its name in `docs/internals/FORMAT.md`.
    pub name: &'static str,
    /// Its bit among the required features of the superblock, or 0 if it has none.
    pub bit: u64,
    /// The cask table that stands for it. A store sets the bit before it logs the creation of this table, so the feature
    /// reaches every copy that the table reaches. The table is hidden if the feature has a bit.
    pub table: Option<&'static str>,
    /// Each table of this kind stands for it in the same way.
    pub table_kind: Option<TableKind>,
    /// First version of the replication protocol whose followers may copy a store with it.
    pub protocol: u16,
    /// The error text for followers with an earlier protocol.
    pub refusal: &'static str,
    /// Kind of the Raft write that creates its table. Members of earlier releases stop at this kind.
    pub write_kind: Option<u8>,
    /// The label by which a member reports it in the answer to a probe.
    pub label: Option<&'static str>,
    /// The file in which a member lists the members that have reported the label.
    pub file: Option<&'static str>,
}

impl Feature {
    /// Slot pages go to the double-write area first.
    pub const TORN_PAGE_PROTECTION: Self = Self::new("torn_page_protection", 1);
    /// The store follows a leader.
    pub const COPY: Self = Self::new("copy", 2);
    /// Segment files have individual lengths.
    pub const SIZED_SEGMENTS: Self = Self::new("sized_segments", 4);
    /// Fixed tables may have their slots in the manifest.
    pub const SMALL_TABLES: Self = Self::new("small_tables", 8);
    /// Ordered cask tables may have sorted files.
    pub const SORTED_FILES: Self = Self::new("sorted_files", 16);
    /// The served keys may have types and databases.
    pub const REDIS_TYPES: Self = Self {
        table: Some("\0redis-types"),
        protocol: 6,
        refusal: "the leader's store has Redis types or databases that the release of this follower does not know: update the follower",
        write_kind: Some(9),
        label: Some("raft-redis-types"),
        file: Some("upgraded"),
        ..Self::new("redis_types", 32)
    };
    /// Tables may have write guards, and may have been renamed.
    pub const GUARDS: Self = Self {
        table: Some("\0guards"),
        protocol: 7,
        refusal: "the leader's store has indexes, migrations or renamed tables that the release of this follower does not know: update the follower",
        write_kind: Some(10),
        label: Some("raft-guards"),
        file: Some("upgraded-guards"),
        ..Self::new("guards", 64)
    };
    /// The Redis server has users.
    pub const REDIS_USERS: Self = Self {
        table: Some("\0redis-users"),
        protocol: 8,
        refusal: "the leader's store has users whose permissions the release of this follower would ignore: update the follower",
        write_kind: Some(11),
        label: Some("raft-redis-users"),
        file: Some("upgraded-redis-users"),
        ..Self::new("redis_users", 128)
    };
    /// etcd's API has users or roles. It needs no bit, because earlier releases refuse the format of etcd's state.
    pub const ETCD_USERS: Self = Self {
        table: Some("etcd.auth"),
        label: Some("raft-etcd-users"),
        file: Some("upgraded-etcd-users"),
        ..Self::new("etcd_users", 0)
    };
    /// The store has, or has had, a large table.
    pub const LARGE_TABLES: Self = Self {
        table_kind: Some(TableKind::Large),
        protocol: 9,
        refusal: "the leader's store has large tables, which the release of this follower does not know: update the follower",
        ..Self::new("large_tables", 256)
    };
    /// The fields of served hashes may have expiry times.
    pub const FIELD_EXPIRY: Self = Self {
        table: Some("\0field-expiry"),
        protocol: 10,
        refusal: "the leader's store has hashes whose fields expire, which the release of this follower does not know: update the follower",
        write_kind: Some(12),
        label: Some("raft-field-expiry"),
        file: Some("upgraded-field-expiry"),
        ..Self::new("field_expiry", 512)
    };
    /// The store belongs to a group, which serves only some hash slots. The table has the group's state.
    pub const HASH_SLOTS: Self = Self {
        table: Some("\0hash-slots"),
        protocol: 10,
        refusal: "the leader's store belonged to a group of a Redis Cluster, which the release of this follower does not know: update the follower",
        write_kind: Some(13),
        label: Some("raft-hash-slots"),
        file: Some("upgraded-hash-slots"),
        ..Self::new("hash_slots", 1024)
    };
    /// The shards flush in waves, whose flushes end with a position. Only stores with several shards have it.
    pub const WAVES: Self = Self {
        protocol: 12,
        refusal: "the shards of the leader's store flush in waves, which the release of this follower does not know: update the follower",
        ..Self::new("waves", 2048)
    };

    /// All features, oldest first. A member that reports one also knows those before it.
    pub const ALL: &[Self] = &[
        Self::TORN_PAGE_PROTECTION,
        Self::COPY,
        Self::SIZED_SEGMENTS,
        Self::SMALL_TABLES,
        Self::SORTED_FILES,
        Self::REDIS_TYPES,
        Self::GUARDS,
        Self::REDIS_USERS,
        Self::ETCD_USERS,
        Self::LARGE_TABLES,
        Self::FIELD_EXPIRY,
        Self::HASH_SLOTS,
        Self::WAVES,
    ];

    /// A feature that concerns only the files of one store.
    const fn new(name: &'static str, bit: u64) -> Self {
        Self {
            name,
            bit,
            table: None,
            table_kind: None,
            protocol: 0,
            refusal: "",
            write_kind: None,
            label: None,
            file: None,
        }
    }

    /// The bits of `features`, as one mask.
    pub(crate) const fn mask(features: &[Self]) -> u64 {
        match features {
            [] => 0,
            [first, rest @ ..] => first.bit | Self::mask(rest),
        }
    }

    /// The feature whose hidden table has this name.
    #[inline]
    #[must_use]
    pub fn of_hidden_table(name: &str) -> Option<&'static Self> {
        Self::ALL.iter().find(|it| it.bit != 0 && it.table == Some(name))
    }

    /// The feature whose bit a store must set before it logs the creation of this table.
    #[must_use]
    pub fn of_schema(schema: &TableSchema) -> Option<&'static Self> {
        Self::of_hidden_table(&schema.name)
            .or_else(|| Self::ALL.iter().find(|it| it.table_kind == Some(schema.kind)))
    }
}
