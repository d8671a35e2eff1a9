//! The hash slots of a source in a Redis Cluster, and of a group.

use crate::error::is_outage;
use crate::{Connection, Error, Reply};
use slotcask_groups::{HashSlots, hash_slot};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use xxhash_rust::xxh3::xxh3_64;

/// The keys that a server with `--redis-cluster` answers for.
#[derive(Debug, Clone, Eq)]
#[non_exhaustive]
pub struct Share {
    /// The hash slots of its group; all if the server does not tell.
    pub hash_slots: HashSlots,
    /// Tells the user that other groups have keys, or may have.
    pub warning: Option<String>,
    /// A hash of the hash slots of all groups; `None` if the server does not tell. Runs for different groups cover each hash
    /// slot once if they have seen the same layout.
    pub layout: Option<String>,
}

/// A move between two other groups changes no key of this one.
impl PartialEq for Share {
    fn eq(&self, other: &Self) -> bool {
        (&self.hash_slots, &self.warning) == (&other.hash_slots, &other.warning)
    }
}

impl Share {
    /// Asks a server. Returns `None` if it has no hash slots.
    ///
    /// # Errors
    /// If the connection fails, or the group serves no keys.
    pub fn of(server: &mut Connection) -> Result<Option<Self>, Error> {
        // Unlike `INFO`, this needs no permission.
        let Reply::Array(fields) = server.ask(&[b"HELLO"])? else { return Err(server.foreign()) };
        let mode = ["mode", "cluster"].map(|word| Reply::Bulk(word.into()));
        if !fields.chunks(2).any(|pair| pair == mode) {
            return Ok(None);
        }
        let ((text, owners), warning) = match of_nodes(server) {
            Err(Error::Refused { answer, .. }) if !is_outage(&answer) => (
                (format!("0-{}", hash_slot::COUNT - 1), BTreeSet::new()),
                Some(format!(
                    "warning: the server may be one of several groups, but it refused CLUSTER NODES: {answer}"
                )),
            ),
            text => (text?, None),
        };
        let range = |word: &str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            first.parse().ok().zip(last.parse().ok())
        };
        let hash_slots = HashSlots::new(text.split(' ').filter_map(range));
        let hash_slots = hash_slots.ok_or_else(|| server.foreign())?;
        let owners = String::from_iter(owners);
        let layout =
            warning.is_none().then(|| format!("{:08x}", xxh3_64(owners.as_bytes()) as u32));
        let mut share = Self { hash_slots, warning, layout };
        if share.is_partial() {
            share.warning = Some(format!(
                "warning: this covers only one of several groups, with {} of 16384 hash slots: run the command for each group",
                share.hash_slots.len()
            ));
        }
        Ok(Some(share))
    }

    /// Returns whether other groups own hash slots.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.hash_slots.len() < hash_slot::COUNT.into()
    }
}

/// Appends a hash tag to `name` that gives it the hash slot of `key`. Not every key can be a tag, but the numbers up to
/// 109,757 reach all hash slots.
pub fn beside(name: &[u8], key: &[u8]) -> Vec<u8> {
    static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
        let mut tags = vec![0; hash_slot::COUNT.into()];
        (0..=109_757_u32)
            .for_each(|it| tags[usize::from(hash_slot::of(it.to_string().as_bytes()))] = it);
        tags
    });
    [name, format!("{{{}}}", TAGS[usize::from(hash_slot::of(key))]).as_bytes()].concat()
}

/// Returns the slots of a node or of its primary, with those that are moving, in the words of `CLUSTER NODES`.
pub fn of_node(source: &mut Connection) -> Result<String, Error> {
    of_nodes(source).map(|(own, _)| own)
}

/// As [`of_node`], and also the slots of each owner with their epoch, which each move raises.
fn of_nodes(source: &mut Connection) -> Result<(String, BTreeSet<String>), Error> {
    let Reply::Bulk(text) = source.ask(&[b"CLUSTER", b"NODES"])? else {
        return Err(source.foreign());
    };
    let text = String::from_utf8_lossy(&text);
    let nodes =
        || text.lines().map(|line| line.split(' ').collect::<Vec<_>>()).filter(|it| it.len() >= 8);
    let own = nodes().find(|node| node[2].contains("myself")).ok_or_else(|| source.foreign())?;
    let owners = nodes().filter(|node| node.len() > 8);
    let owners = owners.map(|node| format!("{} {};", node[6], node[8..].join(" "))).collect();
    Ok((nodes().find(|node| node[0] == own[3]).unwrap_or(own)[8..].join(" "), owners))
}
