//! Commands for the connection itself.

use crate::acl::needs;
use crate::client::{Client, Ended};
use crate::commands::command::{Command, Route, Special, commands};
use crate::commands::kill::{client_type, has_type, kill};
use crate::commands::modes::{self, Muted};
use crate::commands::options::{integer, is, text};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{
    CommandError, Context, Done, Session, databases, gate, refusal, refuse, tracking,
};
use crate::connection::clients::Clients;
use crate::groups;
use slotcask_resp::{Arguments, REDIS_VERSION, Replies};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The group `connection`.
pub static COMMANDS: &[Command] = commands! { CONNECTION:
    "ping" -1 PLAIN NONE ping, "Returns PONG, or the argument",
        special: Special::Ping, route: Route::Short;
    "echo" 2 PLAIN NONE echo, "Returns the argument",
        special: Special::Echo, route: Route::Short;
    "hello" -1 OPEN NONE hello, "Selects the protocol version, and optionally authenticates",
        special: Special::Hello;
    "auth" -2 OPEN NONE auth, "Authenticates the connection",
        special: Special::Auth;
    "quit" -1 OPEN NONE quit, "Closes the connection",
        special: Special::Quit;
    "select" 2 PLAIN NONE databases::select, "Selects the database of later commands",
        special: Special::Select;
    "reset" 1 OPEN NONE reset, "Resets the connection to its initial state",
        special: Special::Reset;
    "client" -2 OWN NONE client, "Inspects and manages connections",
        special: Special::Client, subcommands: CLIENT, needs: Some(needs::TRACKED);
};

/// The group `cluster`.
pub static CLUSTER: &[Command] = commands! { CLUSTER:
    "readonly" 1 OWN NONE groups::command::accept, "Runs later reads on this cluster member, which may lag",
        special: Special::ReadOnly;
    "readwrite" 1 OWN NONE groups::command::accept, "Runs later reads on the cluster's leader again",
        special: Special::ReadWrite;
    "cluster" -2 LOCAL NONE groups::command::run, "Lists the groups, and moves hash slots between them",
        special: Special::Groups;
    "asking" 1 PLAIN NONE groups::command::accept, "Has no effect: hash slots move as a whole";
};

/// `PING [message]`.
pub fn ping(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if context.session.feed.is_some() && !context.replies.resp3 && arguments.len() <= 2 {
        // Answer in the shape of a message, because RESP2 subscribers expect only messages.
        context.replies.bulks([b"pong", arguments.get(1)].iter());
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
    context.view.select(0);
    start_over((&context.server.clients, context.client, context.session), context.replies);
    Ok(())
}

/// Runs `RESET`, which needs no store.
pub fn start_over(
    (clients, client, session): (&Clients, &Client, &mut Session),
    replies: &mut Replies,
) {
    (session.feed, session.monitor, session.tracking) = (None, None, None);
    (session.muted, session.exporting) = (Muted::Nothing, None);
    session.select(client, 0);
    session.end_transaction();
    client.is_never_evicted.store(false, Ordering::Relaxed);
    client.touches_nothing.store(false, Ordering::Relaxed);
    replies.resp3 = false;
    client.resp3.store(false, Ordering::Relaxed);
    // Restart the authentication timeout only for a client that had authenticated.
    if client.trusted.load(Ordering::Relaxed) {
        client.secret_due_ms.store(clients.now_ms(), Ordering::Relaxed);
    }
    client.end_grants(|_| true);
    if client.ended() != Ended::Revoked {
        clients.users.start_over(client);
    }
    client.name.lock().clear();
    replies.simple("RESET");
}

/// `AUTH [username] password`.
pub fn auth(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    context.server.refresh_users();
    context.session.asked.has_caught_up = false;
    gate::log_in((&context.server.clients, context.client, context.session), arguments)?;
    context.replies.ok();
    Ok(())
}

/// `HELLO [version [AUTH username password] [SETNAME name]]`.
pub fn hello(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let server = context.server;
    server.refresh_users();
    context.session.asked.has_caught_up = false;
    let caller = (&*server.clients, &**context.client, &mut *context.session);
    greet(caller, server.host.is_master(), context.replies, arguments)
}

/// Returns whether `HELLO` selects version 3 of the protocol. `resp3` is the current choice.
///
/// # Errors
/// If the version is neither 2 nor 3.
pub fn selects_resp3(arguments: Arguments<'_>, resp3: bool) -> Result<bool, CommandError> {
    match arguments.from(1).next().map(integer) {
        None => Ok(resp3),
        Some(Ok(version @ (2 | 3))) => Ok(version == 3),
        Some(Ok(_)) => Err(CommandError::text("NOPROTO unsupported protocol version")),
        Some(Err(_)) => refuse("Protocol version is not an integer or out of range"),
    }
}

/// Runs `HELLO`, which needs no store.
pub fn greet(
    (clients, client, session): gate::Caller<'_>,
    is_master: bool,
    replies: &mut Replies,
    arguments: Arguments<'_>,
) -> Done {
    let resp3 = selects_resp3(arguments, replies.resp3)?;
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
            return refuse(&format!("Syntax error in HELLO option '{}'", text(word)));
        }
    }
    if let Some(credentials) = credentials {
        gate::authenticate((clients, client, session), arguments.get(0), credentials)?;
    }
    if !client.trusted.load(Ordering::Relaxed) {
        if !clients.users.are_known() {
            return Err(CommandError::text(crate::acl::login::UNKNOWN_USERS));
        }
        return Err(CommandError::text(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = name {
        *client.name.lock() = name;
    }
    replies.resp3 = resp3;
    client.resp3.store(resp3, Ordering::Relaxed);
    replies.map(7);
    for (name, value) in [("server", &*clients.server_name), ("version", REDIS_VERSION)] {
        replies.field(name).bulk(value.as_bytes());
    }
    replies.field("proto").integer(if resp3 { 3 } else { 2 });
    replies.field("id").count(client.id);
    for (name, value) in
        [("mode", clients.mode()), ("role", if is_master { "master" } else { "replica" })]
    {
        replies.field(name).bulk(value.as_bytes());
    }
    replies.field("modules").array(0);
    Ok(())
}

/// Checks the name of a connection. It must be printable and have no spaces.
pub fn client_name(name: &[u8]) -> Result<String, CommandError> {
    if name.iter().any(|byte| !(b'!'..=b'~').contains(byte)) {
        return refuse("Client names cannot contain spaces, newlines or special characters.");
    }
    Ok(text(name))
}

/// Subcommands of `CLIENT`.
pub const CLIENT: &[Subcommand] = subcommands! {
    "CACHING" 3 "CACHING (YES|NO)", "Tracks the keys of the next command in the mode OPTIN, or leaves them out in OPTOUT.";
    "GETNAME" 2 "GETNAME", "The name of this connection.";
    "GETREDIR" 2 "GETREDIR", "The id of the connection that gets the invalidations; 0 for this one, -1 without tracking.";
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
    "UNBLOCK" -3 "UNBLOCK <client-id> [TIMEOUT|ERROR]", "Ends the wait of a blocking command, with null or with an error.";
    "TRACKING" -3 "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]", "Sends invalidations for the keys that this connection has read, or for prefixes.";
    "TRACKINGINFO" 2 "TRACKINGINFO", "The options of tracking for this connection.";
    "UNPAUSE" 2 "UNPAUSE", "Ends a pause.";
};

/// `CLIENT` and one of its subcommands.
pub fn client(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let word = subcommands::find(context.replies, "CLIENT", CLIENT, arguments)?;
    let (client, clients) = (context.client, &context.server.clients);
    match word {
        Some("ID") => context.replies.count(client.id),
        Some("GETNAME") => {
            let name = client.name.lock().clone();
            let name = Some(name.as_bytes()).filter(|name| !name.is_empty());
            context.replies.bulk_or_null(name);
        }
        Some("SETNAME") => {
            let name = client_name(arguments.get(2))?;
            clients.imports.rename(client.id, &name);
            *client.name.lock() = name;
            context.replies.ok();
        }
        Some("SETINFO") => modes::set_info(context, arguments)?,
        Some("TRACKING") => tracking::tracking(context, arguments)?,
        Some("CACHING") => tracking::caching(context, arguments)?,
        Some("GETREDIR") => tracking::redirect(context),
        Some("TRACKINGINFO") => tracking::info(context),
        Some("KILL") => kill(context, arguments)?,
        Some("REPLY") => modes::reply(context, arguments)?,
        Some("NO-EVICT") => modes::switch(context, arguments, &client.is_never_evicted)?,
        Some("NO-TOUCH") => modes::switch(context, arguments, &client.touches_nothing)?,
        Some("PAUSE") => modes::pause(context, arguments)?,
        Some("UNBLOCK") => super::waiting::unblock(context, arguments)?,
        Some("UNPAUSE") => {
            // Deferred like PAUSE, so that both keep their order within a transaction.
            context.view.effects().pauses.push(None);
            context.replies.ok();
        }
        Some("INFO") => {
            let mut line = String::new();
            clients.describe(client, &mut line);
            context.replies.text(&line);
        }
        Some(_) => {
            let mut listed = clients.all();
            listed.retain(|client| client.ended() != Ended::Revoked);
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
            let ids = ids.map_err(|_| refusal("Invalid client ID"))?;
            clients.retain(|client| ids.contains(&client.id));
        }
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}
