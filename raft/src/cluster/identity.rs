//! The file `member`: the id and the address of a member, and its cluster.

use crate::cluster::wire::message::{ClusterId, Hello};
use crate::consensus::wire::{Wire, seal, unseal};
use crate::error::{Error, Result};
use crate::machine::files;
use slotcask_format::{Reason, field, fields, key_header};
use slotcask_io::Env;
use std::path::Path;

pub(crate) const FILE: &str = "member";
/// Magic of the file.
const MAGIC: u32 = u32::from_le_bytes(*b"SCID");
/// Version of the files of a member, and of the messages between members.
pub(crate) const FORMAT: u8 = 2;

/// Content of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    /// Random id that is never reused. A member that loses its directory returns with a new id.
    pub id: u64,
    /// Address for other members.
    pub address: String,
    pub cluster: Option<ClusterId>,
    /// Ids and addresses of the first members. Set only on the member that founded the cluster.
    pub founded: Vec<(u64, String)>,
    /// True if the member started with an existing store and has not yet added the other founders. Until then it is the
    /// only voter.
    pub has_store: bool,
}

/// The byte [`FORMAT`], which precedes the identity.
struct Format;

field!([Format], |_, out| FORMAT.write(out), |reader| match reader.u8()? {
    FORMAT => Ok(Self),
    found => Err(Reason::Version { supported: FORMAT.into(), found: found.into() }),
});

fields! { Identity { has_store, id, address, cluster, founded } }

impl Identity {
    /// Reads the file in `dir`. `None` in a new directory.
    pub(crate) fn read(env: &Env, dir: &Path) -> Result<Option<Self>> {
        let Some(bytes) = files::read_small(env, dir, FILE)? else { return Ok(None) };
        let identity = Self::decode(&bytes).map_err(|reason| {
            if key_header::is_encrypted(&bytes) {
                return slotcask::Error::KeyNeeded { path: dir.join(FILE) }.into();
            }
            if let Reason::Version { found, .. } = reason {
                let reason = format!(
                    "{} has the cluster format {found}, and this release of slotcask reads {FORMAT}: start it with the release that wrote it",
                    dir.display()
                );
                return Error::Founding { reason };
            }
            let reason = format!(
                "{reason}: give this member an empty directory, and the others bring it up to date"
            );
            Error::Corrupt { path: dir.join(FILE), reason }
        })?;
        Ok(Some(identity))
    }

    /// The identity of a new member.
    pub(crate) fn new(env: &Env, address: String) -> Self {
        let mut id = [0; 8];
        env.entropy.fill(&mut id);
        Self {
            id: u64::from_le_bytes(id),
            address,
            cluster: None,
            founded: Vec::new(),
            has_store: false,
        }
    }

    /// Writes the file durably.
    pub(crate) fn save(&self, env: &Env, dir: &Path) -> Result<()> {
        files::replace_small(env, dir, FILE, &self.encode())
    }

    /// Builds this member's `Hello`. `founders` is the address list that it was started with.
    pub(crate) fn hello(&self, founders: &[String]) -> Hello {
        let (id, address, cluster) = (self.id, self.address.clone(), self.cluster);
        Hello { id, address, founders: founders.to_vec(), cluster, has_store: self.has_store }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        seal(MAGIC, &(Format, self.clone()))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        unseal(MAGIC, "identity of a member", bytes).map(|(Format, identity)| identity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::sim::env_of;
    use slotcask_io::{SimDisk, SimOptions};

    #[test]
    fn a_member_remembers_who_it_is() {
        let disk = SimDisk::new(SimOptions::default());
        let (env, dir) = (env_of(1, &disk), Path::new("/member"));
        env.disk.create_dir(dir).unwrap();
        assert_eq!(Identity::read(&env, dir).unwrap(), None);
        let mut identity = Identity::new(&env, "a:1".to_owned());
        identity.save(&env, dir).unwrap();
        assert_eq!(Identity::read(&env, dir).unwrap().as_ref(), Some(&identity));
        identity.cluster = Some([5; 16]);
        identity.founded = vec![(identity.id, "a:1".to_owned()), (9, "b:1".to_owned())];
        identity.save(&env, dir).unwrap();
        assert_eq!(Identity::read(&env, dir).unwrap(), Some(identity));
    }
}
