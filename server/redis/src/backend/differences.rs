//! The steps of commands in which a member of a cluster differs from a single server.

use crate::commands::command::{Categories, Flags, Special};
use crate::commands::{Command, CommandError, Context, Done};
use crate::server::Server;
use slotcask::Error;

impl Server {
    /// Checks that a command may run on this server's own store.
    #[inline]
    pub(crate) fn check_local(&self, command: &Command) -> Done {
        if self.cluster.is_some() && (command.is_write() || command.special == Special::Eval) {
            // Only commands too large to forward to the leader get here. Running them would change only this member's
            // store.
            return Err(CommandError::text("ERR a command of a cluster has at most 23 MiB"));
        }
        Ok(())
    }

    /// Checks that a transaction may contain a command.
    #[inline]
    pub(crate) fn check_queued(&self, command: &Command) -> Done {
        // The leader runs the transaction, and has neither the client's connection nor its server's settings.
        let is_local = command.flags.contains(Flags::NOSCRIPT)
            && !command.categories.intersects(Categories::SCRIPTING | Categories::TRANSACTION);
        if is_local && self.cluster.is_some() {
            let name = command.name;
            return Err(CommandError::Text(format!(
                "ERR a transaction of a cluster cannot contain '{name}': send it outside of MULTI"
            )));
        }
        Ok(())
    }

    /// Checks that keys can be evicted. Members of a cluster would evict different ones.
    pub(crate) const fn check_eviction(&self) -> Result<(), &'static str> {
        if self.cluster.is_some() { Err("a cluster evicts no keys") } else { Ok(()) }
    }

    /// Converts the error of a command to the one for its client.
    pub(crate) fn explain(&self, error: CommandError) -> CommandError {
        match error {
            // The next role of the server begins in a moment.
            CommandError::Store(Error::Closed) if self.cluster.is_some() => {
                CommandError::text("LOADING this member has received a new copy of the store")
            }
            error => error,
        }
    }
}

impl Context<'_> {
    /// Removes all keys of a database. In a cluster, no receipt may return elements to it afterwards.
    pub(crate) fn clear_database(&mut self, db: u8) -> Done {
        self.view.in_db(db, |view| view.clear())?;
        if self.server.cluster.is_some() {
            self.view.in_db(db, |view| view.void_receipts())?;
        }
        Ok(())
    }
}
