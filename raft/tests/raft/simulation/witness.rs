//! A state machine that compares its store with the applied entries whenever the store is opened, copied or replaced.

use super::client::{KEPT, SHARED};
use bytes::Bytes;
use slotcask::Options;
use slotcask_io::Env;
use slotcask_raft::machine::{Applied, StateMachine};
use slotcask_raft::store::{Command, Expected, Operation, Payload, StoreMachine};
use slotcask_raft::{Entry, Error, Result};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

type Ready = <StoreMachine as StateMachine>::Ready;

/// Length of the expiry time before each stored value.
const DEADLINE_LEN: usize = 8;

type Contents = BTreeMap<(String, Bytes), Bytes>;

/// All entries that any node has applied, by index.
#[derive(Default)]
pub struct Ledger(Mutex<BTreeMap<u64, Entry>>);

impl Ledger {
    /// Adds applied entries, and checks that no other node applied different ones.
    fn note(&self, entries: &[Entry]) -> Result<()> {
        let mut ledger = self.0.lock().unwrap();
        for entry in entries {
            let first = ledger.entry(entry.id.index).or_insert_with(|| entry.clone());
            if first != entry {
                return Err(violation(format!("{first:?} was applied, and now {entry:?}")));
            }
        }
        Ok(())
    }

    /// Computes the contents after the entries up to `last`.
    fn contents(&self, last: u64) -> Contents {
        let mut contents = Contents::new();
        for entry in self.0.lock().unwrap().range(..=last).map(|(_, entry)| entry) {
            let Ok(Payload::Command(command)) = Payload::decode(&entry.payload) else { continue };
            let command = Command::decode(&command).expect("clients wrote it");
            for operation in command.operations {
                match operation {
                    Operation::Put { table, key, value, .. } => {
                        contents.insert((table, key), value);
                    }
                    Operation::CompareAndSwap { table, key, expected, value } => {
                        let found = contents.get(&(table.clone(), key.clone()));
                        let is_met = match &expected {
                            Expected::Absent => found.is_none(),
                            Expected::Value(value) => found == Some(value),
                        };
                        if let Some(value) = value.filter(|_| is_met) {
                            contents.insert((table, key), value);
                        }
                    }
                    other => panic!("clients do no {other:?}"),
                }
            }
        }
        contents
    }

    fn check(
        &self,
        what: &str,
        applied: &Applied,
        get: impl Fn(&str, &Bytes) -> Result<Option<Bytes>>,
    ) -> Result<()> {
        let Some(last) = applied.last else { return Ok(()) };
        for ((table, key), value) in self.contents(last.index) {
            let found = get(&table, &key)?;
            if found.as_ref() != Some(&value) {
                return Err(violation(format!(
                    "{what} up to {last} holds {found:?} under {table} {key:?}, and {value:?} was written"
                )));
            }
        }
        Ok(())
    }
}

fn violation(reason: String) -> Error {
    Error::Consensus { action: "violation", reason }
}

/// Faults of a machine's store.
#[derive(Default)]
pub struct Quirks {
    /// Reads and images fail.
    pub is_damaged: AtomicBool,
    /// The next entry causes a panic.
    pub panics: AtomicBool,
    /// The next entry waits until the sender of this channel is dropped.
    pub apply_waits_for: Mutex<Option<Receiver<()>>>,
    /// The next installation notifies `installs`, and waits until the sender of this channel is dropped.
    pub install_waits_for: Mutex<Option<Receiver<()>>>,
    pub installs: Notify,
}

pub struct Witness {
    pub machine: StoreMachine,
    /// True if a sync of the store replaces a snapshot, as for the members of a cluster.
    is_durable: bool,
    quirks: Arc<Quirks>,
    ledger: Arc<Ledger>,
    env: Env,
}

impl Witness {
    pub fn new(
        env: &Env,
        (machine, is_durable): (StoreMachine, bool),
        ledger: &Arc<Ledger>,
        quirks: &Arc<Quirks>,
    ) -> Result<Self> {
        let (quirks, ledger, env) = (quirks.clone(), ledger.clone(), env.clone());
        let witness = Self { machine, is_durable, quirks, ledger, env };
        witness.check("the machine that was opened", &witness.machine.applied()?)?;
        Ok(witness)
    }

    fn check_damage(&self) -> Result<()> {
        if self.is_damaged() { Err(Error::machine("a record is damaged")) } else { Ok(()) }
    }

    /// Compares the store with the contents that the entries yield.
    pub fn check(&self, what: &str, applied: &Applied) -> Result<()> {
        self.ledger.check(what, applied, |table, key| self.machine.get(table, key.clone()))
    }
}

impl StateMachine for Witness {
    type Ready = Ready;

    fn applied(&self) -> Result<Applied> {
        self.machine.applied()
    }

    fn apply(&self, entries: &[Entry]) -> Result<Vec<Bytes>> {
        if self.quirks.panics.swap(false, Ordering::Relaxed) {
            std::panic::resume_unwind(Box::new("a planned panic"));
        }
        let released = self.quirks.apply_waits_for.lock().unwrap().take();
        if let Some(released) = released {
            tokio::task::block_in_place(|| released.iter().for_each(drop));
        }
        self.ledger.note(entries)?;
        self.machine.apply(entries)
    }

    fn read(&self, query: &[u8]) -> Result<Option<Bytes>> {
        self.check_damage()?;
        self.machine.read(query)
    }

    fn make_durable(&self) -> Result<bool> {
        if self.is_durable { self.machine.sync().map(|()| true) } else { Ok(false) }
    }

    fn is_damaged(&self) -> bool {
        self.quirks.is_damaged.load(Ordering::Relaxed)
    }

    fn image(&self, dir: &Path) -> Result<Applied> {
        self.check_damage()?;
        let applied = self.machine.image(dir)?;
        let image = Options::new().read_only(true).background(false);
        let image = image.open_in(self.env.clone(), dir).map_err(Error::machine)?;
        self.ledger.check("an image", &applied, |table, key| {
            debug_assert!([KEPT, SHARED].contains(&table));
            let table = match image.open_cask(&format!("t-{table}")) {
                Err(slotcask::Error::NoSuchTable { .. }) => return Ok(None),
                opened => opened.map_err(Error::machine)?,
            };
            let found = table.get(key).map_err(Error::machine)?;
            Ok(found.map(|found| Bytes::from(found).slice(DEADLINE_LEN..)))
        })?;
        Ok(applied)
    }

    fn prepare(&self, image: &Path) -> Result<Ready> {
        let released = self.quirks.install_waits_for.lock().unwrap().take();
        if let Some(released) = released {
            self.quirks.installs.notify_one();
            released.iter().for_each(drop);
        }
        self.machine.prepare(image)
    }

    fn install(&self, ready: Ready) -> Result<Applied> {
        let applied = self.machine.install(ready)?;
        self.check("the machine that a snapshot replaced", &applied)?;
        Ok(applied)
    }
}
