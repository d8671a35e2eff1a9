//! Records that a follower set aside because its leader does not have them. Each set of such records is a store in a
//! subdirectory of the follower's directory.

use super::rejoin::no_such;
use slotcask_directory::swap::{ASIDE, INSTALL};
use slotcask_io::{Disk, Env, OsOptions};
use slotcask_shard::Result;
use std::path::{Path, PathBuf};

/// Suffix of incomplete directories.
const UNFINISHED: &str = ".unfinished";

pub(crate) type Complete = fn(&crate::Store, &crate::Store) -> Result<()>;

/// Records that were set aside: a store that can be opened with [`crate::Options::adopt_copy`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Aside {
    /// Name of the directory.
    pub name: String,
    /// Path of the directory.
    pub path: PathBuf,
    /// Time when the records were set aside, in milliseconds since 1970.
    pub time_ms: u64,
    /// Size of the files in bytes.
    pub bytes: u64,
}

/// Lists the stores that were set aside in the directory of a follower, oldest first.
///
/// # Errors
/// Errors of the disk.
pub fn list(dir: impl AsRef<Path>) -> Result<Vec<Aside>> {
    let env = Env::system(OsOptions::default());
    slotcask_directory::refuse_unfinished(&env, dir.as_ref())?;
    list_in(&env, dir.as_ref())
}

/// Deletes a store that was set aside. `name` is one of the names that [`list`] returns.
///
/// # Errors
/// [`crate::Error::NotAStore`] when no store has this name, or a new copy is being installed; errors of the disk.
pub fn remove(dir: impl AsRef<Path>, name: &str) -> Result<Aside> {
    let env = Env::system(OsOptions::default());
    if env.disk.stat(&dir.as_ref().join(INSTALL))?.is_some() {
        let reason =
            "its old store is being set aside; start the follower to finish that".to_owned();
        return Err(crate::Error::NotAStore { path: dir.as_ref().to_owned(), reason });
    }
    let mut all = list_in(&env, dir.as_ref())?.into_iter();
    let found = all.find(|one| one.name == name).ok_or_else(|| no_such(name))?;
    env.disk.remove_dir_all(&found.path)?;
    Ok(found)
}

fn list_in(env: &Env, root: &Path) -> Result<Vec<Aside>> {
    let mut all = Vec::new();
    for entry in env.disk.list(root)? {
        let time_ms = entry.name.strip_prefix(ASIDE).and_then(|time| time.parse().ok());
        let (Some(time_ms), true) = (time_ms, entry.stat.is_dir) else { continue };
        let path = root.join(&entry.name);
        let bytes = size_of(&*env.disk, &path)?;
        all.push(Aside { name: entry.name, path, time_ms, bytes });
    }
    all.sort_unstable_by_key(|one| one.time_ms);
    Ok(all)
}

fn size_of(disk: &dyn Disk, dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in disk.list(dir)? {
        let of_dir = || size_of(disk, &dir.join(&entry.name));
        bytes += if entry.stat.is_dir { of_dir()? } else { entry.stat.len };
    }
    Ok(bytes)
}

/// Returns the directory of the newest store. Deletes incomplete ones.
pub(super) fn newest(env: &Env, root: &Path) -> Result<Option<PathBuf>> {
    for entry in env.disk.list(root)? {
        if entry.name.starts_with(ASIDE) && entry.name.ends_with(UNFINISHED) {
            env.disk.remove_dir_all(&root.join(&entry.name))?;
        }
    }
    Ok(list_in(env, root)?.pop().map(|one| one.path))
}

/// Returns a path for a new store.
pub(super) fn begin(env: &Env, root: &Path) -> Result<PathBuf> {
    let mut time_ms = env.clock.wall_ms();
    while env.disk.stat(&root.join(format!("{ASIDE}{time_ms}")))?.is_some() {
        time_ms += 1;
    }
    let path = root.join(format!("{ASIDE}{time_ms}{UNFINISHED}"));
    env.disk.remove_dir_all(&path)?;
    Ok(path)
}

/// Renames a complete store to its final name.
pub(super) fn finish(env: &Env, path: &Path) -> Result<PathBuf> {
    let kept = path.with_extension("");
    env.disk.rename(path, &kept)?;
    if let Some(root) = kept.parent() {
        env.disk.sync_dir(root)?;
    }
    Ok(kept)
}
