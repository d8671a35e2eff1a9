//! Receipts: a blocking pop of a cluster keeps its elements until its answer has reached the client's socket.
//!
//! The leader writes a receipt in the entry of the pop. The client's member then sends a [`Verdict`] on it. Until then the
//! member renews the receipt, beside the log. The leader returns the elements of a receipt that no member has renewed for
//! [`RETURN_AFTER`]. A member sends an answer only within [`LEASE`] of an unbroken chain of renewals, which is shorter.
//!
//! So an element is delivered twice only if a member falls silent between the answer and its confirmation.
//!
//! | file | job |
//! | --- | --- |
//! | `keyspace::receipt` | a receipt as a row |
//! | `member` | the receipts of a member's clients: leases and verdicts |
//! | `unsent` | the receipts of one connection's answers |
//! | `leader` | the age of all receipts, and their expiry |

pub mod leader;
pub mod member;
pub mod unsent;

pub use crate::keyspace::receipt::Id;

use crate::backend::format::{Answer, Head, Kind};
use crate::server::Server;
use crate::waiters::Waiters;
use slotcask_raft::Cluster;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The leader returns the elements of a receipt after this time without a renewal.
const RETURN_AFTER: Duration = Duration::from_secs(10);

/// A member may send an answer for this time after it has sent the attempt or a renewal.
const LEASE: Duration = Duration::from_secs(7);

/// Interval of renewals, of searches for expired receipts, and of retries.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Maximum number of verdicts in a request.
const VERDICTS_MAX: usize = 4096;

/// The end of a receipt. Repeating it has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The answer was sent: delete the receipt.
    Confirm,
    /// The answer will never be sent: return the elements.
    Return,
    /// As `Return`, if the leader that runs this finds the receipt expired. The sender may have been deposed.
    Expire,
}

/// Runs the first verdicts on the leader. Returns their number, and whether all of them have succeeded; `None` without an
/// answer.
async fn send(
    (cluster, waiters): (&Cluster, &Waiters),
    verdicts: &[(Id, Verdict)],
) -> Option<(usize, bool)> {
    let request = Head { kind: Kind::Verdicts(verdicts.to_vec()), ..Head::default() }.encode();
    let answer = Answer::decode(&cluster.run(request).await.ok()?).ok()?;
    waiters.tell(cluster, answer.messages);
    Some((answer.done.min(verdicts.len()), answer.replies.is_empty()))
}

/// Does a member's work for receipts. Never ends.
pub async fn run(server: Weak<Server>, cluster: Arc<Cluster>, waiters: Arc<Waiters>) {
    let link = (&*cluster, &*waiters);
    tokio::join!(member::send_verdicts(link), member::renew(link), leader::expire(server, link));
}
