//! The bookmark: the row `swept` of the table `meta`, which hands the sweeper's work to the next leader.
//!
//! It states that at some place in the log, only the listed ids could have parts without a head. That stays true whoever
//! writes later, so it also covers earlier releases and verbs: the next leader finds their changes in the log.
//!
//! | field | bytes |
//! | --- | --- |
//! | [`VERSION`] | 1 |
//! | whether receipts may exist | 1 |
//! | number of keys in all databases | 8 |
//! | the place: a cluster's position, or a store's id and `+` before the sequence of each shard with keys | its length (`u32`), then the text |
//! | the ids | their number (`u32`), then 8 bytes each |

use crate::keyspace::owners::{Doubts, owner_id};
use crate::keyspace::tables::{BOOKMARK_KEY, Slot};
use crate::keyspace::{Keyspace, receipt};
use crate::server::Server;
use slotcask::CaskTable;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::record::RecordKind;
use slotcask_raft::Cluster;
use slotcask_raft::cluster::watch::{EventKind, Position};
use std::collections::BTreeMap;

const VERSION: u8 = 1;

/// The content of the row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bookmark {
    pub has_receipts: bool,
    /// A merge or an opening drops expired keys without a record. Only this number shows that.
    pub keys: u64,
    pub place: String,
    pub ids: Vec<u64>,
}

/// The work that a bookmark and the log after it leave to a new leader.
#[derive(Debug, Default)]
pub struct Work {
    pub suspects: Vec<u64>,
    pub doubts: Doubts,
    pub has_receipts: bool,
    /// The log has other changes than the bookmark.
    pub has_changes: bool,
}

impl Bookmark {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u8(VERSION).u8(self.has_receipts.into()).u64(self.keys).bytes(self.place.as_bytes());
        out.u32(self.ids.len() as u32);
        self.ids.iter().for_each(|id| _ = out.u64(*id));
        out.finish()
    }

    /// Returns `None` for a malformed row, or one of a later release.
    pub fn decode(row: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(row);
        let [VERSION, has_receipts @ (0 | 1)] = reader.array().ok()? else { return None };
        let keys = reader.u64().ok()?;
        let place = std::str::from_utf8(reader.bytes().ok()?).ok()?.to_owned();
        let count = reader.count("ids", size_of::<u64>()).ok()?;
        let ids = (0..count).map(|_| reader.u64().ok()).collect::<Option<_>>()?;
        reader.finish().ok()?;
        Some(Self { has_receipts: has_receipts == 1, keys, place, ids })
    }
}

/// The place after all changes that observers have heard of.
pub fn place(server: &Server) -> Option<String> {
    match &server.cluster {
        Some(cluster) => end_of(cluster).map(|position| position.to_string()),
        None => server
            .keyspace
            .shards()
            .try_fold(server.keyspace.store().id().to_string(), |place, shard| {
                Some(format!("{place}+{}", server.last_sequence(shard)?.1))
            }),
    }
}

fn end_of(cluster: &Cluster) -> Option<Position> {
    Some(cluster.watch("").start().ok()?.position())
}

/// Number of keys in all databases.
pub fn count_keys(keyspace: &Keyspace) -> u64 {
    let tables = Slot::all_of_keys().filter_map(|slot| keyspace.find(slot).ok()?);
    tables.map(|table| table.cask.len()).sum()
}

impl Work {
    /// Reads the bookmark, and the log after it. If either is missing, all keys are in doubt.
    pub fn find(server: &Server, meta: &CaskTable) -> Self {
        Self::after_bookmark(server, meta).unwrap_or_else(|| {
            let mut doubts = Doubts { is_due: true, ..Doubts::default() };
            Slot::all_of_keys().for_each(|slot| doubts.tables.add(slot));
            Self { suspects: Vec::new(), doubts, has_receipts: true, has_changes: true }
        })
    }

    fn after_bookmark(server: &Server, meta: &CaskTable) -> Option<Self> {
        let (keyspace, row) = (&server.keyspace, meta.get(BOOKMARK_KEY).ok()??);
        let Bookmark { has_receipts, keys, place, ids } = Bookmark::decode(&row)?;
        let mut work = Self { suspects: ids, has_receipts, ..Self::default() };
        work.doubts.is_due = keys != count_keys(keyspace);
        match &server.cluster {
            Some(cluster) => work.read_cluster(keyspace, cluster, place.parse().ok()?)?,
            None => work.read_store(keyspace, meta, &place)?,
        }
        Some(work)
    }

    fn read_store(&mut self, keyspace: &Keyspace, meta: &CaskTable, place: &str) -> Option<()> {
        let (store, mut slots) = (keyspace.store(), BTreeMap::new());
        let sequences = place.strip_prefix(&format!("{}+", store.id()))?.split('+');
        let sequences: Vec<u64> = sequences.map(|it| it.parse().ok()).collect::<Option<_>>()?;
        if sequences.len() != keyspace.shards().len() {
            return None;
        }
        for slot in Slot::all_of_keys().chain([Slot::META]) {
            slots.extend(keyspace.find(slot).ok()?.map(|table| (table.cask.info().id, slot)));
        }
        let mut has_same_tables = true;
        let own = (keyspace.shard_of(BOOKMARK_KEY), meta.version(BOOKMARK_KEY).ok()??);
        for (shard, mut after) in keyspace.shards().zip(sequences) {
            // The log of an idle store need not have the bookmark itself.
            if own == (shard, after.checked_add(1)?) {
                after += 1;
            }
            store.replay(shard, after, |record| {
                use RecordKind::{CreateTable, DropTable, Load, Put, Reset};
                has_same_tables &= !matches!(record.kind, CreateTable | DropTable | Load | Reset);
                let slot = slots.get(&record.table).copied();
                self.add(keyspace, slot, (record.kind == Put).then_some(record.key));
            })?;
        }
        has_same_tables.then_some(())
    }

    fn read_cluster(&mut self, keyspace: &Keyspace, cluster: &Cluster, at: Position) -> Option<()> {
        let end = end_of(cluster).filter(|end| at <= *end)?;
        let mut watcher = cluster.watch("").all_tables().from(at).start().ok()?;
        while let Some(event) = watcher.try_next() {
            if event.is_last() {
                return None;
            }
            let Some(table) = event.table() else { continue };
            if event.position > end {
                break;
            }
            let put =
                if let EventKind::Put { key, .. } = &event.kind { Some(&**key) } else { None };
            self.add(keyspace, keyspace.slot_named(table), put);
        }
        Some(())
    }

    /// Adds a put of a key, or another change.
    fn add(&mut self, keyspace: &Keyspace, slot: Option<Slot>, put: Option<&[u8]>) {
        self.has_changes |= (slot, put) != (Some(Slot::META), Some(BOOKMARK_KEY));
        match (slot, put) {
            (Some(Slot::META), Some(key)) => {
                self.suspects.extend(owner_id(key));
                self.has_receipts |= receipt::id_of(key).is_some();
            }
            (None | Some(Slot::META | Slot::PARTS), _) => {}
            (Some(slot), put) => {
                self.doubts.rows.extend(put.map(|key| (slot, keyspace.table().hash_of(key))));
                self.doubts.is_due = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_row_is_a_bookmark() {
        let bookmark =
            Bookmark { has_receipts: true, keys: 7, place: "a+1".into(), ids: vec![3, 9] };
        let row = bookmark.encode();
        assert_eq!(Bookmark::decode(&row), Some(bookmark));
        assert!((0..row.len()).all(|len| Bookmark::decode(&row[..len]).is_none()));
        assert_eq!(Bookmark::decode(&[&[VERSION + 1], &row[1..]].concat()), None);
    }
}
