//! Changes of the catalogue on copies. Each shard applies them at its own pace.

use crate::store::StoreInner;
use crate::store::names::TableParts;
use slotcask_fixed::SlotBudget;
use slotcask_format::record::Record;
use slotcask_format::schema::{Ddl, DdlAction, TableSchema};
use slotcask_shard::{Error, NewTable, Result, ShardState};
use std::sync::atomic::Ordering;

impl StoreInner {
    /// Applies a change of the catalogue to one shard of a copy.
    pub(crate) fn apply_ddl(&self, shard: usize, record: &Record<'_>) -> Result<()> {
        let ddl = Ddl::decode(record.value)
            .map_err(|reason| Error::corrupt(&self.root, record.sequence, reason.to_string()))?;
        self.prepare_ddl(&ddl)?;
        // Keep the entry until the shard has the table. Other shards look for the table both in `coming` and in the
        // shard.
        let taken = self.role.coming.lock().get_mut(&(ddl.table, shard)).and_then(Option::take);
        let at = &self.shards[shard];
        {
            let mut guard = at.lock();
            if guard.epoch() < record.epoch {
                guard.set_epoch(record.epoch);
            }
        }
        let mut new = taken.unwrap_or(NewTable::Nothing);
        let logged = at.log_ddl(&ddl, &mut new);
        let mut coming = self.role.coming.lock();
        if logged.is_err() && matches!(ddl.action, DdlAction::Create(_)) {
            // The table already has readers of this part, so keep it for the next attempt.
            coming.insert((ddl.table, shard), Some(new));
        } else {
            coming.remove(&(ddl.table, shard));
        }
        drop(coming);
        let sequence = logged?;
        if ddl.action == DdlAction::Drop {
            at.wait_durable(sequence, None)?;
            at.forget_table(ddl.table)?;
        }
        Ok(())
    }

    /// Prepares a change for all shards. Called when a shard applies the change, or when an opening finds it on only
    /// some shards. A new table can be opened as soon as one shard has created it. Handles to a table fail as soon as
    /// one shard has dropped it.
    pub(crate) fn prepare_ddl(&self, ddl: &Ddl) -> Result<()> {
        let mut catalogue = self.catalogue.lock();
        catalogue.ddl_last = catalogue.ddl_last.max(ddl.number);
        catalogue.table_last = catalogue.table_last.max(ddl.table);
        match &ddl.action {
            DdlAction::Create(schema) => self.prepare_table(ddl.table, schema),
            DdlAction::Drop => {
                self.names.write().retain(|_, table| {
                    let stays = table.id != ddl.table;
                    table.dropped.fetch_or(!stays, Ordering::AcqRel);
                    stays
                });
                Ok(())
            }
            DdlAction::Clear => Ok(()),
        }
    }

    fn prepare_table(&self, id: u32, schema: &TableSchema) -> Result<()> {
        let is_whole = {
            let names = self.names.read();
            let there = |state: &ShardState| state.catalogue.tables.contains_key(&id);
            names.get(&schema.name).is_some_and(|table| table.id == id)
                && self.shards.iter().enumerate().all(|(at, shard)| {
                    self.role.coming.lock().contains_key(&(id, at))
                        || there(shard.lock().state_ref())
                })
        };
        if is_whole {
            return Ok(());
        }
        let (budget, mut parts) = (SlotBudget::new(schema), TableParts::default());
        for (at, shard) in self.shards.iter().enumerate() {
            {
                let guard = shard.lock();
                if guard.state_ref().catalogue.tables.contains_key(&id) {
                    parts.add_of(guard.state_ref(), id);
                    continue;
                }
            }
            let new = self.new_on(shard, id, schema, &budget)?;
            parts.add_new(&new);
            self.role.coming.lock().insert((id, at), Some(new));
        }
        let table = parts.finish(id, schema.clone(), budget);
        self.names.write().insert(schema.name.clone(), table);
        Ok(())
    }
}
