//! Rounds of several connections, on a simulated disk. The loop stands still while the clients send, so that their commands
//! meet in one round.

use crate::common::{Client, encode, encode_line, times, wait_until};
use crate::planted;
use crate::power_cuts::{NoHost, Running, check};
use slotcask::{Durability, Options, Store};
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, env_of};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_net::{Listeners, Loops};
use slotcask_redis::{Backend, Clients, Keyspace, Server, Settings};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use tokio::runtime::{Handle, Runtime};

const LIMIT: Duration = Duration::from_secs(120);

/// Without a thread of the shard, only the server syncs.
fn open(disk: &SimDisk) -> Store {
    let shards = crate::shards::count();
    let options = Options::new()
        .shards(shards)
        .segment_size(2 << 20)
        .log_size(u64::from(shards) * (16 << 20));
    let options = options.background(false).huge_pages(false).durability(Durability::Buffered);
    options.open_in(env_of(1, disk), "/s").expect("the store opens")
}

/// Passes a call that blocks to `place`, and waits until it has begun. Dropping the result ends it.
fn hang(place: impl FnOnce(Box<dyn FnOnce() + Send>)) -> Sender<()> {
    let ((began, has_begun), (release, released)) = (channel(), channel());
    place(Box::new(move || {
        began.send(()).unwrap();
        let _ = released.recv_timeout(LIMIT);
    }));
    has_begun.recv_timeout(LIMIT).unwrap();
    release
}

struct Served {
    disk: SimDisk,
    server: Arc<Server>,
    address: SocketAddr,
    only_loop: Handle,
    runtime: Runtime,
}

impl Served {
    fn start(has_ring: bool) -> Self {
        let (disk, runtime) = (SimDisk::new(SimOptions::default()), Runtime::new().unwrap());
        let (store, loops) = (open(&disk), Loops::start(1, has_ring).unwrap());
        let only_loop = loops.of(0).clone();
        let clients = Arc::new(Clients::new(Settings::without_ports(), None, 100).on(loops));
        let (keyspace, host) =
            (Keyspace::new(store.clone(), store.cask("keys").unwrap()), Arc::new(NoHost));
        let server =
            Server::start(&clients, keyspace, Backend::Local(None), host, runtime.handle())
                .unwrap();
        let (listener, own) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::clone(&server));
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        runtime.spawn(async move {
            let accepting =
                Listeners { plain: Some(listener), tls: None, unix: None }.accepting().unwrap();
            loop {
                own.admit(clients.next(&accepting).await);
            }
        });
        Self { disk, server, address, only_loop, runtime }
    }

    fn client(&self) -> Client {
        let mut client = Client::to(self.address);
        assert_eq!(client.ask("PING"), "PONG");
        client
    }

    /// Each client sends a pipeline. Returns the answers of each, separated like the commands by `; `.
    fn together(&self, clients: &mut [Client], pipelines: &[impl AsRef<str>]) -> Vec<String> {
        let release = hang(|call| drop(self.only_loop.spawn(async { call() })));
        let command = |line: &str| match line.strip_prefix("EVAL ") {
            Some(script) => encode(&[b"EVAL", script.as_bytes(), b"0"]),
            None => encode_line(line),
        };
        for (client, lines) in clients.iter_mut().zip(pipelines) {
            client.raw(&lines.as_ref().split("; ").flat_map(command).collect::<Vec<_>>());
        }
        drop(release);
        let answers = clients.iter_mut().zip(pipelines).map(|(client, lines)| {
            lines.as_ref().split("; ").map(|_| client.text()).collect::<Vec<_>>().join("; ")
        });
        answers.collect()
    }

    fn after_power_cut(&self) -> Running {
        let store = open(&self.disk.fork().crash(&mut CrashPlan::keep_none()));
        assert_eq!(check(&store).damage, 0);
        Running::start(&store, Backend::ReadOnly, &self.runtime)
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.server.stop();
    }
}

#[test]
fn a_collection_of_many_writers_is_logged_once() {
    let served = Served::start(true);
    let mut clients = [(); 20].map(|()| served.client());
    clients[0].ask("HSET h n 0");
    let records =
        || (0..).map_while(|shard| Some(served.server.last_sequence(shard)?.1)).sum::<u64>();
    // The kernel may deliver a command late.
    wait_until("a round with all writers", || {
        let before = records();
        served.together(&mut clients, &["HINCRBY h n 1"; 20]);
        records() == before + 1
    });
}

#[test]
fn each_answered_write_has_run_once_and_survives_a_power_cut() {
    let served = Served::start(true);
    let (long_key, filler) = ("k".repeat(5000), "f".repeat(900));
    // Each pipeline increments the field once, and its answers contain the text.
    let cases = [
        ("HINCRBY h n 1".to_owned(), ":"),
        ("INCR h; HINCRBY h n 1; HINCRBY h n x".to_owned(), "-WRONGTYPE"),
        (format!("HSET h # {filler}; HSTRLEN h #; HINCRBY h n 1"), ":1; :900; :"),
        (format!("HSET {long_key} a b; HINCRBY h n 1"), "; :"),
        ("HINCRBY h n 1; EXPIRE h 1000000; SET # v; GETDEL #".to_owned(), "OK; 'v'"),
        ("SELECT 1; HSET h # v; HDEL h #; SELECT 0; HINCRBY h n 1".to_owned(), "OK; :1; :1; OK"),
        ("MULTI; HINCRBY h n 1; LPUSH h x; EXEC".to_owned(), " -WRONGTYPE"),
        ("MULTI; RENAME h g; HINCRBY g n 1; RENAME g h; EXEC".to_owned(), "[OK :"),
        ("EVAL redis.call('HINCRBY', 'h', 'n', 1) error('late')".to_owned(), "late"),
        // These leave their round after a change.
        ("MULTI; HINCRBY h n 1; KEYS h; EXEC".to_owned(), "['h']]"),
        ("MULTI; TTL h; HINCRBY h n 1; TTL h; KEYS h; EXEC".to_owned(), "['h']]"),
        ("EVAL redis.call('HINCRBY', 'h', 'n', 1) for i = 1, 3e5 do end return 7".to_owned(), ":7"),
    ];
    let mut random = fastrand::Rng::with_seed(times("SLOTCASK_SEED", 1) as u64);
    let mut clients = [(); 8].map(|()| served.client());
    clients[0].ask("HSET h n 0");
    for step in 1..=30 {
        planted::begin_case();
        let chosen = [(); 8].map(|()| &cases[random.usize(..cases.len())]);
        let pipelines = chosen.map(|case| case.0.replace('#', &random.u64(..).to_string()));
        for (answers, (lines, text)) in served.together(&mut clients, &pipelines).iter().zip(chosen)
        {
            assert!(answers.contains(text), "a wrong answer to {lines:.80}: {answers}");
        }
        let expected = format!("'{}'", 8 * step);
        assert_eq!(clients[0].ask("HGET h n"), expected, "a write has not run once");
        if step % 5 == 0 {
            assert_eq!(
                served.after_power_cut().ask("HGET h n"),
                expected,
                "an answered write is lost"
            );
        }
    }
}

#[test]
fn a_failed_sync_fails_the_writes_of_its_round_and_no_read() {
    let served = Served::start(true);
    let mut clients = [(); 3].map(|()| served.client());
    clients[0].ask("HSET h n 0");
    served.disk.inject(Fault::forever(OpFilter::Events, 0, FaultError::Eio));
    let answers =
        served.together(&mut clients, &["INCR a; INCR a; PING; SADD s m", "SET b 1", "PING"]);
    let words =
        answers.iter().flat_map(|all| all.split("; ")).filter_map(|it| it.split(' ').next());
    let codes: Vec<_> = words.filter(|word| !word.starts_with(char::is_lowercase)).collect();
    assert_eq!(
        codes,
        ["-MISCONF", "-MISCONF", "PONG", "-MISCONF", "-MISCONF", "PONG"],
        "{answers:?}"
    );
}

#[test]
fn old_and_new_connections_get_answers_while_the_disk_hangs() {
    for has_ring in [true, false] {
        let served = Served::start(has_ring);
        let [mut first, mut second, mut reader] = [(); 3].map(|()| served.client());
        for count in 1..=3 {
            // Without readers since the last round, the next one syncs on the loop.
            assert_eq!(first.ask("SET a 1"), "OK");
            let release = hang(|call| {
                served.disk.pause_at(served.disk.calls(), call);
                first.send("INCR first");
            });
            second.send("INCR second");
            assert_eq!([reader.ask("PING"), served.client().ask("GET a")], ["PONG", "'1'"]);
            release.send(()).expect("the disk still hangs");
            assert_eq!([first.text(), second.text()], [(); 2].map(|()| format!(":{count}")));
        }
    }
}

#[test]
fn a_log_that_must_grow_on_a_hanging_disk_stops_no_loop() {
    let value = "v".repeat(15_000);
    for command in [format!("SET # {value}"), format!("HSET h # {value}"), "COPY s #".to_owned()] {
        let served = Served::start(false);
        let (mut writers, mut reader) = ([(); 40].map(|()| served.client()), served.client());
        reader.ask(&format!("HSET h n {value}"));
        reader.ask(&format!("SET s {value}"));
        let release = hang(|call| {
            // All writes run before the first sync.
            let _loop = hang(|call| drop(served.only_loop.spawn(async { call() })));
            served.disk.pause_at(served.disk.calls(), call);
            for (at, writer) in writers.iter_mut().enumerate() {
                writer.send(&command.replace('#', &at.to_string()));
            }
        });
        assert_eq!(reader.ask("PING"), "PONG");
        assert!(reader.ask("INFO").contains("expired_keys:0"));
        release.send(()).expect("the disk still hangs");
        let answers = writers.map(|mut writer| writer.text());
        assert!(answers.iter().all(|it| it == "OK" || it == ":1"), "{answers:?}");
    }
}

planted::searches! {
    each_answered_write_has_run_once_and_survives_a_power_cut {
        "round_answers_before_sync" => "an answered write is lost",
        "round_runs_twice" => "has not run once" | "a wrong answer",
        "round_keeps_failed_changes" => "has not run once" | "a wrong answer",
    }
}
