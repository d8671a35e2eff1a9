//! Hashes and verifies passwords on blocking threads, behind a bounded queue.
//!
//! Each client address has a few turns. A failed login keeps its turn for a fixed time, even if its client leaves, so
//! neither parallel nor cancelled calls guess faster. That time also hides whether the user exists.

use crate::auth::{AuthOptions, random};
use crate::service::{status, stopped};
use bytes::Bytes;
use parking_lot::Mutex;
use slotcask_mvcc::Error;
use slotcask_mvcc::auth::{AuthError, cost_of};
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

/// Maximum number of passwords that wait or are hashed, and of those from one address.
const QUEUE_MAX: usize = 1024;
const CLIENT_QUEUE_MAX: usize = 256;
/// Number of passwords from one address that are hashed or have just failed.
const TURNS: usize = 4;
/// Maximum wait in the queue.
const QUEUED_WITHIN: Duration = Duration::from_secs(20);
/// Minimum time of a failed login.
const FAILURE_TAKES: Duration = Duration::from_millis(500);
/// The lowest cost that bcrypt has.
const COST_MIN: u32 = 4;

#[derive(Debug)]
pub(crate) struct Passwords {
    cost: u32,
    queue: Arc<Semaphore>,
    threads: Arc<Semaphore>,
    /// The turns of each address that has a password in the queue.
    clients: Mutex<HashMap<Option<IpAddr>, Weak<Semaphore>>>,
}

/// A place in the queue, a turn of the client, and a thread.
struct Admitted {
    places: [OwnedSemaphorePermit; 2],
    thread: OwnedSemaphorePermit,
}

fn too_many() -> Status {
    Status::resource_exhausted("etcdserver: too many requests")
}

/// The address that a client's logins count for. One machine may own a whole /64 of IPv6.
fn origin(client: SocketAddr) -> IpAddr {
    match client.ip().to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    }
}

/// Returns the costs of the hashes that fill the time of a failed login up to `cost`, after a hash of the cost `spent`.
/// Each step of the cost doubles the time.
fn padding(spent: Option<u32>, cost: u32) -> Range<u32> {
    spent.map_or(cost..cost + 1, |spent| spent..cost)
}

impl Passwords {
    pub fn new(cost: u32) -> Self {
        // Half of the cores remain for other requests.
        let threads = std::thread::available_parallelism().map_or(1, |it| it.get().div_ceil(2));
        Self {
            cost: cost.clamp(COST_MIN, AuthOptions::COST_MAX),
            queue: Arc::new(Semaphore::new(QUEUE_MAX)),
            threads: Arc::new(Semaphore::new(threads)),
            clients: Mutex::default(),
        }
    }

    fn turns(&self, client: Option<SocketAddr>) -> Arc<Semaphore> {
        let mut clients = self.clients.lock();
        if clients.len() >= 2 * QUEUE_MAX {
            clients.retain(|_, turns| turns.strong_count() > 0);
        }
        let known = clients.entry(client.map(origin)).or_default();
        known.upgrade().unwrap_or_else(|| {
            let turns = Arc::new(Semaphore::new(TURNS));
            *known = Arc::downgrade(&turns);
            turns
        })
    }

    async fn admit(&self, client: Option<SocketAddr>) -> Result<Admitted, Status> {
        let place = Arc::clone(&self.queue).try_acquire_owned().map_err(|_| too_many())?;
        let turns = self.turns(client);
        if Arc::strong_count(&turns) > CLIENT_QUEUE_MAX {
            return Err(too_many());
        }
        let wait = async {
            let turn = turns.acquire_owned().await.ok()?;
            let thread = Arc::clone(&self.threads).acquire_owned().await.ok()?;
            Some(Admitted { places: [place, turn], thread })
        };
        timeout(QUEUED_WITHIN, wait).await.ok().flatten().ok_or_else(too_many)
    }

    /// Refuses a new password of which bcrypt would ignore a part.
    pub fn check_len(password: &str) -> Result<(), Status> {
        let fits = password.len() <= AuthOptions::PASSWORD_LEN_MAX;
        if fits { Ok(()) } else { Err(status(Error::Auth(AuthError::PasswordTooLong))) }
    }

    /// Returns the hash of a new password, in the form that etcd writes.
    pub async fn hash(
        &self,
        client: Option<SocketAddr>,
        password: String,
    ) -> Result<Bytes, Status> {
        Self::check_len(&password)?;
        let (admitted, cost) = (self.admit(client).await?, self.cost);
        let hashed = spawn_blocking(move || {
            let _admitted = admitted;
            bcrypt::hash_with_salt(password, cost, random()).ok()
        });
        let hash = hashed.await.ok().flatten().ok_or_else(stopped)?;
        Ok(hash.format_for_version(bcrypt::Version::TwoA).into())
    }

    /// Returns whether `password` has this hash. A failure takes as long as the `highest` stored cost or the server's
    /// own, also without a valid hash. Calls `on_failure` even if the future is dropped after the hashing has begun.
    pub async fn verify(
        &self,
        client: Option<SocketAddr>,
        (password, hash): (String, Bytes),
        highest: u32,
        on_failure: impl FnOnce() + Send + 'static,
    ) -> Result<bool, Status> {
        // bcrypt ignores the rest, which would only take memory in the queue.
        let used = password.bytes().take(AuthOptions::PASSWORD_LEN_MAX).collect::<Vec<_>>();
        drop(password);
        let Admitted { places, thread } = self.admit(client).await?;
        let cost = highest.clamp(self.cost, AuthOptions::COST_MAX);
        let verified = tokio::spawn(async move {
            let (_places, began) = (places, Instant::now());
            let compare = move || {
                let _thread = thread;
                let spent = match bcrypt::verify(&used, str::from_utf8(&hash).unwrap_or_default()) {
                    Ok(true) => return true,
                    Ok(false) => cost_of(&hash),
                    Err(_) => None,
                };
                for cost in padding(spent, cost) {
                    drop(std::hint::black_box(bcrypt::hash_with_salt(&used, cost, [0; 16])));
                }
                false
            };
            let is_right = spawn_blocking(compare).await.unwrap_or(false);
            if !is_right {
                on_failure();
                sleep_until(began + FAILURE_TAKES).await;
            }
            is_right
        });
        verified.await.map_err(|_| stopped())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    #[test]
    fn all_failed_logins_take_the_same_number_of_rounds() {
        for spent in (COST_MIN..=12).map(Some).chain([None]) {
            let costs = spent.into_iter().chain(padding(spent, 12));
            assert_eq!(costs.map(|cost| 1 << cost).sum::<u32>(), 1 << 12);
        }
    }

    #[tokio::test]
    async fn one_address_fills_only_its_share_of_the_queue() {
        let (passwords, mut waiting) = (Passwords::new(COST_MIN), Vec::new());
        let _threads = passwords.threads.forget_permits(usize::MAX);
        let mut enter = |host: u8| {
            let client = SocketAddr::from(([127, 0, 0, host], 1));
            let mut admit = Box::pin(tokio::task::unconstrained(passwords.admit(Some(client))));
            let polled = Pin::as_mut(&mut admit).poll(&mut Context::from_waker(Waker::noop()));
            waiting.push(admit);
            matches!(polled, Poll::Pending)
        };
        let admitted = [1, 2, 3, 4, 5].map(|host| (0..300).filter(|_| enter(host)).count());
        assert_eq!(admitted, [256, 256, 256, 256, 0]);
        drop(waiting);
        assert_eq!(passwords.queue.available_permits(), QUEUE_MAX);
    }
}
