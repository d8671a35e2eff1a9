//! The protocol of Redis Cluster. Each group here has one member; `tests/scenarios/groups` has three, and kills them.

mod health;
mod imports;
mod moves;
mod one;
mod recovery;
mod several;
mod starts;
mod verbs;

use crate::addresses::free_address;
use crate::common::{Client, FOUND_AT_ONCE, Place, Server, json, run, serve, wait_for, wait_until};

/// The hash slots of the hash tags `{a}` and `{b}`.
const A: u16 = 15_495;
const B: u16 = 3300;

struct Groups {
    servers: Vec<Server>,
    /// The addresses for other members.
    members: Vec<String>,
    place: Place,
}

impl Groups {
    /// Starts groups that have not met.
    fn apart(count: usize) -> Self {
        let (place, members) = (Place::new(), (0..count).map(|_| free_address().to_string()));
        place.file("secret", "a secret that members share");
        let mut groups = Self { servers: Vec::new(), members: members.collect(), place };
        groups.servers = (0..count).map(|at| groups.start(at, &groups.dir(at))).collect();
        groups
    }

    /// Starts groups, of which the first has all hash slots.
    fn new(count: usize) -> Self {
        let groups = Self::apart(count);
        (1..count).for_each(|at| groups.add(at));
        groups
    }

    fn dir(&self, name: impl ToString) -> String {
        self.place.at(&name.to_string())
    }

    fn start(&self, at: usize, dir: &str) -> Server {
        self.start_with(at, dir, &FOUND_AT_ONCE)
    }

    fn start_with(&self, at: usize, dir: &str, more: &[&str]) -> Server {
        let options = ["--redis-cluster", "--cluster", &self.members[at], "--cluster-secret-file"];
        Server::of(serve(dir, &options).arg(self.place.path("secret")).args(more))
    }

    fn add(&self, at: usize) {
        run(&["group", "add", &self.address(0), &self.address(at)], 0);
    }

    fn stop(&mut self, at: usize) {
        self.servers[at].stop();
    }

    fn address(&self, at: usize) -> String {
        self.servers[at].address.to_string()
    }

    /// The option `--this-group` with the layout that a group sees.
    fn this_group(&self, at: usize) -> String {
        let export = ["redis", "export", &self.address(at), "-", "--this-group"];
        let text = crate::migration::complaint(&export, 2);
        text.split_whitespace().find(|it| it.starts_with("--this-group=")).unwrap().to_owned()
    }

    fn client(&self, at: usize) -> Client {
        self.servers[at].client()
    }

    #[track_caller]
    fn ask(&self, at: usize, line: &str) -> String {
        self.client(at).ask(line)
    }

    fn await_answer(&self, at: usize, line: &str, answer: &str) {
        let mut client = self.client(at);
        wait_until(&format!("{answer} to {line}"), || client.ask(line) == answer);
    }

    /// The redirection to a group.
    fn moved(&self, hash_slot: u16, to: usize) -> String {
        format!("-MOVED {hash_slot} {}", self.address(to))
    }

    /// Sends the request as valkey-cli 9.1 does, with a zero byte.
    fn begin_move(&self, from: usize, to: usize, (first, last): (u16, u16)) {
        let node = self.ask(to, "CLUSTER MYID").replace('\'', "");
        let request = format!("CLUSTER MIGRATESLOTS SLOTSRANGE\0 {first} {last} NODE {node}");
        // After the target's restart or recovery, the source may still hear an older report.
        let is_decided = |answer: &String| !answer.contains("or awaits a recovery");
        assert_eq!(wait_for("news", || Some(self.ask(from, &request)).filter(is_decided)), "OK");
    }

    /// Waits until the newest move of a group has this state, and returns its description.
    fn await_move(&self, at: usize, state: &str) -> String {
        let mut client = self.client(at);
        wait_for(state, || {
            let newest = client.ask("CLUSTER GETSLOTMIGRATIONS").split(']').next()?.to_owned();
            let has = |state| newest.contains(&format!("'state' '{state}'"));
            assert!(has(state) || !(has("failed") || has("success")), "{newest}");
            has(state).then_some(newest)
        })
    }

    fn shift(&self, from: usize, to: usize, range: (u16, u16)) {
        self.begin_move(from, to, range);
        self.await_move(from, "success");
    }

    /// Waits until the health of a server has the problems with these codes, and returns the report.
    fn await_problems(&self, at: usize, codes: &[&str]) -> serde_json::Value {
        wait_for(&format!("the problems {codes:?}"), || {
            let text = self.ask(at, "SLOTCASK HEALTH");
            let report: serde_json::Value = serde_json::from_str(text.trim_matches('\'')).unwrap();
            let found = report["problems"].as_array()?.iter().filter_map(|it| it["code"].as_str());
            let is_it = found.filter(|code| code.starts_with("group")).eq(codes.iter().copied());
            is_it.then_some(report)
        })
    }

    /// Stops a group, and returns the result of `check` for a copy of its store.
    fn check(&mut self, at: usize) -> serde_json::Value {
        self.stop(at);
        let copy = self.dir(format!("checked-{at}"));
        run(&["cluster", "leave", &self.dir(at), &copy], 0);
        json(&["check", &copy], 0)
    }
}
