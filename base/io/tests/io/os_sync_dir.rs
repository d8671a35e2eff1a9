//! Some file systems cannot sync directories, such as shared folders of virtual machines and the
//! kernel's pseudo file systems. The disk reports this as a fallback instead of failing.

use slotcask_io::{Disk, OsDisk};
use std::path::Path;

#[test]
fn a_file_system_without_syncs_of_directories_is_done_with() {
    let disk = OsDisk::default();
    let before = disk.fallbacks();
    disk.sync_dir(Path::new("/proc")).unwrap();
    disk.sync_dir(Path::new("/proc")).unwrap();
    let said: Vec<String> =
        disk.fallbacks().into_iter().filter(|said| !before.contains(said)).collect();
    assert_eq!(said.len(), 1, "{said:?}");
    assert!(said[0].contains("/proc") && said[0].contains("syncs no directories"), "{said:?}");
    assert!(disk.sync_dir(Path::new("/proc/none")).is_err());
}
