//! No script ends the server or outlasts its limits, whichever function of Lua or of our libraries it calls.

use crate::common::{Client, Place, Server, assert_has, encode};

/// Defines `sparse`, a table with 30 keys and the length 2^29.
const SPARSE: &str = "local keys = {} for i = 29, 0, -1 do keys[#keys + 1] = '[' .. 2^i .. '] = 1' end \
    local sparse = loadstring('return {' .. table.concat(keys, ',') .. '}')() assert(#sparse == 2^29)";

/// Returns the answer to a script, without the checksum at the end of an error.
fn eval(client: &mut Client, script: &str) -> String {
    client.raw(&encode(&[b"EVAL", script.as_bytes(), b"0"]));
    client.text().split(" script: ").next().unwrap().to_owned()
}

/// Asserts that the answer to each script contains the expected text.
fn check(options: &[&str], cases: &[(&str, &str)]) {
    let (_server, mut client) = Server::with_client(options);
    for (script, expected) in cases {
        let answer = eval(&mut client, script);
        assert!(answer.contains(expected), "{script:.300}: {answer:.300}");
        assert_eq!(client.ask("GET written"), "nil", "{script:.300}");
    }
}

#[test]
fn positions_beyond_32_bits_are_refused() {
    let too_many = "too many results to unpack";
    let from_the_length = format!("{SPARSE} return {{unpack(sparse, -2^31 + 5)}}");
    check(
        &["--script-time", "1h"],
        &[
            ("return {unpack({1, 2, 3}, 0, -2^31 - 1)}", "[]"),
            ("return {unpack({1, 2, 3}, 2^32, 2^32 + 2^31 - 1)}", too_many),
            ("return {unpack({1, 2, 3}, '0', '2147483647')}", too_many),
            ("return {unpack({1, 2, 3}, -2^31, -2)}", too_many),
            ("return {unpack({1, 2, 3}, 0 / 0, 2^31 - 1)}", too_many),
            (&from_the_length, too_many),
            ("return {unpack({1, 2, 3}, '2')}", "[:2 :3]"),
            ("return {unpack({1, 2, 3}, nil, 2)}", "[:1 :2]"),
            ("unpack({}, false)", "user_script:1: bad argument #2 to 'unpack'"),
            ("table.insert({}, 2^31, 1)", "user_script:1: bad argument #2 to 'insert'"),
            ("return struct.unpack(('i0'):rep(1e5), '')", "too many results"),
            ("return cmsgpack.unpack(('\\1'):rep(1e5))", "too many return values"),
        ],
    );
}

#[test]
fn replaced_functions_answer_as_those_of_lua() {
    check(
        &["--script-time", "1h"],
        &[
            (
                "local t = {1, 2} table.insert(t, 1, 0) table.insert(t, '2.9', 5) table.insert(t, 7) return t",
                "[:0 :5 :1 :2 :7]",
            ),
            (
                "local t = {1} table.insert(t, -1.5, 9) return {t[-1], t[2], t[1] == nil}",
                "[:9 :1 :1]",
            ),
            (
                "local t = setmetatable({1, 2}, {__newindex = error, __index = error}) table.insert(t, 1, 0) return {table.remove(t, 2), t}",
                "[:1 [:0 :2]]",
            ),
            (
                "local t = {1, 2, 3} return {table.remove(t, 1), table.remove(t), select('#', table.remove(t, 5)), t}",
                "[:1 :3 :0 [:2]]",
            ),
            ("table.insert({}, 1, 2, 3)", "user_script:1: wrong number of arguments to 'insert'"),
            (
                "local t = {2, 3, 1} table.sort(t, function(a, b) return a > b end) return t",
                "[:3 :2 :1]",
            ),
            ("return table.foreachi({5, 6}, math.max)", ":5"),
            (
                "local t = {} for word in string.gfind('a b', '%a') do t[#t + 1] = word end return t",
                "['a' 'b']",
            ),
            (
                "local f = coroutine.wrap(function(a) return coroutine.yield(a, 2) end) return {{f(1)}, f(3)}",
                "[[:1 :2] :3]",
            ),
            ("\ncoroutine.wrap(function() error('x', 0) end)()", "-ERR user_script:2: x"),
            ("return loadstring('return ' .. ('1 + '):rep(1000) .. '1')()", ":1001"),
            (
                "return {select(2, loadstring('x x'))}",
                "['[string \"x x\"]:1: '=' expected near 'x'']",
            ),
            (
                "return select(2, loadstring(string.dump(function() end)))",
                "compiled chunks cannot be loaded",
            ),
            (
                "return select(2, load(function() return string.dump(function() end) end))",
                "compiled chunks cannot be loaded",
            ),
            ("return type(select(2, load(cjson.decode)))", "'string'"),
        ],
    );
}

#[test]
fn libraries_can_be_listed_but_not_changed() {
    let read_only = "Attempt to modify a readonly table";
    check(
        &[],
        &[
            (
                "for name, f in pairs(string) do if f == string.rep then return name end end",
                "'rep'",
            ),
            ("return type(next(redis))", "'string'"),
            ("for name in pairs(_G) do if name == 'cjson' then return 1 end end", ":1"),
            ("return getmetatable('').__index == string", ":1"),
            ("getmetatable('').__index = {}", read_only),
            ("getmetatable('').__index.rep = nil", read_only),
            ("rawset(getmetatable(''), '__index', {})", read_only),
            ("local _, state = pairs(string) state.rep = nil", read_only),
            (
                "for _, value in pairs(_G) do if value == math then value.floor = nil end end",
                read_only,
            ),
        ],
    );
}

#[test]
fn the_name_of_a_chunk_outlives_the_garbage_collector() {
    let script = "local pieces, at = {'', 'error(\"stop\")'}, 0 \
        local chunk = load(function() at = at + 1 collectgarbage() return pieces[at] end, '=name_of_chunk\\0rest') \
        local others = {} for number = 1, 200 do others[number] = string.format('=other_%07d', number) end \
        return select(2, pcall(chunk))";
    check(&["--script-time", "1h"], &[(script, "'name_of_chunk:1: stop'")]);
}

#[test]
fn a_lack_of_memory_cannot_be_caught() {
    let scripts = [
        "pcall(grow)",
        "xpcall(grow, function() end)",
        "xpcall(error, grow)",
        "coroutine.resume(coroutine.create(grow))",
        "pcall(coroutine.wrap(grow))",
        "load(grow)",
        "pcall(string.gsub, 'a', 'a', grow)",
        "local s = ('x'):rep(3e6) pcall(string.upper, s)",
        "loadstring('return {' .. ('{},'):rep(5e5) .. '}')",
        "pcall(cjson.encode, ('\\0'):rep(1e6))",
        // Rust holds this memory.
        "local t, p = {}, ('.'):rep(6e4) for i = 1, 100 do t[i] = (''):gmatch(p) end",
        "local s = ('x'):rep(1e6) local function f(n) if n > 0 then ('ab'):gsub('.', function(c) if c == 'a' then return s end f(n - 1) end) end end f(20)",
    ];
    let scripts = scripts.map(|script| {
        format!("local function grow() local s = 'x' while true do s = s .. s end end {script} redis.call('set', 'written', 1)")
    });
    let cases = scripts.each_ref().map(|script| (script.as_str(), "(--script-memory)"));
    check(&["--script-time", "1h", "--script-memory", "4M"], &cases);
}

/// Without a check of the clock, each of these scripts takes minutes or years.
#[test]
fn loops_outside_of_lua_end_at_the_time_limit() {
    let scripts = [
        "table.insert({}, -2^31 + 1, 1)",
        "table.insert(sparse, 1, 1)",
        "table.remove(sparse, 1)",
        "table.foreachi(sparse, redis.debug)",
        "table.sort(sparse, redis.debug)",
        "for _ in ('a'):rep(3000):gfind(('.-'):rep(9) .. 'b') do end",
        "loadstring(('while x do ' .. ('do break end '):rep(1e5) .. 'end '):rep(10))",
    ];
    let scripts =
        scripts.map(|script| format!("{SPARSE} {script} redis.call('set', 'written', 1)"));
    let slow_to_compile = format!("while x do {} end ", "do break end ".repeat(100_000)).repeat(5);
    let cases = scripts.iter().chain([&slow_to_compile]);
    let cases: Vec<_> = cases.map(|script| (script.as_str(), "(--script-time)")).collect();
    check(&["--script-time", "100ms"], &cases);
}

/// Lua's hash skips the first bytes of these strings, so each new one is compared with all earlier ones.
#[test]
fn arguments_with_one_hash_end_at_the_time_limit() {
    let server = Server::fresh(&["--script-time", "50ms"]);
    let arguments: Vec<String> = (0..40_000).map(|number| format!("{number:x<320}")).collect();
    let mut words = vec![&b"EVAL"[..], b"return 1", b"0"];
    words.extend(arguments.iter().map(String::as_bytes));
    let mut client = server.client();
    client.raw(&encode(&words));
    assert_has(&client.text(), &["(--script-time)"]);
}

#[test]
fn long_scripts_are_compiled_within_the_memory_limit() {
    let long = |end: &str| format!("local n = 0 {} {end}", "n = n + 1 ".repeat(5000));
    let large = format!("return {{{}}}", "{},".repeat(500_000));
    check(
        &["--script-time", "1h", "--script-memory", "4M"],
        &[
            (&long("return n"), ":5000"),
            (&long("written = 1"), "user_script:1: Attempt to modify a readonly table"),
            (&long("return x x"), "(new function): user_script:1: '<eof>' expected near 'x'"),
            (&large, "--script-memory"),
        ],
    );
}

/// Each script nests calls through C or Rust as deep as Lua allows, and then takes the most stack that one call can.
#[test]
fn deep_recursion_fits_the_stack_of_a_thread() {
    let at_depth = |last: &str| {
        format!(
            "local function f(n) if n == 0 then {last} else ('a'):gsub('a', function() f(n - 1) end) end end pcall(f, 190) return 1"
        )
    };
    let assignments = "local text = 'a = 1' \
        for level = 95, 1, -1 do text = ('a, '):rep(190 - 2 * level) .. 'a[function() ' .. text .. ' end] = 1' end \
        return type(assert(loadstring(text)))";
    check(
        &["--script-time", "1h"],
        &[
            (&at_depth("cjson.encode(cjson.decode(('['):rep(1000) .. (']'):rep(1000)))"), ":1"),
            (
                &at_depth(
                    "cjson.encode(cjson.decode(('{\"a\":'):rep(1000) .. 1 .. ('}'):rep(1000)))",
                ),
                ":1",
            ),
            (&at_depth("cmsgpack.unpack(('\\129\\1'):rep(1000) .. '\\1')"), ":1"),
            (&at_depth("('a'):rep(199):find(('a?'):rep(199))"), ":1"),
            (assignments, "'function'"),
            ("local function f() return coroutine.wrap(f)() end f()", "C stack overflow"),
            ("local function f() return 1 + f() end f()", "stack overflow"),
            (
                "local t = {} for _ = 1, 1000 do t = {map = {t}} end return t",
                "reached lua stack limit",
            ),
        ],
    );
}

#[test]
fn a_line_of_the_log_is_cut() {
    let place = Place::new();
    let log = std::fs::File::create(place.path("log")).unwrap();
    let server = Server::of(crate::common::serve(&place.db(), &[]).stderr(log));
    let script =
        "local s = ('x'):rep(1e5) redis.log(redis.LOG_WARNING, 'a\\nforged\\255', 1.5, s, s)";
    assert_eq!(eval(&mut server.client(), script), "nil");
    let log = std::fs::read_to_string(place.path("log")).unwrap();
    let line = log.lines().find(|line| line.contains("forged")).unwrap();
    assert!(line.contains("a\\nforged\u{fffd} 1.5 xxx") && line.len() < 17_000, "{line:.100}");
}
