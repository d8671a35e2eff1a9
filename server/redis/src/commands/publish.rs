//! Commands that publish messages, and `PUBSUB`.

use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context, Done, Pattern};
use crate::effects::Kind;
use slotcask_resp::Arguments;

/// `PUBLISH` and `SPUBLISH channel message`.
pub fn send(context: &mut Context<'_>, arguments: Arguments<'_>, kind: Kind) -> Done {
    let (channel, text) = (arguments.get(1), arguments.get(2));
    if !context.view.is_in_transaction() {
        context.replies.count(context.server.publish(kind, channel, text));
        return Ok(());
    }
    context.replies.count(context.server.clients.channels.audience(kind, channel));
    context.view.effects().publish(Some(kind), channel, text)
}

/// Subcommands of `PUBSUB`.
pub const PUBSUB: &[Subcommand] = subcommands! {
    "CHANNELS" -2 "CHANNELS [<pattern>]", "Lists the channels that have subscribers, optionally filtered by a pattern.";
    "NUMPAT" 2 "NUMPAT", "Number of patterns that have subscribers.";
    "NUMSUB" -2 "NUMSUB [<channel> ...]", "Number of subscribers of each channel, excluding pattern subscribers.";
    "SHARDCHANNELS" -2 "SHARDCHANNELS [<pattern>]", "Shard channels that have subscribers.";
    "SHARDNUMSUB" -2 "SHARDNUMSUB [<shardchannel> ...]", "Number of subscribers of each shard channel.";
};

/// `PUBSUB` and one of its subcommands.
pub fn pubsub(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(word) = subcommands::find(context.replies, "PUBSUB", PUBSUB, arguments)? else {
        return Ok(());
    };
    let (channels, replies) = (&context.server.clients.channels, &mut *context.replies);
    let kind = if word.starts_with("SHARD") { Kind::Shard } else { Kind::Channel };
    match word {
        "NUMPAT" => replies.count(channels.len(Kind::Pattern) as u64),
        "CHANNELS" | "SHARDCHANNELS" => {
            if arguments.len() > 3 {
                let (command, name) = ("PUBSUB".to_owned(), word.to_owned());
                return Err(CommandError::Subcommand { command, name });
            }
            let pattern = arguments.from(2).next().map(Pattern::new);
            let names = channels.list(kind, pattern.as_ref());
            replies.bulks(names.iter());
        }
        _ => {
            replies.array(2 * arguments.from(2).len());
            for name in arguments.from(2) {
                replies.bulk(name);
                replies.count(channels.count(kind, name) as u64);
            }
        }
    }
    Ok(())
}
