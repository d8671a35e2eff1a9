//! The verdict and the probes of groups.

use super::Groups;
use crate::common::{FOUND_AT_ONCE, run, slotcask, wait_for, wait_until};
use crate::pages::{get, pages_of};

impl Groups {
    /// Starts a stopped group on the directory `name`, with further options.
    fn restart_with(&mut self, at: usize, name: &str, options: &[&str]) {
        self.servers[at] =
            self.start_with(at, &self.dir(name), &[&FOUND_AT_ONCE, options].concat());
    }
}

#[test]
fn a_group_without_the_archive_and_the_key_of_another_is_a_problem() {
    let mut groups = Groups::apart(2);
    let (archive, key) = (groups.dir("archive"), groups.place.file("key", &"5a".repeat(32)));
    groups.stop(0);
    groups.restart_with(0, "protected", &["--archive", &archive, "--key-file", &key]);
    groups.await_answer(0, "SET a 1", "OK");
    let add = || slotcask(&["group", "add", &groups.address(0), &groups.address(1)]).output();
    let added = wait_for("the second group", || add().ok().filter(|it| it.status.success()));
    let warnings = String::from_utf8_lossy(&added.stderr);
    for option in ["--archive", "--key-file"] {
        assert!(warnings.contains(&format!("{} lacks {option}", groups.address(1))), "{warnings}");
    }
    for (at, row) in [(0, 1), (1, 0)] {
        let report = groups.await_problems(at, &["group_archive", "group_key"]);
        assert_eq!(report["problems"][0]["group"], report["groups"][row]["id"]);
    }
    groups.stop(1);
    groups.restart_with(1, "1", &["--archive", &groups.dir("second archive")]);
    groups.await_problems(0, &["group_key"]);
}

#[test]
fn a_restored_group_is_not_ready_until_its_recovery() {
    let mut groups = Groups::apart(1);
    groups.await_answer(0, "SET a 1", "OK");
    groups.stop(0);
    run(&["cluster", "reset", &groups.dir(0), &groups.dir("restored"), &groups.members[0]], 0);
    groups.restart_with(0, "restored", &["--metrics", "0"]);
    let pages = pages_of(&mut groups.servers[0]);
    let answer = wait_for("the reason", || {
        let answer = get(&pages, "/readyz");
        assert!(answer.contains(" 503 "), "{answer}");
        answer.contains("was restored").then_some(answer)
    });
    assert!(answer.contains("slotcask group recover"), "{answer}");
    run(&["group", "recover", &groups.address(0)], 0);
    wait_until("readiness", || get(&pages, "/readyz").ends_with("\nready\n"));
    assert_eq!(groups.ask(0, "GET a"), "'1'");
}

#[test]
fn the_problem_of_one_group_shows_in_another_and_has_no_echo() {
    let groups = Groups::new(2);
    let mut operator = groups.client(0);
    assert_eq!(operator.ask("CLIENT PAUSE 600000 WRITE"), "OK");
    let report = groups.await_problems(1, &["group_health"]);
    let problem = &report["problems"][0];
    assert_eq!(problem["verdict"], "failing");
    assert_eq!(problem["group"], report["groups"][1]["id"]);
    assert_eq!(problem["next"], format!("run `slotcask health {}`", groups.address(0)));
    assert_eq!(operator.ask("CLIENT UNPAUSE"), "OK");
    (0..2).for_each(|at| drop(groups.await_problems(at, &[])));
}
