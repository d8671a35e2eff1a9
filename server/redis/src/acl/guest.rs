//! The login of a client on a port without a store, such as that for Sentinel clients.

use crate::acl::Users;
use crate::acl::login::{Failures, UNKNOWN_USERS};
use crate::client::login::Grant;
use crate::client::{Client, Ended};
use crate::commands::{find, gate};
use crate::error::CommandError;
use crate::rules::call::Call;
use crate::rules::names::Entry;
use crate::rules::user::DEFAULT;
use crate::words::is;
use slotcask_resp::Arguments;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A client whose commands the host runs, with the users and the gate of the server.
#[derive(Debug)]
pub struct Guest {
    users: Arc<Users>,
    client: Client,
    failures: Failures,
}

impl Guest {
    /// Creates the state of a new connection from `address`.
    pub fn new(users: &Arc<Users>, address: SocketAddr) -> Self {
        let client = Client::new(0, (address.into(), None), false, 0, false);
        users.start_over(&client);
        Self { users: Arc::clone(users), client, failures: Failures::default() }
    }

    fn describe(client: &Client) -> String {
        format!("addr={} user={}", client.address, client.user_name())
    }

    /// Checks a command, and the password if it has one.
    ///
    /// # Errors
    /// The error for the client. Send it after [`Guest::delay`].
    pub fn admit(&mut self, arguments: Arguments<'_>) -> Result<(), CommandError> {
        let (Self { users, client, failures }, name) = (self, arguments.get(0));
        users.update(client);
        let credentials = match arguments.len() {
            2 if is(name, "AUTH") => Some((DEFAULT.as_bytes(), arguments.get(1))),
            3 if is(name, "AUTH") => Some((arguments.get(1), arguments.get(2))),
            _ if is(name, "HELLO") => {
                let at = (2..arguments.len()).find(|at| is(arguments.get(*at), "AUTH"));
                at.map(|at| (arguments.get(at + 1), arguments.get(at + 2)))
            }
            _ => None,
        };
        if let Some(credentials) = credentials {
            return users.log_in((client, failures), name, credentials, || Self::describe(client));
        }
        if is(name, "QUIT") {
            return Ok(());
        }
        let admitted = match (client.user(), find(name)) {
            (None, _) if !users.are_known() => Err(CommandError::text(UNKNOWN_USERS)),
            (None, _) => Err(CommandError::NoSecret),
            (Some(user), _) if is(name, "SENTINEL") => {
                let (entry, first) = (Entry::of("sentinel", arguments), arguments.get(1));
                user.check(&Call { entry, first, needs: Vec::new() }).map_err(CommandError::Denied)
            }
            (_, None) => Ok(()),
            (_, command) => gate::admit(client, command, arguments).map(drop),
        };
        if let Err(CommandError::Denied(denial)) = &admitted {
            users.log.add(denial, &Self::describe(client));
        }
        admitted
    }

    /// The time that the answer to the last command must wait, if that was a failed login.
    pub fn delay(&mut self) -> Option<Duration> {
        self.failures.is_due.then(|| self.failures.take_delay())
    }

    /// Records that a subscription to a channel or a pattern has begun or ended.
    pub fn note_subscription(&self, is_pattern: bool, name: &[u8], has_begun: bool) {
        let grant = if is_pattern { Grant::Pattern } else { Grant::Channel };
        if has_begun { self.client.grant(grant, name) } else { self.client.end_grant(grant, name) }
    }

    /// Returns whether the connection must close: its user is gone, or has lost the permission for a subscription.
    pub fn is_revoked(&self) -> bool {
        self.users.update(&self.client);
        self.client.ended() == Ended::Revoked
    }
}
