//! `SCAN` returns every key that exists from its beginning to its end, despite concurrent writes.

use crate::common::{Server, encode};
use std::collections::BTreeSet;

#[test]
fn every_key_that_stays_comes() {
    let (_server, mut client) = Server::with_client(&[]);
    let steady: BTreeSet<String> = (0..3_000).map(|number| format!("steady:{number}")).collect();
    for key in &steady {
        client.raw(&encode(&[b"SET", key.as_bytes(), b"x"]));
    }
    steady.iter().for_each(|_| assert_eq!(client.text(), "OK"));
    let (mut cursor, mut found, mut round) = ("0".to_owned(), Vec::new(), 0);
    loop {
        let answer = client.ask(&format!("SCAN {cursor} MATCH steady:* COUNT 100"));
        let mut words = answer.split(['\'', '[', ']', ' ']).filter(|word| !word.is_empty());
        cursor = words.next().expect("a cursor").to_owned();
        found.extend(words.map(str::to_owned));
        if cursor == "0" {
            break;
        }
        round += 1;
        client.ask(&format!("SET other:{round} y"));
        client.ask(&format!("SET steady:{round} changed"));
        client.ask(&format!("DEL other:{}", round - 3));
    }
    assert!(round >= 20, "pages have the size that was asked for: {round}");
    let count = found.len();
    assert_eq!(found.into_iter().collect::<BTreeSet<_>>(), steady);
    assert_eq!(count, steady.len(), "no key came twice");
}
