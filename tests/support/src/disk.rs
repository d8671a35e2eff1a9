//! Wraps any disk with a hook that observes or refuses its calls, and fills a disk.

use slotcask_io::{
    Arrived, DirEntry, Disk, Env, File, FileLock, OpenMode, PinUser, Pins, Result, Stat, Write,
};
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A call that the hook sees. All but `Listed` come before the disk gets the call.
#[derive(Debug)]
pub enum Call<'a> {
    /// The opening of a file.
    Open(OpenMode),
    /// A read of this many bytes.
    Read(usize),
    /// The entries of a directory, which the hook may edit.
    Listed(&'a mut Vec<DirEntry>),
    /// The creation of a directory, its sync, a rename or a removal.
    Change,
    /// An exclusive or shared lock.
    Lock,
}

/// Returns `env` with a disk that shows its calls and their paths to `hook`. An error of the hook fails the call.
pub fn hook_disk(
    env: Env,
    hook: impl Fn(Call<'_>, &Path) -> Result<()> + Send + Sync + 'static,
) -> Env {
    let disk = HookedDisk { inner: env.disk, hook: Hook(Arc::new(hook)), has_pins: true };
    Env { disk: Arc::new(disk), ..env }
}

/// Returns `env` with a disk that has no pins.
pub fn without_pins(env: Env) -> Env {
    let disk = HookedDisk { inner: env.disk, hook: Hook(Arc::new(|_, _| Ok(()))), has_pins: false };
    Env { disk: Arc::new(disk), ..env }
}

/// Gives all free blocks of a disk with a capacity to the file `/other`, and returns that file.
pub fn fill_disk(disk: &dyn Disk) -> Arc<dyn File> {
    let path = Path::new("/other");
    let mode =
        if disk.stat(path).unwrap().is_some() { OpenMode::ReadWrite } else { OpenMode::Create };
    let file = disk.open(path, mode).unwrap();
    let mut size = file.size().unwrap();
    for step in [256 << 10, 4096] {
        while file.allocate(size + step).is_ok() {
            size += step;
            assert!(size < 1 << 30, "the disk does not become full");
        }
    }
    file
}

type HookFn = dyn Fn(Call<'_>, &Path) -> Result<()> + Send + Sync;

#[derive(Clone)]
struct Hook(Arc<HookFn>);

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hook")
    }
}

/// Defines methods that call those of `self.inner`. With `=> call, path`, the hook sees the call first.
macro_rules! forward {
    ($($name:ident($($arg:ident: $type:ty),*) -> $result:ty $(=> $call:expr, $path:ident)?;)*) => {$(
        fn $name(&self, $($arg: $type),*) -> $result {
            $(self.hook.0($call, $path)?;)?
            self.inner.$name($($arg),*)
        }
    )*};
}

#[derive(Debug)]
struct HookedDisk {
    inner: Arc<dyn Disk>,
    hook: Hook,
    has_pins: bool,
}

impl Disk for HookedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        self.hook.0(Call::Open(mode), path)?;
        let inner = self.inner.open(path, mode)?;
        Ok(Arc::new(HookedFile { inner, hook: self.hook.clone(), path: path.to_owned() }))
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        let mut entries = self.inner.list(dir)?;
        self.hook.0(Call::Listed(&mut entries), dir)?;
        Ok(entries)
    }

    fn pins(&self, dir: &Path, user: PinUser) -> Result<Option<Arc<dyn Pins>>> {
        if self.has_pins { self.inner.pins(dir, user) } else { Ok(None) }
    }

    forward! {
        create_dir(dir: &Path) -> Result<()> => Call::Change, dir;
        rename(from: &Path, to: &Path) -> Result<()> => Call::Change, from;
        remove(path: &Path) -> Result<()> => Call::Change, path;
        remove_dir_all(dir: &Path) -> Result<()> => Call::Change, dir;
        remove_dir(dir: &Path) -> Result<()> => Call::Change, dir;
        sync_dir(dir: &Path) -> Result<()> => Call::Change, dir;
        lock(path: &Path) -> Result<Box<dyn FileLock>> => Call::Lock, path;
        lock_shared(path: &Path) -> Result<Box<dyn FileLock>> => Call::Lock, path;
        stat(path: &Path) -> Result<Option<Stat>>;
        absolute(path: &Path) -> Result<PathBuf>;
        size_bytes(dir: &Path) -> Option<u64>;
        free_bytes(dir: &Path) -> Option<u64>;
        fallbacks() -> Vec<String>;
        is_encrypted() -> bool;
        is_simulated() -> bool;
        hidden_bytes() -> u64;
    }
}

#[derive(Debug)]
struct HookedFile {
    inner: Arc<dyn File>,
    hook: Hook,
    path: PathBuf,
}

impl File for HookedFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        self.hook.0(Call::Read(buf.len()), &self.path)?;
        self.inner.read_at(offset, buf)
    }

    fn read_part(&self, offset: u64, buf: &mut [u8], wanted: Range<u64>) -> Result<()> {
        self.hook.0(Call::Read(buf.len()), &self.path)?;
        self.inner.read_part(offset, buf, wanted)
    }

    fn read_in_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        arrived: &mut Arrived<'_>,
    ) -> Result<()> {
        self.hook.0(Call::Read(buf.len()), &self.path)?;
        self.inner.read_in_pieces(offset, buf, piece_len, arrived)
    }

    forward! {
        write_at(offset: u64, data: &[u8]) -> Result<()>;
        write_many(writes: &[Write<'_>]) -> Result<()>;
        sync() -> Result<()>;
        size() -> Result<u64>;
        allocate(size: u64) -> Result<()>;
        claim(offset: u64, len: u64) -> Result<()>;
        truncate(size: u64) -> Result<()>;
        notice() -> Option<&'static str>;
    }
}
