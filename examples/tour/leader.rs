//! The leader's process. It reads its address and then commands from standard input, and answers on standard output.

use super::rows::Rows;
use super::{Result, bank};
use slotcask::{Leader, LeaderOptions, Options, Table, TableOptions, Ticket, WriteOptions};
use std::fmt::Display;
use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

/// The environment variable that gives a leader the tour's directory.
pub(crate) const DIRECTORY: &str = "SLOTCASK_TOUR_DIRECTORY";
pub(super) const SHARDS: u32 = 4;
pub(super) const LEASE_TTL: Duration = Duration::from_secs(2);
/// Writes per acknowledgement.
const GROUP: usize = 1000;
/// One group waits for the disk while the next is written.
pub(super) const IN_FLIGHT_MAX: usize = 2 * GROUP;

/// Leads until the parent kills this process. If the parent ends first, as after Ctrl-C, removes the tour's directory.
pub(crate) fn run(directory: &Path) -> Result<()> {
    let rows = Rows::load(directory)?;
    if let Err(error) = serve(&directory.join("leader"), &rows) {
        // This fails if the parent is gone.
        let _ = answer(format_args!("error: {error}"));
    }
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(std::fs::remove_dir_all(directory)?)
}

fn serve(path: &Path, rows: &Rows) -> Result<()> {
    let mut lines = io::stdin().lines();
    let address = lines.next().ok_or("no address")??.parse()?;

    // Opening also recovers from a crash.
    let store = Options::new().shards(SHARDS).log_size(64 << 20).open(path)?;
    let table =
        store.table_or_create("rows", TableOptions::fixed(rows.key_len(), rows.value_len()))?;
    let services = store.cask("services")?;
    bank::open(&store)?;
    let leader = Leader::start(&store, LeaderOptions::new(address))?;
    answer(leader.address())?;

    for line in lines {
        match line?.split(' ').collect::<Vec<_>>()[..] {
            ["write", from, to] => write(&table, rows, from.parse()?..to.parse()?)?,
            ["transfer"] => {
                // These go on until the kill. If one fails, the store is poisoned, and the next write reports it.
                let store = store.clone();
                bank::transfer(&store, 0)?;
                std::thread::spawn(move || (1..).try_for_each(|n| bank::transfer(&store, n)));
            }
            ["transfers"] => answer(bank::check(&store)?.1)?,
            ["check", acknowledged, in_flight] => {
                answer(rows.check(&table, acknowledged.parse()?, in_flight.parse()?)?)?;
            }
            ["recovered"] => {
                answer(
                    store.recovery().shards.iter().map(|shard| shard.records_read).sum::<u64>(),
                )?;
            }
            ["sequence", shard] => answer(store.accepted(shard.parse()?)?.sequence())?,
            ["lease"] => {
                let lease = store.leases().grant(LEASE_TTL)?;
                services.put_with("web/1", "up", &WriteOptions::new().lease(lease))?;
                answer("web/1")?;
            }
            ["close"] => break,
            _ => return Err("unknown command".into()),
        }
    }
    leader.stop();
    store.close()?;
    answer("closed")
}

/// Makes the writes with these numbers, and acknowledges each group once it is synced.
///
/// `Table::put` would wait for a sync after each row. `Table::write` returns a ticket, so many rows share a sync.
fn write(table: &Table, rows: &Rows, numbers: Range<usize>) -> Result<()> {
    let (sender, groups) = mpsc::sync_channel(0);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for start in numbers.clone().step_by(GROUP) {
                let end = numbers.end.min(start + GROUP);
                let tickets: slotcask::Result<Vec<Ticket>> =
                    (start..end).map(|n| table.write(rows.key(n), rows.value(n))).collect();
                if sender.send((end, tickets)).is_err() {
                    break;
                }
            }
        });
        for (end, tickets) in groups {
            tickets?.into_iter().try_for_each(Ticket::wait)?;
            answer(end)?;
        }
        Ok(())
    })
}

fn answer(text: impl Display) -> Result<()> {
    // One system call, so that a kill cannot cut the line.
    Ok(io::stdout().write_all(format!("answer: {text}\n").as_bytes())?)
}
