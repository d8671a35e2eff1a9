//! Commands for the connection itself.

use crate::redis::commands::kill::{client_type, has_type, kill};
use crate::redis::commands::modes::{self, Muted};
use crate::redis::commands::options::{integer, is, text};
use crate::redis::commands::subcommands::{self, Subcommand, subcommands};
use crate::redis::commands::{CommandError, Context};
use crate::redis::connection::client::Client;
use crate::serve::role::Role;
use slotcask_net::Secret;
use slotcask_resp::Arguments;
use slotcask_resp::REDIS_VERSION;
use slotcask_resp::Replies;
use std::sync::Arc;
use std::sync::atomic::Ordering;

type Done = Result<(), CommandError>;

/// `PING [message]`.
pub fn ping(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if context.session.feed.is_some() && !context.replies.resp3 && arguments.len() <= 2 {
        // Answer in the shape of a message, because RESP2 subscribers expect only messages.
        context.replies.array(2);
        context.replies.bulk(b"pong");
        context.replies.bulk(arguments.get(1));
        return Ok(());
    }
    match arguments.len() {
        1 => context.replies.simple("PONG"),
        2 => context.replies.bulk(arguments.get(1)),
        _ => return Err(CommandError::ArgumentCount { command: "ping".to_owned() }),
    }
    Ok(())
}

/// `ECHO message`.
pub fn echo(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    context.replies.bulk(arguments.get(1));
    Ok(())
}

/// `QUIT`.
pub fn quit(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    context.replies.ok();
    context.session.closing = true;
    Ok(())
}

/// `RESET`.
pub fn reset(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    let client = context.client;
    context.session.feed = None;
    context.session.muted = Muted::Nothing;
    context.session.end_transaction();
    client.is_never_evicted.store(false, Ordering::Relaxed);
    client.touches_nothing.store(false, Ordering::Relaxed);
    context.replies.resp3 = false;
    client.resp3.store(false, Ordering::Relaxed);
    // Restart the authentication timeout only for a client that had authenticated.
    if client.trusted.load(Ordering::Relaxed) {
        client.secret_due_ms.store(context.server.clients.now_ms(), Ordering::Relaxed);
    }
    client.trusted.store(context.server.secret.is_none(), Ordering::Release);
    client.name.lock().clear();
    context.replies.simple("RESET");
    Ok(())
}

/// `READONLY` and `READWRITE` outside of a cluster.
pub fn readonly(_: &mut Context<'_>, _: Arguments<'_>) -> Done {
    Err(CommandError::text("ERR This instance has cluster support disabled"))
}

/// `SELECT 0`. There is only one database.
pub fn select(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if integer(arguments.get(1))? != 0 {
        return Err(CommandError::Database);
    }
    context.replies.ok();
    Ok(())
}

/// `AUTH [username] password`.
pub fn auth(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    log_in(context.server.secret.as_deref(), context.client, arguments)?;
    context.replies.ok();
    Ok(())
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

/// `HELLO [version [AUTH username password] [SETNAME name]]`.
pub fn hello(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let mut resp3 = context.replies.resp3;
    if arguments.len() > 1 {
        resp3 = match integer(arguments.get(1)) {
            Ok(2) => false,
            Ok(3) => true,
            Ok(_) => return Err(CommandError::text("NOPROTO unsupported protocol version")),
            Err(_) => {
                return Err(CommandError::text(
                    "ERR Protocol version is not an integer or out of range",
                ));
            }
        };
    }
    let (mut credentials, mut name) = (None, None);
    let mut at = 2;
    while at < arguments.len() {
        let (word, left) = (arguments.get(at), arguments.len() - at - 1);
        if is(word, "AUTH") && left >= 2 {
            credentials = Some((arguments.get(at + 1), arguments.get(at + 2)));
            at += 3;
        } else if is(word, "SETNAME") && left >= 1 {
            name = Some(client_name(arguments.get(at + 1))?);
            at += 2;
        } else {
            return Err(CommandError::Text(format!(
                "ERR Syntax error in HELLO option '{}'",
                text(word)
            )));
        }
    }
    if let Some(credentials) = credentials {
        authenticate(context.server.secret.as_deref(), context.client, credentials)?;
    }
    if !context.client.trusted.load(Ordering::Relaxed) {
        return Err(CommandError::text(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = name {
        *context.client.name.lock() = name;
    }
    context.replies.resp3 = resp3;
    context.client.resp3.store(resp3, Ordering::Relaxed);
    let cluster = context.server.cluster.as_ref().and_then(|member| member.status());
    let role = match context.server.role {
        Role::Leads { .. } if cluster.is_some_and(|status| !status.is_leader()) => "replica",
        Role::Leads { .. } => "master",
        Role::Follows { .. } | Role::Rests { .. } => "replica",
    };
    greet(context.replies, context.client.id, role);
    Ok(())
}

/// Checks the name of a connection. It must be printable and have no spaces.
pub fn client_name(name: &[u8]) -> Result<String, CommandError> {
    if name.iter().any(|byte| !(b'!'..=b'~').contains(byte)) {
        return Err(CommandError::text(
            "ERR Client names cannot contain spaces, newlines or special characters.",
        ));
    }
    Ok(text(name))
}

/// Subcommands of `CLIENT`.
pub const CLIENT: &[Subcommand] = subcommands! {
    "GETNAME" 2 "GETNAME", "The name of this connection.";
    "ID" 2 "ID", "The id of this connection.";
    "INFO" 2 "INFO", "Information about this connection.";
    "KILL" -3 "KILL <ip:port> | <option> <value> ...", "Closes connections. Options: ID, TYPE, ADDR, LADDR, USER, SKIPME (yes).";
    "LIST" -2 "LIST [TYPE <type> | ID <client-id> ...]", "Information about all connections, or selected ones. Types: NORMAL, PUBSUB, MASTER, REPLICA.";
    "NO-EVICT" 3 "NO-EVICT (ON|OFF)", "Keeps this connection open when others wait for the memory of its answers.";
    "NO-TOUCH" 3 "NO-TOUCH (ON|OFF)", "Asks that reads of this connection do not keep values in memory.";
    "PAUSE" -3 "PAUSE <timeout> [WRITE|ALL]", "Pauses the commands of clients for some milliseconds; ALL by default.";
    "REPLY" 3 "REPLY (ON|OFF|SKIP)", "Turns answers on or off. SKIP suppresses only the next command's answer.";
    "SETINFO" 4 "SETINFO <option> <value>", "Name (LIB-NAME) or version (LIB-VER) of the client's library, for LIST.";
    "SETNAME" 3 "SETNAME <name>", "Gives this connection a name.";
    "UNPAUSE" 2 "UNPAUSE", "Ends a pause.";
};

/// `CLIENT` and one of its subcommands.
pub fn client(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let word = subcommands::find(context, "CLIENT", CLIENT, arguments)?;
    let (client, clients) = (context.client, &context.server.clients);
    match word {
        Some("ID") => context.replies.count(client.id),
        Some("GETNAME") => {
            let name = client.name.lock().clone();
            let name = Some(name.as_bytes()).filter(|name| !name.is_empty());
            context.replies.bulk_or_null(name);
        }
        Some("SETNAME") => {
            *client.name.lock() = client_name(arguments.get(2))?;
            context.replies.ok();
        }
        Some("SETINFO") => modes::set_info(context, arguments)?,
        Some("KILL") => kill(context, arguments)?,
        Some("REPLY") => modes::reply(context, arguments)?,
        Some("NO-EVICT") => modes::switch(context, arguments, &client.is_never_evicted)?,
        Some("NO-TOUCH") => modes::switch(context, arguments, &client.touches_nothing)?,
        Some("PAUSE") => modes::pause(context, arguments)?,
        Some("UNPAUSE") => {
            // Deferred like PAUSE, so that both keep their order within a transaction.
            context.view.after_commit(|server| server.clients.pause.end());
            context.replies.ok();
        }
        Some("INFO") => {
            let mut line = String::new();
            clients.describe(client, &mut line);
            context.replies.text(&line);
        }
        Some(_) => {
            let mut listed = clients.all();
            select_clients(&mut listed, arguments)?;
            let mut lines = String::new();
            listed.iter().for_each(|client| clients.describe(client, &mut lines));
            context.replies.text(&lines);
        }
        None => {}
    }
    Ok(())
}

/// Selects the connections for `CLIENT LIST`. Followers use another port, so none is listed.
fn select_clients(
    clients: &mut Vec<Arc<Client>>,
    arguments: Arguments<'_>,
) -> Result<(), CommandError> {
    let (word, value) = (arguments.get(2), arguments.get(3));
    match arguments.len() {
        2 => {}
        4 if is(word, "TYPE") => {
            let kind = client_type(value)?;
            clients.retain(|client| has_type(client, kind));
        }
        4.. if is(word, "ID") => {
            let ids = arguments.from(3).map(|id| integer(id).map(i64::cast_unsigned));
            let ids = ids.collect::<Result<Vec<u64>, _>>();
            let ids = ids.map_err(|_| CommandError::text("ERR Invalid client ID"))?;
            clients.retain(|client| ids.contains(&client.id));
        }
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}

/// Writes the answer to `HELLO`.
pub fn greet(replies: &mut Replies, id: u64, role: &str) {
    replies.map(7);
    for (name, value) in [("server", "slotcask"), ("version", REDIS_VERSION)] {
        replies.bulk(name.as_bytes());
        replies.bulk(value.as_bytes());
    }
    replies.bulk(b"proto");
    replies.integer(if replies.resp3 { 3 } else { 2 });
    replies.bulk(b"id");
    replies.count(id);
    for (name, value) in [("mode", "standalone"), ("role", role)] {
        replies.bulk(name.as_bytes());
        replies.bulk(value.as_bytes());
    }
    replies.bulk(b"modules");
    replies.array(0);
}
