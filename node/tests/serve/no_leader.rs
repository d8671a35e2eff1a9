//! One server has a copy but no leader, and the other follows that copy. Neither accepts writes, and both report why.

use crate::common::{Place, Server, json, run, wait_until};
use crate::pages::{get, pages_of};
use crate::replicated::{await_answer, follow_with_a, lead_with_a};

#[test]
fn servers_that_wait_for_each_other_are_not_ready_and_can_be_mended() {
    let place = Place::new();
    let (mut leader, replicate) = lead_with_a(&place.at("first"));
    let mut follower = follow_with_a(&place.at("second"), &replicate);
    for server in [&mut leader, &mut follower] {
        server.stop();
    }

    let open = ["--replicate", "127.0.0.1:0", "--metrics", "127.0.0.1:0"];
    let mut copy = Server::start(&place.at("second"), &open);
    let address = copy.address.to_string();
    let listens = json(&["status", &address], 0)["replicate"].as_str().unwrap().to_owned();
    let options = [&["--leader-addr", &listens][..], &open].concat();
    let mut former = Server::start(&place.at("first"), &options);
    for (server, reason) in
        [(&mut copy, "without a leader"), (&mut former, "has no leader, or has not reached it")]
    {
        let pages = pages_of(server);
        wait_until("the server to say that it is not ready", || {
            let ready = get(&pages, "/readyz");
            ready.starts_with("HTTP/1.1 503 ") && ready.contains(reason)
        });
        assert!(get(&pages, "/metrics").contains("\nslotcask_replication_leading 0\n"));
    }

    // Follow the steps that the error messages suggest.
    let other = former.address.to_string();
    let dry = json(&["promote", &address, "--dry-run", "--compare", &other], 1);
    run(&["promote", &address], 1);
    run(&["promote", &address, "--dry-run", "--compare", &other, "--accept-loss"], 0);
    assert_eq!(dry["missing"], 0, "{dry}");
    assert!(dry["loss"].is_string(), "{dry}");
    run(&["promote", &address, "--accept-loss"], 0);
    assert_eq!(copy.client().ask("SET a 2"), "OK");
    await_answer(former.address, "GET a", "'2'");
}
