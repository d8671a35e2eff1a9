//! Keys move from the machine's Redis to slotcask and back, and bad dumps leave nothing behind.

use crate::clusters::Trio;
use crate::common::{
    Client, Place, Server, assert_has, encode, json, refusal, run, slotcask, wait_until,
};
use crate::replies::Redis;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::process::Stdio;

/// Writes keys of all types in two databases. The large ones need several pieces.
pub const FILL: &str = r"
local c = redis.call
c('set', 'string', string.rep('ab', 300000)); c('set', 'number', -70000); c('pfadd', 'hll', 'a', 'b')
for _, n in ipairs{3, 2500} do
  for i = 1, n do
    c('rpush', 'list' .. n, i % 2 == 0 and i or 'item' .. i)
    c('sadd', 'ints' .. n, i * 1000); c('sadd', 'set' .. n, 'm' .. i)
    c('hset', 'hash' .. n, 'f' .. i, i == 2 and string.rep('v', 5000) or i)
    c('zadd', 'zset' .. n, i == 1 and '-inf' or i / 4, 'm' .. i)
    c('xadd', 'stream' .. n, i .. '-1', 'f' .. i % 2, i)
  end
  c('xgroup', 'create', 'stream' .. n, 'group', 0); c('xgroup', 'create', 'stream' .. n, 'idle', '$')
  c('xreadgroup', 'group', 'group', 'ann', 'count', 1, 'streams', 'stream' .. n, '>')
  c('xreadgroup', 'group', 'group', 'bob', 'count', n - 2, 'streams', 'stream' .. n, '>')
  c('xgroup', 'createconsumer', 'stream' .. n, 'group', 'eve'); c('xdel', 'stream' .. n, '2-1')
  c('pexpireat', 'hash' .. n, 4000000000000 + n)
end
c('xgroup', 'create', 'empty', 'group', '$', 'mkstream')
c('select', 15); c('set', 'string', 'other', 'pxat', 4000000000001)";

/// Returns the names, expiry times and a digest of the contents of all keys.
pub const DESCRIBE: &str = r"
local c, all = redis.call, {}
local function sorted(list) table.sort(list) return list end
for db = 0, 15 do
  c('select', db)
  for _, key in ipairs(sorted(c('keys', '*'))) do
    local kind, value = c('type', key).ok, {}
    if kind == 'string' then value = c('get', key)
    elseif kind == 'list' then value = c('lrange', key, 0, -1)
    elseif kind == 'set' then value = sorted(c('smembers', key))
    elseif kind == 'zset' then value = c('zrange', key, 0, -1, 'withscores')
    elseif kind == 'hash' then
      for _, field in ipairs(sorted(c('hkeys', key))) do table.insert(value, {field, c('hget', key, field)}) end
    else
      local info = c('xinfo', 'stream', key)
      value = {c('xrange', key, '-', '+'), info[8], info[10], info[12], c('xinfo', 'groups', key)}
      for _, it in ipairs(c('xpending', key, 'group', '-', '+', 9999)) do table.insert(value, {it[1], it[2], it[4]}) end
    end
    local at = string.format('%d', c('pexpiretime', key))
    table.insert(all, table.concat({db, key, kind, at, redis.sha1hex(cjson.encode(value))}, ':'))
  end
end
return all";

pub fn eval(address: SocketAddr, script: &str) -> String {
    let mut client = Client::to(address);
    client.raw(&encode(&[b"EVAL", script.as_bytes(), b"0"]));
    let answer = client.text();
    assert!(!answer.starts_with('-'), "{answer}");
    answer
}

fn filled(place: &Place) -> Option<Redis> {
    let redis = Redis::start(place)?;
    assert_eq!(Client::to(redis.address).ask("CONFIG SET repl-diskless-sync-delay 0"), "OK");
    eval(redis.address, FILL);
    Some(redis)
}

/// Runs the binary, asserts its exit code, and returns standard error.
#[track_caller]
pub fn complaint(arguments: &[&str], code: i32) -> String {
    refusal(&mut slotcask(arguments), code)
}

/// Starts an import with `--follow`, and waits until it has caught up. Returns it with its later notices.
fn following(redis: &Redis, server: &Server) -> (Server, impl Iterator<Item = String> + use<>) {
    following_with(redis, server, "--flush")
}

pub fn following_with(
    redis: &Redis,
    server: &Server,
    options: &str,
) -> (Server, impl Iterator<Item = String> + use<>) {
    assert_eq!(Client::to(redis.address).ask("CONFIG SET repl-diskless-sync-delay 0"), "OK");
    let [from, to] = [redis.address, server.address].map(|address| address.to_string());
    let mut command = slotcask(&["redis", "import", &from, &to, "--follow"]);
    command.args(options.split(' '));
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notices = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let output = BufReader::new(child.stdout.take().unwrap());
    let import = Server { child, address: server.address, output, place: None };
    assert!(notices.any(|line| line.contains("caught up")));
    (import, notices)
}

pub const PATIENT: [&str; 2] = ["--script-time", "100s"];

#[test]
fn a_dump_goes_into_a_directory_and_back_to_redis() {
    let (place, other) = (Place::new(), Place::new());
    let Some(redis) = filled(&place) else { return };
    let expected = eval(redis.address, DESCRIBE);
    assert_eq!(Client::to(redis.address).ask("SAVE"), "OK");
    let imported = json(&["redis", "import", &place.at("redis/dump.rdb"), &place.db()], 0);
    assert_eq!(imported["keys"], 17);
    std::fs::create_dir(other.path("redis")).unwrap();
    let dump = other.at("redis/dump.rdb");
    assert_eq!(
        json(&["redis", "export", &place.db(), &dump, "--rdb-version", "10"], 0)["keys"],
        17
    );
    assert!(complaint(&["redis", "export", &place.db(), &dump], 2).contains("not overwritten"));
    let second = Redis::start(&other).unwrap();
    wait_until("the dump to load", || Client::to(second.address).ask("PING") == "PONG");
    assert_eq!(eval(second.address, DESCRIBE), expected);
}

#[test]
fn a_server_without_psync_goes_through_a_cluster_and_its_export() {
    let place = Place::new();
    let Some(redis) = filled(&place) else { return };
    let (source, trio) = (redis.address.to_string(), Trio::steady());
    assert_eq!(
        Client::to(redis.address).ask("ACL SETUSER reader on >word allkeys +@all -psync"),
        "OK"
    );
    let (member, word) = (trio.servers[1].address.to_string(), place.file("word", "word"));
    let import = [
        "redis",
        "import",
        &source,
        &member,
        "--source-user",
        "reader",
        "--source-secret-file",
        &word,
    ];
    assert!(complaint(&[&import[..], &["--follow"]].concat(), 2).contains("refused PSYNC"));
    assert!(complaint(&import, 0).contains("one by one"));
    let (dump, server) = (place.at("out.rdb"), Server::start(&place.db(), &PATIENT));
    run(&["redis", "export", &member, &dump], 0);
    run(&["redis", "import", &dump, &server.address.to_string()], 0);
    assert_eq!(eval(server.address, DESCRIBE), eval(redis.address, DESCRIBE));
}

#[test]
fn following_survives_a_broken_connection_and_postpones_expiry() {
    let place = Place::new();
    let Some(redis) = filled(&place) else { return };
    let (server, mut source) = (Server::start(&place.db(), &PATIENT), Client::to(redis.address));
    let (mut import, notices) = following(&redis, &server);
    assert_ne!(server.client().ask("PEXPIRETIME hash3"), ":4000000000003");
    assert_eq!(source.ask("CLIENT KILL TYPE replica"), ":1");
    let writes = "SET new 1 EX 1000,RENAME hash3 moved,PERSIST hash2500,SPOP set2500 9,HINCRBYFLOAT moved f1 0.5,XADD stream3 * a b,\
        XREADGROUP GROUP group eve STREAMS stream3 >,SELECT 3,MULTI,RPUSH l a,EXPIRE l 500,INCR n,EXEC,SWAPDB 3 4";
    writes.split(',').for_each(|line| assert!(!source.ask(line).starts_with('-'), "{line}"));
    let trims = "redis.call('xadd', 'stream2500', 'maxlen', '~', 2300, 'limit', 100, '*', 'a', 'b') \
        redis.call('xtrim', 'stream2500', 'minid', '~', 900, 'limit', 300)";
    eval(redis.address, trims);
    eval(redis.address, "redis.call('restore', 'copy', 900000, redis.call('dump', 'zset2500'))");
    import.signal("INT");
    assert!(import.ended().success(), "{:?}", notices.collect::<Vec<_>>());
    // Redis 7.0 does not replicate a group's count of read entries, so only the lag can be compared.
    for mut client in [source, server.client()] {
        assert_eq!(client.ask("SELECT 0"), "OK");
        assert_has(&client.ask("XINFO GROUPS stream3"), &["'lag' :0] ['name' 'idle'"]);
        assert_eq!(client.ask("XGROUP SETID stream3 group $"), "OK");
    }
    assert_eq!(eval(server.address, DESCRIBE), eval(redis.address, DESCRIBE));
}

/// Without the `PING`s, `--idle-timeout` would close the import's connection.
#[test]
fn the_target_gets_pings_while_the_source_is_quiet() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let (server, mut source) = (Server::start(&place.db(), &[]), Client::to(redis.address));
    let mut client = server.client();
    let mut wait_for_ping = || {
        wait_until("a ping", || client.ask("CLIENT LIST").contains("cmd=ping"));
    };
    source.all_ok(["SET key 1 PXAT 4000000000000", "CONFIG SET repl-diskless-sync-delay 1000"]);
    let [from, to] = [redis.address, server.address].map(|address| address.to_string());
    let mut command = slotcask(&["redis", "import", &from, &to, "--follow"]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let mut import = Server { child, address: server.address, output, place: None };
    wait_for_ping();
    assert_eq!(source.ask("CONFIG SET repl-diskless-sync-delay 0"), "OK");
    wait_until("the key", || server.client().ask("EXISTS key") == ":1");
    wait_for_ping();
    import.signal("INT");
    assert!(import.ended().success());
    assert_eq!(client.ask("PEXPIRETIME key"), ":4000000000000");
}

#[test]
fn payloads_go_in_both_directions() {
    let place = Place::new();
    let Some(redis) = filled(&place) else { return };
    let (server, mut source) = (Server::start(&place.db(), &PATIENT), Client::to(redis.address));
    let keys = source.ask("KEYS *").replace(['[', ']', '\''], "");
    let migrate =
        format!("MIGRATE 127.0.0.1 {} '' 0 60000 COPY KEYS {keys}", server.address.port());
    eval(
        redis.address,
        "redis.call('persist', 'hash3') redis.call('persist', 'hash2500') redis.call('select', 15) redis.call('flushdb')",
    );
    assert_eq!(source.ask(&migrate), "OK");
    let again = "for _, key in ipairs(redis.call('keys', '*')) do \
        redis.call('restore', key, 0, redis.call('dump', key), 'replace') end";
    eval(server.address, again);
    assert_eq!(eval(server.address, DESCRIBE), eval(redis.address, DESCRIBE));
}

#[test]
fn bad_dumps_and_wrong_targets_change_nothing() {
    let place = Place::new();
    let (leader, follower, _) = crate::common::leader_and_follower(&place);
    let (to, file) = (leader.address.to_string(), place.at("dump.rdb"));
    let write = |keys: &[u8]| {
        std::fs::write(&file, [b"REDIS0011\x00\x01b\x01v", keys, b"\xff", &[0; 8]].concat())
            .unwrap();
    };
    for (keys, code, cause) in [
        (&b"\x00\x01k\x20cut"[..], 3, "truncated (key \"k\" of database 0"),
        (b"\x02\x01k\x02\x01a\x01a", 3, "has a member twice"),
        (b"\x07\x01\x1b\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03", 2, "ReJSON-RL belongs to a module"),
        (b"\xfe\x10\x00\x01k\x01v", 2, "the last database is 15"),
    ] {
        write(keys);
        for target in [&to, &place.db()] {
            let text = complaint(&["redis", "import", &file, target, "--flush"], code);
            assert!(text.contains(cause) && !text.contains('\x1b'), "{text}");
        }
        assert!(!place.path("db").exists() && !place.path("db.unfinished").exists());
    }
    // One key has expired, and one is an empty set.
    write(b"\xfc\x01\0\0\0\0\0\0\0\x00\x01k\x01v\x02\x01e\x00");
    assert!(complaint(&["redis", "import", &file, &to], 2).contains("not empty"));
    let copy = follower.address.to_string();
    assert!(complaint(&["redis", "import", &file, &copy, "--flush"], 2).contains("read-only"));
    if let Some(redis) = Redis::start(&place) {
        let swapped = ["redis", "import", &to, &redis.address.to_string(), "--flush"];
        assert!(complaint(&swapped, 2).contains("is not `slotcask serve`"));
    }
    let mut client = leader.client();
    assert_eq!(client.ask("KEYS *"), "['a']");
    let imported = json(&["redis", "import", &file, &to, "--merge"], 0);
    assert_eq!((&imported["keys"], &imported["expired"]), (&1.into(), &1.into()));
    assert_eq!(client.ask("MGET a b k"), "['1' 'v' nil]");
    run(&["redis", "import", &file, &to, "--flush"], 0);
    assert_eq!(client.ask("KEYS *"), "['b']");
}

#[test]
fn a_cut_over_fails_after_a_restart_unless_the_source_continues_its_stream() {
    let place = Place::new();
    let Some(mut redis) = Redis::start(&place) else { return };
    let server = Server::start(&place.db(), &[]);
    // The source starts empty, or from a dump that lacks the last write.
    for line in ["PING", "SAVE"] {
        let (mut import, notices) = following(&redis, &server);
        let mut source = Client::to(redis.address);
        // `SAVE` is refused until Redis has noticed the end of the import's dump.
        wait_until(line, || !source.ask(line).starts_with('-'));
        assert_eq!(source.ask(&format!("SET before {}", "x".repeat(500))), "OK");
        wait_until("the write", || server.client().ask("EXISTS before") == ":1");
        redis = redis.restart(&place);
        wait_until("the load", || Client::to(redis.address).ask("SET after 1") == "OK");
        import.signal("INT");
        let (code, text) = (import.ended().code(), notices.collect::<String>());
        assert!(code == Some(6) && text.contains("has restarted"), "{code:?}: {text}");
    }
    // A promotion changes the id, and keeps the stream.
    let (mut import, notices) = following(&redis, &server);
    let (silent, mut source) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), Client::to(redis.address));
    let demote = format!("REPLICAOF 127.0.0.1 {}", silent.local_addr().unwrap().port());
    source.all_ok([&demote, "REPLICAOF NO ONE", "SET promoted 1"]);
    import.signal("INT");
    assert!(import.ended().success(), "{}", notices.collect::<String>());
    assert_eq!(server.client().ask("GET promoted"), "'1'");
}

#[test]
fn an_export_warns_of_entries_that_crash_newer_servers() {
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    let fill = "for _, len in ipairs{123, 16377, 16378, 16379, 2097145, 2097146, 2097147} do \
        redis.call('xadd', 's' .. len, '7-1', 'f', string.rep('x', len)) end";
    eval(server.address, fill);
    let text = complaint(&["redis", "export", &server.address.to_string(), &place.at("out")], 0);
    assert_eq!(text.matches("crash on").count(), 2, "{text}");
    for len in [16_378, 2_097_146] {
        assert!(text.contains(&format!("s{len}\" of database 0: its entry 7-1")), "{text}");
    }
}

/// A dump with one key `k` of a type, whose value is `head` and strings of these lengths.
fn dump_of(code: u8, head: &[u8], lens: &[usize]) -> Vec<u8> {
    let mut dump = [b"REDIS0011", &[code, 1, b'k'][..], head].concat();
    for (len, first) in lens.iter().zip(0_u16..) {
        dump.push(0x80);
        dump.extend((*len as u32).to_le_bytes().iter().rev());
        dump.extend(first.to_le_bytes());
        dump.resize(dump.len() + len - 2, b'x');
    }
    [&dump[..], b"\xff", &[0; 8]].concat()
}

#[test]
fn a_value_that_the_target_would_refuse_flushes_nothing() {
    const MIB: usize = 1 << 20;
    let place = Place::new();
    let file = place.at("dump.rdb");
    let (four, _follower) = crate::several_shards::beside_older_follower(&place.at("four"));
    let one = Server::start(&place.db(), &[]);
    let strict = Server::start(&place.at("strict"), &["--request-max", "1MiB"]);
    let import = |server: &Server, dump: Vec<u8>, code: i32| {
        for line in ["FLUSHALL", "SET old 1"] {
            assert_eq!(server.client().ask(line), "OK");
        }
        std::fs::write(&file, dump).unwrap();
        let text =
            complaint(&["redis", "import", &file, &server.address.to_string(), "--flush"], code);
        assert_eq!(server.client().ask("KEYS *"), if code == 0 { "['k']" } else { "['old']" });
        text
    };
    let text = import(&four, dump_of(0, &[], &[9 * MIB]), 2);
    let max = text.split("exceeds ").nth(1).and_then(|it| it.split(' ').next()?.parse().ok());
    import(&four, dump_of(0, &[], &[max.unwrap()]), 0);
    // Only their stored lengths take these fields and values over 64 KiB.
    assert!(import(&four, dump_of(4, &[0x40, 250], &[129; 500]), 2).contains("exceeds 65536"));
    assert!(import(&one, dump_of(2, &[1], &[16 * MIB - 8]), 2).contains("an element"));
    assert!(import(&one, dump_of(2, &[2], &[9 * MIB; 2]), 2).contains("share a row"));
    import(&one, dump_of(2, &[1], &[16 * MIB - 1056]), 0);
    assert!(import(&strict, dump_of(0, &[], &[2 * MIB]), 2).contains("--request-max"));
}

#[test]
fn the_directory_of_a_running_server_gets_advice_to_name_its_address() {
    let place = Place::new();
    let (_server, file) = (Server::start(&place.db(), &[]), place.at("dump.rdb"));
    std::fs::write(&file, dump_of(0, &[], &[2])).unwrap();
    for [verb, from, to] in
        [["import", &file, &place.db()], ["export", &place.db(), &place.at("out")]]
    {
        assert_has(&complaint(&["redis", verb, from, to, "--wait", "0"], 5), &["name its address"]);
    }
}

#[test]
fn the_directory_of_a_member_gets_advice_to_name_an_address() {
    let trio = Trio::new();
    let (db, file) = (trio.db(0), trio.place.at("dump.rdb"));
    std::fs::write(&file, dump_of(0, &[], &[2])).unwrap();
    for [verb, from, to] in [["import", &file, &db], ["export", &db, &trio.place.at("out")]] {
        assert_has(&complaint(&["redis", verb, from, to], 2), &["name a member's address"]);
    }
}

/// Writes a dump of Redis 8.10 without a checksum, and returns its path.
pub fn dump_with(place: &Place, name: &str, content: &[u8]) -> String {
    std::fs::write(place.path(name), [b"REDIS0015", content, b"\xff", &[0; 8]].concat()).unwrap();
    place.at(name)
}

/// The bytes follow the source of Redis, and come from no server.
#[test]
fn hashes_with_templates_are_imported_and_restored() {
    const TEMPLATE: &[u8] = b"\xf2\x07\x02\x01a\x01b";
    const PACKED: &[u8] = b"\x0e\x0e\x00\x00\x00\x03\x00\x07\x01\x01\x01\x81x\x02\xff";
    const STRINGS: &[u8] = b"\x011\x01x";
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    let (mut client, to) = (server.client(), server.address.to_string());
    let import = |parts: &[&[u8]], code| {
        complaint(
            &["redis", "import", &dump_with(&place, "dump", &parts.concat()), &to, "--flush"],
            code,
        )
    };
    import(&[TEMPLATE, b"\x1e\x01h", PACKED, b"\x20\x01i\x07", STRINGS, b"\0\x01s\x01v"], 0);
    let found = ["HMGET h a b", "HMGET i a b", "GET s"].map(|it| client.ask(it));
    assert_eq!(found, ["['1' 'x']", "['1' 'x']", "'v'"]);
    for templates in [&b""[..], b"\xf2\x07\x01\x01a", b"\xf2\x07\x00", &TEMPLATE.repeat(2)] {
        assert!(import(&[templates, b"\x1e\x01h", PACKED], 3).contains("invalid template"));
    }
    for names in
        [&b"\x00\x0d\x0d\x00\x00\x00\x02\x00\x81a\x02\x81b\x02\xff"[..], b"\x01\x02\x01a\x01b"]
    {
        for (code, values) in [(29, PACKED), (31, STRINGS)] {
            let payload = [&[code], names, values, &[15], &[0; 9]].concat();
            client.raw(&encode(&[b"RESTORE", b"r", b"0", &payload]));
            assert_eq!(
                [client.text(), client.ask("HMGET r a b"), client.ask("DEL r")],
                ["OK", "['1' 'x']", ":1"]
            );
        }
    }
}

#[test]
fn an_import_names_the_writes_that_it_lacks() {
    let (place, other) = (Place::new(), Place::new());
    let Some(redis) = Redis::start(&place) else { return };
    let (mut client, server) = (Client::to(redis.address), Server::start(&other.db(), &[]));
    let import = |from: &str, code| {
        complaint(
            &["redis", "import", &place.at(from), &server.address.to_string(), "--flush"],
            code,
        )
    };
    client.all_ok(["MSET a old b old", "SAVE", "CONFIG SET appendfsync always"]);
    assert!(!import("redis/dump.rdb", 0).contains("warning"));
    assert_eq!(client.ask("CONFIG SET appendonly yes"), "OK");
    let base = "redis/appendonlydir/appendonly.aof.1.base.rdb";
    wait_until("the rewrite", || place.path(base).exists());
    assert!(import(base, 0).contains("warning: this is the base of an append-only directory"));
    assert_eq!(client.ask("SET a new"), "OK");
    assert!(import(base, 2).contains(".incr.aof"));
    let dump = std::fs::File::open(place.path("redis/dump.rdb")).unwrap();
    dump.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(import("redis/dump.rdb", 0).contains("is newer than the dump"));
    for dir in ["redis", "redis/appendonlydir"] {
        assert!(!import(dir, 0).contains("warning"), "{dir}");
        assert_eq!(server.client().ask("MGET a b"), "['new' 'old']");
    }
    assert_eq!(server.client().ask("CONFIG SET maxmemory-policy allkeys-lru maxmemory 60"), "OK");
    assert!(import("redis/dump.rdb", 0).contains("has evicted keys"));
}

#[test]
fn unix_sockets_serve_as_source_and_target() {
    let places = [Place::new(), Place::new()];
    let [from, to] = places.each_ref().map(|place| place.at("socket"));
    let servers =
        places.each_ref().map(|it| Server::start(&it.db(), &["--unixsocket", &it.at("socket")]));
    assert_eq!(servers[0].client().ask("SET a 1"), "OK");
    assert_eq!(json(&["redis", "import", &from, &to], 0)["keys"], 1);
    assert_eq!(json(&["redis", "export", &to, &places[1].at("dump")], 0)["keys"], 1);
    let import = |from: &str| json(&["redis", "import", from, &to, "--flush"], 0);
    let warnings = &import(&format!("unix://{from}"))["warnings"];
    assert!(warnings[0].as_str().unwrap().contains("one by one") && warnings[1].is_null());
    let dump = places[1].at("dump");
    std::fs::File::open(&dump).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    places[1].file("appendonly.aof", "*");
    assert!(import(&dump)["warnings"][0].as_str().unwrap().contains("is newer"));
}

#[test]
fn the_highest_count_of_deliveries_stays() {
    let (_server, mut client) = Server::with_client(&[]);
    assert_eq!([client.ask("XADD x 1-0 a 1"), client.ask("XGROUP CREATE x g 0")], ["'1-0'", "OK"]);
    let mark = format!("XCLAIM x g c 0 1-0 FORCE RETRYCOUNT {}", i64::MAX);
    for delivery in
        [&mark, "XCLAIM x g c 0 1-0", "XAUTOCLAIM x g c 0 0", "XREADGROUP GROUP g c STREAMS x 0"]
    {
        assert!(client.ask(delivery).contains("'1-0'"), "{delivery}");
        let pending = client.ask("XPENDING x g - + 1");
        assert!(pending.ends_with(&format!(" :{}]]", i64::MAX)), "{delivery}: {pending}");
    }
}
