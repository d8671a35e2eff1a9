//! The roster: the id of the log that each member first started with.
//!
//! A member that returns with a different log has lost its votes and entries. Under its old id it could help elect a
//! leader that lacks acknowledged writes. Members exchange rosters before every vote, so such a member learns of its
//! loss from the first candidate. From then on it refuses all requests.
//!
//! An old copy of a member's directory has the right log, but lacks votes and entries too. A leader that misses an entry
//! which the member has acknowledged lists its log as [`LOST`], with the same effect.

use crate::consensus::wire::{seal, unseal};
use crate::error::{Error, Result};
use crate::machine::files;
use parking_lot::Mutex;
use slotcask_format::{Reason, mutants};
use slotcask_io::Env;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Magic of the file.
const MAGIC: u32 = u32::from_le_bytes(*b"SCRM");
/// Name of the file, beside the snapshots.
const FILE: &str = "members";

/// Replaces the id of a log that has lost entries. Older builds take it for another log, and stop too.
pub(crate) const LOST: [u8; 16] = [0xff; 16];
/// The reason for [`LOST`].
pub(crate) const OLD_COPY: &str =
    "it lacks entries that it had acknowledged, as an old copy of its directory does";

/// Ids of logs by member.
pub(crate) type Logs = BTreeMap<u64, [u8; 16]>;

/// The logs of all known members, in memory and on disk.
#[derive(Debug)]
pub(crate) struct Roster {
    env: Env,
    dir: PathBuf,
    id: u64,
    own: [u8; 16],
    known: Mutex<Logs>,
    /// By member, the last term in which this node led it, and the highest index that it has acknowledged then.
    acknowledged: Mutex<BTreeMap<u64, (u64, u64)>>,
}

impl Roster {
    /// Opens the roster in `dir` for the member `id`, whose current log has the id `own`.
    ///
    /// # Errors
    /// [`Error::LostLog`] if the member had another log before.
    pub(crate) fn open(env: &Env, dir: &Path, id: u64, own: [u8; 16]) -> Result<Self> {
        let mut known = Logs::new();
        if let Some(bytes) = files::read_small(env, dir, FILE)? {
            known = decode_file(&bytes).map_err(|reason| {
                let reason = format!("{reason}: remove the file; the other members have a copy");
                Error::Corrupt { path: dir.join(FILE), reason }
            })?;
        }
        known.entry(id).or_insert(own);
        let (env, dir) = (env.clone(), dir.to_owned());
        let roster =
            Self { env, dir, id, own, known: Mutex::new(known), acknowledged: Mutex::default() };
        roster.check().map(|()| roster)
    }

    /// Returns [`Error::LostLog`] if this member had another log before.
    pub(crate) fn check(&self) -> Result<()> {
        match self.known.lock()[&self.id] == self.own || mutants::active("lost_log_votes") {
            true => Ok(()),
            false => Err(Error::LostLog { id: self.id }),
        }
    }

    /// Returns whether the member `id` is known to have lost its log, or a part of it.
    #[cfg(feature = "cluster")]
    pub(crate) fn has_lost_log(&self, id: u64) -> bool {
        if id == self.id {
            self.check().is_err()
        } else {
            self.known.lock().get(&id) == Some(&LOST)
        }
    }

    /// Notes that the member `id` has the entries up to `index` durably, as this node has sent them in `term`.
    pub(crate) fn note_acknowledged(&self, id: u64, term: u64, index: u64) {
        let mut acknowledged = self.acknowledged.lock();
        let last = acknowledged.entry(id).or_default();
        *last = (term, index).max(*last);
    }

    /// Returns whether the member `id` has acknowledged the entry at `index` in `term`. Only the leader of a later term
    /// can remove that entry.
    pub(crate) fn has_acknowledged(&self, id: u64, term: u64, index: u64) -> bool {
        self.acknowledged.lock().get(&id).is_some_and(|last| last.0 == term && last.1 >= index)
    }

    pub(crate) fn known(&self) -> Logs {
        self.known.lock().clone()
    }

    /// Merges the roster of another member. For each member, the first known log id is kept. For this member's own
    /// entry, the other roster wins, because the local roster may have been lost with the log. [`LOST`] always wins.
    pub(crate) fn learn(&self, told: &Logs) -> Result<()> {
        let mut known = self.known.lock();
        let before = known.clone();
        for (id, log) in told {
            let kept = known.entry(*id).or_insert(*log);
            if *kept != LOST && (*log == LOST || *id == self.id) {
                *kept = *log;
            }
        }
        if *known != before { self.save(&known) } else { Ok(()) }
    }

    fn save(&self, known: &Logs) -> Result<()> {
        files::replace_small(&self.env, &self.dir, FILE, &seal(MAGIC, known))
    }
}

pub(crate) fn decode_file(bytes: &[u8]) -> Result<Logs, Reason> {
    unseal(MAGIC, "logs of members", bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::sim::env_of;
    use slotcask_io::{SimDisk, SimOptions};

    #[test]
    fn a_member_takes_part_with_its_first_log_alone() {
        let disk = SimDisk::new(SimOptions::default());
        let env = env_of(1, &disk);
        let dir = Path::new("/snapshots");
        env.disk.create_dir(dir).unwrap();
        let roster = Roster::open(&env, dir, 1, [1; 16]).unwrap();
        roster.learn(&Logs::from([(2, [2; 16])])).unwrap();
        roster.learn(&Logs::from([(1, [1; 16]), (2, [9; 16]), (3, [3; 16])])).unwrap();
        let again = Roster::open(&env, dir, 1, [1; 16]).unwrap();
        assert_eq!(again.known(), Logs::from([(1, [1; 16]), (2, [2; 16]), (3, [3; 16])]));
        // The directory of the log is new, and another member reports the earlier log.
        let error = Roster::open(&env, dir, 1, [7; 16]).unwrap_err();
        assert!(matches!(error, Error::LostLog { id: 1 }), "{error}");
        again.check().unwrap();
        again.learn(&Logs::from([(1, [4; 16])])).unwrap();
        assert!(again.check().is_err() && Roster::open(&env, dir, 1, [1; 16]).is_err());
    }
}
