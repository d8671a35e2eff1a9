//! The tests find every planted bug of the Raft log. Requires a build with `RUSTFLAGS="--cfg slotcask_mutants"`.

#![cfg(slotcask_mutants)]

use crate::common::explore::explore;
use slotcask_format::mutants::{RAFT, pick};

#[test]
fn every_planted_bug_is_caught() {
    crate::alone::alone(|| {
        let mut missed = Vec::new();
        for (name, what) in RAFT {
            pick(Some(name));
            let hunt = || {
                explore(1, 4000)?;
                crate::common::machine::scenarios()
            };
            let caught = std::panic::catch_unwind(hunt);
            pick(None);
            match caught {
                Ok(Ok(_)) => missed.push(format!("{name}: {what}")),
                Ok(Err(how)) => println!("{name}: {}", how.chars().take(200).collect::<String>()),
                Err(_) => println!("{name}: a panic"),
            }
        }
        explore(1, 4000).expect("without a planted bug nothing is found");
        crate::common::machine::scenarios().expect("nor here");
        println!("{} caught of {}", RAFT.len() - missed.len(), RAFT.len());
        assert!(missed.is_empty(), "{missed:#?}");
    });
}
