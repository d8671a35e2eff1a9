//! The smoke run finds planted panics, and its reports can be reproduced.

use slotcask_fuzz::{CANARIES, Target, replay, smoke};

#[test]
fn every_canary_is_found_and_reproduced() {
    let find = |canary: &Target| {
        let Err(failure) = smoke(canary, 2, 2_000_000) else {
            panic!("{} was not found", canary.name)
        };
        assert!(failure.message.contains("canary"), "{}: {}", canary.name, failure.message);
        assert_eq!(replay(canary, &failure.input), Err(failure.message));
    };
    std::thread::scope(|scope| {
        for canary in CANARIES {
            scope.spawn(|| find(canary));
        }
    });
}

#[test]
fn canaries_hide_from_seeds_that_are_cut() {
    // If a damaged input reached a planted panic, the canary would not test the repair of checksums.
    for canary in CANARIES {
        for seed in (canary.seeds)() {
            for at in (0..seed.len().min(64)).filter(|_| canary.reseal.is_some()) {
                let mut seed = seed.clone();
                seed[at] ^= 0x20;
                assert!(replay(canary, &seed).is_ok(), "{} at {at}", canary.name);
            }
        }
    }
}
