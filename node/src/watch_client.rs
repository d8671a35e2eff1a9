//! Watches a table of a running server, for `slotcask watch`.

use crate::errors::{Exit, Failure};
use crate::remote::{ANSWER_WITHIN, Remote, SecretArgs, unanswered};
use slotcask_net::Secret;
use slotcask_redis::WatchEvent;
use slotcask_resp::client::Reply;
use std::time::Duration;

const CONTINUE: &str =
    "see the log of the server; --from continues a watch after its last position";

/// Sends `command`, which starts a watch, and waits up to `within` for each answer.
/// The returned function waits up to `patience` for the next event.
///
/// # Errors
/// If the server cannot be reached, or refuses. The function fails if the connection ends.
pub fn start(
    address: &str,
    secret: &SecretArgs,
    command: &[&[u8]],
    within: Duration,
    patience: Duration,
) -> Result<impl FnMut() -> Result<Option<WatchEvent>, Failure>, Failure> {
    let login = Secret::find(secret.secret_file.as_deref())?;
    let mut server = Remote::open(address, &secret.tls, ANSWER_WITHIN)?;
    server.set_timeout(Some(within));
    let lost = |failure| Failure { exit: Exit::Io, ..failure };
    let frame = move |server: &mut Remote| server.frame(CONTINUE).map_err(lost);
    let refused = |text: &str| {
        let help = "see `slotcask watch --help`; a server that wants a secret takes it from --secret-file or SLOTCASK_SECRET, and a user from --user";
        Failure::usage(text.strip_prefix("ERR ").unwrap_or(text), help)
    };
    if let Some(text) = server.offer(secret.user.as_deref(), login.as_ref()).map_err(lost)? {
        return Err(refused(&text));
    }
    server.send(command)?;
    if let Reply::Error(text) = frame(&mut server)?.ok_or_else(|| unanswered(address, within))? {
        return Err(refused(&text));
    }
    server.set_timeout(Some(patience));
    let no_event = Failure::new(
        Exit::Io,
        format!("{address}: it sent an answer that is not an event"),
        CONTINUE,
    );
    Ok(move || {
        frame(&mut server)?.map(|frame| event(frame).ok_or_else(|| no_event.clone())).transpose()
    })
}

fn event(frame: Reply) -> Option<WatchEvent> {
    let Reply::Array(words) = frame else { return None };
    let word = |frame| match frame {
        Reply::Bulk(bytes) => Some(Some(bytes)),
        Reply::Null => Some(None),
        _ => None,
    };
    WatchEvent::of_words(words.into_iter().map(word).collect::<Option<_>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        secret: SecretArgs,
    }

    #[test]
    fn the_wait_for_a_silent_server_ends() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let (line, within) = (Line::parse_from(["watch"]), Duration::from_millis(10));
        let command = [&b"SLOTCASK.WATCH"[..], b"keys"];
        let failure = start(&address, &line.secret, &command, within, within).err().unwrap();
        assert!(failure.is_unanswered, "{failure:?}");
    }
}
