//! A planned change of the leader loses no write, and can be repeated after an interruption at any point.

use crate::common::{Place, Server, json, run, slotcask, wait_for, wait_until};
use crate::replicated::{await_answer, follow_with_a, lead, lead_with_a, start_with_a};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

const OPEN: [&str; 2] = ["--replicate", "127.0.0.1:0"];

struct Three {
    old: Server,
    new: Server,
    other: Server,
    /// Declared last, so that it is removed after the servers have ended.
    place: Place,
}

/// Starts a leader and two followers that are up to date.
fn three() -> Three {
    let place = Place::new();
    let (old, replicate) = lead_with_a(&place.at("old"));
    let follow = |name| {
        let options = [&["--leader-addr", &replicate][..], &OPEN].concat();
        start_with_a(&place.at(name), &options)
    };
    let (new, other) = (follow("new"), follow("other"));
    let three = Three { old, new, other, place };
    wait_until("the leader to know both", || {
        let status = three.old.status();
        let followers = status["followers"].as_array().unwrap();
        let is_known =
            |one: &serde_json::Value| one["clients"].is_string() && one["lag_records"] == 0;
        followers.len() == 2 && followers.iter().all(is_known)
    });
    three
}

#[test]
fn a_follower_takes_the_place_of_its_leader_under_load() {
    let three = three();
    let (old, new) = (three.old.address, three.new.address);
    let is_over = Arc::new(AtomicBool::new(false));
    let over = Arc::clone(&is_over);
    // Write numbers to the current leader, and continue after the last acknowledged one.
    let writer = std::thread::spawn(move || {
        let mut written = 0_u64;
        while !over.load(Ordering::Acquire) {
            for address in [old, new] {
                let Ok(stream) = std::net::TcpStream::connect(address) else { continue };
                let mut client = crate::common::Client::over(stream);
                while !over.load(Ordering::Acquire)
                    && client.ask_or_end(&format!("SET n{} 1", written + 1)) == "OK"
                {
                    written += 1;
                }
            }
        }
        written
    });
    await_answer(old, "EXISTS n50", ":1");
    let done = json(&["switchover", &new.to_string()], 0);
    assert_eq!(
        (&done["leader"], &done["former"]),
        (&new.to_string().into(), &old.to_string().into())
    );
    assert_eq!(done["moved"], serde_json::json!([three.other.address.to_string()]), "{done}");
    assert_eq!(done["left"], serde_json::json!([]));
    await_answer(new, "SET b 2", "OK");
    is_over.store(true, Ordering::Release);
    let written = writer.join().unwrap();
    let mut client = three.new.client();
    for number in 1..=written {
        assert_eq!(client.ask(&format!("GET n{number}")), "'1'", "n{number} of {written}");
    }
    for server in [&three.old, &three.other] {
        await_answer(server.address, "GET b", "'2'");
        assert_eq!(server.status()["leader"], done["replicate"]);
        assert!(server.status()["aside"].is_null(), "nothing was left behind");
        crate::health::await_verdict(server, "healthy");
    }
    // The node already leads, so the command has nothing to do.
    json(&["switchover", &new.to_string()], 0);
    json(&["switchover", &old.to_string()], 0);
    await_answer(old, "SET b 3", "OK");
}

/// A relay that kills the `switchover` process after a given number of connections.
#[derive(Clone, Default)]
struct Killer {
    left: Arc<AtomicUsize>,
    victim: Arc<Mutex<Option<Child>>>,
}

impl Killer {
    /// Starts a relay to `server`, and returns its address.
    fn before(&self, server: SocketAddr) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, killer) = (listener.local_addr().unwrap().to_string(), self.clone());
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                if killer.left.fetch_sub(1, Ordering::AcqRel) == 1 {
                    killer.victim.lock().unwrap().as_mut().unwrap().kill().unwrap();
                }
                let Ok(far) = TcpStream::connect(server) else { continue };
                for (mut from, mut to) in [
                    (near.try_clone().unwrap(), far.try_clone().unwrap()),
                    (far.try_clone().unwrap(), near.try_clone().unwrap()),
                ] {
                    std::thread::spawn(move || {
                        let _ = std::io::copy(&mut from, &mut to);
                        let _ = to.shutdown(std::net::Shutdown::Both);
                    });
                }
            }
        });
        address
    }
}

/// The command is killed at its first connection, then at its second, and so on. Each time one server leads, and the
/// next run completes the switchover.
#[test]
fn a_switchover_may_be_killed_at_every_step() {
    let three = three();
    let (mut old, mut new) = (&three.old, &three.new);
    let killer = Killer::default();
    for connections in 1.. {
        let (to, leader) = (killer.before(new.address), killer.before(old.address));
        {
            let mut victim = killer.victim.lock().unwrap();
            killer.left.store(connections, Ordering::Release);
            let mut command = slotcask(&["switchover", &to, "--leader", &leader]);
            let command = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
            *victim = Some(command.unwrap());
        }
        let status = wait_for("the command to end", || {
            killer.victim.lock().unwrap().as_mut().unwrap().try_wait().unwrap()
        });
        let value = connections.to_string();
        wait_until("one server to take writes", || {
            let mut took = 0;
            for server in [old, new] {
                took += usize::from(server.client().ask_or_end(&format!("SET k {value}")) == "OK");
            }
            assert!(took < 2, "two servers lead after {connections} connections");
            took == 1
        });
        let words = ["switchover", &new.address.to_string(), "--leader", &old.address.to_string()];
        json(&words, 0);
        for server in [&three.old, &three.new, &three.other] {
            await_answer(server.address, "GET k", &format!("'{value}'"));
        }
        if status.success() {
            return;
        }
        (old, new) = (new, old);
        wait_for("the former leader to follow", || {
            let status = old.status();
            let mut followers = status["followers"].as_array()?.iter();
            let is_there = |one: &serde_json::Value| {
                one["clients"] == new.address.to_string() && one["lag_records"] == 0
            };
            followers.any(is_there).then_some(())
        });
    }
}

/// The follower is killed before it reads the message that tells it to lead.
#[test]
fn a_follower_that_missed_the_handover_is_told_again() {
    let three = three();
    let (id, to) = (three.new.status()["id"].clone(), three.new.status()["replicate"].clone());
    let (id, to) = (id.as_str().unwrap(), to.as_str().unwrap());
    let leader = three.new.status()["leader"].as_str().unwrap().to_owned();
    three.new.signal("STOP");
    let order = format!("SLOTCASK HANDOVER {id} {to} 10000");
    assert_eq!(three.old.client().ask(&order), "OK");
    wait_for("the old leader to follow", || {
        let output = slotcask(&["--json", "status", &three.old.address.to_string()]).output();
        let status: serde_json::Value = serde_json::from_slice(&output.unwrap().stdout).ok()?;
        (status["role"] == "follower").then_some(())
    });
    let Three { old, new, other, place } = three;
    drop(new);
    assert!(old.client().ask("SET a 2").starts_with("-READONLY "));
    // Until the follower is back, no server leads, and another switchover explains how to promote one.
    let error = wait_for("the old leader to miss the new one", || {
        let error = json(&["switchover", &other.address.to_string()], 2)["error"].clone();
        error["what"].as_str()?.contains("which does not answer it").then_some(error)
    });
    let step = format!("slotcask promote {} --accept-loss", old.address);
    assert!(error["help"].as_str().unwrap().contains(&step), "{error}");
    let db = place.at("new");
    let new = Server::start(&db, &["--leader-addr", &leader, "--replicate", to]);
    await_answer(new.address, "SET a 2", "OK");
    for follower in [&old, &other] {
        await_answer(follower.address, "GET a", "'2'");
    }
}

/// The command was killed after the new leader took over, and is repeated before the old leader follows.
#[test]
fn a_repeated_switchover_knows_the_other_followers() {
    let three = three();
    let (id, to) = (three.new.status()["id"].clone(), three.new.status()["replicate"].clone());
    let order =
        format!("SLOTCASK HANDOVER {} {} 10000", id.as_str().unwrap(), to.as_str().unwrap());
    assert_eq!(three.old.client().ask(&order), "OK");
    await_answer(three.new.address, "SET a 2", "OK");
    let new = three.new.address.to_string();
    let done = json(&["switchover", &new], 0);
    let other = three.other.address.to_string();
    assert_eq!(done["moved"], serde_json::json!([other]), "{done}");
    assert_eq!(three.other.status()["leader"], to);
    await_answer(three.other.address, "GET a", "'2'");
    // The output names a follower that is unreachable.
    drop(three.other);
    let text = run(&["switchover", &new], 0);
    let port = to.as_str().unwrap().rsplit_once(':').unwrap().1;
    let remedy = format!("{other} does not follow it: send it `REPLICAOF 127.0.0.1 {port}`");
    assert!(text.contains(&remedy), "{text}");
}

#[test]
fn a_leader_leads_on_when_the_follower_does_not_keep_up() {
    let three = three();
    let id = three.new.status()["id"].as_str().unwrap().to_owned();
    three.new.signal("STOP");
    assert_eq!(three.old.client().ask("SET a 2"), "OK");
    wait_for("the stopped follower to lack a record", || {
        let status = three.old.status();
        let mut followers = status["followers"].as_array()?.iter();
        followers.any(|one| one["id"] == id.as_str() && one["lag_records"] != 0).then_some(())
    });
    let order = format!("SLOTCASK HANDOVER {id} 127.0.0.1:1 100");
    assert_eq!(three.old.client().ask(&order), "OK");
    await_answer(three.old.address, "SET a 3", "OK");
    let error = three.old.status()["last_error"].clone();
    assert!(error.as_str().unwrap().contains("not handed over"), "{error}");
    three.new.signal("CONT");
    await_answer(three.new.address, "GET a", "'3'");
}

#[test]
fn reads_go_on_and_writes_wait_until_the_follower_has_caught_up() {
    let three = three();
    let (new, mut reader) = (three.new.status(), three.old.client());
    let (id, to) = (new["id"].as_str().unwrap(), new["replicate"].as_str().unwrap());
    three.new.signal("STOP");
    assert_eq!(reader.ask("SET a 2"), "OK");
    assert_eq!(three.old.client().ask(&format!("SLOTCASK HANDOVER {id} {to} 600000")), "OK");
    wait_until("the pause of writes", || {
        assert_eq!([reader.ask("GET a"), three.old.client().ask("GET a")], ["'2'"; 2]);
        reader.ask("SLOTCASK HEALTH").contains(r#""code":"paused""#)
    });
    let other = three.other.status()["id"].as_str().unwrap().to_owned();
    let refused = reader.ask(&format!("SLOTCASK HANDOVER {other} 127.0.0.1:1 100"));
    assert!(refused.contains("another follower"), "{refused}");
    let mut writer = three.old.client();
    let write = std::thread::spawn(move || writer.ask_or_end("INCR n"));
    three.new.signal("CONT");
    await_answer(three.new.address, "SET b 1", "OK");
    // The write that waited is either on the new leader, or was not confirmed.
    let written = if write.join().unwrap() == ":1" { "'1'" } else { "nil" };
    assert_eq!(three.new.client().ask("GET n"), written);
    await_answer(three.old.address, "GET b", "'1'");
}

#[test]
fn a_switchover_does_not_drop_sync_replicas_in_silence() {
    let place = Place::new();
    let (old, replicate) = lead(&place.at("old"), "127.0.0.1:0", &["--sync-replicas", "1"]);
    let new =
        Server::start(&place.at("new"), &[&["--leader-addr", &replicate][..], &OPEN].concat());
    await_answer(old.address, "SET a 1", "OK");
    await_answer(new.address, "GET a", "'1'");
    let to = new.address.to_string();
    let error = json(&["switchover", &to], 1)["error"].clone();
    assert!(error["help"].as_str().unwrap().contains("with --sync-replicas 1"), "{error}");
    assert_eq!(old.client().ask("SET a 2"), "OK");
    run(&["switchover", &to, "--lower-sync-replicas"], 0);
    await_answer(old.address, "GET a", "'2'");
    run(&["switchover", &old.address.to_string()], 0);
}

#[test]
fn a_follower_of_a_follower_first_follows_the_leader() {
    let three = three();
    let middle = three.new.status()["replicate"].as_str().unwrap().to_owned();
    let leader = three.new.status()["leader"].as_str().unwrap().to_owned();
    let db = three.place.at("last");
    let last = start_with_a(&db, &[&["--leader-addr", &middle][..], &OPEN].concat());
    wait_until("the last follower to know where the middle one answers", || {
        last.status()["leader_clients"].is_string()
    });
    let (last, old) = (last.address.to_string(), three.old.address.to_string());
    let step = format!("REPLICAOF 127.0.0.1 {}", leader.rsplit_once(':').unwrap().1);
    for (words, exit) in
        [(&["switchover", &last][..], 2), (&["switchover", &last, "--leader", &old], 1)]
    {
        let help = json(words, exit)["error"]["help"].clone();
        assert!(help.as_str().unwrap().contains(&step), "{help}");
    }
}

/// In a chain of three servers, the leader is lost and the last one is promoted. The middle one still waits for the
/// lost leader.
#[test]
fn a_switchover_moves_the_middle_of_a_broken_chain() {
    let three = three();
    let middle = three.new.status()["replicate"].as_str().unwrap().to_owned();
    let db = three.place.at("last");
    let last = start_with_a(&db, &[&["--leader-addr", &middle][..], &OPEN].concat());
    wait_until("the last follower to know where the middle one answers", || {
        last.status()["leader_clients"].is_string()
    });
    drop((three.old, three.other));
    let address = last.address.to_string();
    run(&["promote", &address, "--accept-loss"], 0);
    let done = json(&["switchover", &address], 0);
    assert_eq!(done["former"], three.new.address.to_string(), "{done}");
    assert_eq!(done["left"], serde_json::json!([]), "{done}");
    assert_eq!(three.new.status()["leader"], done["replicate"]);
    assert_eq!(last.client().ask("SET a 2"), "OK");
    await_answer(three.new.address, "GET a", "'2'");
}

#[test]
fn a_follower_that_nobody_can_follow_is_refused() {
    let place = Place::new();
    let (old, replicate) = lead_with_a(&place.at("old"));
    let new = follow_with_a(&place.at("new"), &replicate);
    run(&["switchover", &new.address.to_string(), "--leader", &old.address.to_string()], 2);
    assert_eq!(old.client().ask("SET a 2"), "OK");
}
