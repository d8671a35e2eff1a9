//! Locks with holders in separate processes: one hangs, one is killed, and one has the store open when it is killed.
//! The next holder gets a higher token, and the protected resource refuses the token of the previous one.

use crate::alone::child_test;
use slotcask::{CaskTable, FencingToken, Held, Lock, Options, Store};
use slotcask_io::{Env, sim::SimClock};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const TTL: Duration = Duration::from_millis(800);
const PATIENCE: Duration = Duration::from_secs(60);
/// Renewals at intervals of an eighth of [`TTL`], so that the lock lasts only because of them.
const RENEWALS: i32 = 10;
/// Environment variable with the role of a child process.
const ROLE: &str = "SLOTCASK_LOCK_ROLE";
const DIR: &str = "SLOTCASK_LOCK_DIR";
/// Prefix of the lines that a child writes for the test; the test harness writes others.
const MARK: char = '!';

fn locks(store: &Store) -> CaskTable {
    store.cask("locks").unwrap()
}

fn options() -> Options {
    Options::new().shards(2).log_size(4 << 20)
}

fn open(dir: &Path) -> Store {
    options().open(dir).unwrap()
}

/// Opens a store with a simulated clock, so that no lock ends because a process or the disk is slow.
fn open_with_clock(dir: &Path) -> (Store, Arc<SimClock>) {
    let clock = Arc::new(SimClock::new());
    let env = Env { clock: clock.clone(), ..options().env() };
    (options().open_in(env, dir).unwrap(), clock)
}

/// Lets the holder's time pass, and acquires the lock.
fn take_over(lock: &Lock, clock: &SimClock) -> Held {
    assert!(lock.try_acquire("test").unwrap().is_none(), "the holder has lost the lock early");
    clock.advance(TTL);
    crate::layers::until("the end of the lock", || lock.holder().unwrap().is_none());
    lock.try_acquire("test").unwrap().unwrap()
}

fn lock(store: &Store) -> Lock {
    Lock::new(&locks(store), "report", TTL)
}

/// The protected resource. It refuses tokens that are lower than the highest one so far.
#[derive(Default)]
struct Protected(Mutex<Option<FencingToken>>);

impl Protected {
    fn write(&self, token: FencingToken) -> bool {
        let mut newest = self.0.lock().unwrap();
        let is_newest = newest.is_none_or(|newest| token >= newest);
        if is_newest {
            *newest = Some(token);
        }
        is_newest
    }
}

/// A child process in a role. It is killed when dropped.
struct Process(Child);

impl Process {
    fn start(role: &str, dir: &Path) -> Self {
        let child = child_test(module_path!(), "in_a_process_of_its_own")
            .env(ROLE, role)
            .env(DIR, dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        Self(child.unwrap())
    }

    /// Starts a client.
    fn client(dir: &Path) -> (Self, impl Iterator<Item = String> + Send + use<>, ChildStdin) {
        let mut process = Self::start("client", dir);
        let (questions, answers) = (process.lines(), process.0.stdin.take().unwrap());
        (process, questions, answers)
    }

    #[cfg(unix)]
    fn signal(&self, name: &str) {
        let id = self.0.id().to_string();
        assert!(std::process::Command::new("kill").args([name, &id]).status().unwrap().success());
    }

    /// Lines that the child writes for the test.
    fn lines(&mut self) -> impl Iterator<Item = String> + Send + use<> {
        let lines = BufReader::new(self.0.stdout.take().unwrap()).lines();
        let said = |line: String| Some(line.split_once(MARK)?.1.to_owned());
        lines.map_while(Result::ok).filter_map(said)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn say(text: &str) {
    println!("{MARK}{text}");
}

/// Runs the role of a child process. Does nothing in the test process.
#[test]
fn in_a_process_of_its_own() {
    match std::env::var(ROLE).as_deref() {
        Ok("client") => client(),
        Ok("owner") => {
            let store = open(Path::new(&std::env::var(DIR).unwrap()));
            let held = lock(&store).acquire("owner", PATIENCE).unwrap();
            say(&held.token().to_string());
            // Renew the lock until the process is killed.
            while held.keep_alive().is_ok() {
                std::thread::sleep(TTL / 8);
            }
        }
        _ => {}
    }
}

/// Holds a lock through a server until the server reports its loss. Then writes anyway, like a client that missed the
/// loss.
fn client() {
    let mut answers = std::io::stdin().lines().map_while(Result::ok);
    let mut ask = |question: &str| {
        say(question);
        answers.next()
    };
    while ask("alive").as_deref() == Some("held") {}
    let _ = ask("write");
}

/// Serves a client that holds the lock. Returns whether the resource accepted its last write, if there was one.
fn serve(
    held: &Held,
    protected: &Protected,
    questions: impl Iterator<Item = String>,
    mut answers: ChildStdin,
    mut renewed: impl FnMut(),
) -> Option<bool> {
    let mut written = None;
    for question in questions {
        if question == "write" {
            written = Some(protected.write(held.token()));
        }
        let answer = if held.keep_alive().is_ok() { "held" } else { "lost" };
        if writeln!(answers, "{answer}").is_err() {
            break;
        }
        renewed();
    }
    written
}

#[cfg(unix)]
#[test]
fn a_holder_that_hangs_loses_the_lock_and_its_late_write_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (store, clock) = open_with_clock(dir.path());
    let lock = lock(&store);
    let protected = Protected::default();
    let (mut process, questions, answers) = Process::client(dir.path());
    let held = lock.acquire("client", PATIENCE).unwrap();
    let first = held.token();
    assert!(protected.write(first));
    let (mut left, mut second) = (RENEWALS, None);
    let written = serve(&held, &protected, questions, answers, || {
        clock.advance(TTL / 8);
        left -= 1;
        if left == 0 {
            process.signal("-STOP");
            let next = second.insert(take_over(&lock, &clock));
            assert!(next.token() > first);
            assert_eq!(lock.holder().unwrap().unwrap(), b"test");
            assert!(protected.write(next.token()));
            process.signal("-CONT");
        }
    });
    assert_eq!(written, Some(false), "a write of a former holder was taken");
    assert!(process.0.wait().unwrap().success());
}

#[test]
fn a_holder_that_is_killed_leaves_the_lock_to_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let (store, clock) = open_with_clock(dir.path());
    let lock = lock(&store);
    let protected = Protected::default();
    let (mut process, questions, answers) = Process::client(dir.path());
    let held = lock.acquire("client", PATIENCE).unwrap();
    let first = held.token();
    let mut left = RENEWALS;
    let written = serve(&held, &protected, questions, answers, || {
        clock.advance(TTL / 8);
        left -= 1;
        if left == 0 {
            process.0.kill().unwrap();
        }
    });
    assert!(left <= 0, "the client has ended");
    assert_eq!(written, None);
    // The server does not release the lock, as if it had not noticed the loss of the connection.
    let next = take_over(&lock, &clock);
    assert!(next.token() > first);
    assert!(held.keep_alive().is_err());
    drop(held);
    assert_eq!(lock.holder().unwrap().unwrap(), b"test");
    next.release().unwrap();
    assert_eq!(lock.holder().unwrap(), None);
}

#[test]
fn a_lock_outlives_the_process_that_has_the_store_by_its_time_and_tokens_go_on() {
    let dir = tempfile::tempdir().unwrap();
    let mut before = None;
    for _ in 0..3 {
        let mut owner = Process::start("owner", dir.path());
        let token = owner.lines().next().unwrap();
        owner.0.kill().unwrap();
        owner.0.wait().unwrap();
        let store = open(dir.path());
        let next = lock(&store).acquire("test", PATIENCE).unwrap();
        let next_token = next.token().to_string();
        assert!(before.is_none_or(|before| token > before) && next_token > token);
        before = Some(next_token);
    }
}
