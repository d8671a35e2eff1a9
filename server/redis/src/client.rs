//! State of a connection that is shared with other tasks, and its timeouts.

pub mod login;
pub mod pushes;

use crate::client::login::Login;
use crate::client::pushes::Pushes;
use crate::settings::Patience;
use parking_lot::Mutex;
use slotcask_net::Address;
use slotcask_resp::KEPT;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

/// Number of bits of `Client::phase` for the phase.
const PHASE_BITS: u32 = 3;

/// State of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Phase {
    /// The connection waits for a command.
    Idle = 0,
    /// The connection has received a part of a command.
    Receiving = 1,
    /// The connection runs commands, or waits until writes are durable.
    Working = 2,
    /// The connection is sending answers.
    Sending = 3,
    /// The connection waits for followers, a thread or a cluster's leader.
    Blocked = 4,
    /// The connection was idle when the server stopped. Its task never runs again, and the process exit closes it.
    Parked = 5,
}

/// Reason why the server closes a connection. A higher reason replaces a lower one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Ended {
    /// The connection stays open.
    Not = 0,
    /// The client sent no command in time.
    Idle = 1,
    /// A command was not complete in time.
    Request = 2,
    /// The client did not give the secret in time.
    Secret = 3,
    /// The server stops or changes its role.
    Drain = 4,
    /// The client's user is gone, or has lost the permission for what the client receives.
    Revoked = 5,
    /// The client did not read its answers in time, or the shutdown grace period is over.
    Answer = 6,
}

impl Ended {
    /// Error for the client.
    pub fn reason(self, patience: &Patience) -> Option<String> {
        let Patience { request, idle, .. } = patience;
        Some(match self {
            Self::Not | Self::Drain | Self::Revoked | Self::Answer => return None,
            Self::Idle => format!("ERR no command came for {idle:?} (--idle-timeout)"),
            Self::Request => {
                format!("ERR the command was not complete after {request:?} (--request-timeout)")
            }
            Self::Secret => format!("ERR no secret came within {request:?} (--request-timeout)"),
        })
    }
}

/// Sizes of a connection's buffers in bytes, updated whenever the connection waits.
#[derive(Debug, Default)]
pub struct Memory {
    /// Received commands that have not run.
    pub input: AtomicUsize,
    /// Capacity for commands.
    pub room: AtomicUsize,
    /// Answers that the client has not read.
    pub output: AtomicUsize,
    /// Published messages that are not yet encoded as answers. Unlike the other fields, this one is always up to date.
    pub messages: AtomicUsize,
}

/// Shared state of a connection. Stays the same when the server changes its role.
#[derive(Debug)]
pub struct Client {
    /// Id, never reused.
    pub id: u64,
    /// Address of the client.
    pub address: Address,
    /// Address of the server to which it connected.
    pub local_address: Option<Address>,
    /// The connection is encrypted.
    pub has_tls: bool,
    /// Time of the connection, in milliseconds since the server started.
    pub since_ms: u64,
    /// The phase in the lowest bits. The other bits hold the phase's start time in milliseconds since the server
    /// started.
    phase: AtomicU64,
    ended: AtomicU8,
    /// Wakes the task of the connection.
    waker: Mutex<Option<Waker>>,
    /// The client has logged in, or needs no password.
    pub trusted: AtomicBool,
    /// The client's user may do everything, so the gate need not look at its rules.
    pub is_unlimited: AtomicBool,
    /// The id of the client's last user.
    pub user_id: AtomicU64,
    pub(crate) login: Mutex<Login>,
    /// Start of the authentication timeout: the time of connecting, or of the last `RESET`.
    pub secret_due_ms: AtomicU64,
    /// The client uses version 3 of the protocol.
    pub resp3: AtomicBool,
    /// The selected database.
    pub db: AtomicU8,
    /// Number of subscribed channels.
    pub channels: AtomicUsize,
    /// Number of subscribed patterns.
    pub patterns: AtomicUsize,
    /// Number of subscribed shard channels.
    pub shard_channels: AtomicUsize,
    /// `CLIENT NO-EVICT`: the client is not disconnected when other connections wait for the memory of its answers.
    pub is_never_evicted: AtomicBool,
    /// `CLIENT NO-TOUCH`: the client's reads should not keep values in memory.
    pub touches_nothing: AtomicBool,
    /// A blocking command of the client has found nothing, and has its place among the waiters.
    pub is_waiting: AtomicBool,
    /// The client has started `SLOTCASK.WATCH`.
    pub has_watched: AtomicBool,
    /// The client has sent `MONITOR`.
    pub is_monitor: AtomicBool,
    /// Number of the client's last command, for [`last_command`](crate::commands::last_command).
    pub command: AtomicUsize,
    /// Name and version of the client's library.
    pub library: Mutex<[String; 2]>,
    /// Invalidations of `CLIENT TRACKING`.
    pub pushes: Pushes,
    /// Sizes of the buffers.
    pub memory: Memory,
    /// Name that the client has set.
    pub name: Mutex<String>,
}

impl Client {
    /// Creates the state of a new connection. `address` is the client's address, `local_address` the server's. A
    /// `trusted` client may do everything.
    pub fn new(
        id: u64,
        (address, local_address): (Address, Option<Address>),
        has_tls: bool,
        since_ms: u64,
        trusted: bool,
    ) -> Self {
        // A connection in its handshake must not be parked.
        let phase = if has_tls { Phase::Receiving } else { Phase::Idle };
        Self {
            id,
            address,
            local_address,
            has_tls,
            since_ms,
            phase: AtomicU64::new(since_ms << PHASE_BITS | phase as u64),
            ended: AtomicU8::new(0),
            waker: Mutex::default(),
            trusted: AtomicBool::new(trusted),
            is_unlimited: AtomicBool::new(trusted),
            user_id: AtomicU64::new(0),
            login: Mutex::default(),
            secret_due_ms: AtomicU64::new(since_ms),
            resp3: AtomicBool::new(false),
            db: AtomicU8::new(0),
            channels: AtomicUsize::new(0),
            patterns: AtomicUsize::new(0),
            shard_channels: AtomicUsize::new(0),
            is_never_evicted: AtomicBool::new(false),
            touches_nothing: AtomicBool::new(false),
            is_waiting: AtomicBool::new(false),
            has_watched: AtomicBool::new(false),
            is_monitor: AtomicBool::new(false),
            command: AtomicUsize::new(0),
            library: Mutex::default(),
            pushes: Pushes::default(),
            memory: Memory::default(),
            name: Mutex::default(),
        }
    }

    /// Returns why the server closes the connection.
    pub fn ended(&self) -> Ended {
        match self.ended.load(Ordering::Acquire) {
            0 => Ended::Not,
            1 => Ended::Idle,
            2 => Ended::Request,
            3 => Ended::Secret,
            4 => Ended::Drain,
            5 => Ended::Revoked,
            _ => Ended::Answer,
        }
    }

    /// Asks the task of the connection to close it.
    pub fn end(&self, reason: Ended) {
        if self.ended.fetch_max(reason as u8, Ordering::AcqRel) < reason as u8 {
            self.wake();
        }
    }

    /// Wakes the task of the connection.
    pub fn wake(&self) {
        if let Some(waker) = &*self.waker.lock() {
            waker.wake_by_ref();
        }
    }

    /// Keeps the connection open after a change of role.
    pub fn resume(&self) {
        let (drain, not) = (Ended::Drain as u8, Ended::Not as u8);
        // Only `Drain` is cleared; any other reason to close stays in effect.
        let _ = self.ended.compare_exchange(drain, not, Ordering::AcqRel, Ordering::Acquire);
    }

    /// Registers the current task's waker, so that other tasks can wake the connection.
    pub async fn register_waker(&self) {
        poll_fn(|context| {
            *self.waker.lock() = Some(context.waker().clone());
            Poll::Ready(())
        })
        .await;
    }

    /// Returns whether the client has subscriptions.
    pub fn is_subscriber(&self) -> bool {
        let counts = [&self.channels, &self.patterns, &self.shard_channels];
        counts.iter().any(|count| count.load(Ordering::Relaxed) > 0)
    }

    /// The flags of `CLIENT LIST`.
    pub fn flags(&self) -> String {
        let flags = [
            (self.is_monitor.load(Ordering::Relaxed), "O"),
            (self.is_subscriber(), "P"),
            (self.is_waiting.load(Ordering::Relaxed), "b"),
            (matches!(self.address, Address::Unix(_)), "U"),
            (self.pushes.is_tracking(), "t"),
            (self.pushes.is_broken.load(Ordering::Relaxed), "R"),
            (self.pushes.is_broadcast.load(Ordering::Relaxed), "B"),
            (self.is_never_evicted.load(Ordering::Relaxed), "e"),
            (self.touches_nothing.load(Ordering::Relaxed), "T"),
        ];
        let set: String =
            flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| *flag).collect();
        if set.is_empty() { "N".to_owned() } else { set }
    }

    /// Sets the number of subscribed channels, patterns and shard channels.
    pub fn listens_to(&self, channels: usize, patterns: usize, shard_channels: usize) {
        self.shard_channels.store(shard_channels, Ordering::Relaxed);
        self.channels.store(channels, Ordering::Relaxed);
        self.patterns.store(patterns, Ordering::Relaxed);
    }

    /// Sets the phase and its start time.
    pub fn mark(&self, phase: Phase, since_ms: u64) {
        self.phase.store(since_ms << PHASE_BITS | phase as u64, Ordering::Relaxed);
    }

    /// Returns the phase and its start time.
    pub fn phase(&self) -> (Phase, u64) {
        let phase = self.phase.load(Ordering::Relaxed);
        let all = [
            Phase::Idle,
            Phase::Receiving,
            Phase::Working,
            Phase::Sending,
            Phase::Blocked,
            Phase::Parked,
        ];
        let at = (phase & ((1 << PHASE_BITS) - 1)) as usize;
        (all[at], phase >> PHASE_BITS)
    }

    /// Switches from `Idle` to `phase`. Returns false if the client is not idle.
    fn leave_idle(&self, phase: Phase) -> bool {
        let change = |now: u64| {
            let (since, now) = (now >> PHASE_BITS << PHASE_BITS, now & ((1 << PHASE_BITS) - 1));
            (now == Phase::Idle as u64).then_some(since | phase as u64)
        };
        self.phase.try_update(Ordering::AcqRel, Ordering::Acquire, change).is_ok()
    }

    /// Parks an idle client. Returns false if it is not idle.
    pub fn park(&self) -> bool {
        self.leave_idle(Phase::Parked)
    }

    /// Switches from `Idle` to `Working`. Never completes for a parked client.
    pub async fn wake_up(&self) {
        if !self.leave_idle(Phase::Working) && self.phase().0 == Phase::Parked {
            std::future::pending().await
        }
    }

    /// Returns whether the client holds many unread answers and has exceeded [`Patience::pressed_answer`].
    pub fn holds_memory(&self, now_ms: u64, patience: &Patience) -> bool {
        let (phase, since) = self.phase();
        phase == Phase::Sending
            && u128::from(now_ms.saturating_sub(since)) > patience.pressed_answer().as_millis()
            && self.memory.output.load(Ordering::Relaxed) > KEPT
    }

    /// Returns the exceeded timeout, if there is one.
    pub fn overdue(&self, now_ms: u64, patience: &Patience) -> Option<Ended> {
        let (phase, since) = self.phase();
        let is_over = |since: u64, limit: Duration| {
            !limit.is_zero() && u128::from(now_ms.saturating_sub(since)) > limit.as_millis()
        };
        let trusted = self.trusted.load(Ordering::Acquire);
        let due_ms = self.secret_due_ms.load(Ordering::Relaxed);
        if !trusted && phase != Phase::Sending && is_over(due_ms, patience.request) {
            return Some(Ended::Secret);
        }
        match phase {
            Phase::Idle if self.is_monitor.load(Ordering::Relaxed) => None,
            Phase::Idle if is_over(since, patience.idle) => Some(Ended::Idle),
            Phase::Receiving if is_over(since, patience.request) => Some(Ended::Request),
            Phase::Sending if is_over(since, patience.answer) => Some(Ended::Answer),
            _ => None,
        }
    }
}
