//! The state machine: a store in a directory that a snapshot can replace.

use crate::error::{Error, Result};
use crate::ids::Entry;
use crate::machine::{Applied, StateMachine};
use crate::store::command::{Command, Payload, Query, Reply};
use crate::store::directory::{Directory, LiveStore, Ready};
use crate::store::live::Live;
use bytes::Bytes;
use slotcask::Options;
use slotcask_io::Env;
use std::path::Path;

/// Maximum milliseconds by which a command's time may be ahead of the proposing node's clock.
const AHEAD_MAX_MS: u64 = 60_000;

/// A replicated store. Entries are [`Payload`]s, replies are [`Reply`]s, queries are [`Query`]s.
///
/// Writes are not synced: after a power failure, the Raft log restores them. So purge the Raft log only up to the last
/// entry of a snapshot. Each write stores the position of its entry in the same batch.
#[derive(Debug)]
pub struct StoreMachine(Directory<Live>);

impl StoreMachine {
    /// Opens the machine in `dir`, or creates it. The store has these `options`, but always one shard.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn open(env: &Env, dir: impl AsRef<Path>, options: Options) -> Result<Self> {
        Ok(Self(Directory::open(env, dir.as_ref(), options)?))
    }

    /// Returns the value of a key as of the last applied entry.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn get(&self, table: &str, key: impl Into<Bytes>) -> Result<Option<Bytes>> {
        self.0.live().get(&Query { table: table.to_owned(), key: key.into() })
    }

    /// Makes all applied entries durable.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn sync(&self) -> Result<()> {
        self.0.sync()
    }

    /// Makes all applied entries durable and closes the store, which can then be opened again.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn close(&self) -> Result<()> {
        self.0.close()
    }
}

impl StateMachine for StoreMachine {
    type Ready = Ready<Live>;

    fn applied(&self) -> Result<Applied> {
        Ok(self.0.live().applied())
    }

    fn validate(&self, command: &[u8]) -> Result<()> {
        let invalid = |reason: String| Err(Error::InvalidCommand { reason });
        let command = match Command::decode(command) {
            Ok(command) => command,
            Err(reason) => return invalid(reason.to_string()),
        };
        if let Some(reason) = command.invalid() {
            return invalid(reason);
        }
        let (given_ms, now_ms) = (command.time_ms, self.0.env.clock.wall_ms());
        if given_ms > now_ms.saturating_add(AHEAD_MAX_MS) {
            return Err(Error::ClockAhead { given_ms, now_ms });
        }
        self.0.live().check_size(&command)
    }

    fn apply(&self, entries: &[Entry]) -> Result<Vec<Bytes>> {
        let live = self.0.live();
        let apply = |entry: &Entry| {
            let reply = match Payload::decode(&entry.payload)? {
                Payload::Nothing => live.apply(entry.id, None, None)?,
                Payload::Members(members) => live.apply(entry.id, None, Some(members))?,
                Payload::Command(command) => match Command::decode(&command) {
                    Ok(command) => live.apply(entry.id, Some(&command), None)?,
                    Err(reason) => {
                        live.apply(entry.id, None, None)?;
                        Reply::Invalid { reason: reason.to_string() }
                    }
                },
            };
            Ok(Reply::encode(&reply))
        };
        entries.iter().map(apply).collect()
    }

    fn read(&self, query: &[u8]) -> Result<Option<Bytes>> {
        let query = Query::decode(query)
            .map_err(|reason| Error::machine(format!("no question: {reason}")))?;
        self.0.live().get(&query)
    }

    fn is_damaged(&self) -> bool {
        self.0.is_damaged()
    }

    fn image(&self, dir: &Path) -> Result<Applied> {
        self.0.image(dir)
    }

    fn prepare(&self, image: &Path) -> Result<Ready<Live>> {
        self.0.prepare(image)
    }

    fn install(&self, ready: Ready<Live>) -> Result<Applied> {
        self.0.install(ready)
    }
}
