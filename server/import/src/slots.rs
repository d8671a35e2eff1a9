//! The slots of a Redis Cluster.

use crate::{Connection, Error, Reply};

/// Returns the slots of a node or of its primary, with those that are moving, in the words of `CLUSTER NODES`.
pub fn of_node(source: &mut Connection) -> Result<String, Error> {
    let Reply::Bulk(text) = source.ask(&[b"CLUSTER", b"NODES"])? else {
        return Err(source.foreign());
    };
    let text = String::from_utf8_lossy(&text);
    let nodes =
        || text.lines().map(|line| line.split(' ').collect::<Vec<_>>()).filter(|it| it.len() >= 8);
    let own = nodes().find(|node| node[2].contains("myself")).ok_or_else(|| source.foreign())?;
    Ok(nodes().find(|node| node[0] == own[3]).unwrap_or(own)[8..].join(" "))
}
