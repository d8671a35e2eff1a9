//! Tries each command of the server's table without permission, on each port and by each way to run it.

use super::{Port, log_in};
use crate::certificates::Files;
use crate::clusters::Trio;
use crate::common::{Client, Place, leader_and_follower, wait_until};
use crate::loading::Opening;
use crate::tls::both;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

/// The commands that need no login.
const OPEN: [&str; 4] = ["auth", "hello", "quit", "reset"];

/// `nothing` may run no command. The others may only begin a transaction or a script, or use no key and no channel.
const USERS: [&str; 4] = [
    "nothing on >word ~* &*",
    "queues on >word ~* &* +multi +exec",
    "scripts on >word ~* &* +eval",
    "keyless on >word ~other &other +@all",
];

/// Calls whose keys or channels the arity does not tell.
const MOVABLE: [&str; 20] = [
    "msetex 1 k v",
    "lmpop 1 k left",
    "blmpop 0 1 k left",
    "zmpop 1 k min",
    "bzmpop 0 1 k min",
    "sintercard 1 k",
    "zunion 1 k",
    "zinter 1 k",
    "zdiff 1 k",
    "zintercard 1 k",
    "xread streams k 0",
    "xreadgroup group g c streams k 0",
    "eval return 1 k",
    "evalsha 0 1 k",
    "eval_ro return 1 k",
    "evalsha_ro 0 1 k",
    "object encoding k",
    "memory usage k",
    "xinfo stream k",
    "xgroup destroy k g",
];

/// A call with a valid number of arguments.
struct Call {
    name: String,
    line: String,
    /// It names a key or a channel.
    has_object: bool,
    is_for_scripts: bool,
}

/// A call of each command and subcommand, from the server's own descriptions.
fn calls(admin: &mut Client) -> Vec<Call> {
    let all = admin.say("ACL CAT slow");
    let subcommands: Vec<&str> = all.split('\'').filter(|name| name.contains('|')).collect();
    let names = || slotcask_redis::names().filter(|name| !OPEN.contains(name));
    names().for_each(|name| admin.send(&format!("COMMAND INFO {name}")));
    let mut calls = Vec::new();
    for name in names() {
        let info = admin.text();
        let arity = info.split(':').nth(1).unwrap().split(' ').next().unwrap();
        let plain = name.to_owned()
            + &" k".repeat(arity.parse::<i8>().unwrap().unsigned_abs() as usize - 1);
        let movable = MOVABLE.iter().find(|line| line.split(' ').next() == Some(name));
        let has_keys = !info.contains("] :0 ") || info.contains("movablekeys");
        let has_object = has_keys && name != "sunsubscribe"
            || ["publish", "subscribe", "psubscribe", "slotcask.watch", "slotcask.export"]
                .contains(&name);
        let (mut line, is_for_scripts) =
            (movable.map_or(plain, |line| (*line).to_owned()), !info.contains("noscript"));
        let own = subcommands.iter().filter_map(|it| it.strip_prefix(name)?.strip_prefix('|'));
        let has_subcommands = own.clone().next().is_some();
        if has_subcommands && movable.is_none() && name != "command" {
            line = format!("{name} help");
        }
        calls.extend(own.map(|word| Call {
            name: name.to_owned(),
            line: format!("{name} {word}"),
            has_object: false,
            is_for_scripts: is_for_scripts && word == "help",
        }));
        let is_for_scripts = is_for_scripts && (!has_subcommands || movable.is_some());
        calls.push(Call { name: name.to_owned(), line, has_object, is_for_scripts });
    }
    // A malformed subcommand is an error, and no denial.
    for call in &mut calls {
        while admin.say(&format!("ACL DRYRUN nothing {}", call.line)).contains("wrong number") {
            call.line += " k";
            assert!(call.line.len() < 100, "{}", call.line);
        }
    }
    assert!(calls.len() > 300 && calls.iter().filter(|call| call.has_object).count() > 150);
    calls
}

fn prepare(admin: &mut Client) -> Vec<Call> {
    admin.ok("SET k value");
    USERS.iter().for_each(|user| admin.ok(&format!("ACL SETUSER {user}")));
    admin.ok("ACL SETUSER default >word");
    calls(admin)
}

/// All that a refused command could have changed.
fn state(admin: &mut Client) -> Vec<String> {
    let lines = [
        "KEYS *",
        "GET k",
        "TTL k",
        "INFO keyspace",
        "ACL LIST",
        "CONFIG GET *",
        "PUBSUB CHANNELS",
    ];
    lines.iter().map(|line| admin.say(line)).collect()
}

/// The calls that `is_wanted` selects, each after `start`.
fn lines(calls: &[Call], start: &str, is_wanted: fn(&Call) -> bool) -> Vec<String> {
    calls
        .iter()
        .filter(|call| is_wanted(call))
        .map(|call| format!("{start}{}", call.line))
        .collect()
}

/// Tries all calls on a new connection.
fn try_all(port: &mut dyn Port, calls: &[Call]) {
    const SCRIPT: &str = "EVAL return(redis.call(unpack(ARGV))) 0 ";
    port.all_get(&lines(calls, "", |_| true), "-NOAUTH ");
    port.ok("AUTH nothing word");
    port.all_get(&lines(calls, "", |_| true), "-NOPERM User nothing has no permissions");
    port.ok("AUTH queues word");
    port.ok("MULTI");
    let queued = lines(calls, "", |call| !["multi", "exec"].contains(&&*call.name));
    port.all_get(&queued, "-NOPERM User queues has no permissions");
    port.gets("EXEC", "-EXECABORT ");
    port.ok("AUTH scripts word");
    let called = lines(calls, SCRIPT, |call| call.is_for_scripts);
    port.all_get(&called, "-ERR ACL failure in script: User scripts");
    port.all_get(&lines(calls, SCRIPT, |call| !call.is_for_scripts), "-ERR ");
    port.ok("AUTH keyless word");
    port.all_get(&lines(calls, "", |call| call.has_object), "-NOPERM No permissions to access a ");
    let called = lines(calls, SCRIPT, |call| call.has_object && call.is_for_scripts);
    port.all_get(&called, "-ERR ACL failure in script: No permissions");
}

/// Queues each call that has a key while it is allowed, and withdraws the keys before `EXEC`.
fn try_at_exec(admin: &mut Client, late: &mut Client, calls: &[Call]) {
    admin.ok("ACL SETUSER late reset on >word +@all ~* &*");
    late.ok("AUTH late word");
    late.ok("MULTI");
    let queued = lines(calls, "", |call| call.has_object && call.is_for_scripts);
    late.all_get(&queued, "QUEUED");
    admin.ok("ACL SETUSER late resetkeys resetchannels");
    assert_eq!(late.say("EXEC").matches("-NOPERM ACLs rules changed").count(), queued.len());
}

#[test]
fn on_the_ports_of_a_single_server() {
    let place = Place::new();
    let (files, socket) = (Files::new(&place), place.path("socket"));
    let (server, secure) = both(&place, &files, &["--unixsocket", socket.to_str().unwrap()]);
    let mut admin = server.client();
    let calls = prepare(&mut admin);
    try_at_exec(&mut admin, &mut server.client(), &calls);
    let before = state(&mut admin);
    try_all(&mut server.client(), &calls);
    try_all(&mut files.client(secure), &calls);
    try_all(&mut Client::over(OwnedFd::from(UnixStream::connect(socket).unwrap()).into()), &calls);

    // Short writes of a pipeline share a round.
    let mut client = log_in(server.address, "keyless");
    client.raw(b"INCR other\r\nAPPEND k x\r\nINCR other\r\nGETDEL k\r\nGETDEL other\r\n");
    let refused = "-NOPERM No permissions to access a key";
    assert_eq!([(); 5].map(|()| client.text()), [":1", refused, ":2", refused, "'2'"]);
    assert_eq!((state(&mut admin), &*before[1]), (before.clone(), "'value'"));

    // The next process cannot know the users while it waits for the store.
    let opening = Opening::start(&place.db(), &[]);
    let mut early = Client::to(opening.address);
    early.all_get(&lines(&calls, "", |_| true), "-LOADING the store has users");
    early.gets("AUTH default word", "-LOADING the store has users");
    drop(server);
    wait_until("the store", || early.say("PING").starts_with("-NOAUTH"));
    early.ok("AUTH word");
    assert_eq!(state(&mut early)[..5], before[..5]);
}

#[test]
fn through_the_members_of_a_cluster() {
    let mut trio = Trio::with(&["--sentinel", "127.0.0.1:0", "--sentinel-auth"]);
    let leader = trio.leader(0);
    let other = (leader + 1) % 3;
    let mut admin = trio.client(other);
    let calls = prepare(&mut admin);
    // The change goes through a third member, so only the check where the commands run can see it in time.
    let mut third = log_in(trio.servers[(leader + 2) % 3].address, "default");
    try_at_exec(&mut third, &mut trio.client(other), &calls);
    let before = state(&mut admin);
    try_all(&mut trio.client(other), &calls);
    wait_until("the leader", || trio.client(leader).say("PING").starts_with('-'));
    try_all(&mut trio.client(leader), &calls);
    assert_eq!(state(&mut admin), before);

    let mut sentinel = Client::to(trio.servers[other].address_after("sentinel on "));
    let all = [lines(&calls, "", |_| true), vec!["sentinel masters".to_owned()]].concat();
    sentinel.all_get(&all, "-NOAUTH ");
    sentinel.gets("AUTH nothing wrong", "-WRONGPASS ");
    sentinel.ok("AUTH nothing word");
    sentinel.all_get(&all, "-NOPERM ");
    admin.ok("ACL SETUSER nothing +sentinel|masters +subscribe");
    sentinel.gets("SENTINEL MASTERS", "[['name' ");
    sentinel.gets("SENTINEL MYID", "-NOPERM ");
    sentinel.gets("SUBSCRIBE +switch-master", "['subscribe' ");
    admin.ok("ACL SETUSER nothing resetchannels");
    assert_eq!(sentinel.receive(), None);
}

#[test]
fn on_a_leader_that_serves_no_store_while_it_waits_for_its_follower() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let mut admin = leader.client();
    let calls = prepare(&mut admin);
    assert_eq!(admin.say("WAIT 1 0"), ":1");
    follower.signal("STOP");
    admin.ok("SET a 2");
    admin.say("SHUTDOWN");
    let mut admin = log_in(leader.address, "default");
    wait_until("the end of serving", || admin.say("PING").starts_with("-LOADING"));
    let mut client = leader.client();
    client.all_get(&lines(&calls, "", |_| true), "-NOAUTH ");
    client.gets("AUTH nothing wrong", "-WRONGPASS ");
    client.ok("AUTH nothing word");
    client.all_get(&lines(&calls, "", |_| true), "-NOPERM ");
    admin.ok("SHUTDOWN ABORT");
}

#[test]
fn a_malformed_subcommand_is_no_denial() {
    let place = Place::new();
    let server = crate::common::Server::start(&place.db(), &[]);
    let mut admin = server.client();
    let helps = lines(&prepare(&mut admin), "", |call| call.line.ends_with(" help"));
    assert!(helps.len() > 10);
    let with = |words| helps.iter().map(|line| line.replace("help", words)).collect::<Vec<_>>();
    for user in ["nothing", "keyless", "queues"] {
        let mut client = log_in(server.address, user);
        if user == "queues" {
            client.ok("MULTI");
        }
        client.all_get(&with("maint_notifications k"), "-ERR unknown subcommand");
        client.all_get(&with("help k"), "-ERR wrong number of arguments");
    }
    assert_eq!(admin.say("ACL LOG"), "[]");
    assert!(admin.say("INFO stats").contains("acl_access_denied_cmd:0"));
}
