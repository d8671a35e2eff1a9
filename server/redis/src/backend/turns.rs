//! The turns of blocking commands. A single server orders its own waiters, and a cluster's leader those of all members.

use crate::commands::waiting::Attempt;
use crate::commands::{Command, Context, Done};
use crate::types::value::Value;
use crate::waiters::queues::Class;
use slotcask_collections::{List, SortedSet};
use slotcask_resp::Arguments;

/// In a cluster, turns count only until a key has this many more items than waiters. Each turn costs a round trip, so
/// busy workers would otherwise never leave the queue.
const PLENTY: usize = 64;

impl Context<'_> {
    /// Returns whether a blocking command may take an item of a key: no other client has waited longer.
    pub(crate) fn is_turn(&self, key: &[u8]) -> bool {
        let Some(Attempt { class, ticket, plentiful, .. }) = self.session.attempt.as_deref() else {
            return true;
        };
        let (waiters, key) = (&self.server.clients.waiters, (self.view.db(), key));
        match self.server.cluster {
            _ if *class == Class::Reader || plentiful.iter().any(|it| it == key.1) => true,
            Some(_) => waiters.led.lock().is_turn(key, class, *ticket),
            None => waiters.is_turn(key, class, *ticket),
        }
    }

    /// Sets [`Attempt::plentiful`].
    pub(crate) fn find_plentiful(&mut self, command: &Command, arguments: Arguments<'_>) -> Done {
        // A command with a count may take all items.
        if self.server.cluster.is_none() || command.more_keys.is_some() {
            return Ok(());
        }
        let Some(attempt) = &mut self.session.attempt else { return Ok(()) };
        for key in command.keys_of(arguments) {
            let led = &self.server.clients.waiters.led;
            let waiters = led.lock().count((self.view.db(), key), &attempt.class);
            let stored = (waiters > 0).then(|| self.view.stored(key)).transpose()?.flatten();
            let Some(stored) = stored else { continue };
            let len = match Value::decode(&stored).type_name() {
                "list" => self.view.open_stored::<List>(&stored)?.len(),
                "zset" => self.view.open_stored::<SortedSet>(&stored)?.len(),
                _ => 0,
            };
            if len > waiters + PLENTY {
                attempt.plentiful.push(key.to_vec());
            }
        }
        Ok(())
    }

    /// Returns whether a key may have items that its first waiter has not seen.
    pub(crate) fn is_offered(&self, key: &[u8], class: &Class) -> bool {
        let (waiters, key) = (&self.server.clients.waiters, (self.view.db(), key));
        match self.server.cluster {
            Some(_) => waiters.led.lock().is_offered(key, class),
            None => waiters.is_offered(key, class),
        }
    }
}
