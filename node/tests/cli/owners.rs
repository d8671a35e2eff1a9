//! Root runs commands on a store of another user. All files remain accessible to this user.

use crate::common::{Place, slotcask};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

const USER: u32 = 65534;

fn owners(path: &Path, found: &mut Vec<(String, u32)>) {
    let metadata = std::fs::symlink_metadata(path).unwrap();
    found.push((path.display().to_string(), metadata.uid()));
    if metadata.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            owners(&entry.unwrap().path(), found);
        }
    }
}

#[test]
fn what_root_creates_belongs_to_the_owner_of_the_directory() {
    let place = Place::new();
    let root = Path::new(&place.path("")).to_owned();
    if chown(&root, Some(USER), Some(USER)).is_err() {
        return crate::skip::skip("owners", "only root can give files to another user");
    }
    let db = place.db();
    slotcask(&["create", &db, "--table", "keys", "--kind", "cask"]).exits(0);
    slotcask(&["put", &db, "keys", "a", "1"]).exits(0);
    slotcask(&["merge", &db]).exits(0);
    slotcask(&["backup", &db, &place.path("backup")]).exits(0);
    slotcask(&["restore", &place.path("backup"), &place.path("restored")]).exits(0);
    let mut found = Vec::new();
    owners(&root, &mut found);
    assert!(found.len() > 10, "{found:?}");
    let roots: Vec<_> = found.iter().filter(|(_, owner)| *owner != USER).collect();
    assert!(roots.is_empty(), "{roots:?}");
}
