//! What members and followers with `--redis-cluster` tell clients while they are cut off, load, or follow.

use crate::addresses::free_address;
use crate::certificates::Files;
use crate::clusters::Trio;
use crate::common::{
    FOUND_AT_ONCE, Place, Server, assert_begins, encode, run, serve, wait_for, wait_until,
};
use crate::pages::{get, pages_of};
use crate::replicated::{await_answer, lead};
use std::io::Read;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::{Arc, OnceLock};

/// The options of a member that founds or joins the cluster at `founder`.
fn member_options(place: &Place, founder: SocketAddr) -> Vec<String> {
    let (founder, secret) =
        (founder.to_string(), place.file("secret", "a secret that members share"));
    let options = ["--redis-cluster", "--cluster", &founder, "--cluster-secret-file", &secret];
    options.iter().chain(&FOUND_AT_ONCE).map(|&option| option.to_owned()).collect()
}

/// The ports in `CLUSTER SLOTS`, in its order.
fn ports_in(slots: &str) -> Vec<u16> {
    let port = |rest: &str| rest.split(' ').next().unwrap().parse().unwrap();
    slots.split("'127.0.0.1' :").skip(1).map(port).collect()
}

/// Leaves one member of three, which a client has read from after `READONLY`.
fn cut_off(leads: bool) -> (Trio, usize) {
    let trio = Trio::with(&["--redis-cluster"]);
    let at = (trio.leader(0) + usize::from(!leads)) % 3;
    await_answer(trio.servers[at].address, "SET k old", "OK");
    let mut client = trio.client(at);
    wait_until("all members", || ports_in(&client.ask("CLUSTER SLOTS")).len() == 3);
    wait_until("their offsets", || !client.ask("CLUSTER SHARDS").contains("offset' :0"));
    assert_eq!([client.ask("READONLY"), client.ask("GET k")], ["OK", "'old'"]);
    (0..3).filter(|other| *other != at).for_each(|other| trio.servers[other].signal("STOP"));
    let refusal = wait_for("a refusal", || Some(client.ask("GET k")).filter(|it| it != "'old'"));
    assert!(refusal.starts_with("-TRYAGAIN "), "{refusal}");

    let (mut client, own) = (trio.client(at), trio.servers[at].address.port());
    wait_until("another master", || ports_in(&client.ask("CLUSTER SLOTS"))[0] != own);
    wait_until("the failure", || client.ask("CLUSTER INFO").contains("state:fail\r"));
    assert!(client.ask("CLUSTER INFO").contains("cluster_slots_fail:16384\r"));
    assert_eq!(ports_in(&client.ask("CLUSTER SLOTS")).len(), 3);
    let nodes = client.ask("CLUSTER NODES");
    assert!(nodes.contains(" myself,slave ") && !nodes.contains(",fail "), "{nodes}");
    (trio, at)
}

#[test]
fn a_leader_that_is_cut_off_reads_nothing_and_names_the_others() {
    cut_off(true);
}

#[test]
fn a_follower_that_is_cut_off_stops_reading_and_has_no_map_after_a_restart() {
    let (mut trio, at) = cut_off(false);
    trio.servers[at].signal("KILL");
    trio.servers[at].ended();
    let slots = trio.start(at, "127.0.0.1:0").client().ask("CLUSTER SLOTS");
    assert!(slots.starts_with("-CLUSTERDOWN "), "{slots}");
}

#[test]
fn a_follower_is_not_ready_while_its_leader_lacks_a_majority() {
    let mut five = Trio::unstarted();
    five.members.extend([(); 2].map(|()| free_address().to_string()));
    five.options.push("--redis-cluster".to_owned());
    five.servers = std::thread::scope(|scope| {
        let five = &five;
        let starting = [0, 1, 2, 3, 4].map(|at| scope.spawn(move || five.start(at, "127.0.0.1:0")));
        starting.map(|it| it.join().unwrap()).into()
    });
    await_answer(five.servers[0].address, "SET k v", "OK");
    let leader = five.leader(0);
    let follower = (leader + 1) % 5;
    let pages = pages_of(&mut five.servers[follower]);
    for (signal, state, code) in
        [("STOP", "state:fail\r", " 503 "), ("CONT", "state:ok\r", " 200 ")]
    {
        (2..5).for_each(|next| five.servers[(leader + next) % 5].signal(signal));
        wait_until(state, || five.client(follower).ask("CLUSTER INFO").contains(state));
        wait_until(code, || get(&pages, "/readyz").contains(code));
    }
}

/// Relays connections to `target`, but only the first 256 KiB of each until `release` is set.
fn hold_copies(target: SocketAddr, release: Arc<OnceLock<()>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let carry = move |from: &TcpStream, to: &TcpStream| {
        let (from, mut to, release) = (from.try_clone()?, to.try_clone()?, Arc::clone(&release));
        std::thread::Builder::new().spawn(move || {
            if std::io::copy(&mut (&from).take(256 << 10), &mut to)? == 256 << 10 {
                release.wait();
                std::io::copy(&mut &from, &mut to)?;
            }
            to.shutdown(std::net::Shutdown::Both)
        })
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            if let Ok(far) = TcpStream::connect(target) {
                carry(&near, &far).and_then(|_| carry(&far, &near)).unwrap();
            }
        }
    });
    address
}

#[test]
fn a_new_member_is_listed_once_it_serves() {
    let (place, back, release) = (Place::new(), free_address(), Arc::default());
    let options = member_options(&place, free_address());
    let first = Server::of(serve(&place.db(), &[]).args(&options));
    let value = String::from_iter(std::iter::repeat_with(fastrand::alphanumeric).take(1 << 20));
    await_answer(first.address, "SET k v", "OK");
    let mut client = first.client();
    assert_eq!(client.ask(&format!("SET large {value}")), "OK");

    let (front, listen) = (hold_copies(back, Arc::clone(&release)).to_string(), free_address());
    let addresses =
        [&listen.to_string(), "--advertise", &front, "--cluster-listen", &back.to_string()];
    let mut command = serve(&place.at("new"), &[&["--listen"], &addresses[..]].concat());
    let mut child = command.args(&options).stdout(Stdio::piped()).spawn().unwrap();
    let output = std::io::BufReader::new(child.stdout.take().unwrap());
    let _new = Server { child, address: listen, output, place: None };
    let mut adding = first.client();
    wait_for("the new member", || TcpStream::connect(back).ok());
    adding.send(&format!("SLOTCASK CLUSTER LEARN {front}"));
    let loading = format!("'health' 'loading' 'port' :{} ", listen.port());
    wait_until("its address", || client.ask("CLUSTER SHARDS").contains(&loading));
    assert_eq!(ports_in(&client.ask("CLUSTER SLOTS")), [first.address.port()]);

    release.get_or_init(|| ());
    wait_until("its copy", || ports_in(&client.ask("CLUSTER SLOTS")).contains(&listen.port()));
    assert_eq!(crate::common::Client::to(listen).ask("GET k"), "'v'");
}

#[test]
fn a_follower_redirects_each_way_to_write() {
    let (place, other) = (Place::new(), Place::new());
    let (leader, replicate) = lead(&place.db(), "127.0.0.1:0", &["--redis-cluster"]);
    let follower = Server::start(&other.db(), &["--redis-cluster", "--leader-addr", &replicate]);
    assert_eq!(leader.client().ask("SET a 1"), "OK");
    await_answer(follower.address, "GET a", "'1'");
    let (mut client, moved) = (follower.client(), format!("-MOVED 15495 {}", leader.address));
    client.check_starts(&[
        ("SET a 2", &*moved),
        ("BLPOP {a}list 0", &moved),
        ("EVAL return~redis.pcall('incr',KEYS[1]) 1 a", &moved),
        ("EVAL return~redis.call('get',KEYS[1]) 1 a", "'1'"),
        ("MULTI", "OK"),
        ("SET a 2", &moved),
        ("EXEC", "-EXECABORT "),
        ("FLUSHALL", "-READONLY "),
        ("SLOTCASK.EXTEND limits ''", "-READONLY "),
    ]);
}

#[test]
fn each_client_gets_the_ports_of_its_kind_in_all_groups() {
    let places = [Place::new(), Place::new()];
    let files = Files::new(&places[0]);
    let [(first, first_tls), (second, second_tls)] = places.each_ref().map(|place| {
        let options = member_options(place, free_address());
        let found =
            crate::tls::both(place, &files, &Vec::from_iter(options.iter().map(String::as_str)));
        await_answer(found.0.address, "GET a", "nil");
        found
    });
    run(&["group", "add", &first.address.to_string(), &second.address.to_string()], 0);
    let (mut secure, moved) = (files.client(second_tls), format!("-MOVED 15495 {first_tls}"));
    wait_until("the other group's port", || secure.ask("GET a") == moved);
    for line in ["SET a 1", "BLPOP a 0", "SSUBSCRIBE a"] {
        assert_eq!(secure.ask(line), moved, "{line}");
        assert_eq!(second.client().ask(line), format!("-MOVED 15495 {}", first.address), "{line}");
    }
    assert_eq!(ports_in(&secure.ask("CLUSTER SLOTS")), [first_tls.port()]);
    assert_eq!(ports_in(&second.client().ask("CLUSTER SLOTS")), [first.address.port()]);
    let (shards, nodes) = (secure.ask("CLUSTER SHARDS"), secure.ask("CLUSTER NODES"));
    for address in [first_tls, second_tls] {
        assert!(shards.contains(&format!("'tls-port' :{}", address.port())), "{shards}");
        assert!(nodes.contains(&format!(" {address}@")), "{nodes}");
    }
}

/// These are the commands of `valkey-cli --cluster del-node`.
#[test]
fn every_node_may_be_told_to_forget_a_removed_group() {
    let places = [Place::new(), Place::new()];
    let [first, second] = places.each_ref().map(|place| {
        let server =
            Server::of(serve(&place.db(), &[]).args(member_options(place, free_address())));
        await_answer(server.address, "GET a", "nil");
        server
    });
    run(&["group", "add", &first.address.to_string(), &second.address.to_string()], 0);
    let (mut stays, mut leaves) = (first.client(), second.client());
    let forget = format!("CLUSTER FORGET {}", leaves.ask("CLUSTER MYID").replace('\'', ""));
    assert!(leaves.ask("CLUSTER RESET SOFT").starts_with("-ERR "));
    assert_eq!([stays.ask(&forget), stays.ask(&forget)], ["OK", "OK"]);
    assert_eq!(
        [leaves.ask("CLUSTER REPLICATE other"), leaves.ask("CLUSTER RESET SOFT")],
        ["OK", "OK"]
    );
    assert!(stays.ask(&format!("CLUSTER FORGET {:040}", 7)).starts_with("-ERR Unknown node"));
    assert!(stays.ask("CLUSTER RESET SOFT").starts_with("-ERR "));
}

#[test]
fn the_id_of_a_follower_does_not_remove_its_group() {
    let (trio, place) = (Trio::with(&["--redis-cluster"]), Place::new());
    let first = Server::of(serve(&place.db(), &[]).args(member_options(&place, free_address())));
    await_answer(first.address, "SET a 1", "OK");
    await_answer(trio.servers[0].address, "GET a", "nil");
    run(&["group", "add", &first.address.to_string(), &trio.servers[0].address.to_string()], 0);
    let mut client = first.client();
    let id = wait_for("a follower", || {
        let nodes = client.ask("CLUSTER NODES");
        Some(nodes.lines().find(|line| line.contains(" slave "))?[..40].to_owned())
    });
    assert_begins(&client.ask(&format!("CLUSTER FORGET {id}")), "-ERR the node is a follower");
    assert!(client.ask("CLUSTER NODES").contains(&id));
}

#[test]
fn the_flags_of_scripts_and_the_settings_follow_the_option() {
    const CROSSES: &str = "-ERR Script attempted to access keys that do not hash to the same slot";
    for has_option in [true, false] {
        let (_server, mut client) = Server::with_client(&["--redis-cluster"][..has_option.into()]);
        for (head, keys, second, refusal) in [
            ("#!lua", &["1", "a"][..], "b", Some(CROSSES)),
            ("#!lua", &["0"], "b", Some(CROSSES)),
            ("#!lua", &["1", "b"], "{a}", Some(CROSSES)),
            ("#!lua flags=no-cluster", &["0"], "{a}", Some("-ERR Can not run script on cluster")),
            ("#!lua", &["1", "a"], "{a}", None),
            ("#!lua flags=allow-cross-slot-keys", &["1", "a"], "b", None),
            ("", &["1", "a"], "b", None),
        ] {
            let script = format!(
                "{head}\nredis.call('set', 'a', 1) return redis.call('set', '{second}', 1)"
            );
            let words = ["EVAL", &script].into_iter().chain(keys.iter().copied());
            client.raw(&encode(&Vec::from_iter(words.map(str::as_bytes))));
            let (answer, refusal) = (client.text(), refusal.filter(|_| has_option));
            assert!(answer.starts_with(refusal.unwrap_or("OK")), "{script}: {answer}");
            assert_eq!(
                client.ask("DEL a"),
                if refusal.is_some() { ":0" } else { ":1" },
                "{script}"
            );
        }
        let enabled = if has_option { "yes" } else { "no" };
        let settings = format!("['cluster-enabled' '{enabled}' 'cluster-node-timeout' '3000']");
        assert_eq!(client.ask("CONFIG GET cluster-*"), settings);
    }
}

#[test]
fn a_member_lists_and_exports_all_answered_writes_or_nothing() {
    let trio = Trio::with(&["--redis-cluster"]);
    let (leader, at) = (trio.leader(0), (trio.leader(0) + 1) % 3);
    await_answer(trio.servers[leader].address, "SET a 1", "OK");
    let lines =
        ["CLUSTER COUNTKEYSINSLOT 15495", "CLUSTER GETKEYSINSLOT 15495 9", "SLOTCASK.EXPORT 11"];
    let mut clients = lines.map(|_| trio.client(at));
    let first = |line| {
        wait_for(line, || Some(trio.client(at).ask(line)).filter(|it| !it.starts_with("-TRYAGAIN")))
    };
    assert_eq!([first(lines[0]), first(lines[1])], [":1", "['a']"]);
    assert!(first(lines[2]).contains("REDIS0011"));
    (0..3).filter(|other| *other != at).for_each(|other| trio.servers[other].signal("STOP"));
    clients.iter_mut().zip(lines).for_each(|(client, line)| client.send(line));
    for (mut client, line) in clients.into_iter().zip(lines) {
        let answer = client.text();
        assert!(answer.starts_with("-TRYAGAIN "), "{line}: {answer}");
    }
}
