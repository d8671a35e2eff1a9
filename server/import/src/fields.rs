//! Postpones or drops the expiry times of hash fields. `replay` explains why times are postponed.

use crate::aof::Words;
use crate::replay;
use slotcask_resp::client::number;

/// About 557 years in milliseconds. The delay of keys would exceed [`TIME_MAX`].
const DELAY_MS: i64 = 1 << 44;

/// The latest expiry time of a field in Redis. Valkey accepts later ones.
const TIME_MAX: i64 = (1 << 46) - 1;

/// Postpones an expiry time. Times after the year 2527 are moved out of the range of postponed ones instead.
pub fn postponed(at_ms: i64) -> i64 {
    if at_ms < DELAY_MS { at_ms.max(1) + DELAY_MS } else { at_ms.clamp(2 * DELAY_MS, TIME_MAX) }
}

/// Returns whether a result of [`postponed`] may have lost its original.
pub const fn may_be_moved(at_ms: i64) -> bool {
    at_ms == 2 * DELAY_MS || at_ms == TIME_MAX
}

/// Returns the original of a postponed time; `None` for any other time.
pub fn original(at_ms: i64) -> Option<i64> {
    (DELAY_MS..2 * DELAY_MS).contains(&at_ms).then(|| at_ms - DELAY_MS)
}

/// Rewrites `HPEXPIREAT` or `HSETEX`, whose options may also follow the fields. Returns whether the result involves expiry
/// times; `None` if the arguments are invalid.
pub fn translate(words: &mut Words, had_times: bool, drops: bool, now_ms: i64) -> Option<bool> {
    let text = |at_ms| postponed(at_ms).to_string().into_bytes();
    let sets = words[0].eq_ignore_ascii_case(b"HSETEX");
    let start = 2 + words[2..].iter().position(|it| it.eq_ignore_ascii_case(b"FIELDS"))?;
    let len = number::<u32>(words.get(start + 1)?)? as usize * (1 + usize::from(sets));
    words.get(start + 1 + len)?;
    let mut fields: Words = words.drain(start..start + 2 + len).collect();
    if !sets {
        // Valkey also names the fields that failed a condition such as `GT`, so it stays. Postponed times keep their order.
        words[2] = text(number(words.get(2)?)?);
        words.append(&mut fields);
        return Some(true);
    }
    let options = words.split_off(2);
    match options.windows(2).find_map(|it| replay::absolute(&it[0], &it[1], now_ms)) {
        Some(at_ms) if !drops => words.extend([b"PXAT".into(), text(at_ms)]),
        _ if had_times && options.iter().any(|it| it.eq_ignore_ascii_case(b"KEEPTTL")) => {
            words.push(b"KEEPTTL".into())
        }
        _ => {
            words[0] = b"HSET".into();
            words.extend(fields.drain(2..));
            return Some(false);
        }
    }
    words.append(&mut fields);
    Some(true)
}
