//! The tracking of one connection: its options, and the registration of its reads.

use crate::client::Client;
use crate::client::pushes::Key;
use crate::commands::command::{Flags, Special};
use crate::commands::{Command, Context, Session, find};
use crate::pubsub::listener::{Listening, Purpose};
use crate::server::Server;
use crate::tracking::registry::Read;
use crate::words::integer;
use slotcask::Expiry;
use slotcask_resp::Arguments;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// The keys that a client tracks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The keys of all reads.
    Reads,
    /// `OPTIN`: the keys of reads after `CLIENT CACHING YES`.
    OptIn,
    /// `OPTOUT`: the keys of all reads but those after `CLIENT CACHING NO`.
    OptOut,
    /// `BCAST`: all keys with some prefixes.
    Prefixes,
}

/// The options of a tracking client. Dropping them ends its tracking.
#[derive(Debug)]
pub struct Mode {
    listening: Listening,
    client: Arc<Client>,
    id: u64,
    pub scope: Scope,
    /// `NOLOOP`.
    pub ignores_own: bool,
    pub prefixes: BTreeSet<Key>,
    /// `CLIENT CACHING` applies to the next command or transaction.
    pub is_exception: bool,
    /// The client redirects its invalidations, which wait until the answers of its reads were sent.
    owes_answers: bool,
    /// The count of reported changes when the current command began.
    reports: u64,
}

impl Mode {
    /// Begins to track.
    pub fn new(server: &Arc<Server>, client: &Arc<Client>) -> Self {
        let listening = Listening::new(server, Purpose::Tracking);
        let tracking = &server.keyspace.tracking;
        let id = tracking.begin(client);
        Self {
            listening,
            client: Arc::clone(client),
            id,
            scope: Scope::Reads,
            ignores_own: false,
            prefixes: BTreeSet::new(),
            is_exception: false,
            owes_answers: false,
            // A transaction that turns tracking on may read a snapshot that lacks unreported changes.
            reports: tracking.reports().wrapping_sub(1),
        }
    }

    /// Replaces the options, and adds prefixes.
    pub fn configure(
        &mut self,
        scope: Scope,
        receiver: Option<Arc<Client>>,
        ignores_own: bool,
        prefixes: Vec<Key>,
    ) {
        let pushes = &self.client.pushes;
        let redirect = receiver.as_ref().map_or(0, |receiver| receiver.id.cast_signed());
        pushes.redirect.store(redirect, Ordering::Relaxed);
        pushes.is_broadcast.store(scope == Scope::Prefixes, Ordering::Relaxed);
        pushes.is_broken.store(false, Ordering::Relaxed);
        self.listening.server.keyspace.tracking.configure(
            self.id,
            receiver,
            ignores_own,
            &prefixes,
        );
        self.prefixes.extend(prefixes);
        self.owes_answers = true;
        (self.scope, self.ignores_own, self.is_exception) = (scope, ignores_own, false);
    }

    /// With `NOLOOP`: the number by which the notes of a cluster name this client as a writer.
    pub fn token(&self) -> Option<u64> {
        self.ignores_own.then(|| self.client.id ^ self.listening.server.listener.salt)
    }

    /// Notes that the connection has sent all answers.
    pub fn answered(&mut self) {
        if std::mem::take(&mut self.owes_answers) {
            self.listening.server.keyspace.tracking.answered(self.id);
        }
    }

    fn tracks_reads(&self) -> bool {
        match self.scope {
            Scope::Reads => true,
            Scope::OptIn => self.is_exception,
            Scope::OptOut => !self.is_exception,
            Scope::Prefixes => false,
        }
    }

    /// Registers the keys of a command if it reads.
    fn register(
        &mut self,
        (command, arguments): (&Command, Arguments<'_>),
        database: u8,
        since: Option<u64>,
    ) {
        let server = &self.listening.server;
        // The leader runs scripts and does not report their reads, so a member tracks their declared keys.
        let reads = match command.special {
            Special::Eval => server.cluster.is_some(),
            _ => command.flags.contains(Flags::READONLY),
        };
        if !reads || !self.tracks_reads() || !command.takes(arguments.len()) {
            return;
        }
        if !crate::commands::gate::allows(&self.client, command, arguments) {
            return;
        }
        let keys =
            keys(command, arguments).into_iter().map(|key| (key, deadline(server, database, key)));
        let keys: Vec<_> = keys.collect();
        let keys_max = server.clients.tracked_keys_max.load(Ordering::Relaxed);
        server.keyspace.tracking.register(self.id, &Read { keys: &keys, since, keys_max });
        self.owes_answers |= self.client.pushes.redirect.load(Ordering::Relaxed) > 0;
    }
}

impl Drop for Mode {
    fn drop(&mut self) {
        let server = &self.listening.server;
        // The receiver of the invalidations may stay connected to the next role, which knows none of these keys.
        server.keyspace.tracking.end(self.id, &self.prefixes, server.stage.is_changing_role());
        self.client.pushes.redirect.store(-1, Ordering::Relaxed);
        self.client.pushes.is_broadcast.store(false, Ordering::Relaxed);
        self.client.pushes.is_broken.store(false, Ordering::Relaxed);
    }
}

/// The keys of a command that reads, or those that a script declares.
fn keys<'a>(command: &Command, arguments: Arguments<'a>) -> Vec<&'a [u8]> {
    if command.special != Special::Eval {
        return command.keys_of(arguments).collect();
    }
    let count = integer(arguments.get(2)).ok().and_then(|count| usize::try_from(count).ok());
    arguments.from(3).take(count.unwrap_or(0)).collect()
}

/// The time at which the value of a key expires, if it is known without a wait. The removal of the value invalidates the
/// key in any case, and a cluster removes values on time.
fn deadline(server: &Server, database: u8, key: &[u8]) -> Option<Instant> {
    if server.cluster.is_some() {
        return None;
    }
    let table = server.keyspace.find(server.keyspace.mapping().ok()?.slot(database)).ok()??;
    table.check_cached(key).ok()?;
    let Expiry::At { left, .. } = table.cask.expiry(key).ok()?? else { return None };
    Instant::now().checked_add(left.saturating_add(Duration::from_millis(1)))
}

impl Session {
    /// Registers the reads of a command that the client has sent. Call it before each attempt to run the command.
    #[inline]
    pub(crate) fn track(&mut self, command: Option<&Command>, arguments: Arguments<'_>) {
        if let (Some(_), Some(command)) = (&self.tracking, command) {
            self.track_command(command, arguments);
        }
    }

    fn track_command(&mut self, command: &Command, arguments: Arguments<'_>) {
        let Some(mode) = &mut self.tracking else { return };
        mode.reports = mode.listening.server.keyspace.tracking.reports();
        match &self.queue {
            None => {
                // A blocked command may leave the input without a call of `tracked`.
                mode.is_exception &=
                    mode.scope == Scope::OptIn || !command.flags.contains(Flags::BLOCKING);
                mode.register((command, arguments), self.db, None);
            }
            // On a single server, `track_inner` registers the commands of a transaction.
            Some(queue)
                if command.special == Special::Exec && mode.listening.server.cluster.is_some() =>
            {
                for arguments in queue.commands() {
                    let Some(command) = find(arguments.get(0)) else { continue };
                    mode.register((command, arguments), self.db, None);
                }
            }
            Some(_) => {}
        }
    }

    /// Ends the effect of `CLIENT CACHING` after a command that the client has sent.
    #[inline]
    pub(crate) fn tracked(&mut self, command: Option<&Command>) {
        if let Some(mode) = &mut self.tracking {
            let is_client = command.is_some_and(|command| command.special == Special::Client);
            mode.is_exception &= is_client || self.queue.is_some();
        }
    }
}

impl Context<'_> {
    /// Registers the reads of a command of a transaction or script, before it runs.
    #[inline]
    pub(crate) fn track_inner(&mut self, command: &Command, arguments: Arguments<'_>) {
        if let Some(mode) = &mut self.session.tracking {
            let since = self.view.has_snapshot().then_some(mode.reports);
            mode.register((command, arguments), self.view.db(), since);
        }
    }
}
