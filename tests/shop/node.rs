//! The roles of the program: closed, leading with an archiver, or following.

use crate::audit::audit;
use crate::shop::Shop;
use crate::{Outcome, workers};
use parking_lot::RwLock;
use slotcask::archive::parts::writer::Settings;
use slotcask::archive::{Archive, ArchiveOptions, Archiver, RestoreOptions};
use slotcask::{EncryptionKeys, Follower, FollowerOptions, Leader, LeaderOptions, Options, Store};
use std::net::SocketAddr;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Default)]
enum Role {
    #[default]
    Closed,
    Leads {
        store: Store,
        shop: Box<Shop>,
        leader: Leader,
        archiver: Archiver,
    },
    Follows(Follower),
}

pub struct Node {
    path: String,
    options: Options,
    archive: ArchiveOptions,
    role: RwLock<Role>,
}

impl Node {
    pub fn new(path: &str, archive: &str, key: &str) -> Outcome<Self> {
        let keys = EncryptionKeys::parse(key)?;
        // Small sizes make checkpoints, spills and merges frequent.
        let options = Options::new().log_size(8 << 20).value_cache(4 << 20).history_time(PATIENCE);
        // Retention takes minutes instead of days.
        let minute = Duration::from_secs(60);
        let retention = Settings {
            keep: minute,
            grace: minute,
            base_every: minute,
            base_spacing: minute / 2,
            retain_every: minute / 4,
            ..Settings::default()
        };
        Ok(Self {
            path: path.to_owned(),
            options: options.encryption(keys.clone()),
            archive: ArchiveOptions::new(archive).encryption(keys).settings(retention),
            role: RwLock::default(),
        })
    }

    /// Opens the store, or promotes the copy. Each order then waits for the follower.
    pub fn lead(&self, address: SocketAddr) -> Outcome<()> {
        let mut role = self.role.write();
        let store = match &*role {
            Role::Follows(follower) => follower.promote()?,
            _ => self.options.clone().open(&self.path)?,
        };
        let archiver = Archiver::start(&store, &self.archive)?;
        let shop = Box::new(Shop::open(&store)?);
        shop.open.build_indexes()?;
        shop.ledger.build_indexes()?;
        let options = LeaderOptions::new(address).sync_replicas(1, Duration::from_secs(2));
        let leader = Leader::start(&store, options)?;
        store.end_history_time();
        workers::start(&shop);
        *role = Role::Leads { store, shop, leader, archiver };
        Ok(())
    }

    pub fn follow(&self, leader: &str) -> Outcome<()> {
        let options = FollowerOptions::new().store(self.options.clone());
        *self.role.write() = Role::Follows(Follower::start(&self.path, leader, options)?);
        Ok(())
    }

    pub fn close(&self) -> Outcome<()> {
        match std::mem::take(&mut *self.role.write()) {
            Role::Closed => {}
            Role::Follows(follower) => follower.stop(),
            Role::Leads { store, leader, archiver, .. } => {
                archiver.stop(PATIENCE)?;
                // A write after the end of the leader would not wait for the follower.
                store.close()?;
                leader.stop();
            }
        }
        Ok(())
    }

    pub fn shop(&self) -> Outcome<Box<Shop>> {
        let Role::Leads { shop, .. } = &*self.role.read() else { return Err("not leading".into()) };
        Ok(shop.clone())
    }

    pub fn store(&self) -> Outcome<Store> {
        match &*self.role.read() {
            Role::Closed => Err("closed".into()),
            Role::Leads { store, .. } => Ok(store.clone()),
            Role::Follows(follower) => Ok(follower.store().ok_or("no copy yet")?),
        }
    }

    pub fn wait_until_current(&self) -> Outcome<()> {
        match &*self.role.read() {
            Role::Follows(follower) if follower.wait_until_current(PATIENCE) => Ok(()),
            Role::Follows(follower) => Err(format!("{:?}", follower.status()).into()),
            _ => Err("not following".into()),
        }
    }

    /// Waits until the archive has all earlier writes.
    pub fn upload(&self) -> Outcome<()> {
        match &*self.role.read() {
            Role::Leads { archiver, .. } => Ok(archiver.flush(PATIENCE).map(drop)?),
            _ => Err("not leading".into()),
        }
    }

    pub fn audit_backup(&self, path: &str) -> Outcome<String> {
        self.store()?.backup(path)?;
        Ok(audit(&self.options.clone().open(path)?)?)
    }

    pub fn audit_restore(&self, path: &str) -> Outcome<String> {
        let options = RestoreOptions::new().store(self.options.clone());
        Archive::open(&self.archive)?.restore(path, &options)?;
        Ok(audit(&self.options.clone().open(path)?)?)
    }
}
