//! Decides who may run a command. Commands pass here alone, in a transaction, in a script, and before they are
//! forwarded to a cluster's leader. While there is no store, all but `AUTH`, `HELLO` and `QUIT` do.

use crate::commands::Done;
use crate::commands::command::{Command, Flags};
use crate::connection::client::Client;
use crate::error::{self, CommandError};
use slotcask_net::Secret;
use slotcask_resp::Arguments;
use std::sync::atomic::Ordering;

/// Refuses a client that has not authenticated, unless the command is open to all.
pub fn authorize(client: &Client, command: Option<&Command>) -> Done {
    let is_open = || command.is_some_and(|command| command.flags.contains(Flags::NO_AUTH));
    if client.trusted.load(Ordering::Relaxed) || is_open() {
        Ok(())
    } else {
        Err(CommandError::NoSecret)
    }
}

/// Returns the command if it exists, takes these arguments, and the client may run it.
pub fn admit(
    client: &Client,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
) -> Result<&'static Command, CommandError> {
    if let Some(command) = command.filter(|command| !command.takes(arguments.len())) {
        return Err(CommandError::ArgumentCount { command: command.name.to_owned() });
    }
    authorize(client, command)?;
    command.ok_or_else(|| error::unknown(arguments))
}

/// Checks the arguments of `AUTH`, and trusts the client if they are right.
pub fn log_in(secret: Option<&Secret>, client: &Client, arguments: Arguments<'_>) -> Done {
    match arguments.len() {
        1 => Err(CommandError::ArgumentCount { command: "auth".to_owned() }),
        2 if secret.is_none() => Err(CommandError::text(
            "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
        )),
        2 => authenticate(secret, client, (b"default", arguments.get(1))),
        3 => authenticate(secret, client, (arguments.get(1), arguments.get(2))),
        _ => Err(CommandError::Syntax),
    }
}

/// Checks user and secret. If the server has no secret, the default user may give any password.
pub fn authenticate(
    secret: Option<&Secret>,
    client: &Client,
    (user, given): (&[u8], &[u8]),
) -> Done {
    if user != b"default" || !secret.is_none_or(|secret| secret.is(given)) {
        return Err(CommandError::WrongSecret);
    }
    client.trusted.store(true, Ordering::Relaxed);
    Ok(())
}
