//! `slotcask health`, and the routes of the status page. `tests/scenarios/health` has the slow faults.

use crate::addresses::free_address;
use crate::clusters::Trio;
use crate::common::{
    FOUND_AT_ONCE, Place, Server, assert_has, json, leader_and_follower, run, serve, slotcask,
    wait_for, wait_until,
};
use crate::pages::{get, pages_of};
use serde_json::Value;

/// Waits until the server reports this verdict and these codes.
#[track_caller]
pub fn await_verdict(server: &Server, expected: &str) -> Value {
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
        assert_has(&answer, &[&format!("content-type: text/{kind}"), "default-src 'none'"]);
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
    let (leader, follower, replicate) = leader_and_follower(&place);
    let lose = |follower: Server| {
        let is_listed = || {
            await_verdict(&leader, "healthy")["servers"][1]["address"]
                == follower.address.to_string()
        };
        wait_until("the follower", is_listed);
        await_verdict(&follower, "healthy");
        drop(follower);
        await_verdict(&leader, "degraded unreachable");
    };
    lose(follower);
    // It returns at another address.
    lose(crate::replicated::follow(&place.at("second"), &replicate));
    run(&["health", &leader.address.to_string(), "--forget-lost"], 0);
}

#[test]
fn a_server_misses_followers_that_die_between_two_samples() {
    let (place, inner) = (Place::new(), free_address().to_string());
    let (leader, outer) = crate::replicated::lead_with_a(&place.db());
    let middle = Server::start(&place.at("b"), &["--leader-addr", &outer, "--replicate", &inner]);
    for (server, replicate) in [(&leader, &outer), (&middle, &inner)] {
        // A sample may see one of them, but hardly all.
        for _ in 0..3 {
            drop(crate::replicated::follow_with_a(&Place::new().db(), replicate));
        }
        await_verdict(server, "degraded unreachable unreachable unreachable");
    }
}

#[test]
fn a_restarted_leader_misses_its_follower() {
    let place = Place::new();
    let replicate = crate::addresses::free_address().to_string();
    let lead = || Server::start(&place.db(), &["--replicate", &replicate]);
    let leader = lead();
    let follower = crate::replicated::follow(&place.at("copy"), &replicate);
    let roster = place.path("db").join("was-followed-by");
    let is_listed = || std::fs::read_to_string(&roster).is_ok_and(|text| !text.is_empty());
    wait_until("the list of followers", is_listed);
    drop((leader, follower));
    let leader = lead();
    await_verdict(&leader, "degraded unreachable");
    run(&["health", &leader.address.to_string(), "--forget-lost"], 0);
    wait_until("an empty list", || !is_listed());
}

#[test]
fn a_new_leader_misses_the_follower_that_its_predecessor_has_lost() {
    let place = Place::new();
    let (old, new, replicate) = leader_and_follower(&place);
    let follow = |listen: &str, leader: &str| {
        Server::start(&place.db(), &["--listen", listen, "--leader-addr", leader])
    };
    let lost = follow(&free_address().to_string(), &replicate);
    let (name, to) = (lost.address.to_string(), new.address.to_string());
    wait_for("both followers", || await_verdict(&old, "healthy")["servers"].get(2).map(drop));
    drop(lost);
    await_verdict(&old, "degraded unreachable");
    assert!(new.client().ask("SLOTCASK EXPECT nonsense").starts_with("-ERR give the IP address"));
    let result = json(&["switchover", &to], 0);
    assert_eq!(result["left"], serde_json::json!([name]));
    assert_eq!(await_verdict(&new, "degraded unreachable")["problems"][0]["server"], name);
    let _returned = follow(&name, result["replicate"].as_str().unwrap());
    await_verdict(&new, "healthy");
    // The errors of a follower name its leader by the other port.
    let report = await_verdict(&old, "healthy");
    assert_eq!(report["servers"][0]["address"], to);
    assert_eq!(report["servers"][0]["replicate"], result["replicate"]);
}

#[test]
fn a_cluster_that_has_shrunk_is_degraded_until_its_list_agrees() {
    let mut trio = Trio::new();
    let address = trio.servers[0].address.to_string();
    for at in [2, 1] {
        let remove = || slotcask(&["cluster", "remove", &address, &trio.members[at]]).output();
        wait_until("the removal", || remove().unwrap().status.success());
        await_verdict(&trio.servers[0], "degraded too_few_voters");
    }
    let text = run(&["health", &address], 1);
    let row = text.lines().find(|line| line.starts_with(&trio.members[0])).unwrap();
    assert!(row.ends_with(&address), "one row has both ports: {text}");
    trio.servers.clear();
    trio.members.truncate(1);
    await_verdict(&trio.start(0, "127.0.0.1:0"), "healthy");
}

#[test]
fn a_group_without_a_majority_names_no_leader() {
    let mut trio = Trio::with(&["--redis-cluster"]);
    let options = ["--redis-cluster", "--cluster", &free_address().to_string()];
    let mut command = serve(&trio.place.db(), &options);
    command.args(FOUND_AT_ONCE).arg("--cluster-secret-file").arg(trio.place.path("secret"));
    let (other, address) = (Server::of(&mut command), trio.servers[0].address.to_string());
    let add = || slotcask(&["group", "add", &address, &other.address.to_string()]).output();
    wait_until("the second group", || add().unwrap().status.success());
    wait_for("its report", || {
        await_verdict(&trio.servers[0], "healthy")["groups"].get(1).map(drop)
    });
    trio.servers.truncate(1);
    wait_until("the loss of the leader", || {
        let report = await_verdict(&trio.servers[0], "failing no_majority unreachable unreachable");
        report["groups"][0]["leaderless"] == true
    });
    assert_has(&run(&["health", &address], 1), &["  no leader  -  "]);
}

#[test]
fn a_pause_of_clients_is_a_problem() {
    let (server, mut client) = Server::with_client(&[]);
    for mode in ["WRITE", "ALL"] {
        assert_eq!(client.ask(&format!("CLIENT PAUSE 3600000 {mode}")), "OK");
        await_verdict(&server, "failing paused");
        run(&["health", &server.address.to_string()], 1);
        assert_eq!(client.ask("CLIENT UNPAUSE"), "OK");
        await_verdict(&server, "healthy");
    }
}

#[test]
fn an_ended_authority_of_clients_is_a_problem_until_it_has_a_successor() {
    let (place, files) = crate::certificates::Files::in_new_place();
    let mut ended = rcgen::CertificateParams::default();
    ended.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    ended.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let ended = ended.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
    let file = place.file("clients.pem", &ended);
    let options = [files.options(), vec!["--tls-ca-cert-file", &file]].concat();
    let server = Server::start(&place.db(), &options);
    let what = await_verdict(&server, "failing certificate")["problems"][0]["what"].to_string();
    assert!(what.contains("the authority for clients of the redis port ended"), "{what}");
    place.file("clients.pem", &(ended + &files.authority.pem()));
    await_verdict(&server, "healthy");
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
    let (place, files) = crate::certificates::Files::in_new_place();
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
