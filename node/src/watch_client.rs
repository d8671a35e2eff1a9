//! Watches a table of a running server, for `slotcask watch`.

use crate::errors::{Exit, Failure};
use crate::remote::{ANSWER_WITHIN, Remote, SecretArgs};
use redis_protocol::resp2::types::OwnedFrame;
use slotcask_redis::WatchEvent;
use std::time::Duration;

const CONTINUE: &str =
    "see the log of the server; --from continues a watch after its last position";

/// Sends `command`, which starts a watch. The returned function waits up to `patience` for the next event.
///
/// # Errors
/// If the server cannot be reached, or refuses. The function fails if the connection ends.
pub fn start(
    address: &str,
    secret: &SecretArgs,
    command: &[&[u8]],
    patience: Duration,
) -> Result<impl FnMut() -> Result<Option<WatchEvent>, Failure>, Failure> {
    let login = secret.login()?;
    let mut server = Remote::open(address, &secret.tls, ANSWER_WITHIN)?;
    // A paused server answers late.
    server.set_timeout(None);
    let frame =
        |server: &mut Remote| server.frame(CONTINUE).map_err(|it| Failure { exit: Exit::Io, ..it });
    let auth: Option<Vec<&[u8]>> = login.as_ref().map(|it| it.iter().map(Vec::as_slice).collect());
    for command in auth.iter().map(|auth| &auth[..]).chain([command]) {
        server.send(command)?;
        if let Some(OwnedFrame::Error(text)) = frame(&mut server)? {
            let help = "see `slotcask watch --help`; a server that wants a secret takes it from --secret-file or SLOTCASK_SECRET, and a user from --user";
            return Err(Failure::usage(text.strip_prefix("ERR ").unwrap_or(&text), help));
        }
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

fn event(frame: OwnedFrame) -> Option<WatchEvent> {
    let OwnedFrame::Array(words) = frame else { return None };
    let word = |frame| match frame {
        OwnedFrame::BulkString(bytes) => Some(Some(bytes)),
        OwnedFrame::Null => Some(None),
        _ => None,
    };
    WatchEvent::of_words(words.into_iter().map(word).collect::<Option<_>>()?)
}
