//! The driver: it runs a workload with one seed, and draws the arguments of operations.

use super::any::{Any, Kind};
use super::model::{Pair, Row, Rows, Span};
use super::reads::Moment;
use super::scans::Scan;
use crate::common::{ROOT, seed_count, tiny, with_seeds, world};
use fastrand::Rng;
use slotcask::{Options, Result, Store, Transaction};
use slotcask_io::sim::{SimClock, env_of};
use slotcask_io::{Env, SimDisk};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

pub type Operation = fn(&mut Life) -> Result<()>;
/// A sequence of operations, with its weight and its name.
pub type Weighted = (u32, &'static str, &'static [Operation]);

/// `weights! { 9: put, 1: checkpoint + merge }` puts in nine steps of ten. The others checkpoint, then merge.
macro_rules! weights {
    ($($weight:tt: $first:ident $(+ $next:ident)*),+ $(,)?) => {
        vec![$(($weight, stringify!($first $(+ $next)*), &[Life::$first $(, Life::$next)*])),+]
    };
}
pub(super) use weights;

pub struct Workload {
    pub options: Options,
    /// Each opening takes one of these values of [`Options::large_memory`], if there are any.
    pub large_memories: &'static [u64],
    pub tables: Vec<Kind>,
    /// A key that is listed several times is drawn more often.
    pub keys: Vec<Vec<u8>>,
    /// Not for fixed tables.
    pub value_len: fn(&mut Rng) -> usize,
    pub expiring_percent: u32,
    /// The number of keys that each table gets before the first step.
    pub fill: usize,
    /// The limit of open snapshots, and that of open scans. The oldest gives way.
    pub open_max: usize,
    /// The most pairs by which a scan advances at once.
    pub stride: usize,
    /// The store may end snapshots: a read of one must then fail or still be right.
    pub ends_snapshots: bool,
    /// The bytes of cached values that [`Life::check_limits`] allows.
    pub cache_max: u64,
    pub steps: usize,
    pub weights: Vec<Weighted>,
    /// Operations after each step.
    pub checks: &'static [Operation],
    /// Operations after the last step. Then all scans finish, and all tables are compared.
    pub last: &'static [Operation],
}

impl Default for Workload {
    fn default() -> Self {
        Self {
            options: tiny(1),
            large_memories: &[],
            tables: Vec::new(),
            keys: Vec::new(),
            value_len: |random| random.usize(..100),
            expiring_percent: 0,
            fill: 0,
            open_max: 1,
            stride: 20,
            ends_snapshots: false,
            cache_max: u64::MAX,
            steps: 2500,
            weights: Vec::new(),
            checks: &[],
            last: &[],
        }
    }
}

/// Runs the workloads of `lives` seeds.
pub fn run(lives: u64, workload: fn(u64) -> Workload) {
    with_seeds(seed_count(lives), |seed| Life::new(seed, workload(seed)).live().unwrap());
}

pub struct Life {
    pub workload: Workload,
    pub random: Rng,
    pub disk: SimDisk,
    pub clock: Arc<SimClock>,
    pub store: Store,
    pub tables: Vec<Any>,
    /// The model of each table.
    pub models: Vec<Rows>,
    /// The index of the table that the current operation has picked.
    pub at: usize,
    pub snapshots: Vec<Moment>,
    pub scans: Vec<Scan>,
    /// An open transaction, with the table and span that it has read, and the pairs that it found.
    pub transaction: Option<(Transaction, usize, Span, Vec<Pair>)>,
    /// The current step and its operations, for the report of a failure.
    step: (usize, &'static str),
}

impl Workload {
    pub fn open(&self, seed: u64, disk: &SimDisk, clock: &Arc<SimClock>) -> (Store, Vec<Any>) {
        let env = Env { clock: clock.clone(), ..env_of(seed, disk) };
        let memory = self.large_memories.get(seed as usize % self.large_memories.len().max(1));
        let options = memory.copied().into_iter().fold(self.options.clone(), Options::large_memory);
        let store = options.open_in(env, ROOT).unwrap();
        let open = |(at, kind): (usize, &Kind)| kind.open_or_create(&store, &at.to_string());
        let tables = self.tables.iter().enumerate().map(open).collect();
        (store, tables)
    }
}

impl Life {
    fn new(seed: u64, workload: Workload) -> Self {
        let (disk, clock) = (world(seed).1, Arc::new(SimClock::new()));
        let (store, tables) = workload.open(seed, &disk, &clock);
        Self {
            workload,
            random: Rng::with_seed(seed),
            disk,
            clock,
            store,
            models: vec![Rows::new(); tables.len()],
            tables,
            at: 0,
            snapshots: Vec::new(),
            scans: Vec::new(),
            transaction: None,
            step: (0, "fill"),
        }
    }

    fn live(&mut self) -> Result<()> {
        let Workload { steps, checks, last, .. } = self.workload;
        let weights = self.workload.weights.clone();
        self.fill()?;
        for step in 1..=steps {
            self.step.0 = step;
            self.draw(&weights)?;
            checks.iter().try_for_each(|check| check(self))?;
        }
        self.step.1 = "the last checks";
        last.iter().try_for_each(|operation| operation(self))?;
        while !self.scans.is_empty() {
            self.advance()?;
        }
        self.iterate_all()
    }

    /// Runs one of the sequences.
    pub fn draw(&mut self, weights: &[Weighted]) -> Result<()> {
        let mut left = self.random.u32(..weights.iter().map(|(weight, ..)| weight).sum::<u32>());
        for (weight, name, operations) in weights {
            if left < *weight {
                self.step.1 = name;
                return operations.iter().try_for_each(|operation| operation(self));
            }
            left -= weight;
        }
        unreachable!("the number is below the sum of the weights")
    }

    /// Picks one of the tables that support the current operation.
    pub fn pick(&mut self, supports: fn(Kind) -> bool) -> Any {
        assert!(self.workload.tables.iter().copied().any(supports), "no table supports this");
        loop {
            self.at = self.random.usize(..self.tables.len());
            if supports(self.kind()) {
                return self.tables[self.at].clone();
            }
        }
    }

    pub fn pick_any(&mut self) -> Any {
        self.pick(|_| true)
    }

    pub fn kind(&self) -> Kind {
        self.workload.tables[self.at]
    }

    pub fn rows(&self) -> &Rows {
        &self.models[self.at]
    }

    /// Changes a row of the model, and returns the old one.
    pub fn set(&mut self, key: &[u8], row: Option<Row>) -> Option<Row> {
        if let Some(row) = row {
            return self.models[self.at].insert(key.to_vec(), row);
        }
        self.scans.iter_mut().for_each(|scan| scan.note_removal(self.at, key));
        self.models[self.at].remove(key)
    }

    pub fn key(&mut self) -> Vec<u8> {
        self.random.choice(&self.workload.keys).unwrap().clone()
    }

    pub fn row(&mut self) -> Row {
        let len = match self.kind() {
            Kind::Fixed(_, len) | Kind::OrderedFixed(_, len) => len,
            _ => (self.workload.value_len)(&mut self.random),
        };
        let mut value = self.random.u64(..).to_le_bytes().repeat(len.div_ceil(8));
        // A part from a wrong offset must differ, and the value must stay compressible.
        value.chunks_mut(8).enumerate().for_each(|(at, word)| word[0] ^= at as u8);
        value.truncate(len);
        let expires = self.random.u32(..100) < self.workload.expiring_percent;
        Row { value, ticks: expires.then(|| self.random.u32(1..5)) }
    }

    /// A span with any bounds. A few end before they begin.
    pub fn span(&mut self) -> Span {
        let mut keys = [self.key(), self.key()];
        if self.random.u32(..4) > 0 {
            keys.sort();
        }
        let bounds = keys.map(|key| match self.random.u32(..9) {
            0 => Unbounded,
            1..5 => Included(key),
            _ => Excluded(key),
        });
        bounds.into()
    }

    /// A span of up to a 16th of the rows.
    pub fn narrow_span(&mut self) -> Span {
        let (start, count) = (self.key(), self.random.usize(..2 + self.rows().len() / 16));
        let end = self.rows().range(start.clone()..).nth(count);
        (Included(start), end.map_or(Unbounded, |(key, _)| Excluded(key.clone())))
    }
}

impl Drop for Life {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("failed in step {:?}, on table {}: {:?}", self.step, self.at, self.kind());
        }
    }
}
