//! A long command locks its keys. It runs once, and only the writers of these keys wait for it.

use crate::common::{Client, Place, Server, encode, encode_line, wait_until};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const PATIENT: [&str; 4] = ["--script-time", "1m", "--value-cache", "0"];

fn start(place: &Place) -> Server {
    Server::start(&place.db(), &PATIENT)
}

fn eval(client: &mut Client, script: &str, keys: &[&str]) {
    let count = keys.len().to_string();
    let words = ["EVAL", script, &count].into_iter().chain(keys.iter().copied());
    client.raw(&encode(&words.map(str::as_bytes).collect::<Vec<_>>()));
}

fn blocked(client: &mut Client) -> usize {
    client.field("INFO clients", "blocked_clients")
}

/// Runs `during` while a script has locked the key `k`. The script then ends with `end`. Returns its answer.
pub fn while_locked(server: &Server, end: &str, during: impl FnOnce(&mut Client)) -> String {
    let (mut holder, mut client, is_locked) =
        (server.client(), server.client(), AtomicBool::new(false));
    let script = format!("while redis.call('pubsub', 'numpat') == 0 do end {end}");
    eval(&mut holder, &script, &["k", "probe"]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut prober = server.client();
            while !is_locked.load(Ordering::SeqCst) {
                assert_eq!(prober.ask("SET probe 1"), "OK");
            }
        });
        wait_until("the lock", || blocked(&mut client) == 1);
        is_locked.store(true, Ordering::SeqCst);
        during(&mut client);
        client.ask("PSUBSCRIBE end");
        holder.text()
    })
}

/// Sends each command on a connection of its own, and waits until all of them wait.
fn send_waiting(server: &Server, client: &mut Client, commands: &[&str]) -> Vec<Client> {
    let (before, mut all) = (blocked(client), Vec::new());
    for command in commands {
        all.push(server.client());
        all.last_mut().unwrap().send(command);
    }
    wait_until("the writers", || blocked(client) == before + all.len());
    all
}

#[test]
fn writers_of_a_locked_key_wait_without_a_thread_and_all_others_go_on() {
    let server = Server::fresh(&PATIENT);
    assert_eq!(server.client().ask("HSET tables exist yes"), ":1");
    assert_eq!(server.client().ask("RPUSH k first"), ":1");
    let mut waiting = Vec::new();
    let answer = while_locked(&server, "return redis.call('rpush', 'k', 'second')", |client| {
        // No lane has as many threads.
        waiting = send_waiting(&server, client, &["RPUSH k later"; 70]);
        // These need a lock of all keys, and of the locked one.
        waiting.extend(send_waiting(&server, client, &["BLPOP k 0", "SWAPDB 1 2"]));
        client.check(&[("LLEN k", ":1"), ("SET a 1", "OK"), ("INCR a", ":2")]);
    });
    assert_eq!(answer, ":2");
    let answers: Vec<_> = waiting.iter_mut().map(Client::text).collect();
    assert_eq!(answers[70..], ["['k' 'first']", "OK"]);
    assert_eq!(server.client().ask("LLEN k"), ":71");
}

#[test]
fn a_flush_follows_a_long_write() {
    let server = Server::fresh(&PATIENT);
    let mut flush = Vec::new();
    let answer = while_locked(&server, "return redis.call('incr', 'k')", |client| {
        flush = send_waiting(&server, client, &["FLUSHALL"]);
    });
    assert_eq!([answer, flush[0].text(), server.client().ask("EXISTS k")], [":1", "OK", ":0"]);
}

#[test]
fn the_sweeper_spares_a_key_that_expires_under_its_lock() {
    let server = Server::fresh(&PATIENT);
    let mut client = server.client();
    let fields: Vec<_> = (0..1000).map(|at| format!("field{at} {at}")).collect();
    let script = "
        local function now() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end
        local ends = redis.call('pexpiretime', 'k')
        repeat until now() > ends + 2500
        return redis.call('persist', 'k')";
    let is_in_time = |lifetime_ms: u64| {
        client.ask(&format!("HSET k {}", fields.join(" ")));
        client.ask(&format!("PEXPIRE k {lifetime_ms}"));
        eval(&mut client, script, &["k"]);
        client.text() == ":1"
    };
    assert!((0..5).map(|turn| 300 << turn).any(is_in_time));
    assert_eq!(client.ask("HVALS k").split(' ').count(), 1000);
}

#[test]
fn long_scripts_that_cross_their_keys_or_hide_them_lose_no_write() {
    let server = Server::fresh(&PATIENT);
    let script = "
        local function now() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end
        local a, b, ends = redis.call('get', 'a') or 0, redis.call('get', 'b') or 0, now() + 3
        repeat until now() > ends
        redis.call('mset', 'a', a + 1, 'b', b + 1)";
    std::thread::scope(|scope| {
        for keys in [&["a", "b"][..], &["b", "a"], &["a"], &["b"], &[]] {
            let mut client = server.client();
            scope.spawn(move || {
                for _ in 0..10 {
                    eval(&mut client, script, keys);
                    assert_eq!(client.text(), "nil");
                }
            });
        }
        let mut client = server.client();
        (0..50).for_each(|_| drop([client.ask("INCR a"), client.ask("INCR b")]));
    });
    assert_eq!(server.client().ask("MGET a b"), "['100' '100']");
}

#[test]
fn a_long_command_reads_its_collection_once_beside_a_writer() {
    let place = Place::new();
    let mut server = start(&place);
    let items: Vec<_> = (0..5000).map(|at| format!("{at:0200}")).collect();
    let mut client = server.client();
    client.raw(&encode_line(&format!("RPUSH jobs {}", items.join(" "))));
    assert_eq!(client.text(), ":5000");
    server.terminate();
    let server = start(&place);
    let mut client = server.client();
    // Without a cache, each push reads a few blocks too. A busy machine lets more of them run beside one command.
    let pushes = AtomicU64::new(0);
    let mut read_by = |command: String| {
        let read = || server.figure("io", "rchar");
        let (earlier, before) = (pushes.load(Ordering::SeqCst), read());
        assert!(client.ask(&command).starts_with(':'), "{command}");
        (read() - before).saturating_sub((pushes.load(Ordering::SeqCst) - earlier) * (12 << 10))
    };
    let alone = read_by(format!("LREM jobs 1 {}", items[4999]));
    assert!(alone > 500_000, "{alone}");
    let is_done = AtomicBool::new(false);
    let busy = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut producer = server.client();
            while !is_done.load(Ordering::SeqCst) {
                producer.ask("RPUSH jobs new");
                pushes.fetch_add(1, Ordering::SeqCst);
            }
        });
        let commands =
            [format!("LREM jobs 1 {}", items[4998]), format!("LPOS jobs {}", items[4997])];
        let busy = commands.map(read_by);
        is_done.store(true, Ordering::SeqCst);
        busy
    });
    assert!(busy.iter().all(|read| *read < alone * 3 / 2), "{busy:?}, alone {alone}");
}
