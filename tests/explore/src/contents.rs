//! Reads the contents of a store in several ways, and checks that they agree.

use crate::life::{cask_key, cask_value, large_value};
use crate::model::{State, value};
use crate::verdict::Refused;
use slotcask::{Error, Store, TableInfo, TableKind};
use std::collections::BTreeMap;

fn refused(error: Error) -> Refused {
    match error {
        error @ Error::Corrupt { .. } => Refused::Error(error.to_string()),
        error => Refused::Contradiction(error.to_string()),
    }
}

/// Keys that the workloads delete from large tables, or may not have written yet.
const ABSENT: [u64; 10] = [0, 1, 2, 100, 113, 121, 125, 130, 135, 145];

fn large_contents(store: &Store, name: &str) -> Result<BTreeMap<u64, u64>, Refused> {
    let table = store.open_large(name).map_err(refused)?;
    let read = |scan: slotcask::LargeRange| scan.collect::<slotcask::Result<Vec<_>>>();
    let rows = table.scan().and_then(read).map_err(refused)?;
    let down = table.scan().and_then(|scan| read(scan.descending())).map_err(refused)?;
    if !rows.is_sorted_by(|one, next| one.0 < next.0) || !rows.iter().eq(down.iter().rev()) {
        return Err(Refused::Contradiction(format!(
            "the scans of table {name} differ or are out of order"
        )));
    }
    let contradiction = |what: &str, key: &[u8]| {
        Refused::Contradiction(format!("{what} for key {} of table {name}", key.escape_ascii()))
    };
    let mut found = BTreeMap::new();
    for (key, bytes) in rows {
        let number = String::from_utf8_lossy(&key).trim_end_matches('-').parse().ok();
        let number = number.filter(|number| key == cask_key(*number));
        let n = bytes.first_chunk().map(|first| u64::from_le_bytes(*first));
        let Some((number, n)) = number.zip(n.filter(|n| bytes == large_value(*n))) else {
            return Err(contradiction("a torn row", &key));
        };
        if table.get(&key).map_err(refused)? != Some(bytes) {
            return Err(contradiction("get and scan differ", &key));
        }
        found.insert(number, n);
    }
    for key in ABSENT.into_iter().filter(|key| !found.contains_key(key)).map(cask_key) {
        if table.contains(&key).map_err(refused)? {
            return Err(contradiction("only a get finds a row", &key));
        }
    }
    Ok(found)
}

fn cask_contents(store: &Store, name: &str) -> std::result::Result<BTreeMap<u64, u64>, Refused> {
    let table = store.open_cask(name).map_err(refused)?;
    let mut found = BTreeMap::new();
    for pair in table.iter() {
        let (key, bytes) = pair.map_err(refused)?;
        let contradiction = |what: &str| Refused::Contradiction(format!("{what} for key {key:?}"));
        let text = String::from_utf8_lossy(&key);
        let number: u64 =
            text.trim_end_matches('-').parse().map_err(|_| contradiction("an unknown key"))?;
        let n = u64::from_le_bytes(bytes[..8].try_into().expect("values have 8 bytes"));
        if bytes != cask_value(n) || key != cask_key(number) {
            return Err(contradiction("a torn value"));
        }
        if table.get(&key).map_err(refused)?.as_deref() != Some(&bytes[..]) {
            return Err(contradiction("get and iteration differ"));
        }
        if found.insert(number, n).is_some() {
            return Err(contradiction("two values"));
        }
    }
    if table.info().ordered {
        let keys: Vec<Vec<u8>> = found.keys().map(|key| cask_key(*key)).collect();
        let scan = || table.scan().map_err(refused);
        scanned(scan()?, scan()?, keys).map_err(Refused::Contradiction)?;
    }
    // Expired keys may still be counted.
    if (found.len() as u64) > table.len() {
        let what =
            format!("len of table {name} is {}, {} keys are there", table.len(), found.len());
        return Err(Refused::Contradiction(what));
    }
    Ok(found)
}

/// Checks that an ascending and a descending scan return the expected keys.
fn scanned<T: slotcask::OrderedTable>(
    up: slotcask::Range<T>,
    down: slotcask::Range<T>,
    mut expected: Vec<Vec<u8>>,
) -> Result<(), String> {
    expected.sort_unstable();
    for (scan, name) in [(up, "up"), (down.descending(), "down")] {
        let found: slotcask::Result<Vec<Vec<u8>>> = scan.keys().collect();
        let found = found.map_err(|error| error.to_string())?;
        if found != expected {
            return Err(format!("a scan {name} gives {found:?}, iteration {expected:?}"));
        }
        expected.reverse();
    }
    Ok(())
}

/// Reads the contents of a store by iteration and by single gets.
///
/// # Errors
/// The contradiction, or the error of a read.
pub fn contents(store: &Store) -> std::result::Result<State, Refused> {
    let mut state = State::default();
    for info in store.tables().map_err(|error| Refused::Error(error.to_string()))? {
        if info.kind == TableKind::Large {
            let table = match info.name.as_str() {
                "l" => &mut state.l,
                "m" => &mut state.m,
                name => return Err(Refused::Contradiction(format!("a table {name:?} is listed"))),
            };
            *table = Some(large_contents(store, &info.name)?);
            continue;
        }
        if info.kind == TableKind::Cask {
            state.c = Some(cask_contents(store, &info.name)?);
            continue;
        }
        let found = fixed_contents(store, &info).map_err(Refused::Contradiction)?;
        *(if info.name == "a" { &mut state.a } else { &mut state.b }) = Some(found);
    }
    Ok(state)
}

fn fixed_contents(
    store: &Store,
    info: &TableInfo,
) -> std::result::Result<BTreeMap<u64, u64>, String> {
    {
        let table = store.open_table(&info.name).map_err(|error| error.to_string())?;
        let mut found = BTreeMap::new();
        for pair in table.iter() {
            let (key, bytes) = pair.map_err(|error| error.to_string())?;
            let mut wide = [0; 8];
            wide[..key.len()].copy_from_slice(&key);
            let number = u64::from_le_bytes(bytes[..8].try_into().expect("values have 8 bytes"));
            if bytes != value(number, info.value_len) {
                return Err(format!("a torn value under {key:?} in table {}", info.name));
            }
            if table.get(&key).map_err(|error| error.to_string())?.as_deref() != Some(&bytes[..]) {
                return Err(format!("get and iteration differ for {key:?} in table {}", info.name));
            }
            if found.insert(u64::from_le_bytes(wide), number).is_some() {
                return Err(format!("key {key:?} stands twice in table {}", info.name));
            }
        }
        if info.ordered {
            let keys = found.keys().map(|key| key.to_le_bytes()[..info.key_len].to_vec()).collect();
            let scan = || table.scan().map_err(|error| error.to_string());
            scanned(scan()?, scan()?, keys)?;
        }
        // Expired keys may still be counted.
        if found.len() as u64 > table.len()
            || (!info.deadlines && found.len() as u64 != table.len())
        {
            return Err(format!(
                "len of table {} is {}, {} keys are there",
                info.name,
                table.len(),
                found.len()
            ));
        }
        Ok(found)
    }
}
