//! `slotcask status`, `INFO replication` and the metrics show the state of leader and follower.

use crate::common::{
    Place, Server, assert_has, json, leader_and_follower, run, wait_for, wait_until,
};
use crate::pages::{get, pages_of};
use crate::replicated::{await_answer, follow, lead, lead_with_a, start_with_a};
use std::net::TcpListener;

#[test]
fn leader_and_follower_say_where_they_stand() {
    let place = Place::new();
    let (leader, replicate) = lead(&place.at("first"), "127.0.0.1:0", &[]);
    let mut client = leader.client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let mut follower = start_with_a(
        &place.at("second"),
        &["--leader-addr", &replicate, "--metrics", "127.0.0.1:0"],
    );
    assert_eq!(client.ask("SET b 2"), "OK");
    assert_eq!(client.ask("WAIT 1 0"), ":1");
    let (first, second) = (leader.address.to_string(), follower.address.to_string());

    // The sessions of the first copy end shortly after it.
    let status = wait_for("the leader to have one follower", || {
        let status = json(&["status", &first], 0);
        let own = status["followers"].as_array().unwrap();
        (own.len() == 1 && own[0]["lag_records"] == 0).then_some(status)
    });
    assert_eq!((&status["role"], &status["state"]), (&"leader".into(), &"leading".into()));
    assert_eq!(status["replicate"], replicate);
    let text = run(&["status", &first], 0);
    assert!(text.contains(&format!("follower at {second}: behind by 0 records, heard ")), "{text}");

    let copy = wait_for("the follower to hear that it has all", || {
        let copy = json(&["status", &second], 0);
        let has_all = copy["lag_records"] == 0 && copy["lag_seconds"] == 0.0;
        (copy["state"] == "following" && has_all).then_some(copy)
    });
    assert_eq!((&copy["role"], &copy["leader"]), (&"follower".into(), &replicate.as_str().into()));
    assert_eq!((&copy["store"], &copy["epoch"]), (&status["store"], &status["epoch"]));
    let ends = |status: &serde_json::Value| -> Vec<u64> {
        let shards = status["shards"].as_array().unwrap();
        shards.iter().map(|shard| shard["sequence"].as_u64().unwrap()).collect()
    };
    assert_eq!(ends(&copy), ends(&status));
    assert!(ends(&copy).iter().sum::<u64>() >= 2);

    let info = follower.client().ask("INFO replication");
    assert_has(
        &info,
        &[
            "role:slave\r\n",
            "master_host:127.0.0.1\r\n",
            "master_link_status:up\r\n",
            "master_last_io_seconds_ago:",
            "master_sync_in_progress:0\r\n",
            "slave_repl_offset:",
            "slotcask_lag_records:0\r\nslotcask_lag_at_least:",
        ],
    );
    let info = client.ask("INFO replication");
    assert!(info.contains("connected_slaves:1\r\n"), "{info}");
    assert!(info.contains("slave0:ip=127.0.0.1,port="), "{info}");
    assert!(info.contains(",state=online,offset="), "{info}");

    let pages = pages_of(&mut follower);
    for line in [
        "\nslotcask_replication_connected{shard=\"0\"} 1\n",
        "\nslotcask_replication_lag_records{shard=\"0\"} 0\n",
        "\nslotcask_replication_lag_bytes{shard=\"0\"} 0\n",
        "\nslotcask_replication_lag_seconds{shard=\"0\"} 0\n",
        "\nslotcask_replication_copying 0\n",
    ] {
        wait_until(line, || get(&pages, "/metrics").contains(line));
    }

    // Without its leader, the follower continues to answer, and reports the error.
    drop((client, leader));
    let alone = wait_for("the follower to miss its leader", || {
        let alone = json(&["status", &second], 0);
        (alone["state"] == "connecting" && !alone["last_error"].is_null()).then_some(alone)
    });
    assert_eq!(alone["shards"][0]["connected"], false, "{alone}");
    assert!(follower.client().ask("INFO replication").contains("master_link_status:down\r\n"));

    // When the server is stopped, the status comes from the files.
    follower.stop();
    let closed = json(&["status", &place.at("second")], 0);
    assert_eq!((&closed["role"], &closed["state"]), (&"follower".into(), &"closed".into()));
    assert_eq!(ends(&closed), ends(&status));
    assert!(run(&["status", &place.at("first")], 0).starts_with("a leader's store, epoch "));
}

#[test]
fn a_follower_without_a_copy_says_what_it_waits_for() {
    let place = Place::new();
    // This listener accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let leader = silent.local_addr().unwrap().to_string();
    let secret = place.at("secret");
    std::fs::write(&secret, "a secret of sixteen bytes and more").unwrap();
    let follower =
        Server::start(&place.at("copy"), &["--leader-addr", &leader, "--secret-file", &secret]);
    let address = follower.address.to_string();
    run(&["status", &address], 2);
    let status = json(&["status", &address, "--secret-file", &secret], 0);
    assert_eq!((&status["role"], &status["state"]), (&"follower".into(), &"copying".into()));
    assert_eq!((&status["leader"], &status["copy"]["bytes"]), (&leader.into(), &0.into()));
    let mut client = follower.client();
    assert_eq!(client.ask("GET a"), "-NOAUTH Authentication required.");
    assert_eq!(client.ask("AUTH a~secret~of~sixteen~bytes~and~more"), "OK");
    assert!(client.ask("GET a").starts_with("-LOADING "));
    assert!(client.ask("INFO replication").contains("master_sync_in_progress:0\r\n"));
}

#[test]
fn who_names_the_directory_of_a_served_store_is_told_to_name_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db").to_str().unwrap().to_owned();
    let server = Server::start(&db, &[]);
    let error = json(&["status", &db, "--wait", "0"], 5);
    let help = error["error"]["help"].as_str().unwrap();
    assert!(help.contains("name the address at which it listens"), "{error}");
    server.client().ask("SET greeting hello");
    let backup = dir.path().join("backup").to_str().unwrap().to_owned();
    run(&["backup", &db, &backup], 0);
    for dir in [&db, &backup] {
        run(&["get", dir, "keys", "greeting"], 0);
    }
    drop(server);
    let error = json(&["status", "127.0.0.1:1"], 6);
    assert!(error["error"]["what"].as_str().unwrap().starts_with("127.0.0.1:1: "), "{error}");
    // The directory has no store.
    run(&["promote", dir.path().join("none").to_str().unwrap(), "--dry-run"], 2);
}

#[test]
fn a_server_that_hangs_is_named() {
    let place = Place::new();
    let (leader, follower, _) = leader_and_follower(&place);
    let (first, second) = (leader.address.to_string(), follower.address.to_string());
    wait_until("the follower to know where its leader answers", || {
        json(&["status", &second], 0)["leader_clients"] == first.as_str()
    });
    leader.signal("STOP");
    for (verb, within) in
        [(&["status", &first][..], "5s"), (&["switchover", &second, "--timeout", "1s"], "1s")]
    {
        let error = json(verb, 6)["error"]["what"].clone();
        assert_eq!(error, format!("{first} did not answer within {within}"));
    }
    leader.signal("CONT");
}

#[test]
fn several_followers_are_told_apart() {
    let place = Place::new();
    let (leader, replicate) = lead_with_a(&place.at("first"));
    let copies: Vec<Server> =
        ["b", "c"].iter().map(|name| follow(&place.at(name), &replicate)).collect();
    for copy in &copies {
        await_answer(copy.address, "GET a", "'1'");
    }
    let info = wait_for("the leader to have two followers", || {
        let info = leader.client().ask("INFO replication");
        info.contains("connected_slaves:2\r\n").then_some(info)
    });
    assert!(info.contains("slave0:ip=") && info.contains("slave1:ip="), "{info}");
}
