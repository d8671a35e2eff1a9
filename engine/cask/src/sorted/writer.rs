//! Writes a sorted file.

use crate::CaskIdent;
use crate::compression::compress;
use crate::error::{CaskError, Result};
use crate::hint_builder::HintBuilder;
use crate::location::Location;
use crate::output::{Output, OutputFile};
use slotcask_format::checksum::Seed;
use slotcask_format::manifest::DataOrigin;
use slotcask_format::record::{Record, record_seed};
use slotcask_format::sorted::{
    BlockKind, ROW_BLOCK_LEN_MAX, RowBlock, RowBlockHeader, RowWriter, SORTED_DATA_OFFSET,
    SortedHeader, block_seed, position_of,
};
use slotcask_format::{BLOCK_SIZE, mutants, round_up};
use slotcask_io::{AlignedBuf, Env};
use zerocopy::IntoBytes;

/// Bytes of rows in a block: uncompressed, before compression, and in the key list.
const PLAIN_LEN: usize = BLOCK_SIZE - RowBlockHeader::SIZE;
const COMPRESSED_LEN: usize = 16 << 10;
const KEYS_LEN: usize = 32 << 10;
/// A file has a key list if that takes at most this part of its rows. Otherwise an opening reads little more without it.
const KEYS_PART: u64 = 8;
/// The key list is given up early once it has twice its share and this many bytes.
const KEYS_UNCHECKED: u64 = 256 << 10;
/// Bytes to write at once.
const WRITE_SIZE: usize = 2 << 20;

/// A sorted file that is being written. Dropping it deletes the file.
#[derive(Debug)]
pub struct SortedWriter {
    out: Blocks,
    hash_seed: u64,
    listing: HintBuilder,
    rows: RowWriter,
    /// Whether the current block is to be compressed.
    compresses: bool,
    /// The key list, whose last block is being filled, and the bytes of its other blocks. Empty once it was given up.
    keys: Vec<RowWriter>,
    keys_len: u64,
}

/// Appends blocks to a file.
#[derive(Debug)]
struct Blocks {
    file: OutputFile,
    seed: Seed,
    /// The bytes from the offset `written` to the offset `end`.
    buf: AlignedBuf,
    written: u64,
    end: u64,
}

impl Blocks {
    /// Returns the checksum of the block.
    fn append(&mut self, block: &RowBlock<'_>) -> Result<u64> {
        if (self.end - self.written) as usize >= WRITE_SIZE {
            self.write(WRITE_SIZE)?;
        }
        let room = &mut self.buf[(self.end - self.written) as usize..];
        let (size, checksum) = block.encode(self.seed, self.end, room);
        self.end += size as u64;
        Ok(checksum)
    }

    fn write(&mut self, len: usize) -> Result<()> {
        self.file.append(self.written, &self.buf[..len])?;
        self.buf.copy_within(len..len.max((self.end - self.written) as usize), 0);
        self.written += len as u64;
        Ok(())
    }

    /// Writes the remaining bytes, and zeros up to the end of the file.
    fn finish(&mut self) -> Result<()> {
        let used = (self.end - self.written) as usize;
        self.buf[used..round_up(used)].fill(0);
        if used == 0 { Ok(()) } else { self.write(round_up(used)) }
    }
}

impl SortedWriter {
    /// Creates the file under a temporary name. With `in_reserve`, it takes the space that is reserved for merges on a
    /// full disk.
    ///
    /// # Errors
    /// I/O errors.
    pub fn create(
        (env, ident): (&Env, &CaskIdent),
        (generation, hash_seed): (u64, u64),
        in_reserve: bool,
    ) -> Result<Self> {
        let out = Blocks {
            file: OutputFile::create(env, ident, generation, in_reserve)?,
            seed: block_seed(record_seed(ident.store, ident.shard), generation),
            buf: AlignedBuf::zeroed(WRITE_SIZE + RowBlock::size_for(ROW_BLOCK_LEN_MAX)),
            written: SORTED_DATA_OFFSET,
            end: SORTED_DATA_OFFSET,
        };
        Ok(Self {
            out,
            hash_seed,
            listing: HintBuilder::new(generation, DataOrigin::Sorted),
            rows: RowWriter::default(),
            compresses: false,
            keys: vec![RowWriter::default()],
            keys_len: 0,
        })
    }

    /// Bytes of the file so far, without its last block and its key list.
    pub(crate) const fn len(&self) -> u64 {
        self.out.end
    }

    /// Bytes of the hint and the key list so far.
    pub(crate) const fn memory(&self) -> usize {
        self.listing.size() + self.keys_len as usize
    }

    /// Appends a put, delete or expiry, and returns its location. `compresses` applies to the record's table.
    ///
    /// # Errors
    /// I/O errors, and [`CaskError::Place`] if the file is full.
    ///
    /// # Panics
    /// Panics if the record is larger than [`slotcask_format::sorted::ROW_SIZE_MAX`].
    pub fn append(&mut self, record: &Record<'_>, compresses: bool) -> Result<Location> {
        let len = if self.compresses { COMPRESSED_LEN } else { PLAIN_LEN };
        if !self.rows.takes(BlockKind::Rows, record, len) {
            self.end_block()?;
        }
        self.compresses = compresses;
        let position = position_of(self.out.end, self.rows.block(BlockKind::Rows).count);
        let at = self.listing.add(record, position, record.size(), self.hash_seed, false)?;
        self.rows.push(record);
        self.list_key(record, position);
        Ok(at)
    }

    fn list_key(&mut self, record: &Record<'_>, position: u64) {
        let Some(last) = self.keys.last() else { return };
        if !last.takes(BlockKind::Keys, record, KEYS_LEN) {
            self.keys_len += RowBlock::size_for(last.block(BlockKind::Keys).body.len()) as u64;
            self.keys.push(RowWriter::default());
            if self.keys_len > KEYS_UNCHECKED.max(2 * self.out.end / KEYS_PART) {
                (self.keys, self.keys_len) = (Vec::new(), 0);
            }
        }
        let position = position + 8 * u64::from(mutants::active("key_list_names_next_row"));
        self.keys.last_mut().into_iter().for_each(|keys| keys.push_key(record, position));
    }

    /// Returns the checksum of the block.
    fn end_block(&mut self) -> Result<u64> {
        let block = self.rows.block(BlockKind::Rows);
        let packed = self.compresses.then(|| compress(block.body)).flatten();
        let block = match &packed {
            Some(body) => RowBlock { is_compressed: true, body, ..block },
            None => block,
        };
        let checksum = self.out.append(&block)?;
        self.rows.clear();
        Ok(checksum)
    }

    /// Completes and syncs the file, and writes its hint. The caller syncs the directory.
    ///
    /// # Errors
    /// I/O errors; the file is then deleted. A file without rows is refused.
    pub fn finish(mut self) -> Result<Output> {
        let generation = self.listing.state().generation;
        if self.listing.state().records == 0 {
            return Err(CaskError::Place { generation, offset: self.out.end, size: 0 });
        }
        let checksum = self.end_block()?;
        let rows_end = self.out.end;
        let blocks = self.keys.iter().map(|keys| keys.block(BlockKind::Keys));
        let keys_len: usize = blocks.clone().map(|keys| RowBlock::size_for(keys.body.len())).sum();
        if keys_len as u64 * KEYS_PART <= rows_end {
            for keys in blocks {
                self.out.append(&keys)?;
            }
        }
        self.out.finish()?;
        let Blocks { file, written, end, .. } = self.out;
        let ident = file.ident();
        let header = SortedHeader::new(ident.store, ident.shard, generation, (rows_end, end));
        file.finish(header.as_bytes(), self.listing, (written, checksum))
    }
}
