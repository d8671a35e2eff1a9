//! The files of a source. Each is opened and measured once, so that all passes read the same bytes, even if Redis appends
//! to it or removes it.

use crate::aof::{self, Log, Words};
use crate::progress::step;
use crate::{Dump, ImportError, Progress, Stage};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Maximum bytes of a manifest.
const MANIFEST_MAX: u64 = 1 << 20;

/// A dump or a log, within a file.
pub struct Part {
    /// The file's name in messages.
    name: String,
    file: File,
    bytes: Range<u64>,
    /// A manifest names the file.
    pub is_listed: bool,
}

impl Part {
    pub fn new(name: String, file: File) -> io::Result<Self> {
        Ok(Self { name, bytes: 0..file.metadata()?.len(), file, is_listed: false })
    }

    /// Opens the files of a manifest that are not empty.
    pub fn of_manifest(path: &Path) -> Result<Vec<Self>, ImportError> {
        let open = |path: &Path| {
            let name = path.display().to_string();
            File::open(path)
                .and_then(|file| Self::new(name.clone(), file))
                .map_err(|error| ImportError::Missing(name, error))
        };
        let (manifest, mut text, mut parts) = (open(path)?, Vec::new(), Vec::new());
        if manifest.bytes.end > MANIFEST_MAX {
            return Err(manifest.damaged(MANIFEST_MAX));
        }
        manifest.pass()?.0.read_to_end(&mut text)?;
        for name in aof::manifest(&text).map_err(|offset| manifest.damaged(offset))? {
            let part = open(&path.with_file_name(OsStr::from_bytes(&name)))?;
            if !part.bytes.is_empty() {
                parts.push(Self { is_listed: true, ..part });
            } else if name.ends_with(b".rdb") {
                return Err(part.damaged(0));
            }
        }
        Ok(parts)
    }

    /// Returns the first bytes.
    pub fn start(&self) -> io::Result<Vec<u8>> {
        let mut start = Vec::new();
        self.pass()?.0.take(4).read_to_end(&mut start).map(|_| start)
    }

    /// Ends this part at an offset of the file, and returns the rest.
    pub fn split_off(&mut self, offset: u64) -> io::Result<Self> {
        let bytes = offset..std::mem::replace(&mut self.bytes.end, offset);
        Ok(Self { name: self.name.clone(), file: self.file.try_clone()?, bytes, ..*self })
    }

    fn damaged(&self, offset: u64) -> ImportError {
        ImportError::Damaged { file: self.name.clone(), offset: self.bytes.start + offset }
    }
}

impl Dump for Part {
    fn pass(&self) -> io::Result<(Box<dyn Read + '_>, u64)> {
        let (mut file, size) = (&self.file, self.bytes.end - self.bytes.start);
        file.seek(SeekFrom::Start(self.bytes.start))?;
        Ok((Box::new(file.take(size)), size))
    }
}

/// Passes on each transaction of the logs. As in Redis, only the last log may end within one, which later passes omit.
pub fn read_logs(
    logs: &mut [Part],
    stage: Stage,
    progress: &mut dyn Progress,
    mut each: impl FnMut(Vec<Words>, &mut dyn Progress) -> Result<(), ImportError>,
) -> Result<(), ImportError> {
    let len = logs.len();
    for (index, part) in logs.iter_mut().enumerate() {
        let (input, size) = part.pass()?;
        let (mut log, mut count) = (Log::new(BufReader::with_capacity(256 << 10, input)), 0_u64);
        progress.begin(stage, Some(size));
        each(vec![vec![b"SELECT".into(), b"0".into()]], progress)?;
        loop {
            match log.transaction() {
                Ok(Some(commands)) => each(commands, progress)?,
                Ok(None) => break,
                Err(error) => match error.kind() {
                    ErrorKind::UnexpectedEof if index + 1 == len => break,
                    ErrorKind::UnexpectedEof | ErrorKind::InvalidData => {
                        return Err(part.damaged(log.whole()));
                    }
                    _ => return Err(error.into()),
                },
            }
            count += 1;
            if count.is_multiple_of(64) {
                step(progress, log.whole())?;
            }
        }
        let torn = size - log.whole();
        drop(log);
        if torn > 0 {
            part.bytes.end -= torn;
            progress.notice(&format!("warning: {} ends within a command or transaction: its last {torn} bytes are left out", part.name));
        }
    }
    Ok(())
}
