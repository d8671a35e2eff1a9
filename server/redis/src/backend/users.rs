//! Writes changes of users: to the store, or to a cluster's log.

use crate::commands::{CommandError, Context, Done};
use crate::keyspace::feature::PROBED_WITHIN;
use crate::rules::rows::Change;
use crate::server::Server;
use slotcask_format::feature::Feature;
use std::time::Duration;

/// Returns whether the command runs on a leader for the client of a member.
pub fn is_forwarded(context: &Context<'_>) -> bool {
    context.client.id == context.server.clients.placeholder.id
}

/// Writes the change that `plan` derives from the current users, as a part of the running command.
pub fn write(
    context: &mut Context<'_>,
    plan: impl FnOnce() -> Result<Change, CommandError>,
) -> Done {
    let (server, store) = (context.server, context.server.keyspace.store());
    if !server.is_writable {
        store.accepted(0).map(drop)?;
    }
    if server.cluster.is_some() && !is_forwarded(context) {
        // The member has kept the command because of the releases. If these are fine by now, it forwards the next attempt.
        check_releases(server, PROBED_WITHIN)?;
        return Err(slotcask::Error::WouldBlock.into());
    }
    match prepare(server, plan)? {
        Some(change) => context.session.changed_users = change,
        None => context.view.await_sync(),
    }
    Ok(())
}

/// Derives a change from the current users. A single server writes it; a cluster's leader returns it for the log.
pub fn prepare(
    server: &Server,
    plan: impl FnOnce() -> Result<Change, CommandError>,
) -> Result<Option<Change>, CommandError> {
    let users = &server.clients.users;
    let _changing = users.changing.lock();
    server.read_users()?;
    let mut change = plan()?;
    if !change.is_empty() {
        if !users.are_stored() {
            users.all().iter().for_each(|user| change.put_first(user));
        }
        check_releases(server, PROBED_WITHIN)?;
        if server.cluster.is_none() {
            change.commit(server.keyspace.store())?;
            server.read_users()?;
        }
    }
    Ok(server.cluster.is_some().then_some(change))
}

/// Refuses the first user while a follower or member has a release that would ignore it. Blocks for up to `within`
/// until all members have been probed.
pub fn check_releases(server: &Server, within: Duration) -> Done {
    if server.users_table()?.is_some() {
        return Ok(());
    }
    let checked = server.keyspace.check_releases(&Feature::REDIS_USERS, "users", within);
    checked.map_err(|why| CommandError::Text(format!("ERR {why}")))
}
