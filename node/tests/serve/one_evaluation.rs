//! A script or transaction has one time, and only its last write to a key counts against its size.

use crate::clusters::Trio;
use crate::common::{Client, Server, encode};

fn eval(client: &mut Client, script: &str) -> String {
    client.raw(&encode(&[b"EVAL", script.as_bytes(), b"0"]));
    client.text()
}

/// Runs a script that locks out other writers, and works until the clock has passed the expiry time of its counter.
fn no_key_expires_inside_a_script(client: &mut Client) {
    let script = "
        redis.call('dbsize')
        local left, ends = redis.call('pttl', 'counter'), redis.call('pexpiretime', 'counter')
        if left < 0 then return 'late' end
        repeat local now = redis.call('time') until now[1] * 1000 + now[2] / 1000 > ends + 20
        local listed = #redis.call('keys', 'counter') + #redis.call('scan', 0, 'count', 1000, 'match', 'counter')[2]
        return {redis.call('incr', 'counter'), redis.call('pttl', 'counter') - left, listed}";
    let attempt = |lifetime_ms: u64| {
        assert_eq!(client.ask(&format!("SET counter 5 PX {lifetime_ms}")), "OK");
        Some(eval(client, script)).filter(|answer| answer != "'late'")
    };
    let answer = (0..8).map(|turn| 100 << turn).find_map(attempt);
    assert_eq!(answer.as_deref(), Some("[:6 :0 :2]"));
    assert_eq!(client.ask("PTTL counter"), ":-2");
}

/// Runs scripts that lock out nobody, and first use their key after its expiry time.
fn expiry_neither_hides_a_key_nor_repeats_a_script(client: &mut Client) {
    for (command, expected) in [("get", "'5'"), ("incr", ":6")] {
        let attempt = |lifetime_ms: u64| {
            assert_eq!(client.ask(&format!("SET counter 5 PX {lifetime_ms}")), "OK");
            let ends = client.ask("PEXPIRETIME counter").replace(':', "");
            let script = format!(
                "local function now() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end
                if now() >= {ends} then return 'late' end
                repeat until now() > {ends} + 150
                return redis.call('{command}', 'counter')"
            );
            Some(eval(client, &script)).filter(|answer| answer != "'late'")
        };
        let answer = (0..5).map(|turn| 100 << turn).find_map(attempt);
        assert_eq!(answer.as_deref(), Some(expected));
        assert_eq!(client.ask("PTTL counter"), ":-2");
    }
}

/// Lua that works until the store has removed the key `counter`, or would have if nothing held it back.
const OUTLAST: &str = "
    local function now() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end
    local ends = redis.call('pexpiretime', 'counter')
    if ends < 0 then return 'late' end
    repeat until now() > ends + 1500";

#[test]
fn a_key_that_the_store_removes_meanwhile_stays_in_scans_and_transactions() {
    let server = Server::fresh(&["--script-time", "1m"]);
    let client = &mut server.client();
    let mut with_counter = |run: &dyn Fn(&mut Client) -> String| {
        let attempt = |lifetime_ms: u64| {
            assert_eq!(client.ask(&format!("SET counter 5 PX {lifetime_ms}")), "OK");
            Some(run(client)).filter(|answer| !answer.contains("'late'"))
        };
        (0..4).map(|turn| 200 << turn).find_map(attempt).expect("the script began in time")
    };
    let scan =
        format!("redis.call('dbsize') {OUTLAST} return redis.call('scan', 0, 'count', 1000)");
    assert_eq!(with_counter(&|client| eval(client, &scan)), "['0' ['counter']]");
    let transaction = |client: &mut Client| {
        assert_eq!([client.ask("MULTI"), client.ask("GET counter")], ["OK", "QUEUED"]);
        assert_eq!([eval(client, OUTLAST), client.ask("INCR other")], ["QUEUED"; 2]);
        client.ask("EXEC")
    };
    assert!(with_counter(&transaction).starts_with("['5' nil :"));
}

#[test]
fn long_scripts_lose_no_write_of_another_client() {
    let server = Server::fresh(&["--script-time", "1m"]);
    let script = "
        local function now() local t = redis.call('time') return t[1] * 1000 + t[2] / 1000 end
        local count, ends = redis.call('get', 'count') or 0, now() + 3
        repeat until now() > ends
        redis.call('set', 'count', count + 1, 'keepttl')";
    std::thread::scope(|scope| {
        for mut client in [server.client(), server.client()] {
            scope.spawn(move || (0..20).for_each(|_| assert_eq!(eval(&mut client, script), "nil")));
        }
        let mut client = server.client();
        (0..100).for_each(|_| drop(client.ask("INCR count")));
    });
    assert_eq!(server.client().ask("GET count"), "'140'");
}

fn one_key_is_written_many_times(client: &mut Client) {
    assert_eq!(client.ask("SETRANGE big 3000000 x"), ":3000001");
    assert_eq!(client.ask("EXPIRE big 1000"), ":1");
    let script = "for i = 1, 25 do redis.call('append', 'big', 'y') redis.pcall('incr', 'big') end";
    assert_eq!(eval(client, script), "nil");
    client.ask("MULTI");
    (0..25).for_each(|_| assert_eq!(client.ask("EVAL redis.call('append','big','z') 0"), "QUEUED"));
    assert_eq!(client.ask("EXEC"), format!("[{}]", ["nil"; 25].join(" ")));
    assert_eq!(client.ask("STRLEN big"), ":3000051");
    assert_eq!(client.ask("PERSIST big"), ":1");
}

/// The script would never end if only its commit were refused.
fn a_script_ends_at_the_write_that_passes_the_limit(client: &mut Client, refusal: &str) {
    let script = "for i = 1, 4 do redis.pcall('set', i, ('x'):rep(1e7)) end while true do end";
    let answer = eval(client, script);
    assert!(answer.starts_with(refusal), "{answer}");
    assert_eq!(client.ask("EXISTS 1 2 3 4"), ":0");
}

#[test]
fn on_a_single_server() {
    let server = Server::fresh(&["--script-time", "1m"]);
    let client = &mut server.client();
    expiry_neither_hides_a_key_nor_repeats_a_script(client);
    no_key_expires_inside_a_script(client);
    one_key_is_written_many_times(client);
    a_script_ends_at_the_write_that_passes_the_limit(client, "-ERR a batch or transaction of");
}

#[test]
fn in_a_cluster() {
    let trio = Trio::with(&["--script-time", "1m"]);
    let client = &mut trio.client(trio.leader(0));
    expiry_neither_hides_a_key_nor_repeats_a_script(client);
    no_key_expires_inside_a_script(client);
    one_key_is_written_many_times(client);
    a_script_ends_at_the_write_that_passes_the_limit(
        client,
        "-ERR a command of a cluster writes at most",
    );
}
