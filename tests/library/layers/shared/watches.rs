//! Typed watches with a range, a scan and progress.

use super::db::MapChange;
use super::futures::run;
use super::{PATIENCE, open};
use std::time::Duration;

#[test]
fn a_scan_and_its_watch_have_each_change_of_a_range_once() {
    const LAST: u64 = 60;
    let (store, _dir) = open();
    let map = store.map::<i32, u64>("map").unwrap();
    map.put_many(&[(-300, 0), (-1, 0), (0, 0), (256, 0)]).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| (1..=LAST).for_each(|it| map.put_many(&[(256, it), (0, it)]).unwrap()));
        loop {
            let (rows, mut changes) = run(map.watch().range(-1..256).scan_async()).unwrap();
            let [(-1, 0), (0, seen)] = rows[..] else { panic!("{rows:?}") };
            if seen == LAST {
                break;
            }
            let next = changes.recv_timeout(PATIENCE).unwrap().unwrap();
            assert!(
                matches!(next, MapChange::Put { key: 0, value } if value == seen + 1),
                "{next:?}"
            );
        }
    });
}

#[test]
fn progress_moves_the_position_of_a_quiet_watch() {
    let (store, _dir) = open();
    let map = store.map::<u32, u64>("map").unwrap();
    let mut changes = map.watch().key(&1).progress(Duration::from_millis(5)).start().unwrap();
    for is_async in [false, true] {
        let before = changes.position().to_string();
        map.put(&2, &0).unwrap();
        super::until("progress", || {
            let next = if is_async { run(changes.recv_async()) } else { changes.next() };
            assert!(matches!(next, Some(Ok(MapChange::Progress))), "{next:?}");
            changes.position().to_string() != before
        });
    }
    map.put(&1, &7).unwrap();
    let again = map.watch().key(&1).from(changes.position()).progress(Duration::MAX);
    let next = again.start().unwrap().recv_timeout(PATIENCE);
    assert!(matches!(next, Some(Ok(MapChange::Put { key: 1, value: 7 }))), "{next:?}");
}
