//! Table schemas, and the DDL records that carry them. A schema is a list of tag-length-value
//! items; unknown optional items are skipped.

use crate::bytes::{Reader, Writer};
use crate::layer::LARGE_KEY_LEN_MAX;
use crate::reason::Reason;
use crate::record::{KEY_LEN_MAX, RecordKind, VALUE_LEN_MAX};
use crate::superblock::SHARD_COUNT_MAX;

/// Longest table name, in bytes.
pub const TABLE_NAME_LEN_MAX: usize = 255;
/// Longest name of a compression, in bytes.
pub const COMPRESSION_NAME_LEN_MAX: usize = 32;
/// The name of LZ4.
pub const COMPRESSION_LZ4: &str = "lz4";
/// Longest value of a fixed table, in bytes.
pub const FIXED_VALUE_LEN_MAX: u32 = 1 << 20;
/// Longest key of a fixed table, in bytes.
pub const FIXED_KEY_LEN_MAX: u32 = 4096;
/// Value of `slot_count_max` in the schema of a cask table.
pub const CASK_SLOT_COUNT: u32 = 1;

/// Kind of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
#[non_exhaustive]
pub enum TableKind {
    /// Fixed-size keys and values in slots.
    Fixed = 1,
    /// Keys and values of any length, in the log and in data files.
    Cask = 2,
    /// Sorted keys and values of any length, in layers of files. No key needs memory.
    Large = 3,
}

impl TableKind {
    /// The name of the kind: `fixed`, `cask` or `large`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fixed => "fixed",
            Self::Cask => "cask",
            Self::Large => "large",
        }
    }

    /// The kind with this number.
    #[must_use]
    pub const fn from_u8(kind: u8) -> Option<Self> {
        match kind {
            1 => Some(Self::Fixed),
            2 => Some(Self::Cask),
            3 => Some(Self::Large),
            _ => None,
        }
    }
}

/// Where the keys of a table live.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Placement {
    /// Spread over all shards by hash.
    Hashed,
    /// All on one shard.
    Pinned(u8),
}

/// Schema of a table. Recorded at creation; only its name can change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableSchema {
    /// The table's name, unique within the store.
    pub name: String,
    /// The kind of the table.
    pub kind: TableKind,
    /// The shards that hold the table's keys.
    pub placement: Placement,
    /// Key length in bytes. In a cask table, the maximum key length.
    pub key_len: u32,
    /// Value length in bytes. In a cask table, the maximum value length.
    pub value_len: u32,
    /// Whether slots have room for an expiry time.
    pub deadlines: bool,
    /// Maximum number of slots on all shards together; [`CASK_SLOT_COUNT`] in a cask table.
    pub slot_count_max: u32,
    /// Name of the compression of a cask table's values. An unknown name is preserved, but opening the table fails with
    /// an error that quotes the name.
    pub compression: Option<String>,
    /// Whether the table keeps its keys sorted.
    pub ordered: bool,
    /// Maximum number of rows of a cask table that serves as a cache.
    pub rows_max: Option<u64>,
    /// Maximum size in bytes of the live records of a cask table that serves as a cache.
    pub size_max: Option<u64>,
}

// A reader must reject unknown tags below 128, and may skip the others.
const TAG_NAME: u8 = 1;
const TAG_KIND: u8 = 2;
const TAG_PINNED: u8 = 3;
const TAG_KEY_LEN: u8 = 4;
const TAG_VALUE_LEN: u8 = 5;
const TAG_DEADLINES: u8 = 6;
const TAG_SLOT_COUNT_MAX: u8 = 7;
const TAG_ORDERED: u8 = 8;
const TAG_COMPRESSION: u8 = 9;
const TAG_OPTIONAL: u8 = 128;
const TAG_ROWS_MAX: u8 = 129;
const TAG_SIZE_MAX: u8 = 130;

impl TableSchema {
    /// Encodes the schema.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u8(TAG_NAME).bytes(self.name.as_bytes());
        out.u8(TAG_KIND).bytes(&[self.kind as u8]);
        if let Placement::Pinned(shard) = self.placement {
            out.u8(TAG_PINNED).bytes(&[shard]);
        }
        out.u8(TAG_KEY_LEN).bytes(&self.key_len.to_le_bytes());
        out.u8(TAG_VALUE_LEN).bytes(&self.value_len.to_le_bytes());
        if self.deadlines {
            out.u8(TAG_DEADLINES).bytes(&[1]);
        }
        out.u8(TAG_SLOT_COUNT_MAX).bytes(&self.slot_count_max.to_le_bytes());
        if self.ordered {
            out.u8(TAG_ORDERED).bytes(&[1]);
        }
        if let Some(name) = &self.compression {
            out.u8(TAG_COMPRESSION).bytes(name.as_bytes());
        }
        for (tag, max) in [(TAG_ROWS_MAX, self.rows_max), (TAG_SIZE_MAX, self.size_max)] {
            if let Some(max) = max {
                out.u8(tag).bytes(&max.to_le_bytes());
            }
        }
        out.finish()
    }

    /// Reads a schema.
    ///
    /// # Errors
    /// Fails if `bytes` is not a valid schema.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let mut name = None;
        let mut kind = None;
        let mut placement = Placement::Hashed;
        let mut key_len = None;
        let mut value_len = None;
        let mut deadlines = false;
        let mut slot_count_max = None;
        let mut compression = None;
        let mut ordered = false;
        let (mut rows_max, mut size_max) = (None, None);
        let mut seen = 0_u128;
        while reader.remaining() > 0 {
            let tag = reader.u8()?;
            let mut item = Reader::new(reader.bytes()?);
            if tag < TAG_OPTIONAL {
                // Reject duplicate tags, because the second item would silently override the first.
                let bit = 1_u128 << tag;
                if seen & bit != 0 {
                    return Err(Reason::Mismatch {
                        what: "schema items with one tag",
                        expected: 1,
                        found: 2,
                    });
                }
                seen |= bit;
            }
            match tag {
                TAG_NAME => {
                    name = Some(text(&mut item, "table name")?);
                }
                TAG_KIND => {
                    let number = item.u8()?;
                    let known = TableKind::from_u8(number);
                    let found = u64::from(number);
                    kind = Some(known.ok_or(Reason::Unknown { what: "table kind", found })?);
                }
                TAG_PINNED => placement = Placement::Pinned(item.u8()?),
                TAG_KEY_LEN => key_len = Some(item.u32()?),
                TAG_VALUE_LEN => value_len = Some(item.u32()?),
                TAG_DEADLINES => deadlines = mark(&mut item, "deadlines mark")?,
                TAG_ORDERED => ordered = mark(&mut item, "ordered mark")?,
                TAG_SLOT_COUNT_MAX => slot_count_max = Some(item.u32()?),
                TAG_COMPRESSION => compression = Some(text(&mut item, "name of a compression")?),
                TAG_ROWS_MAX => rows_max = Some(item.u64()?),
                TAG_SIZE_MAX => size_max = Some(item.u64()?),
                tag if tag >= TAG_OPTIONAL => continue,
                tag => return Err(Reason::Unknown { what: "schema item", found: u64::from(tag) }),
            }
            item.finish()?;
        }
        let missing = |what: &'static str| Reason::Mismatch { what, expected: 1, found: 0 };
        let schema = Self {
            name: name.ok_or_else(|| missing("schema item name"))?,
            kind: kind.ok_or_else(|| missing("schema item kind"))?,
            placement,
            key_len: key_len.ok_or_else(|| missing("schema item key length"))?,
            value_len: value_len.ok_or_else(|| missing("schema item value length"))?,
            deadlines,
            slot_count_max: slot_count_max.ok_or_else(|| missing("schema item slot count"))?,
            compression,
            ordered,
            rows_max,
            size_max,
        };
        match schema.invalid() {
            Some(reason) => Err(reason),
            None => Ok(schema),
        }
    }

    /// Validates the schema. Returns the first violated rule, if any.
    #[must_use]
    pub fn invalid(&self) -> Option<Reason> {
        let range = |what, found: u64, max: u64| Some(Reason::Range { what, found, max });
        if self.name.is_empty() || self.name.len() > TABLE_NAME_LEN_MAX {
            return range("table name length", self.name.len() as u64, TABLE_NAME_LEN_MAX as u64);
        }
        if let Placement::Pinned(shard) = self.placement
            && u32::from(shard) >= SHARD_COUNT_MAX
        {
            return range("pinned shard", u64::from(shard), u64::from(SHARD_COUNT_MAX - 1));
        }
        if let Some(name) = &self.compression {
            let (len, max) = (name.len() as u64, COMPRESSION_NAME_LEN_MAX as u64);
            if len == 0 || len > max {
                return range("length of the name of a compression", len, max);
            }
            if self.kind == TableKind::Fixed {
                return range("compressions of a fixed table", 1, 0);
            }
        }
        for max in [self.rows_max, self.size_max].into_iter().flatten() {
            if self.kind != TableKind::Cask {
                return range("limits of a fixed table", 1, 0);
            }
            if max == 0 {
                return range("limit of a cache", max, u64::MAX);
            }
        }
        if self.kind != TableKind::Fixed {
            let (key, value) = (u64::from(self.key_len), u64::from(self.value_len));
            let is_large = self.kind == TableKind::Large;
            let key_max = if is_large { LARGE_KEY_LEN_MAX } else { KEY_LEN_MAX } as u64;
            return if key == 0 || key > key_max {
                range("key length", key, key_max)
            } else if is_large && !self.ordered {
                range("large tables without order", 1, 0)
            } else if value > VALUE_LEN_MAX as u64 {
                range("value length", value, VALUE_LEN_MAX as u64)
            } else if self.slot_count_max != CASK_SLOT_COUNT || self.deadlines {
                // Cask tables have no slots, and any of their records may have an expiry time.
                range("slots of a cask table", u64::from(self.slot_count_max), 1)
            } else {
                None
            };
        }
        if self.key_len == 0 || self.key_len > FIXED_KEY_LEN_MAX {
            return range("key length", u64::from(self.key_len), u64::from(FIXED_KEY_LEN_MAX));
        }
        if self.value_len > FIXED_VALUE_LEN_MAX {
            return range(
                "value length",
                u64::from(self.value_len),
                u64::from(FIXED_VALUE_LEN_MAX),
            );
        }
        if self.slot_count_max == 0 || self.slot_count_max == u32::MAX {
            return range("slot count", u64::from(self.slot_count_max), u64::from(u32::MAX - 1));
        }
        None
    }
}

fn text(item: &mut Reader<'_>, what: &'static str) -> Result<String, Reason> {
    let bytes = item.raw(item.remaining())?;
    let text = std::str::from_utf8(bytes);
    let text = text.map_err(|_| Reason::Unknown { what, found: bytes.len() as u64 })?;
    Ok(text.to_owned())
}

/// Decodes the id and the new name of a renamed table.
fn new_name(reader: &mut Reader<'_>) -> Result<(u32, String), Reason> {
    let table = reader.u32()?;
    let name = text(&mut Reader::new(reader.bytes()?), "table name")?;
    if name.is_empty() || name.len() > TABLE_NAME_LEN_MAX {
        let (found, max) = (name.len() as u64, TABLE_NAME_LEN_MAX as u64);
        return Err(Reason::Range { what: "table name length", found, max });
    }
    Ok((table, name))
}

/// Decodes a flag item, which is stored only if it is true.
fn mark(item: &mut Reader<'_>, what: &'static str) -> Result<bool, Reason> {
    match item.u8()? {
        1 => Ok(true),
        found => Err(Reason::Unknown { what, found: u64::from(found) }),
    }
}

/// Operation of a DDL record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DdlAction {
    /// Creates the table.
    Create(TableSchema),
    /// Drops the table.
    Drop,
    /// Empties the table.
    Clear,
    /// Gives the tables with these ids new names, all at once. The change's own table is among them.
    Rename(Vec<(u32, String)>),
}

impl DdlAction {
    /// The kind of the record that carries this action.
    #[must_use]
    pub const fn record_kind(&self) -> RecordKind {
        match self {
            Self::Create(_) => RecordKind::CreateTable,
            Self::Drop | Self::Rename(_) => RecordKind::DropTable,
            Self::Clear => RecordKind::ClearTable,
        }
    }
}

/// One change of the catalogue. Every shard logs the same bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ddl {
    /// Number of the change within the store. Numbers start at 1 and have no gaps.
    pub number: u64,
    /// Id of the table.
    pub table: u32,
    /// The operation on the table.
    pub action: DdlAction,
}

impl Ddl {
    /// Encodes the change as the value of its record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u64(self.number).u32(self.table);
        match &self.action {
            DdlAction::Create(schema) => out.u8(1).bytes(&schema.encode()),
            DdlAction::Drop => out.u8(2),
            DdlAction::Clear => out.u8(3),
            DdlAction::Rename(names) => {
                let out = out.u8(4).u32(names.len() as u32);
                names.iter().fold(out, |out, (table, name)| out.u32(*table).bytes(name.as_bytes()))
            }
        };
        out.finish()
    }

    /// Reads a DDL.
    ///
    /// # Errors
    /// Fails if `bytes` is not a valid catalogue change.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let number = reader.u64()?;
        let table = reader.u32()?;
        let action = match reader.u8()? {
            1 => DdlAction::Create(TableSchema::decode(reader.bytes()?)?),
            2 => DdlAction::Drop,
            3 => DdlAction::Clear,
            4 => {
                let count = reader.count("new names", 9)?;
                let names = (0..count).map(|_| new_name(&mut reader));
                DdlAction::Rename(names.collect::<Result<_, _>>()?)
            }
            kind => return Err(Reason::Unknown { what: "DDL action", found: u64::from(kind) }),
        };
        reader.finish()?;
        if number == 0 {
            return Err(Reason::Range { what: "DDL number", found: 0, max: u64::MAX });
        }
        if table == 0 {
            return Err(Reason::Range { what: "DDL table", found: 0, max: u64::from(u32::MAX) });
        }
        Ok(Self { number, table, action })
    }
}
