//! Calls to other members. Each connection carries one call at a time, so a long transfer never delays a heartbeat.
//! Idle connections are reused.

use crate::cluster::channel::{Channel, Secrets};
use crate::cluster::message::{Answer, ClusterId, Message};
use crate::consensus::{Call, Transport};
use bytes::Bytes;
use parking_lot::Mutex;
use slotcask_io::Env;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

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
        let mut channel = match self.take(address) {
            Some(channel) => channel,
            None => self.connect(address).await.map_err(Silence::Unreachable)?,
        };
        let called = async {
            channel.send(&message.encode()).await?;
            channel.receive().await
        };
        let answer = called.await.map_err(Silence::Lost)?;
        self.keep(address, channel);
        Answer::decode(&answer)
            .map_err(|reason| Silence::Lost(io::Error::other(reason.to_string())))
    }

    /// Connects to a member. If the caller times out, as heartbeats do quickly, the attempt continues and later calls
    /// use the connection.
    async fn connect(self: &Arc<Self>, address: &str) -> io::Result<Channel> {
        let attempts = {
            let mut attempts = self.attempts.lock();
            let new = || Arc::new(Semaphore::new(ATTEMPTS_MAX));
            Arc::clone(attempts.entry(address.to_owned()).or_insert_with(new))
        };
        let permit = attempts.acquire_owned().await.map_err(io::Error::other)?;
        if let Some(channel) = self.take(address) {
            return Ok(channel);
        }
        let (peers, address) = (Arc::clone(self), address.to_owned());
        let (caller, connected) = oneshot::channel();
        tokio::spawn(async move {
            let connected =
                Channel::connect(&peers.env, (&address, peers.source), &peers.secrets).await;
            peers.note(&address, connected.as_ref().err());
            if let Err(Ok(channel)) = caller.send(connected) {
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

    fn keep(&self, address: &str, channel: Channel) {
        let mut idle = self.idle.lock();
        let channels = idle.entry(address.to_owned()).or_default();
        if channels.len() < IDLE_MAX {
            channels.push(channel);
        }
    }
}

/// The Raft transport over the peer connections.
pub(crate) struct Wires(pub Arc<Peers>);

impl Transport for Wires {
    fn call(&self, target: u64, address: &str, request: Bytes) -> Call {
        let (peers, address) = (Arc::clone(&self.0), address.to_owned());
        Box::pin(async move {
            let Some(cluster) = peers.cluster.get().copied() else {
                return Err(io::Error::other("this member belongs to no cluster yet"));
            };
            let message = Message::Raft { cluster, target, request };
            match peers.ask(&address, &message).await? {
                Answer::Raft(answer) => Ok(answer),
                Answer::Refused(why) => Err(io::Error::other(why)),
                _ => Err(io::Error::other("the answer does not match the request")),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::OsOptions;
    use slotcask_replication::secret::Secret;
    use tokio::net::TcpListener;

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
        let _other = Channel::accept(&env, stream, &secrets).await.unwrap();
        let kept = async {
            while peers.take(&address).is_none() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), kept).await.expect("a connection");
    }
}
