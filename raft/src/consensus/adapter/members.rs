//! Encoding of a group's membership.

use crate::error::{Error, Result};
use bytes::Bytes;
use openraft::{BasicNode, Membership};
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};
use std::collections::{BTreeMap, BTreeSet};

type Members = Membership<u64, BasicNode>;

pub(crate) fn encode_members(members: &Members) -> Bytes {
    let mut out = Writer::new();
    let configs = members.get_joint_config();
    out.u32(configs.len() as u32);
    for voters in configs {
        out.u32(voters.len() as u32);
        for voter in voters {
            out.u64(*voter);
        }
    }
    let nodes: Vec<_> = members.nodes().collect();
    out.u32(nodes.len() as u32);
    for (id, node) in nodes {
        out.u64(*id).bytes(node.addr.as_bytes());
    }
    out.finish().into()
}

/// Encodes the membership of a group with a single voter.
#[cfg(feature = "cluster")]
pub(crate) fn sole_member(id: u64, address: &str) -> Result<Bytes> {
    let nodes = BTreeMap::from([(id, BasicNode::new(address))]);
    let members = Membership::new(vec![BTreeSet::from([id])], nodes);
    Ok(encode_members(&members.map_err(Error::machine)?))
}

pub(crate) fn decode_members(bytes: &[u8]) -> Result<Members> {
    let bad = |reason: String| Error::machine(format!("the members of a group: {reason}"));
    let (configs, nodes) = read(bytes).map_err(|reason| bad(reason.to_string()))?;
    // openraft checks that every voter has an address.
    Membership::new(configs, nodes).map_err(|error| bad(error.to_string()))
}

type Parts = (Vec<BTreeSet<u64>>, BTreeMap<u64, BasicNode>);

fn read(bytes: &[u8]) -> Result<Parts, Reason> {
    let mut reader = Reader::new(bytes);
    let mut configs = Vec::new();
    for _ in 0..reader.count("configurations", 4)? {
        let count = reader.count("voters", 8)?;
        configs.push((0..count).map(|_| reader.u64()).collect::<Result<_, _>>()?);
    }
    let mut nodes = BTreeMap::new();
    for _ in 0..reader.count("nodes", 12)? {
        let id = reader.u64()?;
        nodes.insert(id, BasicNode::new(String::from_utf8_lossy(reader.bytes()?)));
    }
    reader.finish()?;
    Ok((configs, nodes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_who_they_were() {
        let nodes: BTreeMap<u64, BasicNode> =
            (1..6).map(|id| (id, BasicNode::new(format!("host-{id}:1")))).collect();
        let joint = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
        let members = Membership::new(joint, nodes).unwrap();
        let bytes = encode_members(&members);
        assert_eq!(decode_members(&bytes).unwrap(), members);
        assert!(decode_members(&bytes[1..]).is_err());
        assert_eq!(
            decode_members(&encode_members(&Members::default())).unwrap(),
            Members::default()
        );
    }
}
