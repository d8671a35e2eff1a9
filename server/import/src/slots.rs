//! The slots of a Redis Cluster.

use crate::{Connection, Error, Reply};

/// The slot of a key: the CRC-16 of its name, or of the tag between its first braces.
pub fn of_key(name: &[u8]) -> u16 {
    let tag = name.iter().position(|byte| *byte == b'{').and_then(|at| {
        let rest = &name[at + 1..];
        Some(&rest[..rest.iter().position(|byte| *byte == b'}').filter(|len| *len > 0)?])
    });
    let shift = |sum: u16, _| (sum << 1) ^ ((sum >> 15) * 0x1021);
    tag.unwrap_or(name)
        .iter()
        .fold(0, |sum, byte| (0..8).fold(sum ^ (u16::from(*byte) << 8), shift))
        % 16_384
}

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
