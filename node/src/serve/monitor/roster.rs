//! Keeps a leader's list of followers in a file, so that it misses a lost follower after its own restart too.

use super::sample::KNOWN_MAX;
use std::collections::BTreeMap;
use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;

/// One line for each follower: its address for clients, and its id. The name sorts after `history`, so that all releases
/// still recognize a store that has lost its superblock.
const FILE: &str = "was-followed-by";
const LINE_MAX: usize = 256;

/// The content of the file, once it is known.
#[derive(Debug, Default)]
pub struct Roster(Option<BTreeMap<String, String>>);

impl Roster {
    /// Returns the followers of the last run; none on later calls.
    pub fn read_once(&mut self, dir: &Path) -> BTreeMap<String, String> {
        match self.0 {
            Some(_) => BTreeMap::new(),
            None => self.0.insert(read(&dir.join(FILE))).clone(),
        }
    }

    /// Makes the file list these followers. If the disk refuses that, only this process knows them.
    pub fn write(&mut self, dir: &Path, followers: BTreeMap<String, String>) {
        if self.0.as_ref() != Some(&followers) {
            let lines = followers.iter().map(|(address, id)| format!("{address} {id}\n"));
            _ = match followers.is_empty() {
                true => std::fs::remove_file(dir.join(FILE)),
                false => std::fs::write(dir.join(FILE), lines.collect::<String>()),
            };
            self.0 = Some(followers);
        }
    }
}

fn read(file: &Path) -> BTreeMap<String, String> {
    let (mut text, max) = (String::new(), (KNOWN_MAX * LINE_MAX) as u64);
    _ = std::fs::File::open(file).and_then(|file| file.take(max).read_to_string(&mut text));
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let valid = lines.filter(|(address, _)| address.parse::<SocketAddr>().is_ok());
    valid.take(KNOWN_MAX).map(|(address, id)| (address.to_owned(), id.to_owned())).collect()
}
