//! A state machine without files.

use bytes::Bytes;
use slotcask_raft::machine::{Applied, StateMachine};
use slotcask_raft::store::Payload;
use slotcask_raft::{Entry, Result};
use std::path::Path;
use std::sync::Mutex;

/// Keeps its position, and the first byte and the length of each command. Replies with the length of each entry.
#[derive(Default)]
pub struct Notes(Mutex<Applied>, pub Mutex<Vec<(Option<u8>, usize)>>);

impl StateMachine for Notes {
    type Ready = ();

    fn applied(&self) -> Result<Applied> {
        Ok(self.0.lock().unwrap().clone())
    }

    fn apply(&self, entries: &[Entry]) -> Result<Vec<Bytes>> {
        for entry in entries {
            match Payload::decode(&entry.payload)? {
                Payload::Command(it) => {
                    self.1.lock().unwrap().push((it.first().copied(), it.len()))
                }
                Payload::Members(it) => self.0.lock().unwrap().members = Some((entry.id, it)),
                _ => {}
            }
            self.0.lock().unwrap().last = Some(entry.id);
        }
        Ok(entries.iter().map(|entry| entry.payload.len().to_string().into()).collect())
    }

    fn read(&self, _: &[u8]) -> Result<Option<Bytes>> {
        Ok(None)
    }

    fn image(&self, _: &Path) -> Result<Applied> {
        self.applied()
    }

    fn prepare(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn install(&self, (): ()) -> Result<Applied> {
        self.applied()
    }
}
