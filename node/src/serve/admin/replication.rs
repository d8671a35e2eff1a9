//! Commands for followers, leaders and backups, and `SHUTDOWN`.

use crate::serve::hand_over::{Heir, pause_writes};
use crate::serve::leader_address;
use crate::serve::role::{NextRole, Role};
use crate::serve::serving::Serving;
use crate::status::{ACCEPT_LOSS, LOSS};
use serde_json::json;
use slotcask::{FollowerState, PromotionLoss};
use slotcask_redis::{CommandError, Context, Count, Done, Wait, integer, is, text};
use slotcask_resp::Arguments;
use std::time::Duration;

/// `WAIT` and `WAITAOF`: count the followers on which all earlier writes are durable, including those of other
/// clients.
pub fn wait(host: &Serving, context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let asked = Wait::parse(arguments)?;
    match &host.role {
        Role::Follows { .. } | Role::Rests { .. } => {
            let reason = format!(
                "ERR {} cannot be used with replica instances. Please also note that writes to replicas are just local and are not propagated.",
                asked.name
            );
            return Err(CommandError::text(reason));
        }
        Role::Leads { leader, .. } if context.view.is_in_transaction() => {
            // The commands of a transaction do not wait, and its writes are not synced yet.
            let shards = 0..context.server.keyspace.store().shard_count();
            let last: Vec<_> = shards.filter_map(|at| context.server.last_sequence(at)).collect();
            let count = leader
                .as_ref()
                .map_or(0, |leader| leader.count_confirming(&last, asked.level(leader)));
            asked.write(false, count, context.replies);
        }
        Role::Leads { leader, .. } => {
            let waiting = Count::new(context.server, leader.as_ref(), asked)?;
            context.session.count = Some(waiting);
        }
    }
    Ok(())
}

/// `REPLICAOF host port` and `REPLICAOF NO ONE`. After the answer, the server closes all connections and changes its
/// role.
pub fn replicaof(host: &Serving, context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let role = &host.role;
    if is(arguments.get(1), "NO") && is(arguments.get(2), "ONE") {
        // Failover tools send this after the leader is lost, so accept a loss of records.
        return lead(host, context, Vec::new(), true);
    }
    let mut new = leader_address::of_replicaof(arguments, host.has_etcd)?;
    let (dir, secret) =
        (context.server.keyspace.store().path(), context.server.clients.secret.as_deref());
    // Naming the current leader again makes a failed follower retry at once.
    let is_followed = |new: &str| {
        matches!(role, Role::Follows { address, follower, .. }
            if address == new && follower.status().state != FollowerState::Failed)
    };
    if !is_followed(&new) {
        new = leader_address::check_and_ask(
            &new,
            role.replicate(),
            context.server.settings.address,
            dir,
            secret,
        )
        .map_err(|why| CommandError::text(format!("ERR {why}")))?;
    }
    if is_followed(&new) {
        context.replies.simple("OK Already connected to specified master");
        return Ok(());
    }
    context.session.closing = true;
    host.end_with(NextRole::Follow(new));
    context.replies.simple("OK");
    Ok(())
}

/// Promotes a follower. The follower first fetches missing records from the followers at `siblings`. Refuses a known or
/// possible loss unless `accept_loss` is set.
fn lead(
    host: &Serving,
    context: &mut Context<'_>,
    siblings: Vec<String>,
    accept_loss: bool,
) -> Done {
    let loss = match &host.role {
        Role::Leads { .. } => None,
        Role::Rests { .. } => Some(PromotionLoss::NoLeader),
        Role::Follows { follower, .. } if follower.store().is_none() => {
            return Err(CommandError::text("ERR there is no complete copy to lead with yet"));
        }
        Role::Follows { follower, .. } if accept_loss || !siblings.is_empty() => {
            follower.status().promotion_loss()
        }
        Role::Follows { follower, .. } => follower.promotion_loss(),
    };
    match loss {
        // Refuse only if no other followers were named. Otherwise missing records are either fetched or lost on every
        // copy.
        Some(loss) if !accept_loss && siblings.is_empty() => {
            return Err(CommandError::Text(format!("{LOSS} not promoted: {loss}")));
        }
        Some(loss) => tracing::warn!(%loss, "promoting the follower despite a possible loss"),
        None => {}
    }
    // A leader may already be about to become a follower.
    let is_leaving = *host.next_role.lock() != NextRole::End;
    if is_leaving || !matches!(host.role, Role::Leads { .. }) {
        context.session.closing = true;
        host.end_with(NextRole::Lead(siblings));
    }
    context.replies.simple("OK");
    Ok(())
}

/// `BGSAVE [SCHEDULE]`.
pub fn bgsave(host: &Serving, context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if arguments.len() > 2 || arguments.len() == 2 && !is(arguments.get(1), "SCHEDULE") {
        return Err(CommandError::Syntax);
    }
    let store = context.server.keyspace.store();
    host.backups.begin(store, None).map_err(CommandError::text)?;
    context.replies.simple("Background saving started");
    Ok(())
}

/// `SLOTCASK HANDOVER id address ms`: hands over to the follower `id` at `address` once it has all records. Until then,
/// reads go on and writes wait. If the follower has not caught up after `ms` milliseconds, the server remains the leader.
fn hand_over(host: &Serving, context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (follower, to) = (text(arguments.get(2)), text(arguments.get(3)));
    let within = Duration::from_millis(u64::try_from(integer(arguments.get(4))?).unwrap_or(0));
    let Role::Leads { trouble, .. } = &host.role else {
        return Err(CommandError::text("ERR the server does not lead"));
    };
    if !host.role.replicas().iter().any(|one| one.id == follower && !one.copying) {
        return Err(CommandError::text("ERR this follower is not connected, or has no copy yet"));
    }
    leader_address::check(&to, host.role.replicate(), Some(context.server.settings.address))
        .map_err(|why| CommandError::text(format!("ERR {why}")))?;
    let mut heir = host.heir.lock();
    if heir.as_ref().is_some_and(|heir| heir.follower != follower) {
        return Err(CommandError::text("ERR the server is handing over to another follower"));
    }
    let paused_until = pause_writes(context.server);
    (*heir, *trouble.lock()) = (Some(Heir { follower, to, within, paused_until }), None);
    context.replies.simple("OK");
    Ok(())
}

/// `SLOTCASK STATUS | BACKUP name | PROMOTE [ACCEPT-LOSS] address ... | HANDOVER id address ms`: requests of the
/// `slotcask` binary.
pub fn slotcask(host: &Serving, context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let word = arguments.get(1);
    match arguments.len() {
        2 if is(word, "STATUS") => {
            let mut status = host.role.status()?;
            status.disk_full |= host.was_full.load(std::sync::atomic::Ordering::Relaxed);
            status.sync_replicas = host.monitor.upgrade().map(|it| it.args.sync_replicas);
            status.backup = host.backups.status();
            status.archive = host.archiving.status().map(Into::into);
            context.replies.bulk(json!(status).to_string().as_bytes());
        }
        2.. if is(word, "PROMOTE") => {
            let accept_loss = arguments.len() > 2 && is(arguments.get(2), ACCEPT_LOSS);
            let first = if accept_loss { 3 } else { 2 };
            let siblings = (first..arguments.len()).map(|at| text(arguments.get(at))).collect();
            lead(host, context, siblings, accept_loss)?;
        }
        5 if is(word, "HANDOVER") => hand_over(host, context, arguments)?,
        3 if is(word, "BACKUP") => {
            let name = std::str::from_utf8(arguments.get(2))
                .map_err(|_| CommandError::text("ERR the name of the backup is not UTF-8"))?;
            if let Some(time) = host.archiving.begin_base(name) {
                context.replies.bulk(time.to_string().as_bytes());
                return Ok(());
            }
            let store = context.server.keyspace.store();
            let to = host.backups.begin(store, Some(name)).map_err(CommandError::text)?;
            context.replies.bulk(to.display().to_string().as_bytes());
        }
        _ => {
            return Err(CommandError::Subcommand {
                command: "SLOTCASK".to_owned(),
                name: text(word),
            });
        }
    }
    Ok(())
}

/// Checks the options of `SHUTDOWN` when no shutdown is in progress. Returns whether `NOW` is among them.
pub fn shuts_down_now(arguments: Arguments<'_>) -> Result<bool, CommandError> {
    if arguments.len() == 2 && is(arguments.get(1), "ABORT") {
        return Err(CommandError::text("ERR No shutdown in progress."));
    }
    let words = ["NOSAVE", "SAVE", "NOW", "FORCE"];
    let is_known = |given: &[u8]| words.iter().any(|word| is(given, word));
    let has = |word: &str| arguments.from(1).any(|given| is(given, word));
    if !arguments.from(1).all(is_known) || has("SAVE") && has("NOSAVE") {
        return Err(CommandError::Syntax);
    }
    Ok(has("NOW"))
}

/// `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE]` stops the server like a signal does. All writes are durable. Unless `NOW`
/// is given, the server waits for followers that lack records. The connection closes without an answer.
pub fn shutdown(host: &Serving, context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let is_now = shuts_down_now(arguments)?;
    context.session.closing = true;
    match is_now {
        true => host.end_with(NextRole::EndNow),
        false => {
            tracing::info!(cause = "SHUTDOWN", "the server ends");
            host.end_with(NextRole::End);
        }
    }
    Ok(())
}
