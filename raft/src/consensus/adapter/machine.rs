//! A [`Handler`] as openraft's state machine.

use crate::consensus::adapter::log_store::{LogStore, READ_LEN};
use crate::consensus::adapter::members::decode_members;
use crate::consensus::adapter::types::{Answer, TypeConfig, entry_from, id_of, to_io};
use crate::consensus::vitals::PanicGuard;
use crate::error::Error;
use crate::machine::{Applied, Handler, Images, Received, SnapshotReader, StateMachine};
use futures_util::{FutureExt, Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot, SnapshotMeta};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::Arc;

/// Maximum number of entries that are applied in one batch. A batch also ends at [`READ_LEN`] bytes.
const APPLIED_AT_ONCE: usize = 256;

/// Content of a snapshot, for the sender or the receiver.
#[derive(Debug)]
pub enum SnapshotBody {
    /// A snapshot of this node, to be read.
    Kept(SnapshotReader),
    /// A snapshot from another node, to be installed.
    Received(Received),
}

/// The state machine of one group.
pub struct Machine<M>(Arc<Handler<M>>, Option<PanicGuard>, Option<LogStore>);

/// Makes snapshots while the machine applies entries.
pub struct SnapshotMaker<M>(Arc<Handler<M>>, Option<PanicGuard>);

impl<M> Machine<M> {
    /// Creates the state machine over a handler.
    #[must_use]
    pub const fn new(handler: Arc<Handler<M>>) -> Self {
        Self(handler, None, None)
    }

    /// Creates the state machine of a node, whose entries come from `log`.
    pub(crate) const fn of_node(
        handler: Arc<Handler<M>>,
        log: LogStore,
        guard: PanicGuard,
    ) -> Self {
        Self(handler, Some(guard), Some(log))
    }
}

/// Runs long work on a blocking thread of the runtime, so that other futures continue.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> crate::Result<T> + Send + 'static,
) -> io::Result<T> {
    TypeConfig::spawn_blocking(work).await?.map_err(to_io)
}

/// The members of the group as of the last applied entry.
pub(crate) fn members_of(applied: &Applied) -> crate::Result<StoredMembershipOf<TypeConfig>> {
    match &applied.members {
        Some((at, members)) => {
            let members = decode_members(members)?;
            Ok(openraft::StoredMembership::new(Some(id_of(*at)), members))
        }
        None => Ok(openraft::StoredMembership::default()),
    }
}

fn kept(reader: SnapshotReader) -> io::Result<SnapshotOf<TypeConfig, SnapshotBody>> {
    let applied = &reader.meta().applied;
    let meta = SnapshotMeta {
        last_log_id: applied.last.map(id_of),
        last_membership: members_of(applied).map_err(to_io)?,
    };
    Ok(Snapshot { meta, snapshot: SnapshotBody::Kept(reader) })
}

impl<M: StateMachine> RaftSnapshotBuilder<TypeConfig> for SnapshotMaker<M> {
    type SnapshotData = SnapshotBody;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotBody>> {
        let (handler, guard) = (Arc::clone(&self.0), self.1.clone());
        let reader = off_thread(move || {
            let _guard = guard;
            handler.snapshot_for_purge()
        });
        kept(reader.await?)
    }
}

impl<M: StateMachine> RaftStateMachine<TypeConfig> for Machine<M> {
    type SnapshotData = SnapshotBody;
    type SnapshotBuilder = SnapshotMaker<M>;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>)> {
        let applied = self.0.machine().applied().map_err(to_io)?;
        Ok((applied.last.map(id_of), members_of(&applied).map_err(to_io)?))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (mut stream, mut ahead) = (entries.fuse(), VecDeque::new());
        while let Some(first) = stream.next().await {
            let (mut entries, mut responders, mut len) = (Vec::new(), Vec::new(), 0);
            let mut next = Some(first);
            while let Some((entry, responder)) = next.transpose()? {
                let entry = match &self.2 {
                    Some(log) => log.refill(&entry, &mut ahead)?,
                    None => entry_from(&entry),
                };
                len += entry.payload.len();
                entries.push(entry);
                responders.push(responder);
                let has_room = entries.len() < APPLIED_AT_ONCE && len < READ_LEN;
                next = if has_room { stream.next().now_or_never().flatten() } else { None };
            }
            let results = self.0.apply(&entries, false).map_err(to_io)?;
            for (responder, result) in responders.into_iter().zip(results) {
                if let Some(responder) = responder {
                    responder.send(Answer(result.unwrap_or_default()));
                }
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotMaker<M> {
        SnapshotMaker(Arc::clone(&self.0), self.1.clone())
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotBody,
    ) -> io::Result<()> {
        let (handler, guard) = (Arc::clone(&self.0), self.1.clone());
        off_thread(move || {
            let _guard = guard;
            let received = match snapshot {
                SnapshotBody::Received(received) => received,
                SnapshotBody::Kept(reader) => handler.copy_snapshot(&reader)?,
            };
            let installed = handler.install(&received);
            drop(received);
            handler.remove_spent_images();
            match installed {
                // The machine has applied these entries by now, so the snapshot is not needed.
                Err(Error::OldSnapshot { .. }) => Ok(()),
                installed => installed.map(drop),
            }
        })
        .await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotBody>>> {
        self.0.current_snapshot().map_err(to_io)?.map(kept).transpose()
    }
}

impl<M> fmt::Debug for Machine<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").finish_non_exhaustive()
    }
}

impl<M> fmt::Debug for SnapshotMaker<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotMaker").finish_non_exhaustive()
    }
}
