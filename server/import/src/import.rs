//! The steps of an import.

use crate::feed::Feed;
use crate::follow::{Followed, follow};
use crate::limits::Limits;
use crate::target::Target;
use crate::{Connect, Connection, Error, Progress, Reply, Side, check, download, load};
use slotcask_rdb::Skipped;
use std::fs::File;

/// The origin of the keys.
pub enum Source {
    /// A dump in a file that can be read twice.
    File(File),
    /// A running server. Its dump takes room in the directory for temporary files.
    Server {
        /// Opens a connection.
        connect: Connect,
        /// Replay later writes until the user asks to stop.
        follows: bool,
    },
}

/// The treatment of a target that has keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    /// The import fails.
    Refuse,
    /// Imported keys replace those with the same name.
    Merge,
    /// All keys are removed, after the dump is verified.
    Flush,
}

/// The outcome of an import.
#[derive(Debug, Clone, Copy)]
pub struct Imported {
    /// Number of keys that were written from the dump.
    pub keys: u64,
    /// Number of keys of the dump that had expired.
    pub expired: u64,
    /// Number of later writes that were replayed.
    pub writes: u64,
    /// The source had writes after the cut-over began, which the target lacks.
    pub has_late_writes: bool,
}

/// Copies all keys of `source` to `target`.
///
/// # Errors
/// See [`Error`]. The target is unchanged unless [`Stage::Load`](crate::Stage::Load) has begun.
pub fn import(
    source: Source,
    mut target: Connection,
    existing: Existing,
    progress: &mut dyn Progress,
) -> Result<Imported, Error> {
    let limits = examine(&mut target, existing)?;
    let (file, feed) = target.keep_alive_during(|| fetch(source, progress))?;
    let skipped = target.keep_alive_during(|| check::check(&file, &limits, progress))?.skipped;
    notices(&skipped).for_each(|text| progress.notice(&text));
    // A download can take long, and clients may have written meanwhile.
    examine(&mut target, existing)?;
    if existing == Existing::Flush {
        target.ask(&[b"FLUSHALL"])?;
    }
    let evicted_before = number(&mut target, "stats", "evicted_keys")?;
    let mut target = Target::new(target, limits.large_piece_max());
    target.has_transactions = limits.has_transactions();
    let loaded = load::load(&file, &mut target, feed.is_some(), progress)?;
    drop(file);
    // A source that is itself a replica passes on its leader's stream, which has selected a database earlier.
    target.select(skipped.field("repl-stream-db").and_then(|it| it.parse().ok()).unwrap_or(0));
    let followed = feed.map(|(feed, connect)| follow(feed, &connect, &mut target, progress));
    let Followed { writes, has_late_writes } = followed.transpose()?.unwrap_or_default();
    let evicted = number(target.connection()?, "stats", "evicted_keys")?;
    if let evicted @ 1.. = evicted.saturating_sub(evicted_before) {
        progress.notice(&format!(
            "warning: the target has evicted keys during the import ({evicted} so far): to keep all, raise its maxmemory, and import again"
        ));
    }
    Ok(Imported { keys: loaded.keys, expired: loaded.expired, writes, has_late_writes })
}

/// Returns a field of `INFO`; 0 if the server lacks it, or refuses the command.
pub fn number(server: &mut Connection, section: &str, name: &str) -> Result<u64, Error> {
    let fields = match server.info(section) {
        Err(Error::Refused { .. }) => Vec::new(),
        fields => fields?,
    };
    Ok(fields.iter().find(|field| field.0 == name).and_then(|it| it.1.parse().ok()).unwrap_or(0))
}

/// Returns the source's dump, and its later commands if it is followed.
fn fetch(
    source: Source,
    progress: &mut dyn Progress,
) -> Result<(File, Option<(Feed, Connect)>), Error> {
    Ok(match source {
        Source::File(file) => (file, None),
        Source::Server { connect, follows } => {
            let (file, mut source) = (tempfile::tempfile()?, Connection::to_source(&connect)?);
            if number(&mut source, "cluster", "cluster_enabled")? == 1 {
                progress.notice(
                    "warning: the source is one node of a Redis Cluster, and has only its own slots: import each primary, with --merge",
                );
            }
            match download::replicate(&mut source, &file, follows, progress) {
                Ok(position) if follows => {
                    (file, Some((Feed::start(source, connect.clone(), position)?, connect)))
                }
                Ok(_) => (file, None),
                Err(Error::NoReplication(answer)) if !follows => {
                    progress.notice(&format!(
                        "the source refused PSYNC ({answer}), so keys are read one by one: writes meanwhile may be missed"
                    ));
                    download::scan(&mut Connection::to_source(&connect)?, &file, progress)?;
                    (file, None)
                }
                Err(error) => return Err(error),
            }
        }
    })
}

/// Refuses other products, so that swapped arguments cannot write to the Redis server.
pub fn examine(target: &mut Connection, existing: Existing) -> Result<Limits, Error> {
    match target.ask(&[b"COMMAND", b"INFO", b"SLOTCASK.EXTEND"])? {
        Reply::Array(all) if matches!(all[..], [Reply::Array(_)]) => {}
        _ => return Err(Error::Foreign(Side::Target)),
    }
    let limits = Limits::of(target)?;
    match target.databases()?.iter().map(|database| database.keys).sum() {
        keys @ 1.. if existing == Existing::Refuse => Err(Error::NotEmpty(keys)),
        _ => Ok(limits),
    }
}

fn notices(skipped: &Skipped) -> impl Iterator<Item = String> {
    let Skipped { functions, modules, streams_with_producers: streams, fields } = skipped;
    let version = skipped.field("valkey-ver").map(|version| format!("Valkey {version}"));
    let version = version.or_else(|| Some(format!("Redis {}", skipped.field("redis-ver")?)));
    let scripts = fields.iter().any(|(name, _)| name == b"lua");
    let is_base = skipped.field("aof-base") == Some("1");
    [
        is_base.then(|| "warning: this is the base of an append-only directory, and lacks all writes since the last rewrite: to get them, start redis-server on that directory, and import from its address".to_owned()),
        version
            .map(|version| format!("the dump is from {version}; its auxiliary fields are skipped")),
        (*functions > 0).then(|| format!("libraries of functions are skipped: {functions}")),
        scripts.then(|| "cached scripts are skipped; clients load them again".to_owned()),
        (!modules.is_empty())
            .then(|| format!("data of modules is skipped: {}", modules.join(", "))),
        (*streams > 0)
            .then(|| format!("ids of idempotent producers are skipped in streams: {streams}")),
    ]
    .into_iter()
    .flatten()
}
