//! Builds and parses all file names of a store. Numbers are zero-padded, so that names sort by age.

/// The superblock.
pub const SUPERBLOCK: &str = "store";
/// The superblock while a backup, an import or a restore writes the store.
pub const UNFINISHED: &str = "store.unfinished";
/// The history of epochs.
pub const HISTORY: &str = "history";
/// The lock file.
pub const LOCK: &str = "LOCK";
/// Prefix of the empty file that records an archiver's watch for another writer.
pub const ARCHIVE_WATCH: &str = "archive-watch-";
/// The double-write area of a shard.
pub const DOUBLE_WRITE: &str = "double-write";
/// Suffix of a file that is still being written. The next opening removes such files.
pub const TEMPORARY: &str = ".tmp";

/// Reserves space for the output of a merge on a full disk. Older builds remove it like other unfinished files.
pub const MERGE_RESERVE: &str = "merge-reserve.tmp";
/// Reserves space for the spills and merges of large tables on a full disk.
pub const LARGE_RESERVE: &str = "large-reserve.tmp";

/// Empty file whose name records that the store's time was `time_ms` when the machine's clock showed `wall_ms`.
#[must_use]
pub fn clock_mark(time_ms: u64, wall_ms: u64) -> String {
    format!("clock-{time_ms}-{wall_ms}")
}

/// Parses a name of [`clock_mark`].
#[must_use]
pub fn parse_clock_mark(name: &str) -> Option<(u64, u64)> {
    let (time, wall) = name.strip_prefix("clock-")?.split_once('-')?;
    let (time_ms, wall_ms) = (time.parse().ok()?, wall.parse().ok()?);
    (clock_mark(time_ms, wall_ms) == name).then_some((time_ms, wall_ms))
}

/// Directory of a shard.
#[must_use]
pub fn shard_dir(shard: u8) -> String {
    format!("shard-{shard:03}")
}

/// Parses the name of a shard's directory.
#[must_use]
pub fn parse_shard_dir(name: &str) -> Option<u8> {
    let shard = name.strip_prefix("shard-")?.parse().ok()?;
    (shard_dir(shard) == name).then_some(shard)
}

/// Kind of a file in a shard's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ShardFile {
    /// Log segment with this generation.
    Segment(u64),
    /// Zeroed or recycled file that may become a segment.
    Spare(u64),
    /// Manifest with this generation.
    Manifest(u64),
    /// Slot file of a table.
    Slots(u32),
    /// Page map of a table.
    Map(u32),
    /// Data file of cask tables with this generation.
    Data(u64),
    /// Hint of the data file with this generation.
    Hint(u64),
    /// File of a large table with this generation.
    Layer(u64),
    /// Double-write area.
    DoubleWrite,
    /// A file that was not completely written.
    Temporary,
}

impl ShardFile {
    /// False for files that only hold disk space: nothing reads what they contain.
    #[must_use]
    pub const fn has_content(self) -> bool {
        !matches!(self, Self::Spare(_) | Self::Temporary)
    }

    /// Returns the file name.
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            Self::Segment(generation) => format!("log-{generation:016}.segment"),
            Self::Spare(number) => format!("log-{number:016}.spare"),
            Self::Manifest(generation) => format!("manifest-{generation:016}"),
            Self::Slots(table) => format!("table-{table:08}.slots"),
            Self::Map(table) => format!("table-{table:08}.map"),
            Self::Data(generation) => format!("data-{generation:016}.cask"),
            Self::Hint(generation) => format!("data-{generation:016}.hint"),
            Self::Layer(generation) => format!("layer-{generation:016}.rows"),
            Self::DoubleWrite => DOUBLE_WRITE.to_owned(),
            Self::Temporary => TEMPORARY.to_owned(),
        }
    }

    /// Parses a file name. Returns `None` for files that do not belong to a store.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        if name.ends_with(TEMPORARY) {
            return Some(Self::Temporary);
        }
        if name == DOUBLE_WRITE {
            return Some(Self::DoubleWrite);
        }
        let number = |digits: &str, width: usize| -> Option<u64> {
            let plain = digits.len() >= width && digits.bytes().all(|byte| byte.is_ascii_digit());
            if plain { digits.parse().ok() } else { None }
        };
        let file = if let Some(rest) = name.strip_prefix("log-") {
            if let Some(digits) = rest.strip_suffix(".segment") {
                Self::Segment(number(digits, 16)?)
            } else {
                Self::Spare(number(rest.strip_suffix(".spare")?, 16)?)
            }
        } else if let Some(rest) = name.strip_prefix("data-") {
            if let Some(digits) = rest.strip_suffix(".cask") {
                Self::Data(number(digits, 16)?)
            } else {
                Self::Hint(number(rest.strip_suffix(".hint")?, 16)?)
            }
        } else if let Some(rest) = name.strip_prefix("layer-") {
            Self::Layer(number(rest.strip_suffix(".rows")?, 16)?)
        } else if let Some(digits) = name.strip_prefix("manifest-") {
            Self::Manifest(number(digits, 16)?)
        } else {
            let rest = name.strip_prefix("table-")?;
            if let Some(digits) = rest.strip_suffix(".slots") {
                Self::Slots(u32::try_from(number(digits, 8)?).ok()?)
            } else {
                Self::Map(u32::try_from(number(rest.strip_suffix(".map")?, 8)?).ok()?)
            }
        };
        (file.name() == name).then_some(file)
    }
}
