//! Serves clients while there is no store, because it is being opened or a follower has no copy yet. Like Redis while it
//! loads, the server reports its status, accepts some commands, and answers all others with a `LOADING` error.

use crate::acl::login::UNKNOWN_USERS;
use crate::backend::forward::Asked;
use crate::client::Client;
use crate::commands::command::{Flags, Special};
use crate::commands::queue::Queue;
use crate::commands::{Command, CommandError, Session, databases, describe, gate, server, session};
use crate::connection::clients::{Clients, LOOK_EVERY};
use crate::connection::stage::{Ending, Stage};
use crate::connection::task::{self, Backing};
use crate::host::{Admin, LoadingHost};
use crate::lanes::Lane;
use crate::words::is;
use slotcask_net::Accepting;
use slotcask_resp::{Arguments, REDIS_VERSION, Replies};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A stage without a store. Dropping it passes the connections, with their unread commands, to the next stage.
#[derive(Debug)]
pub struct Loading {
    stage: Arc<Stage>,
    host: Arc<dyn LoadingHost>,
}

impl Loading {
    /// Begins the stage.
    pub fn new(clients: &Arc<Clients>, host: Arc<dyn LoadingHost>) -> Self {
        Self { stage: Stage::new(clients), host }
    }

    /// Checks the timeouts of all connections, and waits a moment for a connection to serve.
    pub async fn admit(&self, listener: &Accepting) {
        self.stage.clients.look();
        if let Ok(transfer) =
            tokio::time::timeout(LOOK_EVERY, self.stage.clients.next(listener)).await
        {
            task::spawn(&self.stage, Backing::Loading(Arc::clone(&self.host)), transfer);
        }
    }
}

impl Drop for Loading {
    fn drop(&mut self) {
        self.stage.end(Ending::Renew, false);
    }
}

/// Returns whether a command may wait for locks of the store.
pub fn may_block(command: Option<&Command>) -> bool {
    command.is_some_and(|command| matches!(command.lane, Some(Lane::Statistics | Lane::Reports)))
}

/// Returns whether the server answers a command without a store. Of `CLIENT`, it answers only some subcommands.
pub fn accepts(command: &Command) -> bool {
    use Special::{
        Auth, Client, Discard, Echo, Hello, Host, Info, Multi, Quit, Reset, Select, Time,
    };
    matches!(
        command.special,
        Quit | Hello
            | Auth
            | Reset
            | Multi
            | Discard
            | Client
            | Select
            | Echo
            | Time
            | Info
            | Special::Command
            | Host(Admin::Role | Admin::ReplicaOf | Admin::Shutdown)
    )
}

/// Runs a command and writes its answer.
pub fn run(
    host: &dyn LoadingHost,
    (clients, client, session): gate::Caller<'_>,
    replies: &mut Replies,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
) {
    replies.begin();
    let (max, special) =
        (clients.settings.answer_max, command.map_or(Special::No, |it| it.special));
    let admitted = admit((clients, client, &mut *session), command, arguments);
    let done = admitted
        .and_then(|()| answer(host, (clients, client, &mut *session), replies, special, arguments));
    if session.is_muted() {
        replies.take_back();
        return;
    }
    let error = match done {
        Ok(()) if !replies.is_too_long() => return,
        Ok(()) => CommandError::AnswerTooLong { max },
        // The password may be right. The host's refusal is not for strangers: it can name other members.
        Err(CommandError::WrongSecret) if session.failed_logins.is_named && host.awaits_copy() => {
            CommandError::text("LOADING the users have not arrived from the leader yet")
        }
        Err(error) => error,
    };
    replies.take_back();
    replies.error(&error.to_string());
}

/// Passes a command through the gate. A client that may do everything gets `LOADING` also for a malformed command.
fn admit(
    (clients, client, session): gate::Caller<'_>,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
) -> Result<(), CommandError> {
    let is_open = command.is_some_and(|command| command.flags.contains(Flags::NO_AUTH));
    if is_open || client.is_unlimited.load(Ordering::Relaxed) {
        return Ok(());
    }
    let mut error = match gate::admit(client, command, arguments) {
        Ok(_) => return Ok(()),
        Err(_) if !clients.users.are_known() => CommandError::text(UNKNOWN_USERS),
        Err(_) if !client.trusted.load(Ordering::Relaxed) => CommandError::NoSecret,
        Err(error) => error,
    };
    gate::report((clients, client, session), &mut error);
    session.queue.iter_mut().for_each(Queue::abort);
    Err(error)
}

fn answer(
    host: &dyn LoadingHost,
    (clients, client, session): (&Clients, &Client, &mut Session),
    replies: &mut Replies,
    special: Special,
    arguments: Arguments<'_>,
) -> Result<(), CommandError> {
    let word = arguments.get(1);
    match (special, &mut session.queue) {
        (Special::Quit, _) => session.closing = true,
        (Special::Hello, _) => {
            return session::greet(
                (clients, client, session),
                host.is_master(),
                replies,
                arguments,
            );
        }
        (Special::Auth, _) => gate::log_in((clients, client, session), arguments)?,
        (Special::Reset, _) if arguments.len() == 1 => {
            session.asked = Asked::default();
            session::start_over((clients, client, session), replies);
            return Ok(());
        }
        // Commands of a transaction that began here must not run one by one when the store is open.
        (Special::Multi, queue @ None) => *queue = Some(Queue::default()),
        (Special::Discard, Some(_)) => session.end_transaction(),
        (Special::Exec, Some(_)) => {
            session.end_transaction();
            return Err(host.refusal());
        }
        (_, Some(queue)) => {
            queue.abort();
            return Err(host.refusal());
        }
        // Clients send these when they connect.
        (Special::Client, _) if is(word, "SETNAME") && arguments.len() == 3 => {
            *client.name.lock() = session::client_name(arguments.get(2))?;
        }
        (Special::Client, _) if is(word, "SETINFO") => {}
        (Special::Client, _) if is(word, "REPLY") && arguments.len() == 3 => {
            session.set_reply_mode(arguments.get(2))?;
            // Only `ON` is answered. An `OK` would imply that the earlier writes are durable.
            return Err(host.refusal());
        }
        (Special::Select, _) if arguments.len() == 2 => {
            session.select(client, databases::database(word)?)
        }
        (Special::Command, _) => return describe::answer(replies, arguments),
        (Special::Echo, _) if arguments.len() == 2 => {
            replies.bulk(word);
            return Ok(());
        }
        (Special::Time, _) if arguments.len() == 1 => {
            server::write_time(replies);
            return Ok(());
        }
        (Special::Info, _) => {
            let mut text = "# Persistence\r\nloading:1\r\n\r\n# Replication\r\n".to_owned();
            host.replication(&mut text);
            // Clients check the version when they connect.
            text += &format!(
                "\r\n# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:{}\r\n",
                clients.mode()
            );
            replies.text(&text);
            return Ok(());
        }
        (Special::Host(admin), _) => return host.run(admin, session, replies, arguments),
        _ => return Err(host.refusal()),
    }
    replies.ok();
    Ok(())
}
