//! Commands that subscribe to events.

use crate::acl::needs;
use crate::client::login::Grant;
use crate::commands::command::{Command, Special, commands};
use crate::commands::options::is;
use crate::commands::{CommandError, Context, Done, gate, publish};
use crate::effects::Kind;
use crate::keyspace::tables::Slot;
use crate::pubsub::changes::{Changes, Wanted};
use crate::pubsub::feed::{Feed, Subscriptions};
use slotcask_resp::{Arguments, Replies};
use std::sync::atomic::Ordering;

/// The group `pubsub`.
pub static COMMANDS: &[Command] = commands! { PUBSUB:
    "subscribe" -2 EVENTS NONE add[Kind::Channel, "subscribe"], "Subscribes to channels",
        special: Special::Subscription, needs: Some(needs::CHANNELS);
    "psubscribe" -2 EVENTS NONE add[Kind::Pattern, "psubscribe"], "Subscribes to all channels that match patterns",
        special: Special::Subscription, needs: Some(needs::PATTERNS);
    "unsubscribe" -1 EVENTS NONE remove[Kind::Channel, "unsubscribe"], "Unsubscribes from channels",
        special: Special::Subscription;
    "punsubscribe" -1 EVENTS NONE remove[Kind::Pattern, "punsubscribe"], "Unsubscribes from patterns",
        special: Special::Subscription;
    "ssubscribe" -2 EVENTS NONE add[Kind::Shard, "ssubscribe"], "Subscribes to shard channels",
        special: Special::Subscription, needs: Some(needs::CHANNELS);
    "sunsubscribe" -1 EVENTS NONE remove[Kind::Shard, "sunsubscribe"], "Unsubscribes from shard channels",
        special: Special::Subscription;
    "publish" 3 SEND NONE publish::send[Kind::Channel], "Sends a message to the subscribers of a channel",
        needs: Some(needs::CHANNEL);
    "spublish" 3 SEND NONE publish::send[Kind::Shard], "Sends a message to the subscribers of a shard channel",
        needs: Some(needs::CHANNEL);
    "pubsub" -2 SLOW NONE publish::pubsub, "Lists active channels and counts their subscribers";
    "slotcask.watch" -2 EVENTS NONE watch, "Streams the events of a table from a given position",
        special: Special::Events, needs: Some(needs::WATCHED);
};

/// `SUBSCRIBE`, `PSUBSCRIBE` and `SSUBSCRIBE name ..`. `word` begins each confirmation.
fn add(context: &mut Context<'_>, arguments: Arguments<'_>, kind: Kind, word: &str) -> Done {
    let (server, client) = (context.server, context.client);
    let new = || Feed::Channels(Subscriptions::new(&server.clients.channels, client));
    let feed = context.session.feed.get_or_insert_with(new);
    let Feed::Channels(subscriptions) = feed else { return Err(watching()) };
    for name in arguments.from(1) {
        subscriptions.add(kind, name, server);
        confirm(context.replies, word, Some(name), subscriptions.count(kind));
    }
    Ok(())
}

/// `UNSUBSCRIBE`, `PUNSUBSCRIBE` and `SUNSUBSCRIBE [name ..]`.
fn remove(context: &mut Context<'_>, arguments: Arguments<'_>, kind: Kind, word: &str) -> Done {
    let given: Vec<&[u8]> = arguments.from(1).collect();
    let subscriptions = match &mut context.session.feed {
        Some(Feed::Channels(subscriptions)) => subscriptions,
        Some(Feed::Events(_)) => return Err(watching()),
        None if given.is_empty() => {
            confirm(context.replies, word, None, 0);
            return Ok(());
        }
        None => {
            given.iter().for_each(|name| confirm(context.replies, word, Some(name), 0));
            return Ok(());
        }
    };
    // Inside a transaction, the answer to EXEC has already begun, and a message would corrupt it.
    if !context.view.is_in_transaction() {
        subscriptions.write_messages(context.replies);
    }
    let all = if given.is_empty() { subscriptions.names(kind) } else { Vec::new() };
    if given.is_empty() && all.is_empty() {
        confirm(context.replies, word, None, subscriptions.count(kind));
    }
    for name in given.into_iter().chain(all.iter().map(Vec::as_slice)) {
        subscriptions.remove(kind, name);
        confirm(context.replies, word, Some(name), subscriptions.count(kind));
    }
    if subscriptions.is_empty() {
        context.session.feed = None;
    }
    Ok(())
}

fn confirm(replies: &mut Replies, word: &str, name: Option<&[u8]>, count: usize) {
    replies.push(3);
    replies.bulk(word.as_bytes());
    replies.bulk_or_null(name);
    replies.count(count as u64);
}

/// `SLOTCASK.WATCH table [PREFIX prefix] [FROM position | FROM oldest] [PREVIOUS]`.
pub fn watch(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if context.session.feed.is_some() {
        return Err(watching());
    }
    let name = String::from_utf8_lossy(arguments.get(1)).into_owned();
    let (mut wanted, mut words) = (Wanted::default(), arguments.from(2));
    while let Some(word) = words.next() {
        if is(word, "PREVIOUS") {
            wanted.previous = true;
        } else if is(word, "PREFIX") {
            wanted.prefix = words.next().ok_or(CommandError::Syntax)?;
        } else if is(word, "FROM") {
            let position = words.next().ok_or(CommandError::Syntax)?;
            wanted.from = Some(String::from_utf8_lossy(position).into_owned());
        } else {
            return Err(CommandError::Syntax);
        }
    }
    // The patterns of a user describe the keys of the databases, not the rows of a program's tables.
    let has_keys = context.server.keyspace.slot_named(&name).is_some_and(|it| it < Slot::PARTS);
    if !has_keys && !gate::reads_all_keys(context.client, arguments) {
        return Err(CommandError::text(
            "NOPERM a watch of a table that is not a database needs the permission to read all keys",
        ));
    }
    let changes = Changes::start(context.server, &name, &wanted);
    let changes = changes.map_err(|error| CommandError::Text(format!("ERR {error}")))?;
    context.client.grant(Grant::Watch, if has_keys { wanted.prefix } else { b"" });
    context.client.has_watched.store(true, Ordering::Relaxed);
    context.session.feed = Some(Feed::Events(changes));
    context.replies.ok();
    Ok(())
}

fn watching() -> CommandError {
    CommandError::text("ERR this connection watches or has subscribed already; use another one")
}
