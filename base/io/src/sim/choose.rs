//! The choices that determine the state after a power loss, and predefined plans for them.

use super::rng::{Rng, mix};

/// A write that was not durable when the power failed.
#[derive(Debug, Clone, Copy)]
pub struct PendingWrite<'a> {
    /// Index among all pending writes of the disk, oldest first.
    pub index: usize,
    /// Path of the file.
    pub path: &'a str,
    /// Offset in the file in bytes.
    pub offset: u64,
    /// Number of atomic units in the write.
    pub units: usize,
    /// True when a unit may be left as garbage ([`super::Profile::Block4k`]).
    pub garbage_allowed: bool,
}

/// Outcome of a pending write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteFate {
    /// The whole write survives.
    Keep,
    /// The whole write is lost.
    Drop,
    /// [`CrashChooser::unit`] decides for each unit.
    EachUnit,
}

/// Outcome of one atomic unit of a pending write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnitFate {
    /// The unit has the new content.
    New,
    /// Not written; earlier content remains.
    Old,
    /// The unit holds garbage generated from this seed. Valid only if
    /// [`PendingWrite::garbage_allowed`] is set.
    Garbage(u64),
}

/// A directory change (create, remove or rename) that was not durable when the power failed.
#[derive(Debug, Clone, Copy)]
pub struct PendingName<'a> {
    /// Index among all pending directory changes, oldest first.
    pub index: usize,
    /// The path that the change creates or removes.
    pub path: &'a str,
}

/// A file whose size had changed since its last sync.
#[derive(Debug, Clone, Copy)]
pub struct PendingSize<'a> {
    /// Path of the file.
    pub path: &'a str,
    /// The last synced size in bytes.
    pub durable: u64,
    /// The size in bytes when the power failed. Never below `durable`.
    pub current: u64,
    /// The size in bytes that the surviving writes need.
    pub kept_end: u64,
}

/// The size of a file after a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SizeFate {
    /// Size in bytes, from `durable` to `current`. Longer content is cut off.
    pub len: u64,
    /// Seed of the garbage that fills added space without a surviving write. `None` fills it with
    /// zeros.
    pub garbage: Option<u64>,
}

/// Decides the outcome of a power loss. The disk first asks about the directory changes. Then, for
/// each file, it asks about the writes (oldest first) and the size.
pub trait CrashChooser {
    /// Chooses whether a directory change survives. A change that depends on a lost one has no
    /// effect.
    fn name(&mut self, name: &PendingName<'_>) -> bool;
    /// Chooses the outcome of a write.
    fn write(&mut self, write: &PendingWrite<'_>) -> WriteFate;
    /// Chooses the outcome of one unit of a write; called only after [`WriteFate::EachUnit`].
    fn unit(&mut self, write: &PendingWrite<'_>, unit: usize) -> UnitFate;
    /// Chooses the size of a file.
    fn size(&mut self, size: &PendingSize<'_>) -> SizeFate;
}

/// Outcome of all writes except the one selected by a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Others {
    /// All other writes are lost.
    None,
    /// Earlier writes survive and later ones are lost, as on a disk that writes in order.
    Before,
    /// All other writes survive.
    All,
}

/// Selects the pending writes that survive, by [`PendingWrite::index`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritePlan {
    /// No write survives.
    None,
    /// All writes survive.
    All,
    /// Only this write survives.
    Only(usize),
    /// All writes except this one survive.
    Except(usize),
    /// One write is torn: only its first `units` units survive. If `suffix` is set, only the remaining units survive.
    Tear {
        /// Index of the write.
        index: usize,
        /// Number of units before the tear.
        units: usize,
        /// Keep the part after the tear instead.
        suffix: bool,
        /// The outcome of the other writes.
        others: Others,
    },
    /// One write survives, except that one of its units is garbage.
    Garbage {
        /// Index of the write.
        index: usize,
        /// Index of the garbage unit within the write.
        unit: usize,
        /// The outcome of the other writes.
        others: Others,
    },
    /// Each unit survives at random.
    Random,
}

/// Selects the pending directory changes that survive, by [`PendingName::index`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NamePlan {
    /// No change survives.
    None,
    /// All changes survive.
    All,
    /// Only this change survives.
    Only(usize),
    /// All changes except this one survive.
    Except(usize),
    /// The given number of oldest changes survive.
    Prefix(usize),
    /// Each change survives at random.
    Random,
}

/// Selects the size of each file after the power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SizePlan {
    /// The last synced size.
    Durable,
    /// The size at the moment of the power loss.
    Current,
    /// The size that the surviving writes need.
    Fitting,
    /// A random size. Unwritten space holds garbage or zeros.
    Random,
}

/// A [`CrashChooser`] that combines a plan for writes, one for directory changes and one for file
/// sizes.
#[derive(Debug, Clone)]
pub struct CrashPlan {
    /// The plan for pending writes.
    pub writes: WritePlan,
    /// The plan for pending directory changes.
    pub names: NamePlan,
    /// The plan for file sizes.
    pub sizes: SizePlan,
    rng: Rng,
}

impl CrashPlan {
    /// Combines three plans. `seed` determines random choices and garbage.
    #[must_use]
    pub const fn new(writes: WritePlan, names: NamePlan, sizes: SizePlan, seed: u64) -> Self {
        Self { writes, names, sizes, rng: Rng::new(mix(seed)) }
    }

    /// Only durable data survives.
    #[must_use]
    pub const fn keep_none() -> Self {
        Self::new(WritePlan::None, NamePlan::None, SizePlan::Durable, 0)
    }

    /// Everything survives, as when only the process is killed.
    #[must_use]
    pub const fn keep_all() -> Self {
        Self::new(WritePlan::All, NamePlan::All, SizePlan::Current, 0)
    }

    /// Only write `index` survives, along with all directory changes.
    #[must_use]
    pub const fn keep_only(index: usize) -> Self {
        Self::new(WritePlan::Only(index), NamePlan::All, SizePlan::Fitting, 0)
    }

    /// Everything survives except write `index`.
    #[must_use]
    pub const fn drop_only(index: usize) -> Self {
        Self::new(WritePlan::Except(index), NamePlan::All, SizePlan::Current, 0)
    }

    /// The first `units` units of write `index` survive, along with all earlier writes and all
    /// directory changes.
    #[must_use]
    pub const fn tear_write(index: usize, units: usize) -> Self {
        let writes = WritePlan::Tear { index, units, suffix: false, others: Others::Before };
        Self::new(writes, NamePlan::All, SizePlan::Current, 0)
    }

    /// Write `index` survives except for its first `units` units. All earlier writes and all directory changes survive.
    #[must_use]
    pub const fn tear_suffix(index: usize, units: usize) -> Self {
        let writes = WritePlan::Tear { index, units, suffix: true, others: Others::Before };
        Self::new(writes, NamePlan::All, SizePlan::Current, 0)
    }

    /// One unit of write `index` is garbage ([`super::Profile::Block4k`] only). Earlier writes and
    /// all directory changes survive.
    #[must_use]
    pub const fn garbage_unit(index: usize, unit: usize, seed: u64) -> Self {
        let writes = WritePlan::Garbage { index, unit, others: Others::Before };
        Self::new(writes, NamePlan::All, SizePlan::Current, seed)
    }

    /// All choices are random.
    #[must_use]
    pub const fn random(seed: u64) -> Self {
        Self::new(WritePlan::Random, NamePlan::Random, SizePlan::Random, seed)
    }

    const fn other(others: Others, index: usize, this: usize) -> WriteFate {
        match others {
            Others::All => WriteFate::Keep,
            Others::Before if index < this => WriteFate::Keep,
            Others::Before | Others::None => WriteFate::Drop,
        }
    }
}

const fn keep_if(keep: bool) -> WriteFate {
    if keep { WriteFate::Keep } else { WriteFate::Drop }
}

impl CrashChooser for CrashPlan {
    fn name(&mut self, name: &PendingName<'_>) -> bool {
        match self.names {
            NamePlan::None => false,
            NamePlan::All => true,
            NamePlan::Only(index) => name.index == index,
            NamePlan::Except(index) => name.index != index,
            NamePlan::Prefix(count) => name.index < count,
            NamePlan::Random => self.rng.coin(),
        }
    }

    fn write(&mut self, write: &PendingWrite<'_>) -> WriteFate {
        match self.writes {
            WritePlan::None => WriteFate::Drop,
            WritePlan::All => WriteFate::Keep,
            WritePlan::Only(index) => keep_if(write.index == index),
            WritePlan::Except(index) => keep_if(write.index != index),
            WritePlan::Tear { index, others, .. } | WritePlan::Garbage { index, others, .. } => {
                if write.index == index {
                    WriteFate::EachUnit
                } else {
                    Self::other(others, write.index, index)
                }
            }
            WritePlan::Random => match self.rng.below(4) {
                0 => WriteFate::Keep,
                1 => WriteFate::Drop,
                _ => WriteFate::EachUnit,
            },
        }
    }

    fn unit(&mut self, write: &PendingWrite<'_>, unit: usize) -> UnitFate {
        match self.writes {
            WritePlan::Tear { units, suffix, .. } => {
                if (unit < units) != suffix {
                    UnitFate::New
                } else {
                    UnitFate::Old
                }
            }
            WritePlan::Garbage { unit: bad, .. } if unit == bad => {
                UnitFate::Garbage(self.rng.next())
            }
            WritePlan::Random => match self.rng.below(5) {
                0 | 1 => UnitFate::Old,
                2 if write.garbage_allowed => UnitFate::Garbage(self.rng.next()),
                _ => UnitFate::New,
            },
            _ => UnitFate::New,
        }
    }

    fn size(&mut self, size: &PendingSize<'_>) -> SizeFate {
        const BLOCK: u64 = crate::retry::BLOCK as u64;
        let len = match self.sizes {
            SizePlan::Durable => size.durable,
            SizePlan::Current => size.current,
            SizePlan::Fitting => size.kept_end.clamp(size.durable, size.current),
            SizePlan::Random => {
                let blocks = (size.current - size.durable).div_ceil(BLOCK);
                let grown = match self.rng.below(4) {
                    0 => 0,
                    1 => blocks,
                    _ => self.rng.below(blocks + 1),
                };
                (size.durable + grown * BLOCK).min(size.current)
            }
        };
        let garbage = match self.sizes {
            SizePlan::Random if self.rng.coin() => Some(self.rng.next()),
            _ => None,
        };
        SizeFate { len, garbage }
    }
}
