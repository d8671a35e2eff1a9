//! Three members of a cluster. For a long run, use `SLOTCASK_TEST_KILLS=20` and `SLOTCASK_TEST_RESTARTS=20`.

use crate::addresses::free_address;
use crate::common::{
    Client, FOUND_AT_ONCE, Place, Server, create_keys, json, run, slotcask, times, wait_for,
    wait_until,
};
use crate::pages::{get, pages_of};
use crate::relays::Relays;
use slotcask_testing::wait::Stop;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const CLIENTS: usize = 4;

pub struct Trio {
    pub servers: Vec<Server>,
    pub place: Place,
    /// Peer addresses of the members.
    pub members: Vec<String>,
    /// Further options of all members.
    pub options: Vec<String>,
    pub relays: Option<Arc<Relays>>,
}

impl Trio {
    pub fn unstarted() -> Self {
        let place = Place::new();
        place.file("secret", "a secret that members share");
        Self {
            place,
            members: (0..3).map(|_| free_address().to_string()).collect(),
            servers: Vec::new(),
            options: Vec::new(),
            relays: None,
        }
    }

    pub fn new() -> Self {
        Self::with(&[])
    }

    /// Members for a test that plans no election. With the default heartbeat, a leader that a busy machine pauses for 1.2 s
    /// is replaced, and the commands in flight get errors.
    pub fn steady() -> Self {
        Self::with(&["--cluster-heartbeat", "500ms"])
    }

    pub fn with(options: &[&str]) -> Self {
        let mut trio = Self::unstarted();
        trio.start_with(options);
        trio
    }

    /// Starts all members with these options.
    pub fn start_with(&mut self, options: &[&str]) {
        self.options = options.iter().map(|option| (*option).to_owned()).collect();
        self.start_all();
    }

    pub fn relayed() -> Self {
        Self::unstarted().started_with_relays()
    }

    pub fn started_with_relays(self) -> Self {
        let (mut trio, relays) = (self, Relays::new(3));
        trio.members = relays.addresses.iter().map(|(relay, _)| relay.to_string()).collect();
        trio.relays = Some(Arc::new(relays));
        trio.start_all();
        trio
    }

    pub fn start_all(&mut self) {
        // A member prints its first line when the cluster is complete.
        self.servers = std::thread::scope(|scope| {
            let trio = &*self;
            let start = |at| scope.spawn(move || trio.start(at, "127.0.0.1:0"));
            let starting: Vec<_> = (0..3).map(start).collect();
            starting.into_iter().map(|server| server.join().unwrap()).collect()
        });
    }

    /// Asserts that all members have the same rows.
    pub fn compare(&self) {
        let found = wait_for("the digests of all members", || {
            let address = self.servers[0].address.to_string();
            let output = slotcask(&["--json", "cluster", "check", &address]).output().unwrap();
            let found: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
            let has_all =
                found["members"].as_array()?.iter().all(|member| member["digest"].is_string());
            has_all.then_some(found)
        });
        assert_eq!(found["equal"], true, "{found}");
    }

    pub fn db(&self, at: usize) -> String {
        self.place.at(&format!("db-{at}"))
    }

    pub fn start(&self, at: usize, listen: &str) -> Server {
        let (db, secret) = (self.db(at), self.place.path("secret"));
        let mut command = slotcask(&["serve", &db, "--listen", listen, "--metrics", "127.0.0.1:0"]);
        command.args(["--cluster", &self.members.join(","), "--advertise", &self.members[at]]);
        if let Some(relays) = &self.relays {
            command.args(["--cluster-listen", &relays.addresses[at].1.to_string()]);
        }
        if self.servers.is_empty() {
            command.args(FOUND_AT_ONCE);
        }
        Server::of(command.args(&self.options).arg("--cluster-secret-file").arg(secret))
    }

    pub fn client(&self, at: usize) -> Client {
        self.servers[at].client()
    }

    /// Index of the leader among the servers.
    pub fn leader(&self, asked: usize) -> usize {
        let address = self.servers[asked].address.to_string();
        wait_for("a leader", || {
            let leader = json(&["cluster", "status", &address], 0)["leader"].clone();
            self.members.iter().position(|member| leader == **member)
        })
    }

    /// Waits until all members have applied the same entries, stops them, and returns the sorted rows of each.
    fn rows(mut self) -> Vec<Vec<String>> {
        wait_until("members that agree", || {
            let applied = |server: &Server| {
                json(&["cluster", "status", &server.address.to_string()], 0)["applied"].clone()
            };
            let all: Vec<_> = self.servers.iter().map(applied).collect();
            all[0] == all[1] && all[1] == all[2]
        });
        for server in &mut self.servers {
            server.signal("TERM");
        }
        for server in &mut self.servers {
            assert!(server.ended().success());
        }
        let rows = |at| {
            let data = std::path::Path::new(&self.db(at)).join("data");
            let current = std::fs::read(data.join("current")).unwrap();
            let current = String::from_utf8_lossy(&current);
            let store = data.join(current.trim_end_matches('\0').trim());
            let rows = run(&["export", store.to_str().unwrap(), "keys"], 0);
            let mut rows: Vec<String> = rows.lines().map(str::to_owned).collect();
            rows.sort_unstable();
            rows
        };
        (0..3).map(rows).collect()
    }
}

#[test]
fn any_member_takes_any_command() {
    let trio = Trio::steady();
    let (mut first, mut second, mut third) = (trio.client(0), trio.client(1), trio.client(2));
    assert_eq!(first.ask("SET greeting hello"), "OK");
    assert_eq!(second.ask("GET greeting"), "'hello'");
    assert_eq!(third.ask("APPEND greeting ~world"), ":11");
    assert_eq!(first.ask("GET greeting"), "'hello world'");
    // A pipeline runs in order, and each error appears at the position of its command.
    second.send_each(&["SET n 1", "INCR n", "PING", "INCR greeting", "MGET n nothing", "TTL n"]);
    let answers: Vec<String> = (0..6).map(|_| second.receive().unwrap()).collect();
    assert_eq!(answers[..3], ["OK", ":2", "PONG"]);
    assert!(answers[3].starts_with("-ERR value is not an integer"), "{answers:?}");
    assert_eq!(answers[4..], ["['2' nil]", ":-1"]);
    // A command that fails half-way writes nothing.
    let long = "k".repeat(70_000);
    assert!(second.ask(&format!("MSET half 1 {long} 2")).starts_with("-ERR"));
    assert_eq!(third.ask("EXISTS half"), ":0");
    assert_eq!(third.ask("DBSIZE"), ":2");
    assert_eq!(first.ask("PSETEX soon 60000 x"), "OK");
    assert!(second.ask("PTTL soon").starts_with(':'));
    assert_eq!(third.ask("FLUSHALL"), "OK");
    assert_eq!(first.ask("KEYS *"), "[]");
    first.send_each(&["CLIENT REPLY SKIP", "WAIT 0 0"]);
    assert!([":1", ":2"].contains(&&*first.ask("WAIT 1 0")));
    assert!(first.ask("REPLICAOF NO ONE").starts_with("-ERR this server is a member"));
}

#[test]
fn the_leader_and_the_members_change_by_command() {
    let trio = Trio::new();
    let addresses: Vec<String> =
        trio.servers.iter().map(|server| server.address.to_string()).collect();
    let next = (trio.leader(0) + 1) % 3;
    assert_eq!(trio.client(next).ask("SET key 1"), "OK");
    run(&["switchover", &addresses[next]], 0);
    assert_eq!(trio.leader(next), next);
    let other = (next + 1) % 3;
    run(&["cluster", "remove", &addresses[other], &trio.members[other]], 0);
    let status = json(&["cluster", "status", &addresses[next]], 0);
    assert_eq!(status["members"].as_array().map(Vec::len), Some(2));
    run(&["cluster", "remove", &addresses[next], "127.0.0.1:1"], 6);
    let mut client = trio.client((next + 2) % 3);
    assert_eq!(client.ask("INCR key"), ":2");
    assert_eq!(client.ask("READONLY"), "OK");
    wait_until("the copy of this member", || client.ask("GET key") == "'2'");
    assert!(client.ask("INFO cluster").contains("raft_members:2"));
    let old = trio.place.path("old");
    let old = old.to_str().unwrap();
    create_keys(old, &[]);
    run(&["put", old, "keys", "imported", "yes"], 0);
    run(&["cluster", "import", &addresses[next], old, "keys"], 0);
    assert_eq!(trio.client(next).ask("GET imported"), "'yes'");
}

#[test]
fn transactions_are_watched_over_all_members() {
    let trio = Trio::steady();
    let (mut one, mut other) = (trio.client(0), trio.client(1));
    assert_eq!(one.ask("SET balance 5"), "OK");
    for (change, expected) in [(None, "['5' :6]"), (Some("SET balance 9"), "nil")] {
        assert_eq!(one.ask("WATCH balance"), "OK");
        if let Some(change) = change {
            assert_eq!(other.ask(change), "OK");
        }
        assert_eq!(one.ask("MULTI"), "OK");
        assert_eq!(one.ask("GET balance"), "QUEUED");
        assert_eq!(one.ask("INCR balance"), "QUEUED");
        assert_eq!(one.ask("EXEC"), expected);
    }
    assert_eq!(other.ask("GET balance"), "'9'");
}

/// Outcomes of additions to a counter.
#[derive(Default)]
struct Sum {
    done: AtomicU64,
    refused: AtomicU64,
    unknown: AtomicU64,
    /// Longest time between two acknowledged additions of a client.
    pause_ms: AtomicU64,
}

/// Adds to a counter until told to stop. Never repeats an addition.
fn add(address: std::net::SocketAddr, sum: &Sum, stop: &AtomicBool) {
    let (mut client, mut last) = (Client::to(address), Instant::now());
    while !stop.load(Ordering::Relaxed) {
        let answer = client.ask_or_end("INCR counter");
        if answer.starts_with(':') {
            sum.done.fetch_add(1, Ordering::Relaxed);
            let pause = std::mem::replace(&mut last, Instant::now()).elapsed();
            sum.pause_ms.fetch_max(pause.as_millis() as u64, Ordering::Relaxed);
        } else if answer.is_empty() || answer.starts_with("-UNKNOWN") {
            sum.unknown.fetch_add(1, Ordering::Relaxed);
            client = Client::to(address);
        } else {
            assert!(answer.starts_with("-TRYAGAIN"), "{answer}");
            sum.refused.fetch_add(1, Ordering::Relaxed);
            client = Client::to(address);
        }
    }
}

#[test]
fn no_addition_is_lost_when_leaders_are_killed() {
    add_through_restarts(times("SLOTCASK_TEST_KILLS", 2), "KILL", |trio, round| {
        trio.leader(round % 3)
    });
}

#[test]
fn no_addition_is_lost_in_a_rolling_restart() {
    add_through_restarts(times("SLOTCASK_TEST_RESTARTS", 2), "TERM", |trio, round| {
        (trio.leader(round % 3) + round % 2) % 3
    });
}

/// Stops and restarts the member that `choose` names, while clients of the other members increment a counter.
fn add_through_restarts(rounds: usize, signal: &str, choose: fn(&Trio, usize) -> usize) {
    let (mut trio, sum) = (Trio::new(), Sum::default());
    let done = &sum.done;
    for round in 0..rounds {
        let lost = choose(&trio, round);
        let stop = AtomicBool::new(false);
        let others = (0..3).filter(|at| *at != lost).map(|at| trio.servers[at].address);
        let others: Vec<_> = others.collect();
        let listen = trio.servers[lost].address.to_string();
        std::thread::scope(|scope| {
            let stopping = Stop(&stop);
            for client in 0..CLIENTS {
                let (address, stop) = (others[client % 2], &stop);
                let sum = &sum;
                scope.spawn(move || add(address, sum, stop));
            }
            let more = || {
                let before = done.load(Ordering::Relaxed);
                wait_until("additions", || {
                    std::thread::sleep(Duration::from_millis(5));
                    done.load(Ordering::Relaxed) > before + 50
                });
            };
            more();
            trio.servers[lost].signal(signal);
            assert_eq!(trio.servers[lost].ended().success(), signal == "TERM");
            more();
            let again = trio.start(lost, &listen);
            trio.servers[lost] = again;
            more();
            drop(stopping);
        });
    }
    let [done, refused, unknown, pause_ms] =
        [sum.done, sum.refused, sum.unknown, sum.pause_ms].map(AtomicU64::into_inner);
    println!(
        "{rounds} times {signal}: {done} acknowledged, {refused} refused, {unknown} unknown, longest pause {pause_ms} ms"
    );
    trio.compare();
    let counter: u64 = trio.client(0).ask("GET counter").trim_matches('\'').parse().unwrap();
    assert!((done..=done + unknown).contains(&counter), "{counter}: {done}, {unknown} unknown");
    let rows = trio.rows();
    assert_eq!(rows[0], [format!("counter\t{counter}")]);
    assert!(rows[0] == rows[1] && rows[1] == rows[2], "{rows:?}");
}

#[test]
fn a_member_that_has_lost_the_majority_says_so() {
    let mut trio = Trio::new();
    let left = (trio.leader(0) + 1) % 3;
    let pages = pages_of(&mut trio.servers[left]);
    let says = |what: &str| get(&pages, "/readyz").contains(what).then_some(());
    wait_for("a member that is ready", || says("\r\n\r\nready\n"));
    for at in (0..3).filter(|at| *at != left) {
        trio.servers[at].child.kill().unwrap();
    }
    wait_for("a member without a leader", || says("the cluster has no leader"));
    assert!(get(&pages, "/metrics").contains("\nslotcask_cluster_has_leader 0\n"));
    assert!(trio.client(left).ask("INFO replication").contains("master_link_status:down"));
}

#[test]
fn a_store_becomes_a_first_member_and_a_member_a_store() {
    let trio = Trio::unstarted();
    let path = |name: &str| trio.place.at(name);
    let [old, plain, first, second, third] = ["old", "plain", "db-0", "db-1", "db-2"].map(path);
    create_keys(&old, &[]);
    run(&["put", &old, "keys", "kept", "yes"], 0);
    let reset = ["cluster", "reset", &old, &first, &trio.members[0]];
    run(&reset, 0);
    run(&reset, 2);
    run(&["serve", &first], 2);
    let leader = trio.start(0, "127.0.0.1:0");
    assert_eq!(leader.client().ask("GET kept"), "'yes'");
    let mut follower = std::thread::scope(|scope| {
        let follower = scope.spawn(|| trio.start(1, "127.0.0.1:0"));
        let address = leader.address.to_string();
        wait_until("the second member", || {
            let mut add = slotcask(&["cluster", "add", &address, &trio.members[1]]);
            add.output().unwrap().status.success()
        });
        follower.join().unwrap()
    });
    let mut client = follower.client();
    assert_eq!((client.ask("INCR n"), client.ask("READONLY")), (":1".to_owned(), "OK".to_owned()));
    wait_until("the copy of the follower", || client.ask("GET n") == "'1'");
    follower.stop();
    drop(leader);
    run(&["cluster", "leave", &second, &plain], 0);
    assert_eq!(run(&["export", &plain, "keys"], 0).lines().count(), 2);
    // Found a new cluster from the surviving follower.
    run(&["cluster", "reset", &second, &third, &trio.members[2]], 0);
    assert_eq!(trio.start(2, "127.0.0.1:0").client().ask("INCR n"), ":2");
}

#[test]
fn options_that_make_no_member_are_refused() {
    let place = Place::new();
    let secret = place.file("secret", "a secret that members share");
    let cluster = ["serve", &place.db(), "--cluster", "127.0.0.1:1,127.0.0.1:2"];
    run(&cluster, 2);
    let leader = ["--cluster-secret-file", &secret, "--leader-addr", "127.0.0.1:3"];
    run(&[&cluster[..], &leader].concat(), 2);
    let short = place.file("short", "short");
    run(&[&cluster[..], &["--cluster-secret-file", &short]].concat(), 2);
}
