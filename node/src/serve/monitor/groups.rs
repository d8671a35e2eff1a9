//! The facts of all groups, from the state of the asked server's group.

use crate::health::report::{Group, GroupMember, GroupState};
use crate::serve::admin::groups::join;
use slotcask_groups::{self as groups, Node, Standing, State};

/// Lists `own` first. A single group that serves needs no list.
pub fn facts(state: &State, own: &groups::Group, has_leader: bool) -> Vec<Group> {
    if state.origin == 0 && own.standing == Standing::Serving {
        return Vec::new();
    }
    let member = |node: &Node| GroupMember {
        address: node.address.clone(),
        clients: (node.port != 0).then(|| join(&node.host, node.port)),
        up: node.is_up,
    };
    let group = |group: &groups::Group| {
        let hash_slots = state.known.map.of_group(group.id);
        let outgoing = state.outgoing.as_ref().filter(|it| it.id.target == group.id);
        let outgoing = outgoing.map(|it| &it.hash_slots);
        let incoming = state.incoming.as_ref().filter(|it| it.id.target == group.id);
        Group {
            id: group.id.to_string(),
            asked: group.id == own.id,
            state: match group.standing {
                _ if state.known.removed.contains(&group.id) => GroupState::Removed,
                Standing::Serving => GroupState::Serving,
                Standing::Held => GroupState::Recovering,
                Standing::Restored => GroupState::Restored,
                Standing::Silent => GroupState::Unreachable,
            },
            leaderless: group.id == own.id && !has_leader,
            hash_slots: hash_slots.len(),
            ranges: hash_slots.ranges().to_vec(),
            receiving: outgoing.or(incoming.map(|it| &it.hash_slots)).map_or(0, |it| it.len()),
            // The digest itself would let a reader of the status page test passwords.
            same_users: group.users == own.users,
            members: group.nodes.iter().map(member).collect(),
        }
    };
    [own].into_iter().chain(&state.known.groups).map(group).collect()
}
