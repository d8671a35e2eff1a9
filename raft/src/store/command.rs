//! Commands to a replicated store, and its replies.

use crate::error::{Error, Result};
use bytes::Bytes;
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};

/// Maximum length of a key in bytes.
pub const KEY_LEN_MAX: usize = 1024;
/// Maximum length of a value in bytes.
pub const VALUE_LEN_MAX: usize = 1 << 20;
/// Maximum bytes that a command writes.
const COMMAND_LEN_MAX: usize = 2 << 20;

/// The payload of an entry of a replicated store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// Empty: the first entry of a leader.
    Nothing,
    /// An encoded [`Command`].
    Command(Bytes),
    /// Members of the group, as encoded by the consensus library.
    Members(Bytes),
}

impl Payload {
    /// First byte of an encoded [`Payload::Command`].
    pub(crate) const COMMAND: u8 = 2;

    /// Encodes the payload.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let (kind, body): (u8, &[u8]) = match self {
            Self::Nothing => (1, &[]),
            Self::Command(body) => (Self::COMMAND, body),
            Self::Members(body) => (3, body),
        };
        let mut bytes = Vec::with_capacity(1 + body.len());
        bytes.push(kind);
        bytes.extend_from_slice(body);
        bytes.into()
    }

    /// Decodes a payload.
    ///
    /// # Errors
    /// If the kind is unknown. The node then stops, because a newer build may have written the entry.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        Ok(match bytes.first() {
            Some(1) if bytes.len() == 1 => Self::Nothing,
            Some(&Self::COMMAND) => Self::Command(bytes.slice(1..)),
            Some(3) => Self::Members(bytes.slice(1..)),
            kind => {
                return Err(Error::machine(format!(
                    "entry of an unknown kind ({kind:?}): a newer build wrote it, update this node"
                )));
            }
        })
    }
}

/// Condition of a compare-and-swap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expected {
    /// The key is absent.
    Absent,
    /// The key has this value.
    Value(Bytes),
}

/// An operation on one table. The first write creates the table. Names have up to 64 lowercase letters, digits and `-`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Stores a value.
    Put {
        /// Name of the table.
        table: String,
        /// The key to write.
        key: Bytes,
        /// The value to store.
        value: Bytes,
        /// Expiry time in milliseconds since 1970, compared with the time of later commands. `None`: the value does not
        /// expire.
        expires_ms: Option<u64>,
    },
    /// Removes a key.
    Delete {
        /// Name of the table.
        table: String,
        /// The key to remove.
        key: Bytes,
    },
    /// Stores a value, or removes the key, if the key has the expected value. Otherwise the whole command has no effect.
    CompareAndSwap {
        /// Name of the table.
        table: String,
        /// The key to compare and write.
        key: Bytes,
        /// The condition that the current value must meet.
        expected: Expected,
        /// New value; `None` removes the key.
        value: Option<Bytes>,
    },
    /// Removes the keys from `start` up to, not including, `end`. Must be the only operation of its command.
    DeleteRange {
        /// Name of the table.
        table: String,
        /// First key of the range.
        start: Bytes,
        /// First key after the range; `None` for no limit.
        end: Option<Bytes>,
    },
    /// Removes the expired values of a table. Must be the only operation of its command, and reads the whole table.
    DeleteExpired {
        /// Name of the table.
        table: String,
    },
}

/// An atomic group of operations, with the time of the proposer's clock.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Command {
    /// Time of the command in milliseconds since 1970. A store's time never goes back: an earlier time is raised to the
    /// latest one so far.
    pub time_ms: u64,
    /// The operations, in order. Each sees the effects of the earlier ones.
    pub operations: Vec<Operation>,
}

/// The outcome of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The command was applied.
    Done {
        /// Number of keys that a range delete or an expiry removed.
        removed: u64,
    },
    /// A key did not have the expected value. The command had no effect.
    Refused {
        /// Position of the operation in the command.
        operation: u32,
        /// Actual value of the key.
        found: Option<Bytes>,
    },
    /// The command is invalid and had no effect.
    Invalid {
        /// The violated rule.
        reason: String,
    },
}

/// A query to a replicated store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// Name of the table.
    pub table: String,
    /// The key to read.
    pub key: Bytes,
}

fn optional(out: &mut Writer, bytes: Option<&Bytes>) {
    out.u8(u8::from(bytes.is_some())).bytes(bytes.map_or(&[], |bytes| bytes));
}

fn read_optional(reader: &mut Reader<'_>) -> Result<Option<Bytes>, Reason> {
    let is_there = reader.u8()? != 0;
    let bytes = Bytes::copy_from_slice(reader.bytes()?);
    Ok(is_there.then_some(bytes))
}

fn read_bytes(reader: &mut Reader<'_>) -> Result<Bytes, Reason> {
    Ok(Bytes::copy_from_slice(reader.bytes()?))
}

fn read_name(reader: &mut Reader<'_>) -> Result<String, Reason> {
    let name = std::str::from_utf8(reader.bytes()?);
    name.map(str::to_owned).map_err(|_| Reason::Unknown { what: "name of a table", found: 0 })
}

impl Command {
    /// Encodes the command as the body of [`Payload::Command`].
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        out.u64(self.time_ms).u32(self.operations.len() as u32);
        for operation in &self.operations {
            match operation {
                Operation::Put { table, key, value, expires_ms } => {
                    out.u8(1).bytes(table.as_bytes()).bytes(key).bytes(value);
                    out.u64(expires_ms.unwrap_or(0));
                }
                Operation::Delete { table, key } => {
                    out.u8(2).bytes(table.as_bytes()).bytes(key);
                }
                Operation::CompareAndSwap { table, key, expected, value } => {
                    out.u8(3).bytes(table.as_bytes()).bytes(key);
                    let expected = match expected {
                        Expected::Absent => None,
                        Expected::Value(value) => Some(value),
                    };
                    optional(&mut out, expected);
                    optional(&mut out, value.as_ref());
                }
                Operation::DeleteRange { table, start, end } => {
                    out.u8(4).bytes(table.as_bytes()).bytes(start);
                    optional(&mut out, end.as_ref());
                }
                Operation::DeleteExpired { table } => {
                    out.u8(5).bytes(table.as_bytes());
                }
            }
        }
        out.finish().into()
    }

    /// Decodes a command. All builds must accept exactly the same bytes, because nodes skip unreadable commands and
    /// would diverge. A new operation therefore needs a new kind of [`Payload`], which stops older builds.
    ///
    /// # Errors
    /// The first rule that the bytes violate.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let time_ms = reader.u64()?;
        let count = reader.count("operations", 5)?;
        let mut operations = Vec::with_capacity(count);
        for _ in 0..count {
            let kind = reader.u8()?;
            let table = read_name(&mut reader)?;
            operations.push(match kind {
                1 => {
                    let (key, value) = (read_bytes(&mut reader)?, read_bytes(&mut reader)?);
                    let expires_ms = Some(reader.u64()?).filter(|at| *at > 0);
                    Operation::Put { table, key, value, expires_ms }
                }
                2 => Operation::Delete { table, key: read_bytes(&mut reader)? },
                3 => {
                    let key = read_bytes(&mut reader)?;
                    let expected =
                        read_optional(&mut reader)?.map_or(Expected::Absent, Expected::Value);
                    Operation::CompareAndSwap {
                        table,
                        key,
                        expected,
                        value: read_optional(&mut reader)?,
                    }
                }
                4 => {
                    let start = read_bytes(&mut reader)?;
                    Operation::DeleteRange { table, start, end: read_optional(&mut reader)? }
                }
                5 => Operation::DeleteExpired { table },
                found => {
                    return Err(Reason::Unknown { what: "operation", found: u64::from(found) });
                }
            });
        }
        reader.finish()?;
        Ok(Self { time_ms, operations })
    }

    /// Minimum length of [`Command::encode`].
    #[cfg(feature = "openraft")]
    pub(crate) fn len_min(&self) -> usize {
        let len = |operation: &Operation| match operation {
            Operation::Put { key, value, .. } => key.len() + value.len(),
            Operation::Delete { key, .. } => key.len(),
            Operation::CompareAndSwap { key, expected, value, .. } => {
                let expected = if let Expected::Value(value) = expected { value.len() } else { 0 };
                key.len() + expected + value.as_ref().map_or(0, Bytes::len)
            }
            Operation::DeleteRange { start, end, .. } => {
                start.len() + end.as_ref().map_or(0, Bytes::len)
            }
            Operation::DeleteExpired { .. } => 0,
        };
        self.operations.iter().map(len).sum()
    }

    /// Returns the first rule that the command violates. All nodes get the same result.
    #[must_use]
    pub fn invalid(&self) -> Option<String> {
        let mut size = 0;
        for operation in &self.operations {
            let (table, key, value) = match operation {
                Operation::Put { table, key, value, .. } => (table, Some(key), Some(value)),
                Operation::Delete { table, key } => (table, Some(key), None),
                Operation::CompareAndSwap { table, key, value, .. } => {
                    (table, Some(key), value.as_ref())
                }
                Operation::DeleteRange { table, .. } | Operation::DeleteExpired { table } => {
                    if self.operations.len() > 1 {
                        return Some(
                            "a range delete must be the only operation of its command".to_owned(),
                        );
                    }
                    (table, None, None)
                }
            };
            let is_plain =
                |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
            if !(1..=64).contains(&table.len()) || !table.bytes().all(is_plain) {
                return Some(format!(
                    "{table:?} is not a valid table name: 1 to 64 lowercase letters, digits and -"
                ));
            }
            if let Some(key) = key.filter(|key| key.is_empty() || key.len() > KEY_LEN_MAX) {
                return Some(format!("a key of {} bytes: it needs 1 to {KEY_LEN_MAX}", key.len()));
            }
            if let Some(value) = value.filter(|value| value.len() > VALUE_LEN_MAX) {
                return Some(format!("a value of {} bytes: at most {VALUE_LEN_MAX}", value.len()));
            }
            size += 128 + key.map_or(0, Bytes::len) + value.map_or(0, Bytes::len);
        }
        (size > COMMAND_LEN_MAX)
            .then(|| format!("it writes {size} bytes: at most {COMMAND_LEN_MAX}"))
    }
}

impl Reply {
    /// Encodes the reply.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        match self {
            Self::Done { removed } => out.u8(1).u64(*removed),
            Self::Refused { operation, found } => {
                out.u8(2).u32(*operation);
                optional(&mut out, found.as_ref());
                &mut out
            }
            Self::Invalid { reason } => out.u8(3).bytes(reason.as_bytes()),
        };
        out.finish().into()
    }

    /// Decodes a reply.
    ///
    /// # Errors
    /// The first rule that the bytes violate.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let reply = match reader.u8()? {
            1 => Self::Done { removed: reader.u64()? },
            2 => Self::Refused { operation: reader.u32()?, found: read_optional(&mut reader)? },
            3 => Self::Invalid { reason: String::from_utf8_lossy(reader.bytes()?).into_owned() },
            found => return Err(Reason::Unknown { what: "reply", found: u64::from(found) }),
        };
        reader.finish()?;
        Ok(reply)
    }
}

impl Query {
    /// Encodes the query.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        out.bytes(self.table.as_bytes()).bytes(&self.key);
        out.finish().into()
    }

    /// Decodes a query.
    ///
    /// # Errors
    /// The first rule that the bytes violate.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let query = Self { table: read_name(&mut reader)?, key: read_bytes(&mut reader)? };
        reader.finish()?;
        Ok(query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> Command {
        let (table, key, value) =
            ("a-1".to_owned(), Bytes::from_static(b"k"), Bytes::from_static(b"v"));
        let swap = |expected, value| Operation::CompareAndSwap {
            table: table.clone(),
            key: key.clone(),
            expected,
            value,
        };
        Command {
            time_ms: 7,
            operations: vec![
                Operation::Put {
                    table: table.clone(),
                    key: key.clone(),
                    value: value.clone(),
                    expires_ms: Some(9),
                },
                Operation::Put {
                    table: table.clone(),
                    key: key.clone(),
                    value: Bytes::new(),
                    expires_ms: None,
                },
                Operation::Delete { table: table.clone(), key: key.clone() },
                swap(Expected::Absent, Some(Bytes::new())),
                swap(Expected::Value(value), None),
                Operation::DeleteRange {
                    table: table.clone(),
                    start: Bytes::new(),
                    end: Some(key.clone()),
                },
                Operation::DeleteExpired { table },
            ],
        }
    }

    #[test]
    fn commands_and_replies_are_what_they_were() {
        let command = all();
        assert_eq!(Command::decode(&command.encode()), Ok(command.clone()));
        for len in 0..command.encode().len() {
            assert!(Command::decode(&command.encode()[..len]).is_err(), "{len} bytes");
        }
        for reply in [
            Reply::Done { removed: 3 },
            Reply::Refused { operation: 1, found: None },
            Reply::Invalid { reason: "no".to_owned() },
        ] {
            assert_eq!(Reply::decode(&reply.encode()), Ok(reply));
        }
        for payload in
            [Payload::Nothing, Payload::Command(command.encode()), Payload::Members(Bytes::new())]
        {
            assert_eq!(Payload::decode(&payload.encode()).unwrap(), payload);
        }
        assert!(Payload::decode(&Bytes::from_static(b"\x09")).is_err());
    }

    #[test]
    fn rules_are_named() {
        assert!(all().invalid().unwrap().contains("only operation"));
        let mut command = all();
        command.operations.truncate(5);
        assert_eq!(command.invalid(), None);
        for (table, key) in [("A", "k"), ("", "k"), ("a", "")] {
            let operation = Operation::Delete { table: table.to_owned(), key: Bytes::from(key) };
            assert!(Command { time_ms: 0, operations: vec![operation] }.invalid().is_some());
        }
    }
}
