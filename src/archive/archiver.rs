//! Runs the actors of an archiver on threads.

use crate::archive::options::ArchiveOptions;
use crate::archive::source::writer_of;
use crate::store::Store;
use parking_lot::{Condvar, Mutex};
use slotcask_archive::writer::{BaseWriter, LogWriter, Phase, Standby, Status, Writer};
use slotcask_archive::{Error, Result, Time};
use slotcask_io::Clock;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Interval at which a caller looks at the progress.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Maximum wait of a drop for the last upload.
const DROP_TIME: Duration = Duration::from_secs(5);

/// Maximum wait for the threads. One that hangs in a request ends by itself later.
const JOIN_TIME: Duration = Duration::from_secs(1);

/// Uploads a store to its archive in the background. The [module](super) has an example.
///
/// On a follower's copy, the archiver only keeps a minute of log. After a promotion, start a new one for the promoted
/// store, which then continues the archive of the former leader.
///
/// The archiver is a handle of its store. Dropping it is [`Archiver::stop`] with a limit of 5 seconds.
#[derive(Debug)]
pub struct Archiver {
    writer: Arc<Writer>,
    clock: Arc<dyn Clock>,
    signal: Arc<Signal>,
    standby: Arc<Standby>,
    threads: Mutex<Vec<(JoinHandle<()>, Stage)>>,
}

/// Wakes the threads.
#[derive(Debug, Default)]
struct Signal {
    stage: Mutex<Stage>,
    changed: Condvar,
}

/// The life of an archiver. The guard runs as long as the store keeps its log, which is until the drop.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Running,
    Stopped,
    Dropped,
}

impl Archiver {
    /// Starts three threads, and returns before the first request. [`Archiver::wait_started`] and
    /// [`Archiver::status`] tell whether the archive accepts this store.
    ///
    /// Open the store with [`Options::history_time`](crate::Options::history_time). Otherwise the opening after a crash
    /// may drop log that was not uploaded, and the archive gets a gap. Unless followers need that time too, call
    /// [`Store::end_history_time`] after this, because the backlog does not limit it.
    ///
    /// # Errors
    /// [`Error::Options`]; errors of a store that is closed or read-only.
    pub fn start(store: &Store, options: &ArchiveOptions) -> Result<Self> {
        Self::run(writer_of(store, options)?, Arc::clone(&store.inner.env.clock))
    }

    /// Starts the threads of any writer.
    #[doc(hidden)]
    pub fn run(writer: Arc<Writer>, clock: Arc<dyn Clock>) -> Result<Self> {
        let archiver = Self {
            writer: writer.clone(),
            clock,
            signal: Arc::default(),
            standby: Arc::default(),
            threads: Mutex::default(),
        };
        let (mut log, mut bases) =
            (LogWriter::new(writer.clone()), BaseWriter::new(writer.clone()));
        let (standby, checked) = (Arc::clone(&archiver.standby), writer.clone());
        let upkeep = move || {
            standby.step(&checked);
            bases.step()
        };
        let started = archiver.spawn("archive-log", Stage::Stopped, move || log.step());
        let started = started.and_then(|()| archiver.spawn("archive-base", Stage::Stopped, upkeep));
        if let Err(error) = started
            .and_then(|()| archiver.spawn("archive-guard", Stage::Dropped, move || writer.guard()))
        {
            archiver.end(Stage::Stopped);
            let reason = format!("a thread of the archiver could not be started: {error}");
            return Err(slotcask_shard::Error::Memory { reason }.into());
        }
        Ok(archiver)
    }

    fn spawn(
        &self,
        name: &str,
        end: Stage,
        mut step: impl FnMut() -> Duration + Send + 'static,
    ) -> std::io::Result<()> {
        let signal = Arc::clone(&self.signal);
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let mut pause = Duration::ZERO;
            while signal.pause(pause, end) {
                pause = step();
            }
        })?;
        self.threads.lock().push((thread, end));
        Ok(())
    }

    /// Returns the status, without any request. In standby, its error says why this store cannot read the archive.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut status = self.writer.status();
        if status.phase == Phase::Standby {
            status.error = self.standby.error();
        }
        status
    }

    /// Waits up to `within` for the first answer of the archive. An outage is no error here.
    ///
    /// # Errors
    /// If the archive refuses this store: [`Error::Taken`], errors of keys, [`Error::Options`].
    pub fn wait_started(&self, within: Duration) -> Result<()> {
        match self.wait((self.clock.monotonic(), within), |status| status.phase != Phase::Starting)
        {
            Err(error) if error.is_refusal() => Err(error),
            _ => Ok(()),
        }
    }

    /// Uploads all writes so far, and waits up to `within` until they can be restored. Returns a time that has them,
    /// and no write that begins after this call.
    ///
    /// # Errors
    /// [`Error::Behind`] after `within`, or if the store does not lead; those of [`Archiver::wait_started`].
    pub fn flush(&self, within: Duration) -> Result<Time> {
        let began = self.clock.monotonic();
        let request = self.writer.want_chunk()?;
        // A chunk ends a millisecond before it is made.
        std::thread::sleep(LOOK_EVERY);
        self.signal.changed.notify_all();
        let status = self.wait((began, within), |_| self.writer.has_reached(&request))?;
        Ok(status.restorable.unwrap_or(Time::from_ms(request.moment.time_ms)))
    }

    /// Asks for a new base. It is complete once [`Status::base`] has reached the returned time.
    #[must_use]
    pub fn begin_base(&self) -> Time {
        Time::from_ms(self.writer.want_base())
    }

    /// Uploads the rest as [`Archiver::flush`] does, and ends the threads. No-op for a stopped archiver.
    ///
    /// Close the store before the archiver is dropped. The store then keeps the log that was not uploaded, up to the
    /// backlog.
    ///
    /// # Errors
    /// As [`Archiver::flush`]. The archiver has stopped all the same.
    pub fn stop(&self, within: Duration) -> Result<()> {
        let has_rest = *self.signal.stage.lock() == Stage::Running && self.writer.leads();
        self.writer.finish();
        let flushed = if has_rest { self.flush(within).map(drop) } else { Ok(()) };
        self.end(Stage::Stopped);
        flushed
    }

    fn wait(
        &self,
        (began, within): (Duration, Duration),
        is_done: impl Fn(&Status) -> bool,
    ) -> Result<Status> {
        let until = began.saturating_add(within);
        loop {
            let status = self.writer.status();
            let reason = match status.error.clone() {
                Some(error) if status.phase == Phase::Refused => return Err(error),
                _ if is_done(&status) => return Ok(self.status()),
                _ if status.phase == Phase::Standby => "this store does not lead".to_owned(),
                _ if *self.signal.stage.lock() > Stage::Running => {
                    "the archiver has stopped".to_owned()
                }
                _ if self.clock.monotonic() < until => {
                    std::thread::sleep(LOOK_EVERY);
                    continue;
                }
                Some(error) => format!("the archiver is stalled: {error}"),
                None => format!("the upload takes longer than {within:?}"),
            };
            return Err(Error::Behind { reason });
        }
    }

    fn end(&self, stage: Stage) {
        *self.signal.stage.lock() = stage;
        self.signal.changed.notify_all();
        self.writer.stop();
        let threads: Vec<_> =
            self.threads.lock().extract_if(.., |(_, end)| *end <= stage).collect();
        for _ in 0..JOIN_TIME.div_duration_f32(LOOK_EVERY) as u32 {
            if threads.iter().all(|(thread, _)| thread.is_finished()) {
                break;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}

impl Signal {
    /// Waits for `time`, or until it is woken. Returns false once the archiver has reached the stage `end`.
    fn pause(&self, time: Duration, end: Stage) -> bool {
        let mut stage = self.stage.lock();
        if *stage < end && !time.is_zero() {
            self.changed.wait_for(&mut stage, time);
        }
        *stage < end
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        if let Err(error) = self.stop(DROP_TIME) {
            tracing::warn!(%error, "the archiver has stopped before its last upload");
        }
        self.end(Stage::Dropped);
    }
}
