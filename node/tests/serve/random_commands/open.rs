//! Removes from answers what Redis leaves open: orders, times, and figures of its own structures.

use super::generate::FAR_FUTURE;
use super::wire::Answer;

/// Fields of `XINFO` with such values.
const OPEN_FIELDS: [&str; 6] =
    ["radix-tree-keys", "radix-tree-nodes", "idle", "inactive", "seen-time", "active-time"];

/// Starts of the fields of `XINFO` for features that this server lacks: idempotent producers and `XNACK`.
const ABSENT_FIELDS: [&str; 4] = ["idmp-", "pids-", "iids-", "nacked-"];

fn blank(answer: &mut Answer) {
    if let Answer::One(b':', number) = answer {
        number.clear();
    }
}

fn blank_fields(answer: &mut Answer) {
    let Answer::Many(_, items) = answer else { return };
    let is_absent =
        |item: &Answer| ABSENT_FIELDS.iter().any(|it| item.bytes().starts_with(it.as_bytes()));
    while let Some(at) = items.iter().position(is_absent) {
        items.drain(at..at + 2);
    }
    for at in 1..items.len() {
        if OPEN_FIELDS.iter().any(|field| field.as_bytes() == items[at - 1].bytes()) {
            blank(&mut items[at]);
        } else if items[at - 1].bytes() == b"pending" {
            // The time of delivery is the last but one.
            for entry in items[at].items_mut() {
                entry.items_mut().iter_mut().rev().nth(1).map(blank);
            }
        }
    }
    items.iter_mut().for_each(blank_fields);
}

fn settle_number(answer: &mut Answer) {
    if let Answer::One(_, text) = answer
        && let Ok(number) = String::from_utf8_lossy(text).parse::<f64>()
    {
        *text = format!("{:e}", number + 0.0).into_bytes();
    }
}

/// Gives each number with a fraction one text.
pub fn settle_fractions(answer: &mut Answer) {
    if answer.bytes().contains(&b'.') {
        settle_number(answer);
    }
    answer.items_mut().iter_mut().for_each(settle_fractions);
}

/// Redis's algorithm, Grisu2, misses the shortest digits of a few doubles, and then prints 16 or 17 for the same number.
pub fn is_same_double(ours: &Answer, theirs: &Answer) -> bool {
    let (Answer::One(kind, ours), Answer::One(other, theirs)) = (ours, theirs) else {
        return false;
    };
    let digits = theirs.iter().filter(|it| it.is_ascii_digit()).skip_while(|it| **it == b'0');
    let number = String::from_utf8_lossy(theirs).parse::<f64>();
    kind == other
        && theirs.contains(&b'.')
        && (16..=17).contains(&digits.count())
        && number.is_ok_and(|number| number.to_string().as_bytes() == ours)
}

pub fn settle(command: &[Vec<u8>], answer: &mut Answer) {
    // Redis 7 and this server print coordinates with 17 decimals, and Redis 8 with fewer.
    if command[0].starts_with(b"GEO") {
        settle_fractions(answer);
    }
    match &command[0][..] {
        b"KEYS"
        | b"HKEYS"
        | b"HVALS"
        | b"SMEMBERS"
        | b"SINTER"
        | b"SUNION"
        | b"SDIFF"
        | b"GEORADIUS"
        | b"GEORADIUSBYMEMBER_RO"
        | b"GEOSEARCH" => answer.items_mut().sort(),
        b"HGETALL" => answer.items_mut().as_chunks_mut::<2>().0.sort(),
        // Redis prints these scores with 17 digits if the sorted set is large.
        b"ZSCAN" => answer.items_mut().iter_mut().skip(1).step_by(2).for_each(settle_number),
        b"XINFO" => blank_fields(answer),
        b"XPENDING" if command.len() > 3 => {
            for entry in answer.items_mut() {
                entry.items_mut().get_mut(2).map(blank);
            }
        }
        b"PEXPIRETIME" => {
            let time = String::from_utf8_lossy(answer.bytes()).parse();
            if time.is_ok_and(|time: usize| time < FAR_FUTURE) {
                blank(answer);
            }
        }
        _ => {}
    }
}

/// Makes the texts of numbers and errors comparable.
///
/// Redis keeps the sign of a zero score only in large sorted sets. Redis 7.0 prints scores with 17 digits, and words
/// some errors differently.
pub fn settle_texts(answer: &mut Answer, is_old_redis: bool) {
    match answer {
        Answer::Many(_, items) => {
            items.iter_mut().for_each(|item| settle_texts(item, is_old_redis))
        }
        Answer::One(b'-', text) if is_old_redis => {
            text.truncate(text.iter().position(|byte| *byte == b' ').unwrap_or(text.len()));
        }
        // Redis 8 omits the empty list of an unknown command's arguments.
        Answer::One(b'-', text) => {
            text.truncate(text.strip_suffix(b", with args beginning with: ").unwrap_or(text).len());
        }
        Answer::One(b'$' | b',', text) if text == b"-0" && !is_old_redis => *text = b"0".to_vec(),
        Answer::One(b'$' | b',', text) if is_old_redis && text.len() < 30 => settle_number(answer),
        _ => {}
    }
}
