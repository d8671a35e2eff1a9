//! Directories, and the changes to them that are not durable yet.

use std::collections::BTreeMap;
use std::path::{Component, Path};
use std::sync::Arc;

/// Index of a file in the disk's table.
pub(super) type FileId = usize;

/// Target of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Node {
    File(FileId),
    Dir,
}

/// The names in one directory.
pub(super) type Dir = BTreeMap<Arc<str>, Node>;

/// All directories by path. The root is "", and other paths have no leading slash.
#[derive(Debug, Clone)]
pub(super) struct Names {
    dirs: BTreeMap<Arc<str>, Arc<Dir>>,
}

/// A directory change. Paths have the same form as in [`Names`].
#[derive(Debug, Clone)]
pub(super) enum NameOp {
    Create {
        path: Arc<str>,
        file: FileId,
    },
    CreateDir {
        path: Arc<str>,
    },
    Remove {
        path: Arc<str>,
        file: FileId,
    },
    Rename {
        from: Arc<str>,
        to: Arc<str>,
        file: FileId,
        replaced: Option<FileId>,
    },
    /// Renames a directory with its contents. File systems update both names in one transaction, so
    /// exactly one survives a power loss.
    RenameDir {
        from: Arc<str>,
        to: Arc<str>,
    },
}

/// Converts `path` to the form that [`Names`] uses.
pub(super) fn normal(path: &Path) -> Arc<str> {
    let mut normal = String::new();
    for component in path.components() {
        match component {
            Component::Normal(part) => {
                if !normal.is_empty() {
                    normal.push('/');
                }
                normal.push_str(&part.to_string_lossy());
            }
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
            Component::ParentDir => panic!("a simulated path has no `..`: {}", path.display()),
        }
    }
    normal.into()
}

/// Returns the new form of `path` after directory `from` is renamed to `to`, or `None` if `path` is
/// not under `from`.
pub(super) fn moved(path: &str, from: &str, to: &str) -> Option<Arc<str>> {
    let rest = path.strip_prefix(from)?;
    (rest.is_empty() || rest.starts_with('/')).then(|| format!("{to}{rest}").into())
}

/// Directory and name of a path other than the root.
pub(super) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

impl Names {
    pub(super) fn new() -> Self {
        Self { dirs: BTreeMap::from([(Arc::from(""), Arc::default())]) }
    }

    pub(super) fn dir(&self, path: &str) -> Option<&Dir> {
        self.dirs.get(path).map(AsRef::as_ref)
    }

    pub(super) fn get(&self, path: &str) -> Option<Node> {
        if path.is_empty() {
            return Some(Node::Dir);
        }
        let (dir, name) = split(path);
        self.dirs.get(dir)?.get(name).copied()
    }

    /// Links `node` at `path`. Returns false if the parent directory does not exist.
    pub(super) fn insert(&mut self, path: &str, node: Node) -> bool {
        let (dir, name) = split(path);
        let Some(dir) = self.dirs.get_mut(dir) else { return false };
        Arc::make_mut(dir).insert(name.into(), node);
        if node == Node::Dir {
            self.ensure_dir(path);
        }
        true
    }

    /// Creates the entry table of a directory, even if the directory's own name is not durable yet.
    pub(super) fn ensure_dir(&mut self, path: &str) {
        if !self.dirs.contains_key(path) {
            self.dirs.insert(path.into(), Arc::default());
        }
    }

    /// Removes `path` if it refers to `file`. Returns whether it did.
    pub(super) fn remove(&mut self, path: &str, file: FileId) -> bool {
        let (dir, name) = split(path);
        let Some(dir) = self.dirs.get_mut(dir) else { return false };
        if dir.get(name) != Some(&Node::File(file)) {
            return false;
        }
        Arc::make_mut(dir).remove(name);
        true
    }

    /// Renames a directory with its contents. If the parent has no entry for the old name, because that entry was not
    /// durable, no entry is created for the new name.
    fn rename_dir(&mut self, from: &str, to: &str) {
        let is_named = self.get(from) == Some(Node::Dir);
        let (parent, name) = split(from);
        if let Some(parent) = self.dirs.get_mut(parent) {
            Arc::make_mut(parent).remove(name);
        }
        let new_path = |path: &Arc<str>| Some((Arc::clone(path), moved(path, from, to)?));
        let paths: Vec<_> = self.dirs.keys().filter_map(new_path).collect();
        for (old, new) in paths {
            if let Some(names) = self.dirs.remove(&old) {
                self.dirs.insert(new, names);
            }
        }
        if is_named {
            self.insert(to, Node::Dir);
        }
    }

    /// Applies one change, if its target exists.
    pub(super) fn apply(&mut self, op: &NameOp) {
        match op {
            NameOp::Create { path, file } => {
                self.insert(path, Node::File(*file));
            }
            NameOp::CreateDir { path } => {
                self.insert(path, Node::Dir);
            }
            NameOp::Remove { path, file } => {
                self.remove(path, *file);
            }
            NameOp::Rename { from, to, file, .. } => {
                // If the old name never became durable, the rename has no durable effect.
                if self.remove(from, *file) {
                    self.insert(to, Node::File(*file));
                }
            }
            NameOp::RenameDir { from, to } => self.rename_dir(from, to),
        }
    }

    /// Drops directories that their parent no longer lists.
    pub(super) fn prune(&mut self) {
        let paths: Vec<Arc<str>> = self.dirs.keys().cloned().collect();
        // In the order of paths a parent precedes its entries.
        for path in paths {
            if self.get(&path) != Some(Node::Dir) {
                self.dirs.remove(&path);
            }
        }
    }

    /// Every file with its path, in order of directories and names.
    pub(super) fn files(&self) -> impl Iterator<Item = (String, FileId)> + '_ {
        self.dirs.iter().flat_map(|(dir, names)| {
            names.iter().filter_map(move |(name, node)| match node {
                Node::File(file) if dir.is_empty() => Some((name.to_string(), *file)),
                Node::File(file) => Some((format!("{dir}/{name}"), *file)),
                Node::Dir => None,
            })
        })
    }

    /// Every file, in order of directories and names.
    pub(super) fn file_ids(&self) -> impl Iterator<Item = FileId> + '_ {
        self.dirs.values().flat_map(|names| {
            names.values().filter_map(|node| match node {
                Node::File(file) => Some(*file),
                Node::Dir => None,
            })
        })
    }

    /// Directory paths and their names, in order.
    pub(super) fn dirs(&self) -> impl Iterator<Item = (&str, &Dir)> {
        self.dirs.iter().map(|(path, dir)| (&**path, &**dir))
    }
}

impl NameOp {
    /// Returns the path that the change creates or removes.
    pub(super) fn path(&self) -> &str {
        match self {
            Self::Create { path, .. } | Self::CreateDir { path } | Self::Remove { path, .. } => {
                path
            }
            Self::Rename { to, .. } | Self::RenameDir { to, .. } => to,
        }
    }

    /// Returns the file that loses a name through this change, if any.
    pub(super) const fn unlinks(&self) -> Option<FileId> {
        match self {
            Self::Remove { file, .. } => Some(*file),
            Self::Rename { replaced, .. } => *replaced,
            Self::Create { .. } | Self::CreateDir { .. } | Self::RenameDir { .. } => None,
        }
    }

    /// Returns whether the change affects file `id`.
    pub(super) fn concerns(&self, id: FileId) -> bool {
        self.unlinks() == Some(id)
            || match self {
                Self::Create { file, .. } | Self::Rename { file, .. } => *file == id,
                Self::CreateDir { .. } | Self::Remove { .. } | Self::RenameDir { .. } => false,
            }
    }

    /// Old and new path of a directory that is renamed.
    pub(super) fn renamed_dir(&self) -> Option<(Arc<str>, Arc<str>)> {
        match self {
            Self::RenameDir { from, to } => Some((Arc::clone(from), Arc::clone(to))),
            _ => None,
        }
    }

    /// Updates the paths of a change after the directory `old` is renamed to `new`.
    pub(super) fn relocate(&mut self, old: &str, new: &str) {
        let relocate = |path: &mut Arc<str>| {
            if let Some(moved) = moved(path, old, new) {
                *path = moved;
            }
        };
        match self {
            Self::Create { path, .. } | Self::CreateDir { path } | Self::Remove { path, .. } => {
                relocate(path);
            }
            Self::Rename { from, to, .. } | Self::RenameDir { from, to } => {
                relocate(from);
                relocate(to);
            }
        }
    }

    /// Applies a sync of `dir` to the change; returns the part that stays pending.
    pub(super) fn commit(self, dir: &str, durable: &mut Names) -> Option<Self> {
        let here = |path: &str| split(path).0 == dir;
        if let Self::Rename { from, to, file, .. } = &self
            && split(from).0 != split(to).0
            && here(to)
        {
            // The new name is now durable. The old name is removed durably when its own directory
            // is synced.
            durable.insert(to, Node::File(*file));
            return Some(Self::Remove { path: Arc::clone(from), file: *file });
        }
        let concerned = match &self {
            Self::Rename { from, .. } => here(from),
            Self::RenameDir { from, to } => here(from) || here(to),
            other => here(other.path()),
        };
        if !concerned {
            return Some(self);
        }
        durable.apply(&self);
        None
    }
}
