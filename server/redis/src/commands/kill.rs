//! `CLIENT KILL`: closes connections.

use crate::client::{Client, Ended};
use crate::commands::options::{integer, is, text};
use crate::commands::{CommandError, Context};
use slotcask_resp::Arguments;
use std::sync::Arc;

/// Client types that Redis accepts. `master`, `replica` and `slave` match no connection, because followers use another
/// port.
const TYPES: [&str; 5] = ["normal", "pubsub", "master", "replica", "slave"];

/// Parses a client type.
pub fn client_type(word: &[u8]) -> Result<&'static str, CommandError> {
    let known = TYPES.into_iter().find(|kind| is(word, kind));
    known.ok_or_else(|| CommandError::Text(format!("ERR Unknown client type '{}'", text(word))))
}

/// Returns whether a connection is of the type `kind`.
pub fn has_type(client: &Client, kind: &str) -> bool {
    kind == if client.is_subscriber() { "pubsub" } else { "normal" }
}

/// `CLIENT KILL address` and
/// `CLIENT KILL [ID id] [TYPE type] [ADDR address] [LADDR address] [USER name] [SKIPME yes|no] [MAXAGE seconds]`.
pub fn kill(context: &mut Context<'_>, arguments: Arguments<'_>) -> Result<(), CommandError> {
    let mut clients = context.server.clients.all();
    let has_address =
        |client: &Arc<Client>, address: &[u8]| text(address) == client.address.to_string();
    let no_client = || CommandError::text("ERR No such client");
    if arguments.len() == 3 {
        clients.retain(|client| has_address(client, arguments.get(2)));
        if clients.is_empty() {
            return Err(no_client());
        }
        end(context, &clients);
        context.replies.ok();
        return Ok(());
    }
    if arguments.len().is_multiple_of(2) {
        let (words, mut spares_own) = (arguments.from(2), true);
        for (word, value) in words.clone().step_by(2).zip(words.skip(1).step_by(2)) {
            if is(word, "ID") {
                let id = integer(value).ok().filter(|id| *id > 0);
                let id =
                    id.ok_or_else(|| CommandError::text("ERR client-id should be greater than 0"))?;
                clients.retain(|client| client.id == id.cast_unsigned());
            } else if is(word, "TYPE") {
                let kind = client_type(value)?;
                clients.retain(|client| has_type(client, kind));
            } else if is(word, "ADDR") {
                clients.retain(|client| has_address(client, value));
            } else if is(word, "LADDR") {
                let local = |client: &Client| client.local_address.map(|at| at.to_string());
                clients.retain(|client| local(client) == Some(text(value)));
            } else if is(word, "USER") {
                let unknown = || CommandError::Text(format!("ERR No such user '{}'", text(value)));
                let user = context.server.clients.users.find(value).ok_or_else(unknown)?;
                clients.retain(|client| client.user_name() == user.name);
            } else if is(word, "MAXAGE") {
                let refusal = |reason| CommandError::Text(format!("ERR maxage {reason}"));
                let age = match integer(value) {
                    Ok(age @ 1..) => age.cast_unsigned(),
                    Ok(_) => return Err(refusal("should be greater than 0")),
                    Err(_) => return Err(refusal("is not an integer or out of range")),
                };
                clients.retain(|client| context.server.clients.age_of(client) >= age);
            } else if is(word, "SKIPME") && (is(value, "yes") || is(value, "no")) {
                spares_own = is(value, "yes");
            } else {
                return Err(CommandError::Syntax);
            }
        }
        clients.retain(|client| !spares_own || client.id != context.client.id);
        end(context, &clients);
        context.replies.count(clients.len() as u64);
        return Ok(());
    }
    Err(CommandError::Syntax)
}

/// Closes connections. The calling connection closes after its answer.
fn end(context: &mut Context<'_>, clients: &[Arc<Client>]) {
    for client in clients {
        if client.id == context.client.id {
            context.session.closing = true;
        } else {
            client.end(Ended::Answer);
        }
    }
}
