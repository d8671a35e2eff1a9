//! `--maxmemory`: at the limit, keys are evicted or writes are refused.

use crate::common::{Client, Place, Server, assert_begins, wait_until};
use crate::replicated::{await_answer, follow, lead};
use crate::several_shards::four_shards;

const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.";

fn number(client: &mut Client, name: &str) -> u64 {
    client.field("INFO", name)
}

/// Sets keys with values of 1000 bytes, in one pipeline. Returns the last answer.
fn fill(client: &mut Client, numbers: std::ops::Range<u32>, options: &str) -> String {
    let value = "v".repeat(1000);
    numbers.clone().for_each(|key| client.send(&format!("SET key:{key} {value}{options}")));
    numbers.map(|_| client.receive().expect("an answer")).last().expect("there are some")
}

#[test]
fn noeviction_refuses_what_needs_memory_and_nothing_else() {
    let (_server, mut client) = Server::with_client(&["--maxmemory", "100K"]);
    assert_eq!(fill(&mut client, 0..200, ""), OOM);
    let kept = client.ask("DBSIZE");
    for refused in ["SET a 1", "INCR a", "MSET a 1 b 2", "EVAL return~redis.call('set','a',1) 0"] {
        let answer = client.ask(refused);
        assert!(answer.starts_with("-OOM "), "{refused}: {answer}");
    }
    assert_eq!(client.ask("GET a"), "nil");
    // A script that has deleted a key may write it again.
    let again = "EVAL local~v=redis.call('get',KEYS[1])~redis.call('del',KEYS[1])~return~redis.call('set',KEYS[1],v) 1 key:0";
    assert_eq!([client.ask(again), client.ask("EXISTS key:0")], ["OK", ":1"]);
    // A transaction is refused as a whole.
    assert_eq!([client.ask("MULTI"), client.ask("DEL key:0")], ["OK", "QUEUED"]);
    assert_eq!(client.ask("SET a 1"), OOM);
    assert!(client.ask("EXEC").starts_with("-EXECABORT "));
    assert_eq!([client.ask("DBSIZE"), client.ask("EXPIRE key:0 100")], [kept, ":1".to_owned()]);
    assert_eq!(client.ask("DEL key:0 key:1 key:2"), ":3");
    assert_eq!(client.ask("SET a 1"), "OK");
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    assert_eq!(
        client.ask("CONFIG GET maxmemory*"),
        "['maxmemory' '102400' 'maxmemory-policy' 'noeviction']"
    );
}

#[test]
fn keys_that_are_read_stay_and_a_restart_keeps_the_limit() {
    let place = Place::new();
    let options = ["--maxmemory", "1M", "--maxmemory-policy", "allkeys-lru"];
    let server = Server::start(&place.db(), &options);
    let (mut client, mut events) = (server.client(), server.client());
    let subscribed = events.ask("SUBSCRIBE __keyevent@0__:evicted");
    assert_eq!(subscribed, "['subscribe' '__keyevent@0__:evicted' :1]");
    for round in 0..30 {
        assert_eq!(fill(&mut client, round * 100..(round + 1) * 100, ""), "OK");
        assert!(client.ask("GET key:0").len() > 1000);
        assert!(number(&mut client, "used_memory_dataset") <= 1 << 20);
    }
    let evicted = number(&mut client, "evicted_keys");
    assert!(evicted > 2000, "{evicted}");
    assert_eq!(client.ask("DBSIZE"), format!(":{}", 3000 - evicted));
    let event = events.receive().expect("an event");
    assert!(event.starts_with("['message' '__keyevent@0__:evicted' 'key:"), "{event}");
    // Kill and restart the server.
    drop(server);
    let (_server, mut client) = place.serve(&options);
    assert!(number(&mut client, "used_memory_dataset") <= 1 << 20);
    assert_eq!(fill(&mut client, 0..1000, ""), "OK");
    assert!(number(&mut client, "used_memory_dataset") <= 1 << 20);
}

#[test]
fn the_settings_change_while_the_server_runs() {
    let (_server, mut client) = Server::with_client(&[]);
    assert_eq!(fill(&mut client, 0..1000, ""), "OK");
    assert_eq!(fill(&mut client, 1000..2000, " EX 1000"), "OK");
    let wrong = client.ask("CONFIG SET maxmemory 1 databases 4");
    assert!(wrong.ends_with("'databases') - can't set immutable config"), "{wrong}");
    assert_eq!(client.ask("DBSIZE"), ":2000");
    for wrong in ["maxmemory 1x", "maxmemory-policy lru"] {
        assert_begins(&client.ask(&format!("CONFIG SET {wrong}")), "-ERR CONFIG SET failed");
    }
    assert_eq!(client.ask("CONFIG SET maxmemory-policy volatile-ttl maxmemory 1800kb"), "OK");
    assert_eq!(client.field::<String>("INFO", "maxmemory_policy"), "volatile-ttl");
    let limit = 1800 << 10;
    await_limit(&mut client, limit);
    // Only keys with a time to live were evicted.
    let there: Vec<String> = (0..1000).map(|key| format!("key:{key}")).collect();
    assert_eq!(client.ask(&format!("EXISTS {}", there.join(" "))), ":1000");
    assert_eq!(fill(&mut client, 2000..4000, ""), OOM);
    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lfu"), "OK");
    assert_eq!(fill(&mut client, 2000..4000, ""), "OK");
    let uses = client.ask("OBJECT FREQ key:3999");
    assert!([":5", ":6"].contains(&uses.as_str()), "{uses}");
    assert!(number(&mut client, "used_memory_dataset") <= limit);
    assert_eq!(client.ask("CONFIG SET maxmemory 0"), "OK");
    assert_eq!(fill(&mut client, 4000..7000, ""), "OK");
    assert!(number(&mut client, "used_memory_dataset") > 3_000_000);
}

#[test]
fn a_follower_loses_the_same_keys() {
    let place = Place::new();
    let limit = ["--maxmemory", "200K", "--maxmemory-policy", "allkeys-random"];
    let (leader, address) = lead(&place.at("first"), "127.0.0.1:0", &limit);
    let follower = follow(&place.at("second"), &address);
    let mut client = leader.client();
    assert_eq!(fill(&mut client, 0..1000, ""), "OK");
    assert_eq!(client.ask("WAIT 1 0"), ":1");
    let keys: Vec<String> = (0..1000).map(|key| format!("key:{key}")).collect();
    let all = format!("MGET {}", keys.join(" "));
    let expected = client.ask(&all);
    await_answer(follower.address, &all, &expected);
    assert_eq!(follower.client().ask("DBSIZE"), client.ask("DBSIZE"));
}

/// Sends `command` for each number in a pipeline, with the number in place of `#`. Returns the answers.
fn each(client: &mut Client, numbers: std::ops::Range<u32>, command: &str) -> Vec<String> {
    numbers.clone().for_each(|at| client.send(&command.replace('#', &at.to_string())));
    numbers.map(|_| client.text()).collect()
}

/// All policies that evict, from the server's own list.
fn policies() -> Vec<String> {
    let error = "".parse::<slotcask_redis::Policy>().unwrap_err();
    let all: Vec<_> =
        error.split([' ', ',']).filter(|it| it.contains('-')).map(String::from).collect();
    assert!(all.len() >= 7, "{error}");
    all
}

fn await_limit(client: &mut Client, limit: u64) {
    wait_until("keys to leave", || number(client, "used_memory_dataset") <= limit);
}

#[test]
fn each_policy_compares_the_keys_of_all_databases() {
    let page = "v".repeat(4000);
    // A string is one row, and this list is a small head with parts.
    let pages = [(format!("SET page# {page}"), 20), (format!("RPUSH page# {}", page.repeat(5)), 4)];
    for (policy, (write, count)) in
        policies().iter().flat_map(|it| pages.iter().map(move |page| (it, page)))
    {
        let server = Server::fresh(&["--maxmemory", "1M", "--maxmemory-policy", policy]);
        let (mut cache, mut sessions) = (server.client(), server.client());
        sessions.ask("SELECT 1");
        each(&mut sessions, 0..300, "SET session# 1 EX 9000");
        let names: Vec<_> = (0..300).map(|at| format!("session{at}")).collect();
        let is_random = policy.ends_with("random");
        for round in 0..if is_random { 20 } else { 30 } {
            sessions.ask(&format!("MGET {}", names.join(" ")));
            let numbers = round * count..(round + 1) * count;
            each(&mut cache, numbers.clone(), write);
            each(&mut cache, numbers, "EXPIRE page# 900");
        }
        await_limit(&mut cache, 1 << 20);
        let left: u32 = sessions.ask("DBSIZE")[1..].parse().unwrap();
        // Random eviction of two thirds of the limit spares about half of the old keys.
        let expected = if is_random { 60..250 } else { 285..301 };
        assert!(expected.contains(&left), "{policy}, {}: {left}", &write[..5]);
        assert!(number(&mut cache, "used_memory_dataset") > 600_000, "{policy}");
    }
}

#[test]
fn the_parts_of_a_removed_key_cost_no_other_keys() {
    let value = "v".repeat(1000);
    for removal in ["DEL big", "UNLINK big", "PEXPIREAT big 1", "FLUSHDB"] {
        let options = ["--maxmemory", "4M", "--maxmemory-policy", "allkeys-lru"];
        let (_server, mut client) = Server::with_client(&options);
        client.ask("SELECT 1");
        each(&mut client, 0..300, &format!("RPUSH big {}", value.repeat(10)));
        client.ask("SELECT 0");
        // The first eviction shows that the parts count.
        let mut next = 0;
        while number(&mut client, "evicted_keys") == 0 {
            fill(&mut client, next..next + 20, "");
            assert_eq!(["SELECT 1", "LLEN big", "SELECT 0"].map(|it| client.ask(it))[1], ":300");
            next += 20;
        }
        await_limit(&mut client, 4 << 20);
        let evicted = number(&mut client, "evicted_keys");
        ["SELECT 1", removal, "SELECT 0"].iter().for_each(|command| client.send(command));
        (0..1000).for_each(|key| client.send(&format!("SET new{key} {value}")));
        assert!((0..1003).all(|_| !client.text().starts_with('-')), "{removal}");
        await_limit(&mut client, 3 << 20);
        assert_eq!(number(&mut client, "evicted_keys"), evicted, "{removal}");
    }
}

#[test]
fn a_transaction_may_use_the_room_of_the_parts_that_it_removes() {
    let (place, value) = (four_shards(), "v".repeat(5000));
    let (_server, mut client) = place.serve(&["--maxmemory-policy", "allkeys-lru"]);
    each(&mut client, 0..600, &format!("RPUSH big {value}"));
    let limit = number(&mut client, "used_memory_dataset") + 300_000;
    assert_eq!(client.ask(&format!("CONFIG SET maxmemory {limit}")), "OK");
    // The first eviction shows that the parts count.
    let mut next = 0;
    while number(&mut client, "evicted_keys") == 0 {
        fill(&mut client, next..next + 20, "");
        assert_eq!(client.ask("LLEN big"), ":600");
        next += 20;
    }
    await_limit(&mut client, limit);
    let pairs = String::from_iter((0..200).map(|key| format!(" new{key} {value}")));
    ["MULTI", "DEL big", &format!("MSET{pairs}")].iter().for_each(|line| drop(client.ask(line)));
    assert_eq!(client.ask("EXEC"), "[:1 OK]");
    let keys = String::from_iter((0..200).map(|key| format!(" new{key}")));
    assert_eq!(client.ask(&format!("EXISTS{keys}")), ":200");
}

#[test]
fn keys_without_a_time_to_live_stop_at_the_limit() {
    let value = "v".repeat(20_000);
    let writes = ["SET kept#", "RPUSH kept", "EVAL return~redis.call('rpush','kept',ARGV[1]) 0"];
    for policy in policies().iter().filter(|policy| policy.starts_with("volatile")) {
        for write in writes {
            let (_server, mut client) =
                Server::with_client(&["--maxmemory", "1M", "--maxmemory-policy", policy]);
            each(&mut client, 0..300, "SET brief# 1 EX 900");
            client.ask("SELECT 1");
            let answers = each(&mut client, 0..100, &format!("{write} {value}"));
            let accepted = answers.iter().filter(|it| !it.starts_with("-OOM")).count();
            assert!((45..65).contains(&accepted), "{policy}, {write}: {accepted}");
            assert_eq!(number(&mut client, "evicted_keys"), 300, "{policy}, {write}");
        }
    }
}

#[test]
fn memory_usage_follows_the_data_of_each_type() {
    let (_server, mut client) = Server::with_client(&[]);
    for write in ["APPEND k ", "RPUSH k ", "HSET k # ", "SADD k #", "ZADD k 1 #", "XADD k * f "] {
        for (count, len) in [(4, 50_000), (40, 5000), (400, 500)] {
            assert_eq!(client.ask("FLUSHALL"), "OK");
            // The sweeper deletes the parts.
            await_limit(&mut client, 0);
            assert_eq!(client.ask("MULTI"), "OK");
            each(&mut client, 0..count, &format!("{write}{}", "v".repeat(len)));
            client.ask("MEMORY USAGE k");
            for command in ["EXEC", "MEMORY USAGE k", "MEMORY USAGE k SAMPLES 0"] {
                let answer = client.ask(command);
                let usage: u64 =
                    answer.rsplit(':').next().unwrap().trim_end_matches(']').parse().unwrap();
                let stored = number(&mut client, "used_memory_dataset");
                assert!(
                    (stored * 3 / 4..stored * 5 / 4).contains(&usage),
                    "{write}{len}, {command}: {usage} of {stored}"
                );
            }
        }
    }
}
