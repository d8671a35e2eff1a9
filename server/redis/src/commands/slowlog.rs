//! `SLOWLOG`.

use crate::commands::options::integer;
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context};
use slotcask_resp::Arguments;

/// Subcommands of `SLOWLOG`.
pub const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "GET" -2 "GET [<count>]", "The last slow commands, 10 by default, -1 for all: number, time, microseconds, arguments, client, its name.";
    "LEN" 2 "LEN", "Number of slow commands.";
    "RESET" 2 "RESET", "Clears the log of slow commands.";
};

/// Number of entries that `GET` returns by default.
const SHOWN: usize = 10;

/// `SLOWLOG GET [count] | LEN | RESET | HELP`.
pub fn slowlog(context: &mut Context<'_>, arguments: Arguments<'_>) -> Result<(), CommandError> {
    let word = subcommands::find(context.replies, "SLOWLOG", SUBCOMMANDS, arguments)?;
    let (slow_log, replies) = (&context.server.clients.slow_log, &mut *context.replies);
    match word {
        Some("LEN") => replies.count(slow_log.len() as u64),
        Some("RESET") => {
            slow_log.clear();
            replies.ok();
        }
        Some(_) => {
            let max = match arguments.len() {
                2 => SHOWN,
                3 => match integer(arguments.get(2)) {
                    Ok(-1) => usize::MAX,
                    Ok(count) if count >= 0 => count as usize,
                    _ => {
                        let text = "ERR count should be greater than or equal to -1";
                        return Err(CommandError::text(text));
                    }
                },
                _ => return Err(subcommands::too_many("SLOWLOG", arguments)),
            };
            slow_log.read(|entries| {
                replies.array(entries.len().min(max));
                for (number, entry) in entries.iter().take(max) {
                    replies.array(6);
                    replies.count(*number);
                    replies.count(entry.at_s);
                    replies.count(entry.took.as_micros() as u64);
                    replies.bulks(entry.words.iter());
                    replies.bulk(entry.address.to_string().as_bytes());
                    replies.bulk(entry.name.as_bytes());
                }
            });
        }
        None => {}
    }
    Ok(())
}
