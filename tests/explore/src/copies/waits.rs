//! A leader whose writes wait for a follower that confirms nothing. A call that logs a record and succeeds has
//! acknowledged a write which the loss of the leader would undo.

use super::{Rig, Verdict};
use slotcask::parts::ReplicaReader;
use slotcask::{CaskOptions, Error, LeaseId, Lock, Store, TableOptions, WriteOptions};
use std::sync::Arc;
use std::time::Duration;

const LEASES: u64 = 8;
const HOUR: Duration = Duration::from_secs(3600);
/// Number of cases in [`write`].
const CALLS: u64 = 20;

pub(super) fn live(seed: u64) -> Verdict {
    let mut rig = Rig::new(seed);
    let shards = 1 + rig.random.below(3) as u32;
    let store = rig.create("/store", shards)?;
    store.create_cask("cask", &CaskOptions::new().ordered(true))?;
    store.create_table("fixed", TableOptions::fixed(1, 1).ordered(true))?;
    for number in 0..LEASES {
        store.leases().grant_as(lease(number), HOUR)?;
    }
    ReplicaReader::new(&store)?.sync_replicas(Arc::default(), 1, Duration::ZERO);
    let ends = || -> slotcask::Result<Vec<u64>> {
        (0..shards).map(|shard| Ok(store.accepted(shard)?.sequence())).collect()
    };
    for _ in 0..200 {
        let (call, number, before) = (rig.random.below(CALLS), rig.random.below(LEASES), ends()?);
        match write(&store, call, number) {
            Err(Error::NotEnoughReplicas { .. }) => {}
            _ if ends()? != before => {
                return Err(format!("call {call} logged a record that no follower has").into());
            }
            Ok(()) => {}
            Err(Error::NoSuchTable { .. } | Error::TableExists { .. }) => {}
            Err(Error::NoSuchLease { .. } | Error::LeaseExists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn lease(number: u64) -> LeaseId {
    LeaseId::new(number + 1).expect("a small id is valid")
}

fn write(store: &Store, call: u64, number: u64) -> slotcask::Result<()> {
    let (cask, fixed) = (store.open_cask("cask")?, store.open_table("fixed")?);
    let (key, name) = ([number as u8], format!("t{}", number % 2));
    match call {
        0 => cask.put(key, "1"),
        1 => fixed.put_many(&[(key, [1]), ([9], [2])]),
        2 => cask.delete(key).map(drop),
        3 => cask.put_if_absent(key, "2").map(drop),
        4 => cask.expire_in(key, HOUR).map(drop),
        5 => cask.persist(key).map(drop),
        6 => cask.delete_range(key..).map(drop),
        7 => fixed.delete_prefix(key).map(drop),
        8 => fixed.pop_first().map(drop),
        9 => cask.retain(key.., |_, _| false).map(drop),
        10 => {
            let mut batch = store.batch();
            batch.put(&cask, key, "3")?;
            batch.commit()
        }
        11 => store.create_cask(&name, &CaskOptions::new()).map(drop),
        12 => store.create_table(&name, TableOptions::fixed(1, 1)).map(drop),
        13 => store.drop_table(&name),
        14 => store.clear_table("cask"),
        15 => store.clear_table("fixed"),
        16 => store.leases().grant(HOUR).map(drop),
        17 => store.leases().revoke(lease(number)),
        18 => cask.put_with(key, "4", &WriteOptions::new().lease(lease(number))),
        _ => Lock::new(&cask, key, HOUR).try_acquire("holder").map(drop),
    }
}
