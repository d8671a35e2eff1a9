//! The background threads of a leading shop.

use crate::shop::{CUSTOMERS, Shop};
use slotcask::{Error, MapChange, Result};
use std::collections::HashMap;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Starts the threads. They end when the store is closed.
pub fn start(shop: &Shop) {
    for work in [ship, ship, forget, watch] {
        let shop = shop.clone();
        std::thread::spawn(move || {
            loop {
                match work(&shop) {
                    Ok(()) | Err(Error::JobLost { .. }) => {}
                    Err(Error::Closed) => return,
                    Err(
                        error @ (Error::DiskFull { .. }
                        | Error::NotEnoughReplicas { .. }
                        | Error::WatchEnded { .. }),
                    ) => {
                        eprintln!("{error}");
                        std::thread::sleep(SECOND);
                    }
                    Err(error) => panic!("{error}"),
                }
            }
        });
    }
}

fn ship(shop: &Shop) -> Result<()> {
    std::thread::sleep(SECOND / 20);
    shop.ship(&shop.jobs.take(16, 3 * SECOND, SECOND)?)
}

fn forget(shop: &Shop) -> Result<()> {
    std::thread::sleep(SECOND);
    (0..CUSTOMERS).try_for_each(|customer| shop.forget(customer))
}

/// Checks that a watch reports each order once, and in order.
fn watch(shop: &Shop) -> Result<()> {
    let mut last = HashMap::new();
    for change in shop.placed.watch().start()? {
        let MapChange::Put { key, value } = change? else { panic!("nothing removes a count") };
        let before = last.insert(key, value);
        assert!(before.is_none_or(|before| before + 1 == value), "{value} follows {before:?}");
    }
    Ok(())
}
