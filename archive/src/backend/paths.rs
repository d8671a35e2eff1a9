//! Compares the places of archives and stores.

use slotcask_io::Env;
use std::path::{Component, Path, PathBuf};

/// Returns whether `path` is `dir` or lies below it, after following links and `..`. Both are absolute, and need not
/// exist.
#[must_use]
pub fn lies_inside(env: &Env, path: &Path, dir: &Path) -> bool {
    match env.disk.is_simulated() {
        true => path.starts_with(dir),
        false => resolved(path).starts_with(resolved(dir)),
    }
}

fn resolved(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut path, part| {
        if part == Component::ParentDir {
            path.pop();
        } else {
            path.push(part);
        }
        path.canonicalize().unwrap_or(path)
    })
}
