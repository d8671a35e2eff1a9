//! Keeps two imports from repeating or flushing each other's writes.
//!
//! An import names its connection, and then reads the names of all others. So of two that start together, at least one
//! sees the other. A name ends with its connection, so a killed import blocks nobody.

use crate::load::UNFINISHED;
use crate::{Connection, Error, Existing, ImportError, ImportOptions, Progress, Reply, Side};
use xxhash_rust::xxh3::xxh3_64;

/// Announces an import, unless it is a dry run, and fails if another one is in its way. `source` is the replication id,
/// or empty. `replays` is set if the import has writes besides a dump.
pub fn claim(
    target: &mut Connection,
    (source, replays): (&str, bool),
    options: &ImportOptions,
    progress: &mut dyn Progress,
) -> Result<(), ImportError> {
    let hash = |text: &str| if text.is_empty() { 0 } else { xxh3_64(text.as_bytes()) }.to_string();
    let (own, source, choice) = (&*UNFINISHED, hash(source), hash(&options.choice));
    let is_named =
        options.is_dry || set_name(target, &format!("{own}/{replays}/{source}/{choice}"))?;
    let mut lists = vec![clients(target).ok()];
    target.keep_alive_during(|| {
        lists.extend(options.members.iter().map(|connect| {
            clients(&mut Connection::new(Side::Target, connect().ok()?).ok()?).ok()
        }));
        Ok::<(), Error>(())
    })?;
    if replays && (!is_named || lists.contains(&None)) {
        progress.notice("warning: a second import of this source may go unnoticed, and would repeat each write: allow this user CLIENT SETNAME and CLIENT LIST, and start all members");
    }
    for line in lists.iter().flatten().flat_map(|list| list.lines()) {
        let field = |name| line.split(' ').find_map(|it| it.strip_prefix(name)).unwrap_or_default();
        let [other, its_replays, its_source, its_choice] =
            Vec::from_iter(field("name=").split('/'))[..]
        else {
            continue;
        };
        if other == own || !other.starts_with("slotcask-import:") {
            continue;
        }
        let repeats = its_source == source && (replays || its_replays == "true");
        let overlaps = its_choice == choice || its_choice == "0" || choice == "0";
        if options.existing == Existing::Flush || repeats && overlaps {
            let process = other.rsplit(':').next().unwrap_or_default().to_owned();
            return Err(ImportError::Rival { process, address: field("addr=").to_owned() });
        } else if repeats {
            progress.notice("warning: another import of this source is running: a key that both choose gets each write twice");
        }
    }
    Ok(())
}

/// Ends the claim of an import that has finished, or has written nothing. The server's health reports one that leaves
/// without this, until a later one `is_whole`: it has finished, and the target had no other keys.
pub fn release(target: &mut Connection, is_whole: bool) -> Result<(), Error> {
    set_name(target, if is_whole { "slotcask-imported" } else { "" }).map(drop)
}

/// Returns false if the user may not name its connection.
fn set_name(target: &mut Connection, name: &str) -> Result<bool, Error> {
    target.permits(&[b"CLIENT", b"SETNAME", name.as_bytes()])
}

fn clients(server: &mut Connection) -> Result<String, Error> {
    let Reply::Bulk(text) = server.ask(&[b"CLIENT", b"LIST"])? else {
        return Err(server.foreign());
    };
    Ok(String::from_utf8_lossy(&text).into_owned())
}
