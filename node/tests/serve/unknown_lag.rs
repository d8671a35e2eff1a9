//! A follower that cannot know how many records it lacks reports this, and is not promoted by default.

use crate::common::{
    Place, Server, assert_begins, assert_fails, assert_has, json, leader_and_follower, run,
    slotcask, wait_for, wait_until,
};
use crate::pages::{get, pages_of};
use crate::replicated::{await_answer, follow, follow_with_a, lead, lead_with_a, start_with_a};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A follower is stopped during writes to its leader, and starts again after the leader has failed.
#[test]
fn a_follower_that_never_heard_its_leader_calls_its_lag_unknown() {
    let place = Place::new();
    let (leader, replicate) = lead_with_a(&place.at("first"));
    let mut follower = follow_with_a(&place.at("second"), &replicate);
    follower.stop();
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    drop(leader);

    let options = ["--leader-addr", &replicate, "--metrics", "127.0.0.1:0"];
    let mut follower = start_with_a(&place.at("second"), &options);
    let address = follower.address.to_string();
    let status = follower.status();
    for key in ["lag_records", "lag_bytes", "lag_seconds"] {
        assert!(status[key].is_null() && status["shards"][0][key].is_null(), "{key}: {status}");
    }
    let text = run(&["status", &address], 0);
    assert!(text.contains("behind the leader by an unknown number of records"), "{text}");
    let info = follower.client().ask("INFO replication");
    assert!(info.contains("master_link_status:down\r\n"), "{info}");
    assert!(!info.contains("slotcask_lag_records"), "{info}");
    assert!(follower.client().ask("ROLE").ends_with(" 'connecting' :-1]"));
    assert_has(&metrics(&mut follower), &["\nslotcask_replication_lag_records{shard=\"0\"} NaN\n"]);

    let dry = json(&["promote", &address, "--dry-run"], 1);
    assert!(dry["missing"].is_null() && dry["loss"].is_string(), "{dry}");
    assert_fails(&mut slotcask(&["promote", &address]), 1, &["is unknown", "--accept-loss"]);
    assert_begins(&follower.client().ask("SLOTCASK PROMOTE"), "-LOSS ");
    run(&["promote", &address, "--accept-loss"], 0);
    assert_eq!(follower.client().ask("SET a 3"), "OK");
}

/// The follower starts while its leader is away.
#[test]
fn a_follower_without_news_is_no_master_and_becomes_unready() {
    let place = Place::new();
    let (leader, follower, replicate) = leader_and_follower(&place);
    drop((follower, leader));
    let options = ["--leader-addr", &replicate, "--metrics", "127.0.0.1:0", "--redis-cluster"];
    let mut follower = Server::start(&place.at("second"), &options);
    await_answer(follower.address, "DBSIZE", ":1");
    assert_has(&follower.client().ask("CLUSTER NODES"), &["myself,slave", "master,fail"]);
    assert!(follower.client().ask("SET a 2").starts_with("-READONLY "));
    let pages = pages_of(&mut follower);
    wait_until("the lag to count", || {
        let ready = get(&pages, "/readyz");
        ready.starts_with("HTTP/1.1 503 ") && ready.contains("s behind its leader")
    });
}

#[test]
fn a_copy_is_not_in_progress_without_a_leader() {
    let place = Place::new();
    let (leader, replicate) = lead(&place.at("first"), "127.0.0.1:0", &[]);
    assert_eq!(leader.client().ask("SETRANGE a 4000000 x"), ":4000001");
    pipeline(&leader, 2000);
    let relay = Relay::to(&replicate);
    relay.pace.store(200, Ordering::Release);
    let follower = follow(&place.at("second"), &relay.address);
    let says =
        |field: &str| follower.client().ask("INFO replication").contains(field).then_some(());
    wait_for("the copy", || says("master_sync_in_progress:1"));
    relay.cut();
    wait_for("its interruption", || says("master_sync_in_progress:0"));
    assert!(says("slotcask_state:copying").is_some());
    assert!(follower.client().ask("ROLE").ends_with(" 'connecting' :-1]"));
}

fn metrics(server: &mut Server) -> String {
    get(&pages_of(server), "/metrics")
}

/// A relay between follower and leader, which can be told to drop all data.
pub struct Relay {
    pub address: String,
    is_silent: Arc<AtomicBool>,
    /// Delay in milliseconds for each 4 KiB.
    pace: Arc<AtomicU64>,
    /// Number of bytes that may still pass. Further bytes wait until it is raised.
    budget: Arc<AtomicI64>,
    /// Sockets of the open connections; `None` once the link is cut.
    open: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Relay {
    /// Closes all connections, and accepts no more.
    pub fn cut(&self) {
        for stream in self.open.lock().unwrap().take().into_iter().flatten() {
            // The stream may have ended already.
            let _ = stream.shutdown(std::net::Shutdown::Both);
        }
    }

    pub fn to(leader: &str) -> Self {
        Self::late(leader, Duration::ZERO)
    }

    /// A relay that delivers everything after `delay`.
    pub fn late(leader: &str, delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (leader, is_silent) = (leader.to_owned(), Arc::new(AtomicBool::new(false)));
        let (silent, pace) = (Arc::clone(&is_silent), Arc::new(AtomicU64::new(0)));
        let own_pace = Arc::clone(&pace);
        let budget = Arc::new(AtomicI64::new(i64::MAX));
        let own_budget = Arc::downgrade(&budget);
        let open = Arc::new(Mutex::new(Some(Vec::new())));
        let streams = Arc::clone(&open);
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let Ok(far) = TcpStream::connect(&leader) else { return };
                let Some(open) = &mut *streams.lock().unwrap() else { continue };
                open.extend([near.try_clone().unwrap(), far.try_clone().unwrap()]);
                for (mut from, mut to) in [
                    (near.try_clone().unwrap(), far.try_clone().unwrap()),
                    (far.try_clone().unwrap(), near.try_clone().unwrap()),
                ] {
                    let (silent, pace) = (Arc::clone(&silent), Arc::clone(&own_pace));
                    let budget = own_budget.clone();
                    std::thread::spawn(move || {
                        let mut bytes = vec![0; if delay.is_zero() { 4096 } else { 1 << 20 }];
                        while let Ok(len @ 1..) = from.read(&mut bytes) {
                            let pace = len as u64 * pace.load(Ordering::Acquire) / 4096;
                            // This pause simulates the slow link.
                            std::thread::sleep(delay + Duration::from_millis(pace));
                            while let Some(budget) = budget.upgrade() {
                                let take = |left: i64| (left > 0).then(|| left - len as i64);
                                if budget
                                    .try_update(Ordering::AcqRel, Ordering::Acquire, take)
                                    .is_ok()
                                {
                                    break;
                                }
                                std::thread::sleep(Duration::from_millis(1));
                            }
                            if !silent.load(Ordering::Acquire)
                                && to.write_all(&bytes[..len]).is_err()
                            {
                                break;
                            }
                        }
                        let _ = to.shutdown(std::net::Shutdown::Both);
                    });
                }
            }
        });
        Self { address, is_silent, pace, budget, open }
    }
}

/// The follower has never received an undelayed message, so it has no baseline for the delay.
#[test]
fn a_link_that_was_slow_from_the_start_hides_no_lag() {
    let place = Place::new();
    let (leader, replicate) = lead_with_a(&place.at("first"));
    let relay = Relay::late(&replicate, Duration::from_millis(300));
    let follower = follow_with_a(&place.at("second"), &relay.address);
    let (is_over, mut client) = (Arc::new(AtomicBool::new(false)), leader.client());
    let over = Arc::clone(&is_over);
    let writer = std::thread::spawn(move || {
        while !over.load(Ordering::Acquire) {
            assert!(client.ask("INCR n").starts_with(':'));
        }
    });
    await_answer(follower.address, "EXISTS n", ":1");
    let address = follower.address.to_string();
    let sequence = |status: &serde_json::Value| status["shards"][0]["sequence"].as_u64().unwrap();
    let mut late = 0;
    while late < 30 {
        let end = sequence(&leader.status());
        let status = json(&["status", &address], 0);
        if sequence(&status) < end {
            assert!(status["lag_seconds"] != 0.0 && status["loss"].is_string(), "{end}: {status}");
            let known = status["lag_records"].as_u64().filter(|_| status["lag_at_least"] == false);
            assert!(known.is_none_or(|known| sequence(&status) + known >= end), "{end}: {status}");
            late += 1;
        }
    }
    run(&["promote", &address], 1);
    is_over.store(true, Ordering::Release);
    writer.join().unwrap();
    wait_until("the leader to confirm that it has no more", || {
        json(&["status", &address], 0)["loss"].is_null()
    });
    run(&["promote", &address], 0);
    assert_eq!(follower.client().ask("GET n"), leader.client().ask("GET n"));
}

#[test]
fn lag_grows_while_the_link_is_silent() {
    let place = Place::new();
    let (_leader, replicate) = lead_with_a(&place.at("first"));
    let relay = Relay::to(&replicate);
    let follower = follow_with_a(&place.at("second"), &relay.address);
    let address = follower.address.to_string();
    let status = || follower.status();
    wait_until("the follower to be current", || status()["lag_seconds"] == 0.0);
    relay.is_silent.store(true, Ordering::Release);
    let late = wait_for("the lag to grow while the session stands", || {
        let status = status();
        (status["lag_seconds"].as_f64() > Some(2.0)).then_some(status)
    });
    assert_eq!(late["shards"][0]["reconnects"], status()["shards"][0]["reconnects"]);
    wait_until("the link to count as down", || status()["state"] == "connecting");
    assert_has(&follower.client().ask("INFO replication"), &["master_link_status:down\r\n"]);
    let refused = run(&["promote", &address], 1);
    assert_eq!(refused, "", "the leader may go on behind the broken link");
}

/// The middle follower of a chain still answers, but no longer hears from the leader.
#[test]
fn a_follower_of_a_follower_that_is_cut_off_is_behind_as_well() {
    let place = Place::new();
    let (leader, replicate) = lead_with_a(&place.at("first"));
    let relay = Relay::to(&replicate);
    let options = ["--leader-addr", &relay.address, "--replicate", "127.0.0.1:0"];
    let measured = ["--metrics", "127.0.0.1:0"];
    let mut middle = start_with_a(&place.at("second"), &[&options[..], &measured].concat());
    let replicate = middle.status()["replicate"].as_str().unwrap().to_owned();
    let options = ["--leader-addr", &replicate];
    let mut last = start_with_a(&place.at("third"), &[&options[..], &measured].concat());
    last.await_status("the last follower to be current", |status| {
        status["lag_seconds"] == 0.0 && status["loss"].is_null()
    });
    let counted = metrics(&mut middle);
    assert!(!counted.contains("\nslotcask_replication_followers 0\n"), "{counted}");

    relay.is_silent.store(true, Ordering::Release);
    let late = wait_for("the lag to reach the last follower", || {
        let before = middle.status()["lag_seconds"].as_f64()?;
        let status = last.status();
        // Both lags grow with time, so the one read later must be at least as high. The middle follower trusts
        // the leader's last answer for 1.25 s and a round trip, and passes on its doubt with its next heartbeat.
        (before > 3.5 && status["lag_seconds"].as_f64()? >= before).then_some(status)
    });
    assert_eq!((&late["state"], &late["lag_at_least"]), (&"following".into(), &false.into()));
    assert!(late["lag_records"].is_null() && late["loss"].is_string(), "{late}");
    let refused = run(&["promote", &last.address.to_string()], 1);
    assert_eq!(refused, "");
    let metrics = metrics(&mut last);
    let lag = metrics.lines().find(|line| line.starts_with("slotcask_replication_lag_seconds{"));
    let lag: f64 = lag.unwrap().rsplit_once(' ').unwrap().1.parse().unwrap();
    assert!(lag > 2.0, "{lag}");

    // A follower that was started meanwhile knows nothing of the leader.
    let db = place.at("second");
    let options = ["--leader-addr", &relay.address, "--replicate", &replicate];
    drop(middle);
    let _middle = start_with_a(&db, &options);
    wait_until("the end of the leader to be unknown", || {
        let status = last.status();
        let link = &status["shards"][0];
        link["connected"] == true && link["leader_sequence"].is_null()
    });
    assert!(last.client().ask("SLOTCASK PROMOTE").starts_with("-LOSS "));

    relay.is_silent.store(false, Ordering::Release);
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    await_answer(last.address, "GET a", "'2'");
    last.await_status("the last follower to be current again", |status| {
        status["lag_seconds"] == 0.0 && status["loss"].is_null()
    });
}

/// Ten megabytes take ten seconds on this link: messages of the leader are old when they arrive.
#[test]
fn a_full_link_hides_no_lag() {
    let place = Place::new();
    let (leader, replicate) = lead(&place.at("first"), "127.0.0.1:0", &[]);
    let mut client = leader.client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let relay = Relay::to(&replicate);
    let follower = follow_with_a(&place.at("second"), &relay.address);
    let sequence = |server: &Server| {
        let status = server.status();
        (status["shards"][0]["sequence"].as_u64().unwrap(), status)
    };
    wait_until("the follower to be current", || {
        let status = sequence(&follower).1;
        status["lag_records"] == 0 && status["lag_at_least"] == false
    });
    let (before, _) = sequence(&follower);
    relay.pace.store(4, Ordering::Release);
    client.all_ok((0..100).map(|number| format!("SET n{number} {}", "x".repeat(100_000))));
    let (end, _) = sequence(&leader);
    wait_until("the first of them to arrive", || sequence(&follower).0 > before);
    let mut has_said_least = false;
    wait_for("the follower to have everything", || {
        let (here, status) = sequence(&follower);
        if status["lag_at_least"] == true || status["lag_records"].is_null() {
            has_said_least |= here < end;
            return None;
        }
        assert_eq!(here + status["lag_records"].as_u64().unwrap(), end, "{status}");
        (here == end).then_some(())
    });
    assert!(has_said_least, "the link was not full");
}

/// Sends `count` writes of 1 kB at once.
fn pipeline(server: &Server, count: usize) {
    let mut client = server.client();
    let write = |number| format!("SET n{number} {}\r\n", "x".repeat(1000));
    client.raw((0..count).map(write).collect::<String>().as_bytes());
    (0..count).for_each(|_| assert_eq!(client.text(), "OK"));
}

/// The middle follower catches up with one frame of old writes, but flushes them in parts. The last follower receives
/// only some of these parts.
#[test]
fn a_chain_claims_no_less_than_the_age_of_a_missing_record() {
    let place = Place::new();
    let sequence = |status: &serde_json::Value| status["shards"][0]["sequence"].as_u64().unwrap();
    let (leader, replicate) = lead_with_a(&place.at("first"));
    let upper = Relay::to(&replicate);
    let (middle, replicate) =
        lead(&place.at("second"), "127.0.0.1:0", &["--leader-addr", &upper.address]);
    await_answer(middle.address, "GET a", "'1'");
    let lower = Relay::to(&replicate);
    let last = follow(&place.at("third"), &lower.address);
    wait_until("the chain to be current", || last.status()["lag_seconds"] == 0.0);

    upper.budget.store(0, Ordering::Release);
    // A heartbeat is held in the link, so the next answer has all writes. The last follower learns of the stall one
    // heartbeat after the middle one.
    let await_lag = |least: f64| {
        wait_for("the lag to grow", || {
            last.status()["lag_seconds"].as_f64().filter(|lag| *lag > least)
        })
    };
    await_lag(1.5);
    pipeline(&leader, 900);
    let (written, end) = (Instant::now(), sequence(&leader.status()));
    await_lag(await_lag(0.0) + 0.5);
    lower.pace.store(4, Ordering::Release);
    upper.budget.store(i64::MAX, Ordering::Release);
    wait_until("the last follower to have everything", || {
        let (age, status) = (written.elapsed().as_secs_f64(), last.status());
        let is_whole = sequence(&status) == end;
        // Times in frames are whole milliseconds.
        let lag = status["lag_seconds"].as_f64().map(|lag| lag + 0.01);
        assert!(is_whole || lag.is_none_or(|lag| lag >= age), "{age} s: {status}");
        is_whole
    });
}

/// The link stalls in the middle of a frame, whose header has already told the follower the leader's last sequence.
#[test]
fn records_on_their_way_count_as_missing() {
    let place = Place::new();
    let (leader, replicate) = lead(&place.at("first"), "127.0.0.1:0", &[]);
    let mut client = leader.client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let relay = Relay::to(&replicate);
    let follower = follow(&place.at("second"), &relay.address);
    let address = follower.address.to_string();
    let status = || follower.status();
    wait_until("the follower to be current", || status()["lag_seconds"] == 0.0);
    relay.budget.store(50_000, Ordering::Release);
    let pairs = (0..300).map(|number| format!(" n{number} {}", "x".repeat(1000)));
    assert_eq!(client.ask(&format!("MSET{}", pairs.collect::<String>())), "OK");
    let lag =
        wait_for("the frame to begin", || status()["lag_records"].as_u64().filter(|lag| *lag > 0));
    assert_eq!(lag, 300);
    let said = run(&["promote", &address, "--dry-run"], 1);
    assert!(said.contains("at least 300 records") && !said.starts_with("300"), "{said}");
}

/// The leader is shut down, and started again where its follower does not reach it.
#[test]
fn the_announced_end_of_a_leader_is_no_proof_for_long() {
    let place = Place::new();
    let (mut leader, follower, _) = leader_and_follower(&place);
    leader.stop();
    let leader = Server::start(&place.at("first"), &[]);
    assert_eq!(leader.client().ask("SET a 2"), "OK");
    let address = follower.address.to_string();
    let status = wait_for("the announcement to expire", || {
        // Sleep between checks, to leave the processor to other tests.
        std::thread::sleep(Duration::from_millis(200));
        Some(follower.status()).filter(|status| status["loss"].is_string())
    });
    assert!(status["lag_records"].is_null(), "{status}");
    run(&["promote", &address], 1);
}
