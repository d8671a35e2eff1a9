//! The status and the metrics of a server's backups survive its restart.

use crate::common::{Place, Server, run, wait_until};
use crate::pages::{get, pages_of};

#[test]
fn a_restart_keeps_the_last_success_and_the_last_failure() {
    let place = Place::new();
    let (backups, key) = (place.at("backups"), place.file("key", &"5e".repeat(32)));
    run(&["create", &place.db(), "--log-size", "1M", "--key-file", &key], 0);
    let start = || {
        let options = ["--backups", &backups, "--metrics", "127.0.0.1:0", "--key-file", &key];
        let mut server = Server::start(&place.db(), &options);
        let pages = pages_of(&mut server);
        (server, pages)
    };
    let state = |(server, pages): (Server, String)| {
        let (saved, metrics) = (server.client().ask("LASTSAVE"), get(&pages, "/metrics"));
        let metrics = ["last_success_timestamp_seconds", "failed"].map(|name| {
            let name = format!("slotcask_backup_{name} ");
            metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse::<f64>().ok())
        });
        let status = server.status();
        (saved, metrics, ["to", "error", "sequences"].map(|field| status["backup"][field].clone()))
    };
    for (name, code, failed) in [("monday", 0, 0.0), ("file/in/the/way", 2, 1.0)] {
        let running = start();
        run(&["backup", &running.0.address.to_string(), name], code);
        let before = state(running);
        assert!(before.1[0] > Some(0.0) && before.1[1] == Some(failed), "{before:?}");
        run(&["rekey", &place.db(), "--key-file", &key], 0);
        assert_eq!(state(start()), before);
        place.file("backups/file", "");
    }
    place.file("db/last-backup", "damaged");
    assert_eq!(state(start()).1, [Some(0.0), None]);
}

#[test]
fn a_backup_that_a_kill_ends_counts_as_failed() {
    let place = Place::new();
    let backups = place.path("backups");
    run(&["create", &place.db(), "--log-size", "1M"], 0);
    let start = || Server::start(&place.db(), &["--backups", backups.to_str().unwrap()]);
    // The backup waits for this lock, and so is still running at the kill.
    let env = slotcask::Options::new().env();
    let held = slotcask_directory::Target::begin_unseen(&env, &backups.join("monday")).unwrap();
    let server = crate::common::wait_for("a kill in time", || {
        drop(std::fs::remove_file(place.path("db/last-backup")));
        let server = start();
        server.client().ask("SLOTCASK BACKUP monday");
        wait_until("the record", || place.path("db/last-backup").exists());
        drop(server);
        let server = start();
        let status = server.status();
        status["backup"]["error"].as_str().unwrap().contains("server ended").then_some(server)
    });
    drop(held);
    std::fs::create_dir_all(backups.join("monday/lost+found")).unwrap();
    run(&["backup", &server.address.to_string(), "monday"], 0);
}
