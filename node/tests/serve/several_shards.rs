//! Commands whose keys lie on several shards.

use crate::common::{Place, Server, encode_line, run};

/// One client repeatedly sets all keys to the same number. Readers never see two different numbers at once.
#[test]
fn a_reader_sees_a_write_to_several_shards_whole() {
    const KEYS: usize = 64;
    const WRITES: usize = 2000;
    let place = Place::new();
    run(&["create", &place.db(), "--shards", "4", "--table", "keys", "--kind", "cask"], 0);
    let server = Server::start(&place.db(), &[]);
    let keys: Vec<String> = (0..KEYS).map(|key| format!("k{key}")).collect();
    let set = |number: usize| {
        let pairs = keys.iter().map(|key| format!(" {key} {number}"));
        format!("MSET{}", pairs.collect::<String>())
    };
    let mut writer = server.client();
    assert_eq!(writer.ask(&set(0)), "OK");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // Send all writes in one pipeline.
            writer.raw(
                &(1..=WRITES).flat_map(|number| encode_line(&set(number))).collect::<Vec<_>>(),
            );
            (0..WRITES).for_each(|_| assert_eq!(writer.text(), "OK"));
        });
        let mut reader = server.client();
        let get = format!("MGET {}", keys.join(" "));
        scope.spawn(move || {
            let last = format!("'{WRITES}'");
            loop {
                let answer = reader.ask(&get);
                let numbers: Vec<&str> = answer.trim_matches(['[', ']']).split(' ').collect();
                assert!(
                    numbers.len() == KEYS && numbers.iter().all(|n| *n == numbers[0]),
                    "{answer}"
                );
                if numbers[0] == last {
                    break;
                }
            }
        });
    });
}
