//! A backup as an archive with one base and no records of the log.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::names::ChunkName;
use crate::objects::{Base, ChunkHead, Line, Pieces};
use crate::writer::BaseReader;
use crate::writer::upload::Upload;

/// Uploads a base to an empty place, in objects of `size` bytes. `progress` gets the bytes of records so far.
///
/// # Errors
/// [`Error::NotEmpty`]; errors of the store and of the back end.
pub fn back_up(
    (bucket, size): (&Bucket, usize),
    line: &Line,
    reader: &mut dyn BaseReader,
    progress: &dyn Fn(u64),
) -> Result<Base> {
    let not_empty = || Error::NotEmpty { path: bucket.url().into() };
    if !bucket.list("")?.is_empty() {
        return Err(not_empty());
    }
    let id = bucket.put_line(&[], line, false, std::time::Duration::ZERO)?.ok_or_else(not_empty)?;
    let mut upload = Upload::new(id, 1);
    let choose = |reader: &mut dyn BaseReader| {
        let (moment, description) = reader.choose()?;
        Ok(Base { time_ms: moment.time_ms, ends: moment.ends, description, ..Base::default() })
    };
    while !upload.is_read || !upload.pending.is_empty() {
        upload.read((bucket, size), reader, Some(&choose))?;
        bucket.repeat(|| upload.put_parts(bucket, &mut 0))?;
        progress(upload.base.bytes);
    }
    let offset_ms = reader.offset_ms();
    if offset_ms != 0 {
        // Expiry times refer to the store's own time, and only a chunk has a field for its offset.
        let (fingerprint, ends) = (offset_ms.cast_unsigned(), upload.base.ends.clone());
        let head = ChunkHead { confirmed: 0, log_bytes: 0, fingerprint, has_base: false, ends };
        let name = ChunkName { line: id, number: 0, time_ms: upload.base.time_ms }.object();
        let chunk = bucket.seal(name, &head.encode(&Pieces::default()));
        bucket.repeat(|| bucket.put(&chunk))?;
    }
    bucket.repeat(|| upload.put_done(bucket, u64::from(offset_ms != 0)))?;
    Ok(upload.base)
}
