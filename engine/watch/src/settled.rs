//! Turns a scan that ran concurrently with writers into the state at one position.

use crate::change::{What, next_unit};
use crate::register::Ask;
use crate::source::{ReadError, Source};
use slotcask_cask::KeyHash;
use slotcask_format::{Reason, mutants};
use std::collections::{BTreeMap, BTreeSet};

/// Keys and values.
pub type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

const RUN_SIZE: usize = 256 << 10;

/// Brings `pairs` to the state at `to`, by applying the logged changes between `from` and `to`. Each pair must have
/// existed at some moment after `from`. `from` and `to` each have one sequence per shard. Values that expire by
/// `now_ms` are left out.
///
/// # Errors
/// [`ReadError`].
pub fn settle<S: Source>(
    source: &S,
    ask: &Ask,
    pairs: &mut Pairs,
    (from, to): (&[u64], &[u64]),
    now_ms: u64,
) -> Result<(), ReadError> {
    let failed = |reason: Reason| ReadError::Failed(reason.to_string());
    for shard in (0..from.len() as u8).filter(|at| ask.only.is_none_or(|only| only == *at)) {
        let (mut next, last) = (from[usize::from(shard)] + 1, to[usize::from(shard)]);
        if next > last || mutants::active("store_scan_is_not_settled") {
            continue;
        }
        let (mut reader, mut bytes) = (source.reader(shard, next)?, Vec::new());
        while next <= last {
            bytes.clear();
            let Some(run) = source.read(&mut reader, RUN_SIZE, &mut bytes)? else {
                return Err(ReadError::Failed(
                    "the log ends before its last durable record".to_owned(),
                ));
            };
            let (mut rest, mut changes) = (&bytes[..], Vec::new());
            while next_unit(&mut rest, &mut changes).map_err(failed)? {
                let own = changes.iter().filter(|change| change.table == ask.table);
                for change in own.filter(|change| (next..=last).contains(&change.record.sequence)) {
                    let key = change.record.key;
                    let routing = source.ident().routing;
                    let is_here = |key: &[u8]| ask.only.is_some() || routing.shard_of(key) == shard;
                    match &change.what {
                        What::Put { deadline_ms } if ask.scope.contains(key) => {
                            if deadline_ms.is_none_or(|deadline| deadline > now_ms) {
                                let value = change.value().map_err(failed)?;
                                pairs.insert(key.to_vec(), value.to_vec());
                            } else {
                                pairs.remove(key);
                            }
                        }
                        What::Delete | What::Expire => drop(pairs.remove(key)),
                        What::Expired(hashes) => {
                            let (seed, gone) =
                                (source.ident().hash_seed, BTreeSet::from_iter(hashes));
                            pairs.retain(|key, _| !gone.contains(&KeyHash::of(seed, key)));
                        }
                        What::DeleteRange(end) => {
                            let is_in = |own: &[u8]| own >= key && end.is_none_or(|end| own < end);
                            pairs.retain(|key, _| !(is_in(key) && is_here(key)));
                        }
                        What::Clear | What::Drop(_) => pairs.retain(|key, _| !is_here(key)),
                        What::Put { .. } | What::Create | What::Nothing => {}
                    }
                }
            }
            next = run.last + 1;
        }
    }
    Ok(())
}
