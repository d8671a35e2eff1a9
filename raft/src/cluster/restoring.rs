//! Reads the entries in the archive of a cluster: applies them to a base, and shows their changes.

use crate::cluster::archiving::of_raft;
use crate::cluster::stores;
use crate::ids::{Entry, LogId};
use crate::store::{Payload, Replayed, Write, Writes};
use bytes::Bytes;
use slotcask::archive::parts::{Entries, Replay};
use slotcask::archive::{Archive, ArchiveOptions, ChangeKind, Result, Time};
use slotcask::{LeaseId, Store};
use slotcask_format::Reason;
use slotcask_format::bytes::Reader;
use slotcask_format::guards::GUARDS_TABLE;
use std::sync::Arc;

/// As [`Archive::open`], for the archive of a cluster or of a store. A restore gives a plain store. To make a cluster
/// from it, start one founder with that directory. Needs the cargo feature `archive`.
///
/// # Errors
/// As [`Archive::open`].
pub fn open_archive(options: &ArchiveOptions) -> Result<Archive> {
    Ok(Archive::open(options)?.with_entries(Arc::new(Archived)))
}

#[derive(Debug)]
pub(crate) struct Archived;

/// Returns the term of the entry in a piece, whether the entry is void, and its payload.
fn decode(piece: &[u8]) -> std::result::Result<(u64, bool, Bytes), Reason> {
    let mut reader = Reader::new(piece);
    Ok((reader.u64()?, reader.u8()? != 0, Bytes::copy_from_slice(reader.raw(reader.remaining())?)))
}

impl Entries for Archived {
    fn replay(&self, replay: &Replay<'_>) -> Result<Store> {
        let plan = replay.plan;
        let store = stores::open(replay.env, replay.dir).map_err(of_raft)?;
        let replayed = Replayed::new(store.clone(), replay.delay_ms).map_err(of_raft)?;
        if plan.base.ends != [replayed.end()] {
            return Err(plan.damaged("its store has another last entry"));
        }
        plan.read_log(&mut |pieces, size| {
            for piece in pieces {
                let (term, was_void, payload) =
                    decode(piece.bytes).map_err(|reason| plan.damaged(reason))?;
                let index = replayed.end();
                if piece.last != index + 1 {
                    return Err(plan.damaged(format!("the log after it lacks the entry {index}")));
                }
                if replayed
                    .apply(&Entry { id: LogId::new(term, index), payload })
                    .map_err(of_raft)?
                    != was_void
                {
                    return Err(
                        plan.damaged(format!("the entry {index} belongs to another history"))
                    );
                }
            }
            (replay.advance)(size)
        })?;
        stores::make_plain(replay.env, &store, replay.epoch.into()).map_err(of_raft)?;
        Ok(store)
    }

    fn changes(
        &self,
        piece: &[u8],
        visit: &mut dyn FnMut(&str, ChangeKind<'_>),
    ) -> std::result::Result<(), String> {
        let (_, is_void, payload) = decode(piece).map_err(|reason| reason.to_string())?;
        let (false, Payload::Command(command)) =
            (is_void, Payload::decode(&payload).map_err(|it| it.to_string())?)
        else {
            return Ok(());
        };
        let mut table = "";
        for write in Writes::decode(&command).map_err(|reason| reason.to_string())?.writes {
            match write {
                Write::Table(name) | Write::Ordered(name) => table = name,
                Write::Put { key, value, .. } if table == GUARDS_TABLE => {
                    let to = &*String::from_utf8_lossy(value);
                    let kind =
                        if to.is_empty() { ChangeKind::Drop } else { ChangeKind::Rename { to } };
                    visit(&String::from_utf8_lossy(key), kind);
                }
                Write::Put { key, value, expires_ms } => {
                    let expires = expires_ms
                        .filter(|at| LeaseId::of_deadline(*at).is_none())
                        .map(Time::from_ms);
                    visit(table, ChangeKind::Put { key, value, expires });
                }
                Write::Delete { key } => visit(table, ChangeKind::Delete { key }),
                Write::Expire { key } => visit(table, ChangeKind::Expire { key }),
                Write::Clear => visit(table, ChangeKind::Clear),
                Write::Digest => {}
            }
        }
        Ok(())
    }
}
