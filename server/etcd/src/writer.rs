//! The writer of a single server: evaluates all waiting commands as one batch, syncs it, publishes it, and then answers.

use crate::hub::{Hub, Published};
use crate::metrics::Metrics;
use crate::stored::Stored;
use slotcask_io::Clock;
use slotcask_mvcc::wire::{Command, Outcome, Principal};
use slotcask_mvcc::{BatchContext, Error, Machine, Result, State};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// Maximum number of commands in a batch.
const COMMANDS_MAX: usize = 4096;

/// A command with the channel for its outcome.
#[derive(Debug)]
pub(crate) struct Job {
    pub command: Command,
    pub caller: Option<Arc<Principal>>,
    pub answer: oneshot::Sender<Result<Outcome>>,
    /// The command's share of the memory for waiting commands. It stays taken even if the client leaves.
    pub room: OwnedSemaphorePermit,
}

pub(crate) struct Writer {
    pub tables: Stored,
    pub hub: Arc<Hub>,
    pub clock: Arc<dyn Clock>,
    pub machine: Machine,
    pub metrics: Arc<Metrics>,
}

impl Writer {
    /// Runs jobs until it receives `None`.
    pub fn serve(mut self, mut queue: mpsc::UnboundedReceiver<Option<Job>>) {
        let (mut jobs, mut is_last) = (Vec::new(), false);
        while !is_last && queue.blocking_recv_many(&mut jobs, COMMANDS_MAX) > 0 {
            is_last = jobs.iter().any(Option::is_none);
            // A command has no effect if its client has left, or its deadline has passed.
            let wanted = jobs.drain(..).flatten().filter(|job| !job.answer.is_closed());
            let (commands, answers, _rooms): (Vec<_>, Vec<_>, Vec<_>) =
                wanted.map(|job| ((job.command, job.caller), job.answer, job.room)).collect();
            // Clients may have left.
            match self.run(&commands) {
                Ok(outcomes) => {
                    answers.into_iter().zip(outcomes).for_each(|(to, it)| drop(to.send(Ok(it))));
                }
                Err(error) => answers.into_iter().for_each(|to| drop(to.send(Err(error.clone())))),
            }
        }
    }

    fn run(&mut self, commands: &[(Command, Option<Arc<Principal>>)]) -> Result<Vec<Outcome>> {
        let (now, room) = (self.clock.monotonic(), self.tables.store.batch_len_max());
        let context = BatchContext { term: 1, now, room, is_shared: false };
        let mut each = commands.iter().map(|(command, caller)| (command, caller.as_deref()));
        let (outcomes, writes) = self.machine.run_as(&self.tables, &mut each, context)?;
        if !writes.is_empty() {
            let began = self.clock.monotonic();
            self.tables.commit(&writes)?;
            self.metrics.syncs.add(self.clock.monotonic().saturating_sub(began), 1);
            let tables = self.tables.clone();
            self.hub.publish(Published { state: State::read(&tables)?, tables });
        }
        // After a failed sync, the tables have rows that are not durable.
        if outcomes.first().is_some_and(|it| it.sequence != self.hub.current().state.sequence) {
            return Err(Error::Store("a write has failed: see the log, and restart".to_owned()));
        }
        Ok(outcomes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::{Env, OsOptions};
    use slotcask_mvcc::wire::PutRequest;

    #[test]
    fn a_cancelled_write_counts_as_memory_until_it_is_dropped_without_effect() {
        let dir = tempfile::tempdir().unwrap();
        let tables =
            Stored::create(&slotcask::Store::open(dir.path().join("db")).unwrap()).unwrap();
        let hub = Arc::new(Hub::new(Published { state: State::first(), tables: tables.clone() }));
        let (memory, (queue, jobs)) =
            (Arc::new(tokio::sync::Semaphore::new(2)), mpsc::unbounded_channel());
        let [cancelled, mut wanted] = [(); 2].map(|()| {
            let command = Command::Put(PutRequest { key: "key".into(), ..Default::default() });
            let ((answer, outcome), room) =
                (oneshot::channel(), memory.clone().try_acquire_owned());
            queue.send(Some(Job { command, caller: None, answer, room: room.unwrap() })).unwrap();
            outcome
        });
        drop((cancelled, queue));
        assert_eq!(memory.available_permits(), 0);
        let (clock, machine) = (Env::system(OsOptions::default()).clock, Machine::default());
        Writer { tables, hub, clock, machine, metrics: Arc::default() }.serve(jobs);
        assert_eq!(wanted.try_recv().unwrap().unwrap().revision, 2);
        assert_eq!(memory.available_permits(), 2);
    }
}
