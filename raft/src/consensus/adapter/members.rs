//! Encoding of a group's membership.

use crate::consensus::wire::Wire;
use crate::error::{Error, Result};
use bytes::Bytes;
use openraft::{BasicNode, Membership};
use slotcask_format::field::Field;
use slotcask_format::fields;
use std::collections::{BTreeMap, BTreeSet};

type Members = Membership<u64, BasicNode>;

/// The voters of each configuration, and the addresses of all members.
type Parts = (Vec<Vec<u64>>, BTreeMap<u64, BasicNode>);

fields! { BasicNode { addr } }

pub(crate) fn encode_members(members: &Members) -> Bytes {
    let configs = members.get_joint_config().iter().map(|voters| voters.iter().copied().collect());
    let nodes = members.nodes().map(|(id, node)| (*id, node.clone()));
    Parts::encode(&(configs.collect(), nodes.collect())).into()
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
    let (configs, nodes) = Parts::decode(bytes).map_err(|reason| bad(reason.to_string()))?;
    let configs = configs.into_iter().map(BTreeSet::from_iter).collect();
    // openraft checks that every voter has an address.
    Membership::new(configs, nodes).map_err(|error| bad(error.to_string()))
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
