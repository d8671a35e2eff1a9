//! The key exchange at the start of a connection.

use crate::channel::{Channel, FROM_FOLLOWER};
use crate::end::{SessionEnd, out_of_turn};
use crate::secret::Secret;
use crate::wire::{ErrorCode, ErrorFrame, Frame, FrameKind};
use slotcask_io::Entropy;
use std::sync::Arc;
use std::time::Duration;

const WRONG_SECRET: &str = "leader and follower have different shared secrets, or speak different versions: give both the same";

/// Runs the leader's side of the key exchange. The follower must send first, and must know the secret.
pub(crate) fn accept(
    channel: &mut Channel,
    secret: &Secret,
    entropy: &Arc<dyn Entropy>,
    within: Duration,
) -> Result<(), SessionEnd> {
    let refused = |code, text| SessionEnd::Refused(ErrorFrame::new(code, text));
    let message = match channel.receive(FROM_FOLLOWER, within)? {
        Frame::Handshake(message) => message,
        Frame::SyncRequest(_) => {
            let text = "the leader asks for a shared secret: give the follower the same one";
            return Err(refused(ErrorCode::SecretRequired, text));
        }
        frame => return Err(out_of_turn(frame.kind())),
    };
    let exchanges = secret.accepted().map(|secret| secret.exchange(entropy, false));
    let mut exchanges = exchanges.collect::<Result<Vec<_>, _>>().map_err(failed)?.into_iter();
    let exchange = exchanges.find_map(|mut it| it.read(&message).is_ok().then_some(it));
    let mut exchange = exchange.ok_or_else(|| refused(ErrorCode::WrongSecret, WRONG_SECRET))?;
    channel.send(&Frame::Handshake(exchange.write().map_err(failed)?))?;
    channel.seal(exchange.finish().map_err(failed)?);
    Ok(())
}

/// Runs the follower's side of the key exchange.
pub(crate) fn offer(
    channel: &mut Channel,
    secret: &Secret,
    entropy: &Arc<dyn Entropy>,
    within: Duration,
) -> Result<(), SessionEnd> {
    let mut exchange = secret.exchange(entropy, true).map_err(failed)?;
    channel.send(&Frame::Handshake(exchange.write().map_err(failed)?))?;
    match channel.receive(FrameKind::Error.payload_len_max(), within)? {
        Frame::Handshake(message) => {
            let wrong = |_| ErrorFrame::new(ErrorCode::WrongSecret, WRONG_SECRET);
            exchange.read(&message).map_err(|error| SessionEnd::Refused(unproven(wrong(error))))?;
            channel.seal(exchange.finish().map_err(failed)?);
            Ok(())
        }
        Frame::Error(error) => Err(SessionEnd::Told(unproven(error))),
        frame => Err(out_of_turn(frame.kind())),
    }
}

/// Before the key exchange, anyone on the network can forge an error. Such an error may delay a follower, but must
/// never stop it, so it is marked as retryable.
fn unproven(error: ErrorFrame) -> ErrorFrame {
    ErrorFrame { retry: true, ..error }
}

fn failed(error: snow::Error) -> SessionEnd {
    SessionEnd::Protocol(format!("the key exchange failed: {error}"))
}
