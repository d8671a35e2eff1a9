//! A follower that lacks writes of etcd's API gives out none of their revisions again.

use super::site::{ETCD, Etcd};
use crate::common::{Place, Server, run, stop};
use crate::replicated::{await_answer, follow, lead_with_a};
use serde_json::json;

/// Serves a store for one put, and returns its revision.
fn put(dir: &str) -> i64 {
    let mut server = Server::start(dir, &ETCD);
    let answer = Etcd::of(&mut server).ok("kv/put", &json!({ "key": "YQ==" }));
    stop(server);
    answer["header"]["revision"].as_str().unwrap().parse().unwrap()
}

#[test]
fn a_promoted_follower_repeats_no_revision() {
    let place = Place::new();
    let path = |name: &str| place.path(name).display().to_string();
    let [db, closed, served] = ["db", "closed", "served"].map(path);
    run(&["create", &db, "--shards", "1", "--log-size", "16M"], 0);
    put(&db);
    let (leader, address) = lead_with_a(&db);
    for dir in [&closed, &served] {
        let follower = follow(dir, &address);
        await_answer(follower.address, "GET a", "'1'");
        stop(follower);
    }
    drop(leader);
    let lost = put(&db);

    let [of_follower, of_promoted] = ["of-follower", "of-promoted"].map(path);
    run(&["reshard", &closed, &of_follower, "--shards", "1"], 0);
    run(&["promote", &closed, "--accept-loss"], 0);
    run(&["reshard", &closed, &of_promoted, "--shards", "1"], 0);
    let server = Server::start(&served, &[]);
    run(&["promote", &server.address.to_string(), "--accept-loss"], 0);
    stop(server);
    for dir in [&closed, &served, &of_follower, &of_promoted] {
        let next = put(dir);
        assert!(next > lost, "{dir}: {next} after {lost}");
        assert_eq!(put(dir), next + 1, "a restart skips no revisions");
    }
}
