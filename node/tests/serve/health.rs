//! `slotcask health`, and the routes of the status page. `tests/scenarios/health` has the slow faults.

use crate::addresses::free_address;
use crate::clusters::Trio;
use crate::common::{Place, Server, json, leader_and_follower, run, slotcask, wait_for};
use crate::pages::{get, pages_of};
use serde_json::Value;

/// Waits until the server reports this verdict and these codes.
#[track_caller]
fn await_verdict(server: &Server, expected: &str) -> Value {
    let mut client = server.client();
    wait_for(expected, || {
        let report: Value =
            serde_json::from_str(client.ask("SLOTCASK HEALTH").trim_matches('\'')).unwrap();
        let codes = report["problems"].as_array()?.iter().map(|problem| &problem["code"]);
        let words = [&report["verdict"]].into_iter().chain(codes).filter_map(Value::as_str);
        words.eq(expected.split(' ')).then_some(report)
    })
}

#[test]
fn the_command_the_page_and_the_metric_agree() {
    let place = Place::new();
    drop(slotcask::Store::open(place.db()).unwrap().cask("<b>").unwrap());
    let mut server = Server::start(&place.db(), &["--metrics", "0"]);
    let (pages, address, mut client) =
        (pages_of(&mut server), server.address.to_string(), server.client());
    assert!(run(&["health", &address], 0).starts_with("healthy\n\nSERVER "));
    assert_eq!(client.ask("SET private-key private-value"), "OK");
    for (limit, expected, code, metric) in [(1, "failing maxmemory", 1, 2), (0, "healthy", 0, 0)] {
        assert_eq!(client.ask(&format!("CONFIG SET maxmemory {limit}")), "OK");
        let verdict = &await_verdict(&server, expected)["verdict"];
        assert_eq!(json(&["health", &address], code)["verdict"], *verdict);
        assert_eq!(json(&["health", &pages], code)["verdict"], *verdict);
        assert!(get(&pages, "/metrics").contains(&format!("\nslotcask_health {metric}\n")));
        let page = wait_for("the tables", || {
            Some(get(&pages, "/status.json")).filter(|it| it.contains("<b>"))
        });
        assert!(
            page.contains("content-type: application/json") && !page.contains("private"),
            "{page}"
        );
        let page: Value = serde_json::from_str(page.split_once("\r\n\r\n").unwrap().1).unwrap();
        assert_eq!(page["verdict"], *verdict);
        // A reader that has left does not change the exit code.
        let closed = std::io::pipe().unwrap().1;
        assert_eq!(
            slotcask(&["health", &address]).stdout(closed).status().unwrap().code(),
            Some(code)
        );
    }
    for (path, kind) in [("/", "html"), ("/page.css", "css"), ("/page.js", "javascript")] {
        let answer = get(&pages, path);
        assert!(
            answer.contains(&format!("content-type: text/{kind}"))
                && answer.contains("default-src 'none'")
        );
    }
}

#[test]
fn only_an_answer_is_healthy() {
    let nobody = free_address().to_string();
    let report = json(&["health", &nobody], 6);
    assert_eq!([&report["verdict"], &report["problems"][0]["code"]], ["failing", "unreachable"]);
    run(&["health", "."], 2);
    let place = Place::new();
    await_verdict(&Server::start(&place.db(), &["--leader-addr", &nobody]), "failing no_leader");
}

#[test]
fn a_leader_misses_its_follower_until_it_returns_or_is_forgotten() {
    let place = Place::new();
    let (leader, follower, replicate) = leader_and_follower(&place.path(""));
    let lose = |follower: Server| {
        let is_listed = || {
            await_verdict(&leader, "healthy")["servers"][1]["address"]
                == follower.address.to_string()
        };
        wait_for("the follower", || is_listed().then_some(()));
        await_verdict(&follower, "healthy");
        drop(follower);
        await_verdict(&leader, "degraded unreachable");
    };
    lose(follower);
    // It returns at another address.
    lose(crate::replicated::follow(place.path("second").to_str().unwrap(), &replicate));
    run(&["health", &leader.address.to_string(), "--forget-lost"], 0);
}

#[test]
fn each_member_reports_on_the_others() {
    let place = Place::new();
    let mut trio = Trio::with(&["--backups", &place.db()]);
    place.file("db", "no directory");
    trio.client(2).ask("BGSAVE");
    for server in &trio.servers {
        assert_eq!(
            await_verdict(server, "degraded backup")["problems"][0]["server"],
            trio.members[2]
        );
    }
    for expected in ["degraded unreachable", "failing no_majority unreachable unreachable"] {
        trio.servers.pop();
        trio.servers.iter().for_each(|server| drop(await_verdict(server, expected)));
        let status = run(&["cluster", "status", &trio.servers[0].address.to_string()], 0);
        assert!(status.contains(&format!("\n{} does not answer", trio.members[2])), "{status}");
    }
}

#[test]
fn unusable_files_and_an_ended_intermediate_certificate_are_problems() {
    let place = Place::new();
    let files = crate::certificates::Files::new(&place);
    let server = Server::start(&place.db(), &files.options());
    let good = std::fs::read_to_string(&files.certificate).unwrap();
    let ended = files.authority.sign_with(|it| it.not_after = rcgen::date_time_ymd(2001, 1, 1));
    for (text, expected) in [
        ("junk", "degraded certificate"),
        (&format!("{good}{}", ended.certificate), "failing certificate"),
        (&good, "healthy"),
    ] {
        place.file("cert.pem", text);
        await_verdict(&server, expected);
    }
}
