//! Opens a store after a fault, and checks it.

use crate::contents::contents;
use crate::life::{ROOT, options};
use crate::model::{Model, State};
use slotcask::{Options, RecoveryReport, Store};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Env, SimDisk};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// A store that was opened after a fault.
pub struct Opened {
    /// Dropped first, to skip the closing of the store: it takes time, and its result does not matter.
    _power: PowerOff,
    /// The store.
    pub store: Store,
    /// Contents of the store.
    pub state: State,
    /// Report of the recovery.
    pub report: RecoveryReport,
}

/// Cuts the power of a disk when it is dropped.
struct PowerOff(SimDisk);

impl Drop for PowerOff {
    fn drop(&mut self) {
        self.0.stop_after(0);
    }
}

/// Opens the store on `disk` and reads it. Dropping the result cuts the power of the disk, so fork the disk before if
/// you need it later.
///
/// # Errors
/// The error of the opening, or a contradiction in the contents. A panic counts as a contradiction.
pub fn open(disk: &SimDisk, protected: bool) -> Result<Opened, Refused> {
    open_with(disk, options(protected))
}

/// Opens the store without reading it.
pub(crate) fn open_store(disk: &SimDisk, options: Options) -> Result<Store, Refused> {
    let clock = SimClock::new();
    // Let all values with an expiry time expire.
    clock.advance(Duration::from_secs(100_000));
    let env = Env { clock: Arc::new(clock), ..env_of(99, disk) };
    let opened = catch_unwind(AssertUnwindSafe(|| options.open_in(env, ROOT)));
    match opened {
        Ok(opened) => opened.map_err(|error| Refused::Error(error.to_string())),
        Err(_) => Err(Refused::Contradiction("the opening panicked".to_owned())),
    }
}

fn open_with(disk: &SimDisk, options: Options) -> Result<Opened, Refused> {
    let store = open_store(disk, options)?;
    let state = contents(&store)?;
    let report = store.recovery().clone();
    Ok(Opened { _power: PowerOff(disk.clone()), store, state, report })
}

/// Opens the store for reading, which must not change a byte. Returns its contents, or `None` if there is no store.
fn read(disk: &SimDisk, protected: bool) -> Result<Option<State>, String> {
    let copy = disk.fork();
    let image = || {
        let pending = copy.pending_summary();
        (copy.image_hash(), pending.writes.len(), pending.names.len())
    };
    let before = image();
    let options = options(protected).read_only(true);
    match open_with(&copy, options) {
        Ok(opened) if image() == before => Ok(Some(opened.state.clone())),
        Ok(_) => Err("an opening for reading changed the disk".to_owned()),
        Err(Refused::Error(_)) => Ok(None),
        Err(Refused::Contradiction(what)) => Err(format!("opened for reading: {what}")),
    }
}

/// One in `READ` disk images is also opened read-only.
const READ: u64 = 4;

/// Reason why the store could not be read.
#[derive(Debug)]
pub enum Refused {
    /// An error of the store.
    Error(String),
    /// A contradiction or a panic.
    Contradiction(String),
}

/// After a legal crash, the recovery must succeed, and the contents must match the model.
///
/// # Errors
/// Describes the violation.
pub fn judge(disk: &SimDisk, protected: bool, model: &Model) -> Result<Opened, String> {
    // Opening for reading takes as long as a recovery, so only some images are tried.
    let read = match disk.image_hash().is_multiple_of(READ) {
        true => Some(read(disk, protected)?),
        false => None,
    };
    match open(disk, protected) {
        Ok(opened) => {
            model.judge(&opened.state)?;
            match read {
                Some(None) if !opened.report.created => {
                    return Err(
                        "an opening for reading was refused, one for writing was not".to_owned()
                    );
                }
                Some(Some(state)) if state != opened.state => {
                    return Err(format!(
                        "an opening for reading found {state:?}, one for writing {:?}",
                        opened.state
                    ));
                }
                _ => {}
            }
            Ok(opened)
        }
        Err(Refused::Error(error)) => Err(format!("refused after a legal crash: {error}")),
        Err(Refused::Contradiction(what)) => Err(what),
    }
}
