//! The Watch service.

use crate::call::Call;
use crate::grpc::{Requests, Responses};
use crate::subscription::Subscription;
use bytes::Bytes;
use slotcask_mvcc::wire::{WatchAction, WatchRequest, WatchResponse};
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tonic::Status;

/// Bytes of responses that are handed to the connection together.
const GROUP_LEN: usize = 64 << 10;
/// Overhead counted for each response in bytes, excluding its events.
const RESPONSE_REST: usize = 64;

pub async fn watch(
    call: Call,
    mut requests: Requests<WatchRequest>,
    responses: Responses<WatchResponse>,
) -> Result<(), Status> {
    let permit = call.permit().await?;
    let mut subscription = Subscription::new(&call, permit);
    let every = call.options.progress_interval;
    let mut notifications = interval_at(Instant::now() + every, every);
    notifications.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Watchers stay active after the client has closed its side of the stream.
    let mut has_requests = true;
    loop {
        tokio::select! {
            request = requests.next(), if has_requests => {
                let request = request?;
                has_requests = request.is_some();
                match request.and_then(|request| request.action) {
                    Some(WatchAction::Create(create)) => {
                        // This member may not know the latest permissions yet.
                        if subscription.check(&*call.state(false).await?, &create).is_err() {
                            subscription.check_login(&*call.state_of_users().await?)?;
                        }
                        subscription.create(&create);
                    }
                    Some(WatchAction::Cancel(cancel)) => subscription.cancel(cancel.watch_id),
                    Some(WatchAction::Progress(_)) => {
                        call.state(false).await?;
                        subscription.owes_progress = true;
                        subscription.round().await?;
                    }
                    None => {}
                }
            }
            () = subscription.rung() => subscription.round().await?,
            _ = notifications.tick() => {
                subscription.owes_notifications = true;
                subscription.round().await?;
            }
        }
        send(&call, &mut subscription, &responses).await?;
        subscription.report_progress();
        send(&call, &mut subscription, &responses).await?;
    }
}

/// Sends all responses that are ready.
async fn send(
    call: &Call,
    subscription: &mut Subscription,
    responses: &Responses<WatchResponse>,
) -> Result<(), Status> {
    let (mut group, mut len) = (Vec::new(), 0);
    while let Some(mut response) = subscription.next().await? {
        call.sign(&mut response.header);
        len += RESPONSE_REST + response.events.iter().map(Bytes::len).sum::<usize>();
        group.push(response);
        if len >= GROUP_LEN {
            responses.send(std::mem::take(&mut group)).await?;
            len = 0;
        }
    }
    if group.is_empty() { Ok(()) } else { responses.send(group).await }
}
