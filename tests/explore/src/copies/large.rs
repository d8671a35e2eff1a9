//! Changes of large tables during a backup.

use super::backups::Model;
use crate::random::Random;
use slotcask::{
    Compression, Durability, LargeOptions, Loader, Result, Store, TableKind, WriteOptions,
};
use std::collections::BTreeMap;

const NAMES: [&str; 2] = ["l", "m"];

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Makes random changes. A load stays open for a while, so it may begin or end on either side of each step of a backup.
#[derive(Default)]
pub(super) struct Changes {
    load: Option<(&'static str, Loader, Rows)>,
}

fn row(random: &mut Random) -> (Vec<u8>, Vec<u8>) {
    let len = 1 + random.below(30) as usize;
    (random.below(64).swap_bytes().to_le_bytes().to_vec(), random.word().to_le_bytes().repeat(len))
}

impl Changes {
    /// Creates, loads or changes a table. With `may_remove`, sometimes drops or clears it instead.
    pub(super) fn change(
        &mut self,
        store: &Store,
        model: &mut Model,
        random: &mut Random,
        may_remove: bool,
    ) -> Result<()> {
        let name = NAMES[random.below(2) as usize];
        let Some((_, rows)) = model.get_mut(name) else {
            return self.create(store, name, model, random);
        };
        let (table, (key, _)) = (store.open_large(name)?, row(random));
        let buffered = WriteOptions::new().durability(Durability::Buffered);
        match random.below(32) {
            0 if may_remove => {
                model.remove(name);
                store.drop_table(name)
            }
            1 if may_remove => {
                rows.clear();
                store.clear_table(name)
            }
            2..4 => {
                let mut end = key.clone();
                end[7] += 9;
                let range = key..end;
                rows.retain(|key, _| !range.contains(key));
                table.clear_range_with(range, &buffered)
            }
            4..9 => {
                rows.remove(&key);
                table.erase_with(key, &buffered)
            }
            9..11 => store.checkpoint(),
            11 => store.merge().map(drop),
            _ => {
                let pairs: Vec<_> = (0..4).map(|_| row(random)).collect();
                rows.extend(pairs.iter().cloned());
                table.put_many_with(&pairs, &buffered)
            }
        }
    }

    fn create(
        &mut self,
        store: &Store,
        name: &'static str,
        model: &mut Model,
        random: &mut Random,
    ) -> Result<()> {
        let compression = [Compression::None, Compression::Lz4][random.below(2) as usize];
        let options = LargeOptions::new().compression(compression);
        match &self.load {
            Some((loading, ..)) if *loading == name => {
                if let Some((_, loader, rows)) = self.load.take_if(|_| random.below(8) == 0) {
                    loader.finish()?;
                    model.insert(name.to_owned(), (TableKind::Large, rows));
                }
            }
            None if random.below(3) > 0 => {
                let (mut loader, rows) =
                    (store.loader(name, &options)?, Rows::from_iter((0..40).map(|_| row(random))));
                rows.iter().try_for_each(|(key, value)| loader.push(key, value))?;
                self.load = Some((name, loader, rows));
            }
            _ => {
                store.create_large(name, &options)?;
                model.insert(name.to_owned(), (TableKind::Large, Rows::new()));
            }
        }
        Ok(())
    }
}
