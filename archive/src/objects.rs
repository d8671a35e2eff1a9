//! The content of objects, inside their envelope. `docs/internals/ARCHIVE.md` has the layouts.

use crate::names::{LineId, NodeId};
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::history::History;
use slotcask_format::superblock::Superblock;
use slotcask_format::{Reason, StoreId};

/// The writer of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// A store, with one stream of records for each shard.
    Store = 1,
    /// The leader of a cluster, with one stream of Raft entries.
    Cluster = 2,
    /// An operator. The line has no data, and gives the archive to its node.
    TakeOver = 3,
}

/// The object that begins a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The kind of the writer.
    pub kind: Kind,
    /// Id of the store or cluster.
    pub store: [u8; 16],
    /// The copy of the store that writes, or the cluster.
    pub node: NodeId,
    /// The store's newest epoch, or the leader's term.
    pub epoch: u64,
    /// When the line began.
    pub time_ms: u64,
    /// The time of the last take-over, or 0. Earlier promotions give no right to the archive.
    pub taken_ms: u64,
    /// The line that this one continues.
    pub parent: Option<LineId>,
    /// Number of the first chunk. Chunks of the parent from this number on do not count.
    pub first: u64,
    /// The history of a store, or a random id of the process of a cluster's leader.
    pub history: Vec<u8>,
}

/// The front of a chunk. Its pieces follow.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ChunkHead {
    /// All chunks below this number were confirmed before this one was made.
    pub confirmed: u64,
    /// Bytes of pieces in this chunk and all earlier ones.
    pub log_bytes: u64,
    /// [`Source::fingerprint`](crate::writer::Source::fingerprint), or the offset of a store's dates.
    pub fingerprint: u64,
    /// The writer knew of a complete base for this log.
    pub has_base: bool,
    /// The last position of each stream after this chunk.
    pub ends: Vec<u64>,
}

/// The object that completes a base.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Base {
    /// The moment that the base shows. It serves no earlier time.
    pub time_ms: u64,
    /// The first chunk that may have later records.
    pub first: u64,
    /// The chunks below this number have all records of the base. A line that continues earlier cannot use the base.
    pub until: u64,
    /// Number of parts with live records, and with log.
    pub parts: [u64; 2],
    /// Bytes of pieces in all parts.
    pub bytes: u64,
    /// Bytes of pieces in the chunks before `first`.
    pub log_bytes: u64,
    /// The last position of each stream in the base.
    pub ends: Vec<u64>,
    /// The encoded [`Description`] of the store.
    pub description: Vec<u8>,
}

/// The settings and tables of the store of a base.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The settings of the store.
    pub superblock: Superblock,
    /// Its epochs.
    pub history: History,
    /// The last sequence of each shard.
    pub sequences: Vec<u64>,
    /// The ids and names of its tables.
    pub tables: Vec<(u32, String)>,
}

/// The first base and chunk that retention keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Floor {
    pub line: LineId,
    pub base: u64,
    pub chunk: u64,
}

/// The content of a piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PieceKind {
    /// Live records of a shard, in a base.
    Live = 1,
    /// Nothing. The live records are complete, and the shard's log continues after the piece's position.
    LiveEnd = 2,
    /// Consecutive records of a log, or one Raft entry.
    Log = 3,
    /// Live records after a pause. Merges may have moved some that the base has already, so these appear again.
    LiveAgain = 4,
    /// In a chunk: the part of a wave. Its other parts lie beside it, with the same time. It needs all earlier pieces.
    Wave = 5,
}

/// Records of one stream, in a chunk or a part of a base.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Piece<'a> {
    /// The kind of the bytes.
    pub kind: PieceKind,
    /// The shard; 0 for Raft entries.
    pub stream: u8,
    /// In a chunk, the time from which restores have the records.
    pub time_ms: u64,
    /// Position of the stream after these records.
    pub last: u64,
    /// The records.
    pub bytes: &'a [u8],
}

/// Encoded pieces.
#[derive(Debug, Default)]
pub struct Pieces(pub(crate) Vec<u8>);

impl Pieces {
    /// Appends a piece.
    pub fn push(&mut self, piece: &Piece<'_>) {
        self.0.extend([piece.kind as u8, piece.stream]);
        self.0.extend(piece.time_ms.to_le_bytes());
        self.0.extend(piece.last.to_le_bytes());
        self.0.extend((piece.bytes.len() as u32).to_le_bytes());
        self.0.extend_from_slice(piece.bytes);
    }
}

impl<'a> Piece<'a> {
    /// Decodes all pieces in `bytes`.
    pub(crate) fn decode_all(bytes: &'a [u8]) -> Result<Vec<Self>, Reason> {
        let (mut reader, mut pieces) = (Reader::new(bytes), Vec::new());
        while reader.remaining() > 0 {
            let kind = match reader.u8()? {
                1 => PieceKind::Live,
                2 => PieceKind::LiveEnd,
                3 => PieceKind::Log,
                4 => PieceKind::LiveAgain,
                5 => PieceKind::Wave,
                found => {
                    return Err(Reason::Unknown { what: "kind of piece", found: found.into() });
                }
            };
            let (stream, time_ms, last) = (reader.u8()?, reader.u64()?, reader.u64()?);
            pieces.push(Self { kind, stream, time_ms, last, bytes: reader.bytes()? });
        }
        Ok(pieces)
    }
}

fn write_ends(out: &mut Writer, ends: &[u64]) {
    out.u32(ends.len() as u32);
    for end in ends {
        out.u64(*end);
    }
}

fn read_ends(reader: &mut Reader<'_>) -> Result<Vec<u64>, Reason> {
    (0..reader.count("streams", 8)?).map(|_| read_number(reader)).collect()
}

/// Reads a number that leaves room for sums.
fn read_number(reader: &mut Reader<'_>) -> Result<u64, Reason> {
    let (found, max) = (reader.u64()?, u64::MAX / 4);
    if found > max { Err(Reason::Range { what: "number", found, max }) } else { Ok(found) }
}

fn read_line_id(reader: &mut Reader<'_>) -> Result<LineId, Reason> {
    Ok(LineId { number: read_number(reader)?, random: reader.u64()? })
}

impl Line {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (mut out, parent) =
            (Writer::new(), self.parent.map_or((0, 0), |it| (it.number, it.random)));
        out.u8(self.kind as u8).raw(&self.store).raw(&self.node.0).u64(self.epoch);
        out.u64(self.time_ms).u64(self.taken_ms);
        out.u64(parent.0).u64(parent.1).u64(self.first).bytes(&self.history);
        out.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let kind = match reader.u8()? {
            1 => Kind::Store,
            2 => Kind::Cluster,
            3 => Kind::TakeOver,
            found => return Err(Reason::Unknown { what: "kind of line", found: found.into() }),
        };
        let line = Self {
            kind,
            store: reader.array()?,
            node: NodeId(reader.array()?),
            epoch: reader.u64()?,
            time_ms: read_number(&mut reader)?,
            taken_ms: reader.u64()?,
            parent: Some(read_line_id(&mut reader)?).filter(|parent| parent.number > 0),
            first: read_number(&mut reader)?,
            history: reader.bytes()?.to_vec(),
        };
        reader.finish().map(|()| line)
    }
}

impl ChunkHead {
    /// Encodes a chunk.
    pub(crate) fn encode(&self, pieces: &Pieces) -> Vec<u8> {
        let mut out = Writer::new();
        out.u64(self.confirmed).u64(self.log_bytes).u64(self.fingerprint).u8(self.has_base.into());
        write_ends(&mut out, &self.ends);
        out.raw(&pieces.0);
        out.finish()
    }

    /// Returns the head of a chunk, and its encoded pieces.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(Self, &[u8]), Reason> {
        let reader = &mut Reader::new(bytes);
        let (confirmed, log_bytes) = (read_number(reader)?, read_number(reader)?);
        let fingerprint = reader.u64()?;
        let head = Self {
            confirmed,
            log_bytes,
            fingerprint,
            has_base: reader.u8()? != 0,
            ends: read_ends(reader)?,
        };
        Ok((head, reader.raw(reader.remaining())?))
    }
}

impl Base {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u64(self.time_ms).u64(self.first).u64(self.until);
        out.u64(self.parts[0]).u64(self.parts[1]).u64(self.bytes).u64(self.log_bytes);
        write_ends(&mut out, &self.ends);
        out.bytes(&self.description);
        out.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let base = Self {
            time_ms: read_number(&mut reader)?,
            first: read_number(&mut reader)?,
            until: read_number(&mut reader)?,
            parts: [read_number(&mut reader)?, read_number(&mut reader)?],
            bytes: read_number(&mut reader)?,
            log_bytes: read_number(&mut reader)?,
            ends: read_ends(&mut reader)?,
            description: reader.bytes()?.to_vec(),
        };
        reader.finish().map(|()| base)
    }
}

impl Description {
    /// Encodes the description.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut out, shards) = (Writer::new(), self.sequences.len() as u8);
        out.bytes(&self.superblock.encode_file()[..Superblock::SIZE]);
        out.bytes(&self.history.encode_file(StoreId(self.superblock.store), shards));
        write_ends(&mut out, &self.sequences);
        out.u32(self.tables.len() as u32);
        for (id, name) in &self.tables {
            out.u32(*id).bytes(name.as_bytes());
        }
        out.finish()
    }

    /// Decodes a description.
    ///
    /// # Errors
    /// If the bytes are no description, or a newer release has written its superblock.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let reader = &mut Reader::new(bytes);
        let superblock = Superblock::decode(reader.bytes()?)?;
        let shards = superblock.shard_count.get();
        let history =
            History::decode_file(reader.bytes()?, StoreId(superblock.store), shards as u8)?;
        let sequences = read_ends(reader)?;
        if sequences.len() != shards as usize {
            let (expected, found) = (shards.into(), sequences.len() as u64);
            return Err(Reason::Mismatch { what: "shards", expected, found });
        }
        let tables = (0..reader.count("tables", 8)?)
            .map(|_| Ok((reader.u32()?, String::from_utf8_lossy(reader.bytes()?).into_owned())));
        Ok(Self { superblock, history, sequences, tables: tables.collect::<Result<_, Reason>>()? })
    }
}

impl Floor {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u64(self.line.number).u64(self.line.random).u64(self.base).u64(self.chunk);
        out.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let floor =
            Self { line: read_line_id(&mut reader)?, base: reader.u64()?, chunk: reader.u64()? };
        reader.finish().map(|()| floor)
    }
}
