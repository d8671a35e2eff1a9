//! Replaces postponed expiry times by their originals. Those of other imports into the same target stay postponed.

use crate::error::describe;
use crate::marks::Mark;
use crate::sieve::Sieve;
use crate::target::Target;
use crate::{Connection, Error, ImportError, Reply, Side, fields, replay};

/// Number of hashes that are read at once, and of fields in a page of each.
const HASHES_LEN: usize = 100;
const PAGE_LEN: &[u8] = b"200";

/// Restores the times after a replay, also after a failed one, unless the target is lost.
pub fn restore_after<T>(
    replayed: Result<T, ImportError>,
    target: &mut Target,
    sieve: &Sieve<'_>,
) -> Result<T, ImportError> {
    if matches!(replayed, Err(ImportError::General(Error::Lost(Side::Target, _)))) {
        return replayed;
    }
    let written = target.wait();
    if let Err(lost @ Error::Lost(..)) = written {
        return replayed.and(Err(lost.into()));
    }
    let restored = restore(target, sieve);
    let outcome = replayed?;
    written.and(restored)?;
    Ok(outcome)
}

fn restore(target: &mut Target, sieve: &Sieve<'_>) -> Result<(), Error> {
    let target = target.connection()?;
    for database in target.databases()? {
        let Some(origin) = sieve.origin(database.number) else { continue };
        if !database.may_expire && !sieve.marks.has_expiring(origin) {
            continue;
        }
        target.scan(database.number, |target, keys| {
            let mut keys: Vec<&[u8]> =
                keys.iter().map(|key| &key[..]).filter(|key| sieve.is_own((origin, key))).collect();
            of_keys(target, database.number, &keys)?;
            keys.retain(|key| sieve.marks.get(origin, key) == Some(Mark::Expiring));
            keys.chunks(HASHES_LEN).try_for_each(|keys| of_fields(target, keys))
        })?;
    }
    Ok(())
}

fn of_keys(target: &mut Connection, database: u64, keys: &[&[u8]]) -> Result<(), Error> {
    keys.iter().for_each(|key| target.queue(&[&b"PEXPIRETIME"[..], key]));
    target.flush()?;
    let mut changed = Vec::new();
    for key in keys {
        if let Reply::Integer(time) = target.receive(|| "PEXPIRETIME".to_owned())?
            && let Some(time) = replay::original(time)
        {
            target.queue(&[&b"PEXPIREAT"[..], key, time.to_string().as_bytes()]);
            changed.push(key);
        }
    }
    target.flush()?;
    changed.iter().try_for_each(|key| {
        target.receive(|| format!("PEXPIREAT for {}", describe(database, key))).map(drop)
    })
}

/// Each round has three pipelines: a page of each hash, the times of its fields, and their changes.
fn of_fields(target: &mut Connection, keys: &[&[u8]]) -> Result<(), Error> {
    let mut cursors: Vec<_> = keys.iter().map(|key| (*key, b"0".to_vec())).collect();
    while !cursors.is_empty() {
        for (key, cursor) in &cursors {
            target.queue(&[&b"HSCAN"[..], key, cursor, b"COUNT", PAGE_LEN, b"NOVALUES"]);
        }
        target.flush()?;
        let (mut pages, mut changes) = (Vec::new(), 0);
        for (key, _) in std::mem::take(&mut cursors) {
            let (next, names) = match target.receive_page("HSCAN") {
                // The hash has lost its last field, and another type has its name.
                Err(Error::Refused { answer, .. }) if answer.starts_with("WRONGTYPE") => continue,
                page => page?,
            };
            cursors.extend((next != b"0").then_some((key, next)));
            if !names.is_empty() {
                let head = [
                    b"HPEXPIRETIME".into(),
                    key.into(),
                    b"FIELDS".into(),
                    names.len().to_string().into_bytes(),
                ];
                target.queue(&[&head[..], &names].concat());
                pages.push((key, names));
            }
        }
        target.flush()?;
        for (key, names) in pages {
            let Reply::Array(times) = target.receive(|| "HPEXPIRETIME".to_owned())? else {
                return Err(target.foreign());
            };
            for (name, time) in names.iter().zip(times) {
                if let Reply::Integer(time) = time
                    && let Some(time) = fields::original(time)
                {
                    target.queue(&[
                        &b"HPEXPIREAT"[..],
                        key,
                        time.to_string().as_bytes(),
                        b"FIELDS",
                        b"1",
                        name,
                    ]);
                    changes += 1;
                }
            }
        }
        target.flush()?;
        (0..changes).try_for_each(|_| target.receive(|| "HPEXPIREAT".to_owned()).map(drop))?;
    }
    Ok(())
}
