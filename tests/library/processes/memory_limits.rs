//! Stores under `ulimit -d` and `ulimit -v`. A lack of memory is an error, and a store opens within the limit in which
//! it ran. Limits apply to a whole process, so each step runs in a child.

use crate::alone::test_name;
use slotcask::{
    CaskOptions, Durability, Error, LargeOptions, Options, Store, TableOptions, WriteOptions,
};
use slotcask_testing::files::status_kib;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const STEP: &str = "SLOTCASK_MEMORY_STEP";
/// The limit on data of a store that fills up, in KiB.
const LIMIT: u32 = 48 << 10;

/// Runs a step in a child process, after `ulimit` with these arguments. Returns the numbers that the child printed.
fn run(limit: &str, step: &str, dir: &Path) -> Vec<u64> {
    let output = Command::new("sh")
        .args(["-c", &format!("ulimit -c 0 && ulimit {limit} && exec \"$0\" \"$@\"")])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", &test_name(module_path!(), "child"), "--ignored", "--nocapture"])
        .env(STEP, step)
        .current_dir(dir)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{step} under {limit}: {}\n{text}{errors}", output.status);
    let (_, numbers) = text.split_once("numbers:").expect("the child ran");
    numbers.split_whitespace().map_while(|number| number.parse().ok()).collect()
}

fn key(number: u64) -> [u8; 32] {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes());
    key
}

fn options() -> Options {
    Options::new().durability(Durability::Buffered).log_size(32 << 20).huge_pages(false)
}

fn assert_names_remedy(error: &Error) {
    assert!(matches!(error, Error::Memory { .. }), "{error:?}");
    crate::common::assert_says(error, &["ulimit -d", "raise"]);
}

/// Calls `$body` with the table of a kind.
macro_rules! with_table {
    ($store:expr, $kind:expr, |$table:ident| $body:expr) => {{
        let ordered = $kind.starts_with("ordered");
        if $kind.ends_with("fixed") {
            let options = TableOptions::fixed(32, 8).ordered(ordered).deadlines(true);
            let $table = $store.table_or_create("t", options).unwrap();
            $body
        } else {
            let $table = $store.cask_or_create("t", CaskOptions::new().ordered(ordered)).unwrap();
            $body
        }
    }};
}

/// Puts rows until one is refused, and ends without closing the store.
fn fill(kind: &str) {
    let store = options().open("store").unwrap();
    let ttl = WriteOptions::new().ttl(Duration::from_secs(3600));
    with_table!(store, kind, |table| {
        let refusal = |number| table.put_with(key(number), [7; 8], &ttl).err();
        assert_names_remedy(&(0..5_000_000).find_map(refusal).expect("the limit is met"));
        (0..100).for_each(|number| assert!(table.delete(key(number)).unwrap()));
        store.sync().unwrap();
        println!("numbers: {}", table.len());
    });
    std::process::exit(0)
}

/// Opens the store, and prints its rows, its peak memory and its memory afterwards. Prints nothing if memory is short.
fn open(kind: &str) {
    print!("numbers: ");
    match options().open("store") {
        Err(error) => assert_names_remedy(&error),
        Ok(store) => with_table!(store, kind, |table| {
            println!("{} {} {}", table.len(), status_kib("VmHWM:"), status_kib("VmRSS:"));
            assert!(table.contains(key(100)).unwrap());
            if kind.starts_with("ordered") {
                let keys = table.scan().unwrap().keys().map(Result::unwrap);
                let mut count = 0;
                assert!(keys.inspect(|_| count += 1).is_sorted());
                assert_eq!(count, table.len());
            }
        }),
    }
}

/// Creates tables with the default options, and prints the largest address space of the process.
fn create_tables() {
    let store = Store::open("store").unwrap();
    let buffered = WriteOptions::new().durability(Durability::Buffered);
    for number in 0..2000 {
        let map = store.map::<u64, u64>(&format!("m{number}")).unwrap();
        // The first maps outgrow their first mapping.
        for key in 0..if number < 20 { 3000 } else { 1 } {
            map.put_with(&key, &key, &buffered).unwrap();
        }
    }
    store.create_table("large", TableOptions::fixed(8, 1 << 20)).unwrap();
    store.close().unwrap();
    drop(store);
    let store = Store::open("store").unwrap();
    assert_eq!(store.map::<u64, u64>("m7").unwrap().get(&2999).unwrap(), Some(2999));
    println!("numbers: {}", status_kib("VmPeak:"));
}

/// Fills a table, clears it, and prints the number of rows that it then takes, up to 100.
fn refill() {
    let store = options().open("store").unwrap();
    let table = store.create_table("t", TableOptions::fixed(32, 1000)).unwrap();
    let refusal = |number| table.put(key(number), [7; 1000]).err();
    assert_names_remedy(&(0..100_000).find_map(refusal).expect("the limit is met"));
    store.clear_table("t").unwrap();
    println!("numbers: {}", (0..100).take_while(|number| refusal(*number).is_none()).count());
}

/// Gets the first rows of a large table, and prints how many it has found.
fn get_large(rows: u64) {
    let store = options().read_only(true).open("store").unwrap();
    let table = store.large("t").unwrap();
    let found = (0..rows).filter_map(|number| table.get(format!("{number:04}")).unwrap());
    println!("numbers: {}", found.count());
}

/// Prints by how many KiB an opening raises a field of the process's status.
fn measure_opening(field: &str) {
    let before = status_kib(field);
    let _store = options().read_only(true).open("store").unwrap();
    println!("numbers: {}", status_kib(field).saturating_sub(before));
}

#[test]
#[ignore = "started by the other tests"]
fn child() {
    let step = std::env::var(STEP).unwrap();
    match step.split_once(' ') {
        Some(("fill", kind)) => fill(kind),
        Some(("open", kind)) => open(kind),
        Some(("refill", _)) => refill(),
        Some(("get", rows)) => get_large(rows.parse().unwrap()),
        Some(("measure", field)) => measure_opening(field),
        _ => create_tables(),
    }
}

fn fills_up_and_opens_again(kind: &str) {
    let dir = tempfile::tempdir().unwrap();
    let run =
        |kib: u32, step: &str| run(&format!("-d {kib}"), &format!("{step} {kind}"), dir.path());
    let rows = run(LIMIT, "fill")[0];
    assert!(rows > 30_000, "only {rows} rows fit");
    assert_eq!(run(LIMIT / 4, "open"), [0; 0], "the store is larger than this limit");
    // The first opening replays the log of a killed process, and the second follows a close.
    for _ in 0..2 {
        let [found, peak, after] = run(LIMIT, "open")[..] else { panic!("the store is refused") };
        assert_eq!(found, rows);
        // The buffers of an opening take a few MiB, whatever the size of the store.
        assert!(peak <= after * 115 / 100 + (4 << 10), "a peak of {peak} KiB, and then {after}");
    }
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn a_fixed_table_fills_up_and_opens_again() {
    fills_up_and_opens_again("fixed");
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn an_ordered_fixed_table_fills_up_and_opens_again() {
    fills_up_and_opens_again("ordered-fixed");
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn a_cask_table_fills_up_and_opens_again() {
    fills_up_and_opens_again("cask");
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn an_ordered_cask_table_fills_up_and_opens_again() {
    fills_up_and_opens_again("ordered-cask");
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "without claims, a table reserves its addresses")]
fn default_tables_take_few_addresses() {
    for limit in ["-v 1000000", "-c 0"] {
        let dir = tempfile::tempdir().unwrap();
        let peak = run(limit, "tables", dir.path())[0];
        assert!(peak < 1 << 20, "{peak} KiB of addresses");
    }
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn a_full_table_takes_rows_again_after_a_clear() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(run(&format!("-d {LIMIT}"), "refill fixed", dir.path()), [100]);
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn gets_of_a_large_table_stay_within_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let store = options().open(dir.path().join("store")).unwrap();
    let table = store.large_or_create("t", LargeOptions::new()).unwrap();
    for number in 0..2200 {
        table.put(format!("{number:04}"), [7; 16_000]).unwrap();
    }
    store.close().unwrap();
    assert_eq!(run("-d 32768", "get 2200", dir.path()), [2200]);
}

#[test]
#[cfg_attr(slotcask_portable, ignore = "only Linux reports what a memory limit counts")]
fn reading_the_keys_of_long_rows_takes_few_addresses() {
    let dir = tempfile::tempdir().unwrap();
    let store = options().open(dir.path().join("store")).unwrap();
    let table = store.cask_or_create("t", CaskOptions::new().ordered(true)).unwrap();
    for number in 0..300 {
        table.put(key(number), [7; 40_000]).unwrap();
    }
    store.close().unwrap();
    let taken = run("-v 520000", "measure VmSize:", dir.path())[0];
    assert!(taken < 64 << 10, "{taken} KiB of addresses");
}
