//! No crash leaves a file that cannot be opened.

use super::{FILE, content, disk, env, killed, losses, read};
use slotcask_io::sim::Profile;
use slotcask_io::{IoErrorKind, OpenMode, Result, SimDisk};
use std::path::Path;

/// Opens or creates the file, gives it a durable name, and writes two blocks.
fn fill(disk: &SimDisk) -> Result<()> {
    let (env, path) = (env(disk, &[1]), Path::new(FILE));
    let is_there = env.disk.stat(path)?.is_some();
    let file =
        env.disk.open(path, if is_there { OpenMode::ReadWrite } else { OpenMode::Create })?;
    env.disk.sync_dir(Path::new("/"))?;
    file.write_at(0, &content(2))?;
    file.sync()
}

fn opens_and_fills(disk: &SimDisk) {
    if let Err(error) = read(&env(disk, &[1]), FILE) {
        assert_eq!(error.kind, IoErrorKind::NotFound, "{error}");
    }
    fill(disk).unwrap();
    assert!(read(&env(disk, &[1]), FILE).unwrap() == content(2)[..]);
}

#[test]
pub(super) fn a_new_file_opens_after_any_power_loss() {
    for profile in [Profile::Sector512, Profile::Block4k] {
        for stopped in killed(&disk(profile), fill) {
            losses(&stopped).for_each(|disk| opens_and_fills(&disk));
        }
    }
}

#[test]
pub(super) fn the_file_of_a_killed_process_is_reused_safely() {
    for profile in [Profile::Sector512, Profile::Block4k] {
        for stopped in killed(&disk(profile), fill).iter().flat_map(|first| killed(first, fill)) {
            losses(&stopped).for_each(|disk| opens_and_fills(&disk));
        }
    }
}
