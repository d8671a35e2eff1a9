//! Decides who may run a command. Commands pass here alone, in a round, in a transaction, in a script, before they are
//! forwarded to a cluster's leader, and again where they run. While there is no store, all but `AUTH`, `HELLO`, `RESET`
//! and `QUIT` do.

use crate::acl::catalogue;
use crate::client::Client;
use crate::commands::command::{Command, Flags};
use crate::commands::{Done, Session, find, refuse, subcommands};
use crate::connection::clients::Clients;
use crate::error::denial::Place;
use crate::error::{self, CommandError};
use crate::rules::call::{Call, Need};
use crate::rules::names::Entry;
use crate::rules::user::DEFAULT;
use slotcask_resp::Arguments;
use std::sync::atomic::Ordering;

/// A connection, with the state of all connections.
pub type Caller<'a> = (&'a Clients, &'a Client, &'a mut Session);

/// Returns the command if it exists, takes these arguments, and the client may run it.
pub fn admit(
    client: &Client,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
) -> Result<&'static Command, CommandError> {
    if let Some(command) = command.filter(|command| !command.takes(arguments.len())) {
        return Err(CommandError::ArgumentCount { command: command.name.to_owned() });
    }
    if !client.is_unlimited.load(Ordering::Relaxed) {
        permit(client, command, arguments)?;
    }
    command.ok_or_else(|| error::unknown(arguments))
}

/// Checks a call with a valid number of arguments against the rules of the client's user.
#[inline(never)]
fn permit(client: &Client, command: Option<&Command>, arguments: Arguments<'_>) -> Done {
    if command.is_some_and(|command| command.flags.contains(Flags::NO_AUTH)) {
        return Ok(());
    }
    let user = client.user().ok_or(CommandError::NoSecret)?;
    let Some(command) = command else { return Ok(()) };
    user.check(&Call::new(command, arguments)).or_else(|denial| {
        // No rule could make a malformed call succeed, so it is no denial.
        check_subcommand(command, arguments).and(Err(CommandError::Denied(denial)))
    })
}

/// Refuses a subcommand that Redis 7.2 does not know either, or one with a wrong number of arguments.
pub fn check_subcommand(command: &Command, arguments: Arguments<'_>) -> Done {
    let known = catalogue::subcommands(command);
    if known.is_empty() || arguments.len() < 2 || !Entry::of(command.name, arguments).is_served {
        return Ok(());
    }
    subcommands::check(command.name, known, arguments).map(drop)
}

/// Returns whether the client may make a call with a valid number of arguments.
pub fn allows(client: &Client, command: &Command, arguments: Arguments<'_>) -> bool {
    client.is_unlimited.load(Ordering::Relaxed) || permit(client, Some(command), arguments).is_ok()
}

/// Returns whether the client may make a call that also reads keys which it does not name.
pub fn reads_all_keys(client: &Client, arguments: Arguments<'_>) -> bool {
    client.is_unlimited.load(Ordering::Relaxed)
        || client.user().zip(find(arguments.get(0))).is_some_and(|(user, command)| {
            let mut call = Call::new(command, arguments);
            call.needs.push(Need::Prefix(b""));
            user.check(&call).is_ok()
        })
}

/// If the error is a denial, words it for the place of the command, and adds it to `ACL LOG`.
#[cold]
pub fn report((clients, client, session): (&Clients, &Client, &Session), error: &mut CommandError) {
    let CommandError::Denied(denial) = error else { return };
    denial.place = match session {
        Session { is_in_script: true, .. } => Place::Script,
        Session { is_in_exec: true, .. } => Place::Exec,
        Session { queue: Some(_), .. } => Place::Multi,
        _ => Place::Alone,
    };
    clients.users.log.add(denial, &clients.line_of(client));
}

/// Checks the arguments of `AUTH`, and logs the client in if they are right.
pub fn log_in(caller: Caller<'_>, arguments: Arguments<'_>) -> Done {
    let credentials = match arguments.len() {
        1 => return Err(CommandError::ArgumentCount { command: "auth".to_owned() }),
        2 if caller.0.users.is_default_open() => {
            return refuse(
                "AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
            );
        }
        2 => (DEFAULT.as_bytes(), arguments.get(1)),
        3 => (arguments.get(1), arguments.get(2)),
        _ => return Err(CommandError::Syntax),
    };
    authenticate(caller, arguments.get(0), credentials)
}

/// Checks a name and a password that the client has sent with `command`.
pub fn authenticate(
    (clients, client, session): Caller<'_>,
    command: &[u8],
    credentials: (&[u8], &[u8]),
) -> Done {
    let caller = (client, &mut session.failed_logins);
    clients.users.log_in(caller, command, credentials, || clients.line_of(client))
}
