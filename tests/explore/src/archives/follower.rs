//! A follower of the simulated leader, with an archiver in standby.

use crate::archives::node::{Node, ROOT, Site, Verdict};
use crate::replicate::link::{Link, Terms, Time};
use crate::replicate::machine::{Follows, Links};
use slotcask::Store;
use slotcask::parts::{CopyDir, ReplicaReader};
use slotcask_io::{Clock, SimDisk};
use slotcask_replication::work::LeaderWork;
use std::path::Path;
use std::sync::Arc;

/// Bytes that a follower lets its leader send ahead.
const ROOM: u32 = 4 << 10;

pub(super) struct Follower {
    disk: SimDisk,
    follows: Follows,
    source: Arc<ReplicaReader>,
    links: Links,
    connections: u64,
    /// The copy with its archiver, once it is complete.
    standby: Option<Node>,
}

impl Follower {
    pub(super) fn new(site: &mut Site, leader: &Store) -> Verdict<Self> {
        let disk = site.disk();
        let dir = CopyDir::open(site.env(&disk), Path::new(ROOT), site.options(), "leader")?;
        let (follows, source) = (Follows::new(dir, 0), Arc::new(ReplicaReader::new(leader)?));
        Ok(Self { disk, follows, source, links: Links::new(), connections: 0, standby: None })
    }

    /// Lets the sessions take some steps. Data takes time, so the follower lags.
    pub(super) fn step(&mut self, site: &mut Site) -> Verdict {
        for _ in 0..12 {
            site.clock.advance(std::time::Duration::from_millis(4));
            let now = site.clock.monotonic().as_micros() as u64;
            let (time, clock) = (Time { world: now, own: now }, site.clock.clone());
            self.follows.step(
                &mut self.links,
                &mut site.random,
                time,
                &mut |links, _, shard| {
                    self.connections += 1;
                    let work = LeaderWork::new(
                        self.source.clone(),
                        Arc::default(),
                        clock.clone(),
                        self.connections,
                    );
                    links.insert(
                        self.connections,
                        Link::new((1, 0), shard, Terms::near(ROOM), work, time),
                    );
                    Some(self.connections)
                },
            )?;
            for link in self.links.values_mut() {
                for _ in 0..8 {
                    link.step_leader(&mut site.random, time)?;
                }
            }
            self.links.retain(|_, link| link.leader.is_some() || link.follower.is_some());
        }
        self.standby.take_if(|node| node.store.stats().is_err());
        if let (None, Some(store)) = (&self.standby, self.copy()) {
            self.standby = Some(site.serve(self.disk.clone(), store)?);
        }
        self.standby.iter_mut().for_each(Node::work);
        Ok(())
    }

    /// The complete copy, if there is one.
    pub(super) fn copy(&self) -> Option<Store> {
        self.follows.dir.store()
    }

    /// Promotes the copy. Returns the last sequences that it had received, and the new leader.
    pub(super) fn promote(mut self, site: &mut Site) -> Verdict<(Vec<u64>, Node)> {
        self.follows.end(&mut self.links);
        let ends = self.follows.dir.ends();
        self.follows.dir.close();
        let store = self.follows.dir.promote()?;
        Ok((ends, site.serve(self.disk, store)?))
    }
}

impl Site {
    /// Copies a leader to a new follower, and promotes that. The leader goes on.
    ///
    /// # Errors
    /// Errors of the stores.
    pub fn promote_follower_of(&mut self, leader: &Node) -> Verdict<Node> {
        let mut follower = Follower::new(self, &leader.store)?;
        while follower.copy().is_none() {
            follower.step(self)?;
        }
        Ok(follower.promote(self)?.1)
    }
}
