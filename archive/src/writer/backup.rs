//! A backup as an archive with one base and no log.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::objects::{Base, Line};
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
    let id = bucket.put_line(&[], line, false)?.ok_or_else(not_empty)?;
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
    bucket.repeat(|| upload.put_done(bucket, 0))?;
    Ok(upload.base)
}
