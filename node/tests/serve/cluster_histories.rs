//! Clients read, write and swap registers on all members, while members are killed and paused, and relays cut and delay their
//! links. The history of each register must be linearizable.
//!
//! `SLOTCASK_TEST_FAULTS=N` sets the number of faults, and `SLOTCASK_TEST_FAULT_MS=N` the minimum duration of each.

use crate::clusters::Trio;
use crate::common::{Client, times, wait_until};
use crate::relays::Link;
use slotcask_testing::history::{Action, Event, is_linearizable};
use slotcask_testing::wait::Stop;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const CLIENTS: u64 = 6;
const KEYS: u64 = 3;
/// Pause between the requests of a client, which bounds the load and the history.
const PAUSE: Duration = Duration::from_millis(10);
const SWAP: &str = "if(redis.call('get',KEYS[1])or'')==ARGV[1]then~redis.call('set',KEYS[1],ARGV[2])return~1~end~return~0";

#[derive(Default)]
struct Shared {
    /// Logical time, and the source of unique values.
    clock: AtomicU64,
    /// Number of answered writes on each member.
    writes: [AtomicU64; 3],
    stop: AtomicBool,
}

impl Shared {
    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    /// Waits until each of these members has answered some more writes.
    fn progress(&self, members: impl Iterator<Item = usize>) {
        let count = |at: usize| self.writes[at].load(Ordering::Relaxed);
        for (at, before) in members.map(|at| (at, count(at))).collect::<Vec<_>>() {
            wait_until("writes", || {
                std::thread::sleep(PAUSE);
                count(at) > before + 5
            });
        }
    }
}

/// Sends requests to one member until told to stop, without retries. Returns each request with its key.
fn client(number: u64, address: SocketAddr, shared: &Shared) -> Vec<(u64, Event)> {
    let (mut events, mut connection, mut known) = (Vec::new(), None, [None; KEYS as usize]);
    let mut random = number + 1;
    while !shared.stop.load(Ordering::Relaxed) {
        std::thread::sleep(PAUSE);
        connection = connection.or_else(|| TcpStream::connect(address).ok().map(Client::over));
        let Some(client) = &mut connection else { continue };
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let (key, kind, called) = ((random >> 33) % KEYS, (random >> 50) % 4, shared.tick());
        let expected: Option<u64> = known[key as usize];
        let text = expected.map_or("''".to_owned(), |value| value.to_string());
        client.raw(&crate::common::encode_line(&match kind {
            0 => format!("SET {key} {called}"),
            1 => format!("EVAL {SWAP} 1 {key} {text} {called}"),
            _ => format!("GET {key}"),
        }));
        // An unknown outcome counts like a lost connection.
        let answer =
            Some(client.text()).filter(|it| !it.starts_with("-UNKNOWN")).unwrap_or_default();
        let returned = if answer.is_empty() { u64::MAX } else { shared.tick() };
        let action = match (kind, answer.as_str()) {
            (0, "OK" | "") => Some(Action::Write(called)),
            (1, ":1") => Some(Action::Swap(expected, Some(called))),
            (1, "") => Some(Action::MaybeSwap(expected, called)),
            (1, ":0") | (_, "") => None,
            (_, error) if error.starts_with("-TRYAGAIN") || error.starts_with("-LOADING") => None,
            (2.., "nil") => Some(Action::Read(None)),
            (2.., value) => {
                Some(Action::Read(Some(value.trim_matches('\'').parse().expect(value))))
            }
            (_, other) => panic!("an answer to request {kind}: {other}"),
        };
        match action {
            _ if answer.is_empty() => connection = None,
            Some(Action::Read(value)) => known[key as usize] = value,
            Some(_) => drop(shared.writes[number as usize % 3].fetch_add(1, Ordering::Relaxed)),
            None => {}
        }
        events.extend(action.map(|action| (key, Event { called, returned, action })));
    }
    events
}

/// Causes a fault, keeps it for a while, and repairs it. Most faults hit the leader.
fn fault(trio: &mut Trio, round: usize, shared: &Shared) {
    let leader = trio.leader(round % 3);
    let at = (leader + round / 6 % 2) % 3;
    let lasts = || {
        shared.progress((0..3).filter(|other| *other != at));
        std::thread::sleep(Duration::from_millis(times("SLOTCASK_TEST_FAULT_MS", 0) as u64));
    };
    let relays = trio.relays.clone().unwrap();
    match round % 6 {
        0 => {
            trio.servers[at].signal("STOP");
            lasts();
            trio.servers[at].signal("CONT");
        }
        1 => {
            relays.isolate(at);
            lasts();
        }
        2 => {
            trio.servers[at].kill();
            lasts();
            trio.servers[at] = trio.start(at, &trio.servers[at].address.to_string());
        }
        3 => {
            relays.set(Link::Slow(Duration::from_millis(8)), |_, _| true);
            relays.reset((at + 1) % 3);
            lasts();
            relays.reset(at);
        }
        // The other members can connect to this one, but it cannot connect to them.
        4 => {
            relays.set(Link::Cut, |from, _| from == at);
            lasts();
        }
        // Two members cannot reach each other, but both reach the third.
        _ => {
            let other = (at + 1) % 3;
            relays
                .set(Link::Cut, |from, to| [from, to].contains(&at) && [from, to].contains(&other));
            shared.progress(std::iter::once((at + 2) % 3));
            std::thread::sleep(Duration::from_millis(times("SLOTCASK_TEST_FAULT_MS", 0) as u64));
        }
    }
    relays.heal();
    shared.progress(0..3);
}

#[test]
fn histories_are_linearizable_through_kills_pauses_and_partitions() {
    let (mut trio, shared) = (Trio::relayed(), Shared::default());
    let events: Vec<(u64, Event)> = std::thread::scope(|scope| {
        let (stopping, shared) = (Stop(&shared.stop), &shared);
        let start = |number| {
            let address = trio.servers[number as usize % 3].address;
            scope.spawn(move || client(number, address, shared))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        shared.progress(0..3);
        (0..times("SLOTCASK_TEST_FAULTS", 4)).for_each(|round| fault(&mut trio, round, shared));
        drop(stopping);
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    let unknown = events.iter().filter(|(_, event)| event.returned == u64::MAX).count();
    println!("{} requests, {unknown} with an unknown outcome", events.len());
    for key in 0..KEYS {
        let mut history: Vec<Event> =
            events.iter().filter(|(of, _)| *of == key).map(|(_, event)| *event).collect();
        assert!(is_linearizable(&history), "key {key}: {history:?}");
        // The checker must catch a planted error: a final read that returns the first, long overwritten value.
        let is_write =
            |event: &&Event| matches!(event.action, Action::Write(_)) && event.returned < u64::MAX;
        let first = history.iter().filter(is_write).min_by_key(|event| event.returned).unwrap();
        let (action, end) = (Action::Read(Some(first.called)), shared.tick());
        history.push(Event { called: end, returned: end + 1, action });
        assert!(!is_linearizable(&history), "the checker misses a stale read");
    }
    trio.compare();
}
