//! The manual's recovery steps in a seeded order, on a cluster whose members list only the first address.
//!
//! After each step there must be one cluster with three voters, all counted writes, and higher fencing tokens than
//! before. `SLOTCASK_TEST_SEEDS=1..20` runs more orders.

use super::trio::{PATIENCE, RUNTIME, Trio, addresses, options, settled, wait_for};
use crate::common::Random;
use crate::planted;
use slotcask::FencingToken;
use slotcask_io::{Env, OsOptions};
use slotcask_raft::cluster::{Change, Lock, reset};
use slotcask_raft::{Cluster, Error};
use std::time::Duration;

/// A founding delay that ends only if the old cluster goes unnoticed.
const LONG: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The first member loses its disk, and only one other member runs.
    FirstLostBesideMinority,
    /// The first member loses its disk while all others are down, so nothing tells it of its cluster.
    FirstLostAlone,
    /// A member loses its disk, and no member of its list runs any more.
    LostWithUselessList,
    /// The operator adds a member that is down, and again when it runs with an empty directory.
    AddOfLostMember,
    /// A member that missed elections becomes a new cluster. Then the old members return.
    ResetAndReturn,
    /// Two members lose their disks, and wait beside the survivor until that is reset.
    TwoLost,
}

struct World {
    trio: Trio,
    random: Random,
    count: u64,
    token: Option<FencingToken>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world =
            Self { trio: Trio::unstarted(), random: Random(seed), count: 0, token: None };
        world.start(0, Duration::ZERO);
        for at in [1, 2] {
            world.start(at, LONG);
            world.add(0, at);
        }
        world.check();
        world
    }

    fn start(&mut self, at: usize, delay: Duration) {
        self.start_with(at, &[self.trio.addresses[0].clone()], delay);
    }

    fn start_with(&mut self, at: usize, list: &[String], delay: Duration) {
        let options = options(list, &self.trio.addresses[at]).founding_delay(delay);
        self.trio.members[at] = Some(Cluster::open(self.trio.dir_of(at), &options).unwrap());
    }

    fn lose(&mut self, at: usize) {
        self.trio.members[at] = None;
        std::fs::remove_dir_all(self.trio.dir_of(at)).unwrap();
    }

    fn try_add(&self, asked: usize, at: usize) -> Result<(), Error> {
        let add = Change::Add { address: self.trio.addresses[at].clone(), votes: true };
        RUNTIME.block_on(self.trio.member(asked).change(add))
    }

    fn add(&self, asked: usize, at: usize) {
        settled(|| self.try_add(asked, at)).unwrap();
        let status = self.trio.member(at).status();
        assert!(
            status.cluster.is_some() && !status.members.is_empty(),
            "an empty voter: {status:?}"
        );
    }

    fn reset(&mut self, at: usize) {
        self.trio.members[at] = None;
        let (dir, old) = (self.trio.dir_of(at), self.trio.dir.path().join("old"));
        Env::system(OsOptions::default()).disk.rename(&dir, &old).unwrap();
        reset(&old, &dir, &self.trio.addresses[at]).unwrap();
        std::fs::remove_dir_all(old).unwrap();
        self.start(at, Duration::ZERO);
        self.trio.member(at).wait_ready(PATIENCE).unwrap();
    }

    /// Waits until an empty member knows of its cluster. It must not found another one.
    fn waits(&self, at: usize) {
        wait_for("an empty member that waits", || {
            let status = self.trio.member(at).status();
            assert_eq!(status.cluster, None, "a second cluster");
            self.trio.dir_of(at).join("unconfirmed").exists().then_some(())
        });
    }

    fn ends(&self, at: usize, text: &str) {
        let trouble = wait_for(text, || self.trio.member(at).status().trouble);
        assert!(trouble.contains(text), "{trouble}");
    }

    fn take_token(&mut self, at: usize) {
        let locks = settled(|| self.trio.member(at).cask("locks")).unwrap();
        let mut acquire = || {
            Lock::new(&locks, self.random.word().to_string().as_str(), PATIENCE)
                .acquire("", PATIENCE)
        };
        let token = Some(settled(&mut acquire).unwrap().token());
        assert!(token > self.token, "{token:?} after {:?}", self.token);
        self.token = token;
    }

    fn check(&mut self) {
        wait_for("one cluster with three voters", || {
            let all = [0, 1, 2].map(|at| self.trio.member(at).status());
            assert!(all.iter().all(|status| status.trouble.is_none()), "{all:?}");
            let is_voter =
                |id| all.iter().all(|it| it.members.iter().any(|one| one.id == id && one.votes));
            all.iter().all(|status| status.members.len() == 3 && is_voter(status.id)).then_some(())
        });
        for at in 0..3 {
            let warnings = || self.trio.member(at).status().warnings.concat();
            wait_for("no old warning", || (!warnings().contains("empty directory")).then_some(()));
            let counts = settled(|| self.trio.member(at).map::<u8, u64>("counts")).unwrap();
            assert_eq!(settled(|| counts.get(&0)).unwrap().unwrap_or(0), self.count);
            self.count += 1;
            settled(|| counts.put(&0, &self.count)).unwrap();
        }
        self.take_token(0);
        // Any member may be the next survivor.
        self.trio.equal_rows();
    }

    fn run(&mut self, step: Step) {
        let one = self.random.below(3) as usize;
        let (others, later) = ([(one + 1) % 3, (one + 2) % 3], 1 + self.random.below(2) as usize);
        match step {
            Step::FirstLostBesideMinority => {
                self.trio.stop(later);
                self.lose(0);
                self.start(0, LONG);
                self.waits(0);
                // The member remembers its cluster while all others are down.
                [0, 3 - later].into_iter().for_each(|at| self.trio.stop(at));
                (0..3).for_each(|at| self.start(at, Duration::ZERO));
            }
            Step::FirstLostAlone => {
                self.trio.members.fill_with(|| None);
                self.lose(0);
                self.start(0, Duration::ZERO);
                self.trio.member(0).wait_ready(PATIENCE).unwrap();
                let locks = settled(|| self.trio.member(0).cask("locks")).unwrap();
                [1, 2].into_iter().for_each(|at| self.start(at, LONG));
                self.ends(0, "belongs to another cluster with the same secret");
                let lock = Lock::new(&locks, "any", PATIENCE).timeout(Duration::from_millis(200));
                lock.holder().expect_err("the second cluster has answered a read");
                drop((lock, locks));
                self.lose(0);
                self.start(0, LONG);
            }
            Step::LostWithUselessList => {
                self.lose(one);
                self.start_with(one, &addresses(1), LONG);
            }
            Step::AddOfLostMember => {
                self.lose(one);
                wait_for("a refusal", || {
                    let error = self.try_add(others[0], one).expect_err("the member is down");
                    error.to_string().contains("which does not answer").then_some(())
                });
                self.start(one, LONG);
                self.add(others[0], one);
            }
            Step::ResetAndReturn => {
                self.trio.stop(one);
                [0, 1, 0, 1].into_iter().for_each(|turn| self.trio.lead(others[turn]));
                self.take_token(others[0]);
                self.trio.members.fill_with(|| None);
                self.reset(one);
                others.into_iter().for_each(|at| self.start(at, LONG));
                others.into_iter().for_each(|at| self.ends(at, "its cluster was replaced"));
                // They remember it, so a service manager cannot bring the old cluster back.
                for at in others {
                    self.trio.members[at] = None;
                    let options = options(&self.trio.addresses, &self.trio.addresses[at]);
                    let error = Cluster::open(self.trio.dir_of(at), &options).unwrap_err();
                    assert!(error.to_string().contains("its cluster was replaced"), "{error}");
                }
                others.into_iter().for_each(|at| self.lose(at));
                for at in others {
                    self.start_with(at, &self.trio.addresses.clone(), LONG);
                    self.add(one, at);
                }
            }
            Step::TwoLost => {
                others.into_iter().for_each(|at| self.lose(at));
                others.into_iter().for_each(|at| self.start(at, LONG));
                others.into_iter().for_each(|at| self.waits(at));
                self.reset(one);
                others.into_iter().for_each(|at| self.add(one, at));
            }
        }
        self.check();
    }
}

fn explore(seed: u64) {
    use Step::{
        AddOfLostMember, FirstLostAlone, FirstLostBesideMinority, LostWithUselessList,
        ResetAndReturn, TwoLost,
    };
    let mut world = World::new(seed);
    let mut steps = vec![
        FirstLostBesideMinority,
        FirstLostAlone,
        LostWithUselessList,
        AddOfLostMember,
        ResetAndReturn,
        TwoLost,
    ];
    while !steps.is_empty() {
        let step = steps.swap_remove(world.random.below(steps.len() as u64) as usize);
        println!("seed {seed}: {step:?}");
        world.run(step);
    }
}

#[test]
fn every_order_of_recovery_steps_leaves_one_cluster() {
    let seeds = std::env::var("SLOTCASK_TEST_SEEDS").unwrap_or_else(|_| "1..2".to_owned());
    let (first, end) = seeds.split_once("..").expect("a range of seeds");
    (first.parse().unwrap()..end.parse().unwrap()).for_each(explore);
}

#[test]
fn a_reset_member_does_not_serve_beside_its_running_cluster() {
    let mut trio = Trio::new();
    let [_, at, _] = trio.roles();
    trio.stop(at);
    let dir = trio.dir.path().join("new");
    reset(trio.dir_of(at), &dir, &trio.addresses[at]).unwrap();
    let options = options(&trio.addresses, &trio.addresses[at]).founding_delay(LONG);
    let error = Cluster::open(dir, &options).unwrap().wait_ready(PATIENCE).unwrap_err();
    assert!(error.to_string().contains("belongs to another cluster"), "{error}");
    assert!(trio.members.iter().flatten().all(|member| member.status().trouble.is_none()));
}

planted::searches! {
    every_order_of_recovery_steps_leaves_one_cluster {
        "founder_ignores_contact" => "a second cluster" | "too long for an empty member that waits",
        "second_cluster_ignores_claim" => "too long for belongs to another cluster",
        "old_members_outlive_reset" => "too long for its cluster was replaced",
        "leader_awaits_join" => "too long for one cluster with three voters",
        "add_trusts_the_list" => "the member is down" | "an empty voter",
        "reset_continues_term" => "token > self.token",
    }
    super::networks::members_find_each_other_after_their_names_led_astray {
        "connection_trusts_name" => "too long for two wrong members each",
    }
}
