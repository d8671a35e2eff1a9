//! `MONITOR`, and the choice of the moment and the server at which a command is shown.
//!
//! | command | is shown |
//! | --- | --- |
//! | a script | before its commands |
//! | a blocking command | once, when it arrives |
//! | one that a member forwards | by that member, when it is sent; the leader shows the commands of scripts |
//! | any other | when it has run |

use crate::client::Client;
use crate::client::login::Grant;
use crate::commands::command::{Command, Special};
use crate::commands::{Context, Done, Session, databases, table};
use crate::monitor::Monitors;
use slotcask_resp::Arguments;

/// `MONITOR`.
pub fn monitor(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    let monitors = &context.server.clients.monitors;
    context.session.monitor.get_or_insert_with(|| monitors.add(context.client));
    context.client.grant(Grant::Monitor, b"");
    context.replies.ok();
    Ok(())
}

/// Records a command that has run.
#[inline]
pub fn ran(context: &mut Context<'_>, command: &Command, arguments: Arguments<'_>) {
    if context.server.clients.monitors.is_on()
        && command.special != Special::Eval
        && context.session.blocked.is_none()
    {
        record(context, command, arguments);
    }
}

/// Records a script that is about to run.
pub fn script_begins(context: &mut Context<'_>, arguments: Arguments<'_>) {
    if context.server.clients.monitors.is_on()
        && let Some(command) = table::find(arguments.get(0))
    {
        record(context, command, arguments);
    }
}

#[cold]
fn record(context: &mut Context<'_>, command: &Command, arguments: Arguments<'_>) {
    let (clients, db) = (&context.server.clients, context.view.db());
    let address = (!context.session.is_in_script).then_some(context.client.address);
    if address.is_none() || context.client.id != clients.placeholder.id {
        context.session.inner_calls.lines(&clients.monitors).add(command, (db, address), arguments);
    }
}

/// Shows a command before it runs. For `EXEC`, first shows the queued commands.
#[inline]
pub fn arrived(
    monitors: &Monitors,
    (client, session): (&Client, &Session),
    command: &Command,
    arguments: Arguments<'_>,
) {
    if !monitors.is_on() {
        return;
    }
    let mut db = session.db;
    for queued in session.queue.iter().flat_map(|queue| queue.commands()) {
        if let Some(command) = table::find(queued.get(0)) {
            db = databases::selected_by(queued).unwrap_or(db);
            monitors.show(command, (db, Some(client.address)), queued);
        }
    }
    monitors.show(command, (db, Some(client.address)), arguments);
}
