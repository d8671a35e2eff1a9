//! Calls to other members. Each connection carries one call or one stream of appends at a time, so a long transfer never
//! delays a heartbeat. Idle connections are reused.
//!
//! A name may lead to the wrong member for a while, for example when members have exchanged their IP addresses. So each
//! new connection first asks for the member's address, and is kept only if that is the one that was dialled.

use crate::cluster::wire::channel::{Channel, Secrets, in_time};
use crate::cluster::wire::message::{Answer, ClusterId, Hello, Message};
use parking_lot::Mutex;
use slotcask_format::field::Field;
use slotcask_format::mutants;
use slotcask_io::Env;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

/// Timeout for a message that the other member answers at once, including a new connection.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Interval of checks that a member is still there, while it works on a long request.
const ALIVE_EVERY: Duration = Duration::from_secs(2);

/// Maximum number of unused connections to one member.
const IDLE_MAX: usize = 8;

/// Maximum number of attempts to connect to one member at the same time.
const ATTEMPTS_MAX: usize = 4;

/// Minimum interval between log lines about an unreachable member when the reason changes.
const TOLD_EVERY: Duration = Duration::from_secs(10);

/// Reason why a call has no answer.
#[derive(Debug)]
pub(crate) enum Silence {
    /// The member did not get the message.
    Unreachable(io::Error),
    /// The member may have handled the message.
    Lost(io::Error),
}

impl From<Silence> for io::Error {
    fn from(silence: Silence) -> Self {
        let (Silence::Unreachable(error) | Silence::Lost(error)) = silence;
        error
    }
}

/// A new connection.
pub(super) struct Reached {
    pub channel: Channel,
    /// The address of the member that has answered, if it is not the one that was dialled.
    other: Option<String>,
}

pub(super) fn decode(answer: &[u8]) -> io::Result<Answer> {
    Answer::decode(answer).map_err(|reason| io::Error::other(reason.to_string()))
}

fn wrong_member(other: &str) -> io::Error {
    io::Error::other(format!(
        "this address leads to the member at {}: check the name, or wait for its DNS record",
        other.escape_debug()
    ))
}

/// The connections to other members.
#[derive(Debug)]
pub(crate) struct Peers {
    env: Env,
    pub secrets: Secrets,
    /// Id of this member's cluster, once it has one.
    pub cluster: OnceLock<ClusterId>,
    /// Local address for outgoing connections.
    pub source: Option<IpAddr>,
    idle: Mutex<HashMap<String, Vec<Channel>>>,
    /// Permits to connect to each member.
    attempts: Mutex<HashMap<String, Arc<Semaphore>>>,
    /// For each unreachable member, the reason and the time at which it was logged.
    silent: Mutex<HashMap<String, (String, Instant)>>,
}

impl Peers {
    pub(crate) fn new(env: &Env, secrets: Secrets, cluster: Option<ClusterId>) -> Self {
        let (env, cluster) = (env.clone(), cluster.map_or_else(OnceLock::new, OnceLock::from));
        let (idle, attempts, silent) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { env, secrets, cluster, source: None, idle, attempts, silent }
    }

    /// Sends a message, and returns the answer.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        address: &str,
        message: &Message,
    ) -> Result<Answer, Silence> {
        // A new member or another cluster may know the cluster by any name, such as that of a load balancer.
        let suits_all =
            matches!(message, Message::Hello(_) | Message::Join(_) | Message::Pass { .. });
        let reached = self.channel_to(address, suits_all).await;
        let Reached { mut channel, other } = reached.map_err(Silence::Unreachable)?;
        let answer = channel.ask(&message.encode()).await.map_err(Silence::Lost)?;
        if other.is_none() {
            self.keep(address, channel);
        }
        decode(&answer).map_err(Silence::Lost)
    }

    /// Returns an idle or a new connection. With `suits_all`, it may lead to a member with another address.
    pub(super) async fn channel_to(
        self: &Arc<Self>,
        address: &str,
        suits_all: bool,
    ) -> io::Result<Reached> {
        let reached = match self.take(address) {
            Some(channel) => Reached { channel, other: None },
            None => self.connect(address).await?,
        };
        match &reached.other {
            Some(other) if !suits_all => Err(wrong_member(other)),
            _ => Ok(reached),
        }
    }

    /// As [`Peers::ask`], with a timeout.
    pub(crate) async fn ask_within(
        self: &Arc<Self>,
        address: &str,
        message: &Message,
        within: Duration,
    ) -> io::Result<Answer> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "it does not answer");
        Ok(timeout(within, self.ask(address, message)).await.map_err(late)??)
    }

    /// As [`Peers::ask`], for a request that may take hours. Gives up when the member answers no other message either.
    pub(crate) async fn ask_patiently(
        self: &Arc<Self>,
        address: &str,
        message: &Message,
    ) -> io::Result<Answer> {
        let lost = async {
            let (hello, mut was_silent) = (Message::Hello(Hello::default()), false);
            loop {
                sleep(ALIVE_EVERY).await;
                match self.ask_within(address, &hello, ANSWER_TIME).await {
                    Err(error) if was_silent => break error,
                    asked => was_silent = asked.is_err(),
                }
            }
        };
        tokio::select! {
            answer = self.ask(address, message) => Ok(answer?),
            error = lost => Err(error),
        }
    }

    /// Closes the idle connections to an address, so that the next call resolves it again.
    pub(crate) fn forget(&self, address: &str) {
        self.idle.lock().remove(address);
    }

    /// Closes the idle connections to all addresses that `is_needed` rejects.
    pub(crate) fn retain(&self, is_needed: impl Fn(&String) -> bool) {
        self.idle.lock().retain(|address, _| is_needed(address));
    }

    /// Opens a connection, and asks the member there for its address.
    async fn reach(&self, address: &str) -> io::Result<Reached> {
        let mut channel =
            Channel::connect(&self.env, (address, self.source), &self.secrets).await?;
        let greeted = in_time(channel.ask(&Message::Hello(Hello::default()).encode())).await?;
        let Ok(Answer::Hello(hello)) = Answer::decode(&greeted) else {
            return Err(io::Error::other("it sent an unexpected answer"));
        };
        let is_other = hello.address != address && !mutants::active("connection_trusts_name");
        Ok(Reached { channel, other: is_other.then_some(hello.address) })
    }

    /// Connects to a member. If the caller times out, as heartbeats do quickly, the attempt continues and later calls
    /// use the connection.
    async fn connect(self: &Arc<Self>, address: &str) -> io::Result<Reached> {
        let attempts = {
            let mut attempts = self.attempts.lock();
            let new = || Arc::new(Semaphore::new(ATTEMPTS_MAX));
            Arc::clone(attempts.entry(address.to_owned()).or_insert_with(new))
        };
        let permit = attempts.acquire_owned().await.map_err(io::Error::other)?;
        if let Some(channel) = self.take(address) {
            return Ok(Reached { channel, other: None });
        }
        let (peers, address) = (Arc::clone(self), address.to_owned());
        let (caller, connected) = oneshot::channel();
        tokio::spawn(async move {
            let connected = peers.reach(&address).await;
            let wrong =
                connected.as_ref().ok().and_then(|it| it.other.as_deref()).map(wrong_member);
            peers.note(&address, connected.as_ref().err().or(wrong.as_ref()));
            if let Err(Ok(Reached { channel, other: None })) = caller.send(connected) {
                peers.keep(&address, channel);
            }
            drop(permit);
        });
        connected.await.map_err(io::Error::other)?
    }

    /// Logs whether a member can be reached, when that changes.
    fn note(&self, address: &str, error: Option<&io::Error>) {
        let mut silent = self.silent.lock();
        let Some(error) = error else {
            if silent.remove(address).is_some() {
                tracing::info!(address, "a member can be reached again");
            }
            return;
        };
        let reason = error.to_string();
        let is_known = silent
            .get(address)
            .is_some_and(|(known, at)| *known == reason || at.elapsed() < TOLD_EVERY);
        // Until the cluster is founded, the founding code logs the missing members instead.
        if !is_known && self.cluster.get().is_some() {
            tracing::warn!(address, reason, "a member cannot be reached");
            silent.insert(address.to_owned(), (reason, Instant::now()));
        }
    }

    fn take(&self, address: &str) -> Option<Channel> {
        let mut idle = self.idle.lock();
        let channels = idle.get_mut(address)?;
        while let Some(channel) = channels.pop() {
            if channel.is_idle() {
                return Some(channel);
            }
        }
        None
    }

    pub(super) fn keep(&self, address: &str, channel: Channel) {
        let mut idle = self.idle.lock();
        let channels = idle.entry(address.to_owned()).or_default();
        if channels.len() < IDLE_MAX {
            channels.push(channel);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::OsOptions;
    use slotcask_replication::secret::Secret;
    use tokio::net::{TcpListener, TcpStream};

    /// Accepts a connection as the member at `address`.
    async fn introduce(env: &Env, stream: TcpStream, secrets: &Secrets, address: &str) -> Channel {
        let mut channel = Channel::accept(env, stream, secrets).await.unwrap();
        channel.incoming.receive().await.unwrap();
        let hello = Hello { address: address.to_owned(), ..Hello::default() };
        channel.outgoing.send(&Answer::Hello(hello).encode()).await.unwrap();
        channel
    }

    /// Without this, heartbeats with their short timeout could never reach a distant member.
    #[tokio::test]
    async fn a_connection_is_completed_after_its_caller_gave_up() {
        let env = Env::system(OsOptions::default());
        let secrets = vec![Secret::new(b"the secret of this test").unwrap()];
        let peers = Arc::new(Peers::new(&env, secrets.clone(), None));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let stream = tokio::select! {
            _ = peers.connect(&address) => panic!("the other member has not answered yet"),
            accepted = listener.accept() => accepted.unwrap().0,
        };
        let _other = introduce(&env, stream, &secrets, &address).await;
        let kept = async {
            while peers.take(&address).is_none() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), kept).await.expect("a connection");
    }
}
