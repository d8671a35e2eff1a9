//! Calls from the destructor of a thread-local variable work, although those of the engine may already be destroyed.

use crate::common::{store, table};
use slotcask::{CaskOptions, CaskTable, Store, Table};
use std::cell::RefCell;
use std::sync::mpsc::{Sender, channel};

/// Calls the store when the thread ends.
struct Left {
    store: Store,
    cask: CaskTable,
    fixed: Table,
    done: Sender<&'static str>,
}

thread_local!(static LEFT: RefCell<Option<Left>> = const { RefCell::new(None) });

impl Drop for Left {
    fn drop(&mut self) {
        let Self { store, cask, fixed, done } = self;
        call_everything(store, cask, fixed);
        done.send("all calls").unwrap();
    }
}

fn call_everything(store: &Store, cask: &CaskTable, fixed: &Table) {
    assert!(cask.contains("a").unwrap());
    assert_eq!(cask.get_with("a", <[u8]>::to_vec).unwrap().unwrap(), b"1");
    assert_eq!(cask.get("a").unwrap().unwrap(), b"1");
    assert_eq!(cask.iter().count(), 1);
    cask.put("b", "2").unwrap();
    cask.update("b", |old| old.map(|old| [old, b"2"].concat())).unwrap();
    assert!(cask.delete("b").unwrap());
    fixed.put([1; 8], [2; 8]).unwrap();
    assert_eq!(fixed.get([1; 8]).unwrap().unwrap(), [2; 8]);
    let mut batch = store.batch();
    batch.put(fixed, [3; 8], [4; 8]).unwrap();
    batch.commit().unwrap();
    store.sync().unwrap();
    store.checkpoint().unwrap();
    store.stats().unwrap();
}

#[test]
fn calls_work_in_the_destructor_of_a_thread_local() {
    let (store, _disk) = store(1, 1);
    let cask = store.create_cask("c", &CaskOptions::new()).unwrap();
    let fixed = table(&store, "t");
    cask.put("a", "1").unwrap();
    let (done, ends) = channel();
    let left = Left { store, cask, fixed, done };
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            // Initialize this variable before those of the engine, so that it is destroyed last.
            LEFT.with(|place| {
                let mut place = place.borrow_mut();
                let left = place.insert(left);
                call_everything(&left.store, &left.cask, &left.fixed);
            });
        });
        // The end of a scope does not wait for destructors of thread-local variables, but `join` does.
        thread.join().unwrap();
    });
    assert_eq!(ends.try_recv(), Ok("all calls"));
}
