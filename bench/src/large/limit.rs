//! A memory control group for the benchmark's child processes, which limits their page cache too.
//!
//! The group is created below the benchmark's own group. No setting of an existing group is changed.

use crate::engine::Outcome;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Attempts to remove the group. A killed process stays in it for a moment.
const REMOVALS_MAX: u32 = 100;
/// Pause between two such attempts.
const REMOVAL_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// A control group that is removed when dropped.
#[derive(Debug)]
pub struct Group(PathBuf);

/// The directory of a process's memory group, from its files `cgroup` and `mountinfo` in `/proc`.
fn locate(groups: &str, mounts: &str) -> Option<(Version, PathBuf)> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    [Version::V1, Version::V2].into_iter().find_map(|version| {
        let own = groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            match version {
                Version::V1 => has_memory(controllers).then_some(path),
                Version::V2 => controllers.is_empty().then_some(path),
            }
        })?;
        mounts.lines().find_map(|line| {
            let (mount, source) = line.split_once(" - ")?;
            let fits = match version {
                Version::V1 => {
                    source.starts_with("cgroup ") && has_memory(source.split(' ').nth(2)?)
                }
                Version::V2 => source.starts_with("cgroup2 "),
            };
            let mut fields = mount.split(' ').skip(3);
            let (root, point) = (fields.next()?, fields.next()?);
            let below = Path::new(own).strip_prefix(root).ok()?;
            fits.then(|| (version, Path::new(point).join(below)))
        })
    })
}

fn own_group() -> Outcome<(Version, PathBuf)> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    Ok(locate(&groups, &mounts).ok_or("no memory control group is mounted")?)
}

fn set(file: &Path, number: u64) -> Outcome<()> {
    let opened = fs::OpenOptions::new().write(true).open(file);
    let written = opened.and_then(|mut opened| opened.write_all(number.to_string().as_bytes()));
    Ok(written.map_err(|error| format!("cannot write {}: {error}", file.display()))?)
}

/// The limit of the group in which the benchmark was started, if it has one.
#[must_use]
pub fn inherited() -> Option<u64> {
    let (version, dir) = own_group().ok()?;
    let name = if version == Version::V1 { "memory.limit_in_bytes" } else { "memory.max" };
    fs::read_to_string(dir.join(name)).ok()?.trim().parse().ok()
}

/// Moves the calling process into the group at `dir`.
pub fn join(dir: &Path) -> Outcome<()> {
    set(&dir.join("cgroup.procs"), std::process::id().into())
}

impl Group {
    /// Creates a group with `bytes` of memory and no swap.
    pub fn create(bytes: u64) -> Outcome<Self> {
        let (version, parent) = own_group()?;
        let dir = parent.join(format!("slotcask-compare-{}", std::process::id()));
        fs::create_dir(&dir)
            .map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
        let group = Self(dir);
        let (limit, swap, swap_bytes) = match version {
            Version::V1 => ("memory.limit_in_bytes", "memory.memsw.limit_in_bytes", bytes),
            Version::V2 => ("memory.max", "memory.swap.max", 0),
        };
        if !group.0.join(limit).exists() {
            return Err(
                format!("{} gives its children no memory controller", parent.display()).into()
            );
        }
        set(&group.0.join(limit), bytes)?;
        // The file is missing if the kernel does not account for swap.
        if group.0.join(swap).exists() {
            set(&group.0.join(swap), swap_bytes)?;
        }
        Ok(group)
    }

    /// The directory of the group.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.0
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        for attempt in 1..=REMOVALS_MAX {
            match fs::remove_dir(&self.0) {
                Ok(()) => return,
                Err(error)
                    if error.kind() == io::ErrorKind::ResourceBusy && attempt < REMOVALS_MAX =>
                {
                    std::thread::sleep(REMOVAL_PAUSE);
                }
                Err(error) => return eprintln!("remove {} with rmdir: {error}", self.0.display()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "30 25 0:26 / /cg/cpu rw - cgroup cgroup rw,cpu\n\
                      31 25 0:27 /box /cg/memory rw shared:9 - cgroup cgroup rw,memory\n";
    const V2: &str = "32 25 0:28 / /cg/unified rw - cgroup2 cgroup2 rw\n";

    #[test]
    fn the_hierarchy_with_the_memory_controller_is_found() {
        let both = locate("4:memory:/box/a\n1:cpu:/\n0::/b\n", &format!("{V2}{V1}"));
        assert_eq!(both, Some((Version::V1, "/cg/memory/a".into())));
        assert_eq!(locate("0::/b\n", V2), Some((Version::V2, "/cg/unified/b".into())));
        assert_eq!(locate("4:memory:/elsewhere\n", V1), None);
    }
}
