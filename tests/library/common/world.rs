//! A store on a simulated disk, with a clock that the test moves.

use super::{ROOT, crash, settle};
use slotcask::{Options, Store};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::sync::Arc;
use std::time::Duration;

/// A disk and a clock, and the options of the store on them.
pub struct World {
    pub disk: SimDisk,
    pub clock: Arc<SimClock>,
    pub options: Options,
}

impl World {
    pub fn new(options: Options) -> Self {
        Self { disk: SimDisk::new(SimOptions::default()), clock: Arc::default(), options }
    }

    /// Creates a world, and opens its store.
    pub fn opened(options: Options) -> (Self, Store) {
        let world = Self::new(options);
        let store = world.open();
        (world, store)
    }

    /// The same clock and options with another disk.
    pub fn on(&self, disk: SimDisk) -> Self {
        Self { disk, clock: self.clock.clone(), options: self.options.clone() }
    }

    /// The world after a power loss that keeps only synced writes.
    pub fn crashed(&self) -> Self {
        self.on(crash(&self.disk))
    }

    pub fn env(&self) -> Env {
        Env { clock: self.clock.clone(), ..env_of(1 + self.disk.io_count(), &self.disk) }
    }

    pub fn open(&self) -> Store {
        self.open_with(self.options.clone())
    }

    pub fn open_with(&self, options: Options) -> Store {
        options.open_in(self.env(), ROOT).unwrap()
    }

    /// Opens the store, and keeps it with the world.
    pub fn run(self) -> Running {
        Running { store: self.open(), world: self }
    }

    /// Lets seconds pass, and does the upkeep of each.
    pub fn wait(&self, store: &Store, seconds: u32) {
        for _ in 0..seconds {
            self.clock.advance(Duration::from_secs(1));
            settle(store);
        }
    }

    /// Bytes of all files.
    pub fn size(&self) -> u64 {
        self.disk.files().into_iter().map(|(_, size)| size).sum()
    }
}

/// A world with its open store.
pub struct Running {
    world: World,
    pub store: Store,
}

impl Running {
    pub fn reopen(self) -> Self {
        self.store.close().unwrap();
        self.world.run()
    }

    /// Opens the store again after a power loss that keeps only synced writes.
    pub fn crash(self) -> Self {
        self.crashed().run()
    }
}

impl std::ops::Deref for Running {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}
