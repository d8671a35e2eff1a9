//! The program that `cargo fuzz` builds: libFuzzer drives the target that `SLOTCASK_FUZZ_TARGET` names. `.ci/fuzz`
//! runs it for each target. In an ordinary build, the program lists the targets.

#![forbid(unsafe_code)]
#![cfg_attr(fuzzing, no_main)]

#[cfg(not(fuzzing))]
fn main() {
    slotcask_fuzz::TARGETS.iter().for_each(|target| println!("{}", target.name));
}

#[cfg(fuzzing)]
mod driver {
    use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};
    use slotcask_fuzz::{TARGETS, Target, find};
    use std::path::PathBuf;
    use std::sync::LazyLock;

    static TARGET: LazyLock<Target> = LazyLock::new(|| {
        find(&std::env::var("SLOTCASK_FUZZ_TARGET").unwrap_or_default()).unwrap_or_else(|| {
            eprintln!("set SLOTCASK_FUZZ_TARGET to one of these names:");
            TARGETS.iter().for_each(|target| eprintln!("{}", target.name));
            std::process::exit(2)
        })
    });

    /// Writes the seeds to libFuzzer's corpus, which is the first directory among the arguments.
    fn write_seeds() {
        let seeds = (TARGET.seeds)();
        let corpus = std::env::args_os().skip(1).map(PathBuf::from).find(|path| path.is_dir());
        let Some(corpus) = corpus else { return };
        for (number, seed) in seeds.iter().enumerate() {
            let path = corpus.join(format!("seed-{number}"));
            std::fs::write(path, seed).expect("the corpus is writable");
        }
    }

    fuzz_target!(init: write_seeds(), |data: &[u8]| {
        (TARGET.run)(data);
    });

    // Repairs the checksums of seven inputs in eight, so that the code behind them runs.
    fuzz_mutator!(|data: &mut [u8], size: usize, size_max: usize, seed: u32| {
        let size = fuzzer_mutate(data, size, size_max);
        if let Some(reseal) = TARGET.reseal.filter(|_| !seed.is_multiple_of(8)) {
            reseal(&mut data[..size]);
        }
        size
    });
}
