//! Scripts: their answers, their limits, and that each is one transaction.

use crate::common::{Client, Place, Server, assert_has, encode, wait_until};

/// Sends `EVAL` with keys and arguments.
fn send(client: &mut Client, script: &str, keys: &[&str], arguments: &[&str]) {
    let count = keys.len().to_string();
    let mut words = vec![&b"EVAL"[..], script.as_bytes(), count.as_bytes()];
    words.extend(keys.iter().chain(arguments).map(|word| word.as_bytes()));
    client.raw(&encode(&words));
}

fn eval(client: &mut Client, script: &str, keys: &[&str], arguments: &[&str]) -> String {
    send(client, script, keys, arguments);
    client.text()
}

#[test]
fn values_and_errors_are_those_of_redis() {
    let (_server, mut client) = Server::with_client(&[]);
    for (script, answer) in [
        ("return {KEYS[1], ARGV[1], 1.9, true, 'a', nil, 'b'}", "['k' 'x' :1 :1 'a']"),
        ("return redis.call('set', KEYS[1], 10)", "OK"),
        ("return redis.call('incrby', KEYS[1], ARGV[2]) + 0.5", ":15"),
        (
            "return {redis.call('get', 'none') == false, redis.pcall('get')['err']}",
            "[:1 'ERR Wrong number of args calling Redis command from script']",
        ),
        (
            "return cjson.encode({1, {a = 'x/y'}, {}, 1 / 3})",
            "'[1,{\"a\":\"x\\/y\"},{},0.33333333333333]'",
        ),
        ("return cjson.decode('{\"a\":[1,null,\"\\\\u00e4\"]}').a[3]", "'ä'"),
        ("return cmsgpack.unpack(cmsgpack.pack({a = {1, 2}})).a[2]", ":2"),
        ("return {struct.unpack('>hc2', struct.pack('>hc2', 5, 'ab'))}", "[:5 'ab' :5]"),
        ("return {bit.bor(1, 6), bit.tohex(255, 4)}", "[:7 '00ff']"),
        ("return cjson.encode({[1700000000000] = 1})", "'{\"1700000000000\":1}'"),
        ("return {struct.unpack('c2c0', '03abcd')}", "['abc' :6]"),
        ("return pcall(struct.unpack, 'bc0', '\\255abc') == false", ":1"),
        ("return {string.find('a\\0b.c', '\\0b.')}", "[:2 :4]"),
        ("redis.log('0', 'x') redis.setresp('3') return redis.call('get', 'none') == nil", ":1"),
        ("return redis.sha1hex('')", "'da39a3ee5e6b4b0d3255bfef95601890afd80709'"),
        ("return {('key=1'):match('(%w+)=(%w+)')}", "['key' '1']"),
        ("return redis.error_reply('MY own')", "-MY own"),
        (
            "\nreturn redis.call('incr')",
            "-ERR Wrong number of args calling Redis command from script script: 4a27ecbb6cf1d5ba4cbd2acbc8b83bbc4b8a0a85, on @user_script:2.",
        ),
        (
            "return os",
            "-ERR user_script:1: Script attempted to access nonexistent global variable 'os' script: 6ca2b8c4bbd0a6ee9ec2bfd3f1e0ff7cbf0c0fbb, on @user_script:1.",
        ),
        ("string.rep = nil", "-ERR user_script:1: Attempt to modify a readonly table"),
        (
            "return x x",
            "-ERR Error compiling script (new function): user_script:1: '<eof>' expected near 'x'",
        ),
        ("return redis.call('multi')", "-ERR This Redis command is not allowed from script"),
    ] {
        let given = eval(&mut client, script, &["k"], &["x", "5"]);
        // Ignore the checksum of the script.
        let cut = |text: &str| text.split(" script: ").next().unwrap().to_owned();
        assert_eq!(cut(&given), cut(answer), "{script}");
    }
    let sha = client.ask("SCRIPT LOAD return~KEYS[1]");
    let sha = sha.trim_matches('\'');
    assert_eq!(client.ask(&format!("EVALSHA {sha} 1 a")), "'a'");
    assert_eq!(client.ask(&format!("SCRIPT EXISTS {sha} x")), "[:1 :0]");
    assert_eq!(client.ask("SCRIPT FLUSH"), "OK");
    let missing = "-NOSCRIPT No matching script. Please use EVAL.";
    assert_eq!(client.ask(&format!("EVALSHA {sha} 1 a")), missing);
    assert_eq!(
        client.ask("EVAL return~1 2 a"),
        "-ERR Number of keys can't be greater than number of args"
    );
    assert_eq!(
        client.ask("EVAL_RO redis.call('set','a',1) 0").split(" script:").next().unwrap(),
        "-ERR Write commands are not allowed from read-only scripts."
    );
}

/// Clients move an amount between two keys, by scripts that fail now and then. Readers always see the same sum.
#[test]
fn other_clients_see_a_script_as_one_step() {
    let server = Server::fresh(&[]);
    const MOVES: usize = 300;
    let mut client = server.client();
    assert_eq!(client.ask("MSET a 1000 b 1000 moves 0"), "OK");
    let script = "redis.call('decrby', 'a', ARGV[1]) redis.call('incrby', 'b', ARGV[1]) return redis.call('incr', 'moves')";
    std::thread::scope(|scope| {
        for mover in 0..4 {
            let mut client = server.client();
            scope.spawn(move || {
                for number in 0..MOVES {
                    let amount = (number % 7 + mover).to_string();
                    let answer = eval(&mut client, script, &[], &[&amount]);
                    assert!(answer.starts_with(':'), "{answer}");
                }
            });
        }
        let mut client = server.client();
        scope.spawn(move || {
            for _ in 0..MOVES {
                let sum = "local v = redis.call('mget', 'a', 'b') return v[1] + v[2]";
                assert_eq!(eval(&mut client, sum, &[], &[]), ":2000");
            }
        });
    });
    assert_eq!(client.ask("GET moves"), format!("'{}'", 4 * MOVES));
}

/// The process is killed while scripts write two keys. Afterwards both have the same number, which is not older than the
/// last answer.
#[test]
fn a_crash_keeps_whole_scripts() {
    let place = Place::new();
    let script = "redis.call('set', 'a', ARGV[1]) redis.call('set', 'b', ARGV[1])";
    let mut last = 0_u64;
    for _ in 0..3 {
        let (mut server, mut client) = place.serve(&[]);
        let (a, b) = (client.ask("GET a"), client.ask("GET b"));
        assert_eq!(a, b);
        let number = a.trim_matches('\'').parse::<u64>().unwrap_or(0);
        assert!(number >= last, "{number} {last}");
        // Scripts beyond the answered ones are under way when the process ends.
        let from = number + 1;
        (from..from + 200)
            .for_each(|number| send(&mut client, script, &[], &[&number.to_string()]));
        (0..100).for_each(|_| assert_eq!(client.text(), "nil"));
        last = from + 99;
        server.kill();
    }
}

#[test]
fn a_script_without_end_is_ended_and_holds_up_no_other_client() {
    let (_server, [mut busy, mut client]) = Server::with_clients(&["--script-time", "300ms"]);
    let answer = "-ERR the script ran for more than 300ms";
    for script in [
        "redis.call('set', 'a', 1) while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do coroutine.wrap(function() while true do end end)() end",
        "return ('a'):rep(3000):find(('.-'):rep(9) .. 'b')",
        "local t = {} for _ = 1, 40 do t = {t, t} end return t",
        "pcall(coroutine.wrap(function() while true do end end)) while true do pcall(function() while true do end end) end",
        "local function f(n) for _ = 1, 1000 do if n > 0 then coroutine.wrap(f)(n - 1) end end end f(5)",
        "table.insert(math, 1) while true do end",
        "xpcall(function() error(1) end, function() while true do end end)",
        "xpcall(function() while true do end end, function() while true do end end)",
        // In these scripts, a single call or instruction takes long.
        "for _ = 1, 1e9 do (''):rep(2147483647) end",
        "local s = ('x'):rep(5e7) for _ = 1, 1e9 do s:upper() end",
        "local a, b, t = ('x'):rep(5e7) .. 'a', ('x'):rep(5e7) .. 'b', {} for i = 1, 1e5, 2 do t[i], t[i + 1] = b, a end table.sort(t)",
        "local t = {} for i = 1, 1e6 do t[i] = i end while true do table.insert(t, 1, 0) table.remove(t, 1) end",
    ] {
        ends_with(&mut busy, &mut client, script, answer);
    }
    // A transaction with such a script writes nothing at all.
    assert_eq!((busy.ask("MULTI"), busy.ask("SET a 1")), ("OK".into(), "QUEUED".into()));
    assert_eq!(eval(&mut busy, "while true do end", &[], &[]), "QUEUED");
    let given = busy.ask("EXEC");
    assert!(given.starts_with(answer), "{given}");
    assert_eq!(client.ask("GET a"), "nil");
    // The last script left no changes in the environment.
    assert_eq!(eval(&mut busy, "return #math", &[], &[]), ":0");
    assert_eq!(eval(&mut busy, "return 1", &[], &[]), ":1");
}

#[test]
fn a_script_that_needs_too_much_memory_is_ended() {
    let server = Server::fresh(&["--script-time", "1h", "--script-memory", "8M"]);
    let (mut busy, mut client) = (server.client(), server.client());
    for script in [
        "redis.call('set', 'a', 1) return ('x'):rep(1e9)",
        "local t = {} for i = 1, 1e9 do t[i] = ('x'):rep(1e5) .. i end",
        "local t = {'x'} for _ = 1, 40 do t = {t, t} end return cjson.encode(t)",
        "return (('x'):rep(1e6):gsub('.*', ('%0'):rep(1e6)))",
    ] {
        ends_with(&mut busy, &mut client, script, "-ERR the script needs more than 8388608 bytes");
    }
}

/// Asserts that the script fails with this error and writes nothing, and that another client is served meanwhile.
fn ends_with(busy: &mut Client, client: &mut Client, script: &str, answer: &str) {
    send(busy, script, &[], &[]);
    assert_eq!(client.ask("SET other x"), "OK");
    let given = busy.text();
    assert!(given.starts_with(answer), "{script}: {given}");
    assert_eq!(client.ask("GET a"), "nil");
}

#[test]
fn clients_end_a_long_script() {
    let (_server, [mut busy, mut client]) = Server::with_clients(&["--script-time", "1h"]);
    assert_eq!(client.ask("SCRIPT KILL"), "-NOTBUSY No scripts in execution right now.");
    send(&mut busy, "redis.call('set', 'a', 1) while true do end", &[], &[]);
    wait_until("the script to run", || client.ask("SCRIPT KILL") == "OK");
    assert!(busy.text().contains("Script killed by user with SCRIPT KILL"));
    assert_eq!(client.ask("GET a"), "nil");
}

#[test]
fn long_and_short_scripts_of_one_pipeline_run_once_each() {
    let (_server, mut client) = Server::with_client(&["--script-time", "1h"]);
    let script = b"local count = redis.call('incr', 'a') for _ = 1, ARGV[1] do end return count";
    let eval = |loops: &str| encode(&[b"EVAL", script, b"0", loops.as_bytes()]);
    let (long, short) = (eval("5000000"), eval("0"));
    let (multi, exec) = (encode(&[b"MULTI"]), encode(&[b"EXEC"]));
    let keys = encode(&[b"EVAL", b"redis.call('incr', 'a') return redis.call('keys', '*')", b"0"]);
    let pipeline = [&long, &short, &long, &multi, &short, &long, &exec, &keys, &short];
    client.raw(&pipeline.map(Vec::as_slice).concat());
    for expected in [":1", ":2", ":3", "OK", "QUEUED", "QUEUED", "[:4 :5]", "['a']", ":7"] {
        assert_eq!(client.text(), expected);
    }
}

#[test]
fn a_repeated_transaction_checks_the_keys_that_it_unwatches() {
    let (_server, [mut client, mut other]) = Server::with_clients(&["--script-time", "1h"]);
    let script = "while redis.call('pubsub', 'numpat') == 0 do end";
    let sha = eval(&mut other, "return redis.sha1hex(ARGV[1])", &[], &[script]);
    client.all_ok(["SET k first", "WATCH k", "MULTI"]);
    assert_eq!([client.ask("SET copy stale"), client.ask("UNWATCH")], ["QUEUED"; 2]);
    assert_eq!(eval(&mut client, script, &[], &[]), "QUEUED");
    client.send("EXEC");
    // The server keeps the script from its first run on, which follows the check of the watched keys.
    let exists = format!("SCRIPT EXISTS {}", sha.trim_matches('\''));
    wait_until("the script to run", || other.ask(&exists) == "[:1]");
    assert_eq!(other.ask("SET k second"), "OK");
    other.ask("PSUBSCRIBE end");
    assert_eq!(client.text(), "nil");
    assert_eq!(client.ask("MGET k copy"), "['second' nil]");
}

#[test]
fn messages_of_a_script_follow_its_writes() {
    let (_server, [mut subscriber, mut client]) = Server::with_clients(&[]);
    assert_eq!(subscriber.ask("SUBSCRIBE c"), "['subscribe' 'c' :1]");
    let script =
        "local count = redis.call('publish', 'c', 'x') redis.call('set', 'a', count) error('late')";
    assert!(eval(&mut client, script, &[], &[]).starts_with("-ERR user_script:1: late"));
    assert_eq!(subscriber.text(), "['message' 'c' 'x']");
    // As in Redis, an error does not undo the script's earlier writes.
    assert_eq!(client.ask("GET a"), "'1'");
}

#[test]
fn writes_and_messages_of_a_script_are_limited_while_it_runs() {
    let (_server, [mut busy, mut client]) = Server::with_clients(&["--script-time", "1h"]);
    for command in ["set", "publish"] {
        let script = format!(
            "local s = ('x'):rep(1e6) for i = 1, 1e9 do redis.pcall('{command}', i, s) end"
        );
        ends_with(&mut busy, &mut client, &script, "-ERR a batch or transaction of");
    }
}

#[test]
fn a_script_that_is_too_large_does_not_remove_all_keys() {
    let (_server, mut client) = Server::with_client(&["--script-time", "1h"]);
    assert_eq!(client.ask("SET kept 1"), "OK");
    let script = "redis.call('flushall') for i = 1, 3 do redis.call('set', i, ('x'):rep(15e6)) end";
    assert!(eval(&mut client, script, &[], &[]).starts_with("-ERR a batch or transaction of"));
    assert_eq!(client.ask("KEYS *"), "['kept']");
}

#[test]
fn handlers_of_errors_and_numbers_as_arguments() {
    let (_server, mut client) = Server::with_client(&[]);
    for (script, answer) in [
        (
            "return {xpcall(function() error('a', 0) end, function(e) return e .. 'b' end)}",
            "[nil 'ab']",
        ),
        ("return {xpcall(function() return 2, 3 end, error)}", "[:1 :2 :3]"),
        ("redis.call('set', 'n', 3.00001) return redis.call('get', 'n')", "'3.00001'"),
        ("local t = {} for i = 1, 7999 do t[i] = 1 end return #{unpack(t)}", ":7999"),
        ("return redis.call('wait', 1, 0)", ":0"),
    ] {
        assert_eq!(eval(&mut client, script, &[], &[]), answer, "{script}");
    }
    assert_eq!(client.ask("COMMAND GETKEYS eval x 1 a b"), "['a']");
    assert_eq!(client.ask("COMMAND GETKEYS mset a 1 b 2"), "['a' 'b']");
}

#[test]
fn listings_of_a_script_show_its_writes_between_them() {
    let (_server, mut client) = Server::with_client(&[]);
    assert_eq!(client.ask("MSET a 1 b 2"), "OK");
    let script = "local seen = {} \
        local function look() local keys = redis.call('scan', 0, 'count', 1000)[2] table.sort(keys) seen[#seen + 1] = table.concat(keys) end \
        look() redis.call('del', 'a') look() redis.call('set', 'c', 3) look() redis.call('flushall') look() \
        redis.call('set', 'd', 4) look() return seen";
    assert_eq!(eval(&mut client, script, &[], &[]), "['ab' 'b' 'bc' '' 'd']");
}

#[test]
fn messages_of_scripts_come_in_the_order_of_their_writes() {
    const EACH: usize = 500;
    let (server, mut subscriber) = Server::with_client(&[]);
    assert_eq!(subscriber.ask("SUBSCRIBE c"), "['subscribe' 'c' :1]");
    std::thread::scope(|scope| {
        for mut client in (0..6).map(|_| server.client()) {
            scope.spawn(move || {
                let script = "return redis.call('publish', 'c', redis.call('incr', 'n'))";
                (0..EACH).for_each(|_| send(&mut client, script, &[], &[]));
                (0..EACH).for_each(|_| assert_eq!(client.text(), ":1"));
            });
        }
        for number in 1..=6 * EACH {
            assert_eq!(subscriber.text(), format!("['message' 'c' '{number}']"));
        }
    });
}

#[test]
fn info_counts_errors_by_their_code() {
    let (_server, mut client) = Server::with_client(&[]);
    assert_eq!(
        eval(&mut client, "return redis.error_reply('MY:OWN text')", &[], &[]),
        "-MY:OWN text"
    );
    assert_eq!(client.ask("CONFIG SET maxmemory 1"), "OK");
    (0..2).for_each(|_| assert!(client.ask("SET a 1").starts_with("-OOM ")));
    let info = client.ask("INFO errorstats");
    assert_has(&info, &["errorstat_MY_OWN:count=1", "errorstat_OOM:count=2"]);
    assert_eq!(client.ask("CONFIG RESETSTAT"), "OK");
    assert!(!client.ask("INFO errorstats").contains("errorstat_"));
}

#[test]
fn an_error_in_a_script_or_transaction_counts_once() {
    let (_server, mut client) = Server::with_client(&[]);
    client.ask_each(&[
        "SET text a",
        "EVAL return~redis.call('llen','text') 0",
        "EVAL redis.pcall('llen','text')~return~1 0",
        "EVAL_RO return~redis.pcall('del','text') 0",
        "EVAL return~redis.error_reply('OWN~error') 0",
        "EVALSHA none 0",
        "MULTI",
        "LLEN text",
        "EXEC",
    ]);
    let info = client.ask("INFO errorstats stats commandstats");
    assert_has(
        &info,
        &[
            "WRONGTYPE:count=3",
            "ERR:count=1",
            "OWN:count=1",
            "NOSCRIPT:count=1",
            "total_error_replies:6",
        ],
    );
    let line = |name| info.lines().find(|line| line.starts_with(name)).expect("it was called");
    assert!(line("cmdstat_eval:").ends_with("failed_calls=2"), "{info}");
    assert!(line("cmdstat_del:").ends_with("rejected_calls=1,failed_calls=0"), "{info}");
}

#[test]
fn a_wrong_subcommand_gets_the_error_of_a_wrong_command() {
    let server = Server::fresh(&[]);
    let call =
        |words| eval(&mut server.client(), &format!("return redis.pcall({words})"), &[], &[]);
    assert_eq!(call("'object', 'none', 'key'"), call("'none'"));
    assert_eq!(call("'object', 'encoding'"), call("'get'"));
}

#[test]
fn a_command_whose_answer_is_too_long_writes_nothing() {
    let server = Server::fresh(&["--answer-max", "64K"]);
    let (mut client, item) = (server.client(), "x".repeat(40_000));
    assert_eq!(client.ask(&format!("RPUSH l {item} {item}")), ":2");
    let answer = client.ask("EVAL redis.call('incr','n')~redis.call('lpop','l',2) 0");
    assert!(answer.starts_with("-ERR") && answer.contains("--answer-max"), "{answer}");
    assert_eq!([client.ask("LLEN l"), client.ask("GET n")], [":2", "'1'"]);
}

#[test]
fn a_script_reaches_all_shards() {
    let place = Place::new();
    crate::common::run(&["create", &place.db(), "--shards", "4", "--log-size", "16M"], 0);
    let (_server, mut client) = place.serve(&[]);
    let pairs: String = (0..32).map(|key| format!(" {key} {key}")).collect();
    assert_eq!(client.ask(&format!("MSET{pairs}")), "OK");
    let script = "redis.call('incr',0)~return~redis.call('del',unpack(ARGV,3))";
    let answer = client.ask(&format!("EVAL {script} 0{pairs}"));
    assert_eq!([answer, client.ask("DBSIZE"), client.ask("GET 0")], [":31", ":1", "'1'"]);
}
