//! Subcommands of `CLIENT` that change how connections are served.

use crate::commands::options::{integer, is, text};
use crate::commands::{CommandError, Context, Done, Session, refusal, refuse, subcommands};
use slotcask_resp::Arguments;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The answers that a client has turned off with `CLIENT REPLY`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Muted {
    /// The client gets all answers.
    #[default]
    Nothing,
    /// Suppresses the answers to this number of commands.
    Next(u8),
    /// No answers until `CLIENT REPLY ON`.
    All,
}

impl Session {
    /// Returns whether the client wants all answers.
    pub const fn wants_answers(&self) -> bool {
        matches!(self.muted, Muted::Nothing)
    }

    /// Applies the argument of `CLIENT REPLY`.
    pub(crate) fn set_reply_mode(&mut self, mode: &[u8]) -> Done {
        let muted = &mut self.muted;
        match mode {
            word if is(word, "ON") => *muted = Muted::Nothing,
            word if is(word, "OFF") => *muted = Muted::All,
            // Suppress the answers to this command and the next one.
            word if is(word, "SKIP") && *muted != Muted::All => *muted = Muted::Next(2),
            word if is(word, "SKIP") => {}
            _ => return Err(CommandError::Syntax),
        }
        Ok(())
    }

    /// Returns whether to suppress the answer to the command that has just run. Counts down `Muted::Next`.
    pub const fn is_muted(&mut self) -> bool {
        match self.muted {
            Muted::Nothing => false,
            Muted::All => true,
            Muted::Next(count) => {
                self.muted = if count > 1 { Muted::Next(count - 1) } else { Muted::Nothing };
                true
            }
        }
    }
}

/// `CLIENT REPLY ON | OFF | SKIP`.
pub fn reply(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    context.session.set_reply_mode(arguments.get(2))?;
    context.replies.ok();
    Ok(())
}

/// `CLIENT SETINFO LIB-NAME name` and `CLIENT SETINFO LIB-VER version`.
pub fn set_info(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (option, value) = (arguments.get(2), arguments.get(3));
    let names = ["lib-name", "lib-ver"];
    let Some(at) = names.iter().position(|name| is(option, name)) else {
        return refuse(&format!("Unrecognized option '{}'", text(option)));
    };
    if value.iter().any(|byte| !(b'!'..=b'~').contains(byte)) {
        return refuse(&format!(
            "{} cannot contain spaces, newlines or special characters.",
            names[at]
        ));
    }
    context.client.library.lock()[at] = text(value);
    context.replies.ok();
    Ok(())
}

/// `CLIENT NO-EVICT ON | OFF` and `CLIENT NO-TOUCH ON | OFF`.
pub fn switch(context: &mut Context<'_>, arguments: Arguments<'_>, mode: &AtomicBool) -> Done {
    let word = arguments.get(2);
    if !is(word, "ON") && !is(word, "OFF") {
        return Err(CommandError::Syntax);
    }
    mode.store(is(word, "ON"), Ordering::Relaxed);
    context.replies.ok();
    Ok(())
}

/// `CLIENT PAUSE milliseconds [WRITE | ALL]`.
pub fn pause(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let is_for_writes = match arguments.get(3) {
        _ if arguments.len() == 3 => false,
        word if arguments.len() == 4 && is(word, "ALL") => false,
        word if arguments.len() == 4 && is(word, "WRITE") => true,
        _ if arguments.len() == 4 => {
            return refuse("CLIENT PAUSE mode must be WRITE or ALL");
        }
        _ => return Err(subcommands::too_many("CLIENT", arguments)),
    };
    let wrong = |text: &str| refusal(format!("timeout is {text}"));
    let time = integer(arguments.get(2)).map_err(|_| wrong("not an integer or out of range"))?;
    let time = Duration::from_millis(u64::try_from(time).map_err(|_| wrong("negative"))?);
    let end = Instant::now().checked_add(time).ok_or_else(|| wrong("out of range"))?;
    // Begin the pause after the commit, so that later commands of the same transaction still run.
    context.view.effects().pauses.push(Some((end, is_for_writes)));
    context.replies.ok();
    Ok(())
}
