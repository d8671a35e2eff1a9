//! Translates the commands that Redis sends to its replicas.
//!
//! The target lags behind the source, so a key must not expire there by the clock: a command that extends its life may
//! still be on its way. Expiry times are therefore *postponed* by a constant until the cut-over. They move with their
//! keys through `RENAME`, `COPY` and `SWAPDB`. The source sends a `DEL` for each key that expires meanwhile.

use crate::fields;
use slotcask_resp::client::number;

/// About 2,230 years in milliseconds.
const DELAY_MS: i64 = 1 << 46;

/// The result of [`postponed`] for a time that is lost.
pub(crate) const MOVED_MS: i64 = 2 * DELAY_MS;

/// The warning for such a time, or for one of a field.
pub(crate) const MOVED: &str = "warning: a replay moves some expiry times after the year 4199 (fields: 2527) to other distant years: to keep them, import a dump without --follow";

/// Postpones an expiry time. Times after the year 4199 are moved out of the range of postponed ones instead.
pub(crate) fn postponed(expires_at_ms: i64) -> i64 {
    if expires_at_ms < DELAY_MS {
        expires_at_ms.max(1) + DELAY_MS
    } else {
        expires_at_ms.max(MOVED_MS)
    }
}

/// Returns the original of a postponed time; `None` for any other time.
pub(crate) fn original(expires_at_ms: i64) -> Option<i64> {
    (DELAY_MS..2 * DELAY_MS).contains(&expires_at_ms).then(|| expires_at_ms - DELAY_MS)
}

/// The action for a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The command changes no key.
    Ignore,
    /// The command changes functions, which are not imported.
    Function,
    /// `MULTI`.
    Begin,
    /// `EXEC`.
    Commit,
    /// Later commands go to this database.
    Select(u64),
    /// `RESTORE`, whose value may need several commands.
    Restore {
        /// The key.
        name: Vec<u8>,
        /// The postponed expiry time.
        expires_at_ms: Option<i64>,
        /// The value.
        payload: Vec<u8>,
    },
    /// The target runs these words.
    Write(Vec<Vec<u8>>),
}

/// Returns the time for a number in the unit of this option of `SET`. Before version 7, Redis sends relative
/// times, which count from `now_ms`.
pub(crate) fn absolute(unit: &[u8], digits: &[u8], now_ms: i64) -> Option<i64> {
    let (factor, start) = match &unit.to_ascii_uppercase()[..] {
        b"EX" => (1000, now_ms),
        b"PX" => (1, now_ms),
        b"EXAT" => (1000, 0),
        b"PXAT" => (1, 0),
        _ => return None,
    };
    Some(number::<i64>(digits)?.saturating_mul(factor).saturating_add(start))
}

/// Translates a command. One with invalid arguments stays as it is, so that the target refuses it.
#[must_use]
pub fn step(mut words: Vec<Vec<u8>>, now_ms: i64) -> Step {
    let Some(name) = words.first().map(|name| name.to_ascii_uppercase()) else {
        return Step::Ignore;
    };
    let time = |unit: &[u8], digits: &[u8]| absolute(unit, digits, now_ms).map(postponed);
    if name == b"SET" {
        remove_comparison(&mut words);
    }
    let text = |time: i64| time.to_string().into_bytes();
    let unit: &[u8] = match &name[..] {
        b"EXPIRE" | b"SETEX" => b"EX",
        b"PEXPIRE" | b"PSETEX" => b"PX",
        b"EXPIREAT" => b"EXAT",
        _ => b"PXAT",
    };
    match (&name[..], &mut words[1..]) {
        (b"PING" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH", _) => return Step::Ignore,
        // This changes only the encoding of a HyperLogLog.
        (b"PFDEBUG", _) => return Step::Ignore,
        (b"FUNCTION", _) => return Step::Function,
        (b"MULTI", _) => return Step::Begin,
        (b"EXEC", _) => return Step::Commit,
        (b"SELECT", [database]) => {
            if let Some(database) = number(database) {
                return Step::Select(database);
            }
        }
        // The source sends only commands that took effect, so conditions such as `GT` are left out.
        (b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT", [key, digits, ..]) => {
            if let Some(at) = time(unit, digits) {
                words = vec![b"PEXPIREAT".into(), std::mem::take(key), text(at)];
            }
        }
        (b"SETEX" | b"PSETEX", [key, digits, value]) => {
            if let Some(at) = time(unit, digits) {
                let (key, value) = (std::mem::take(key), std::mem::take(value));
                words = vec![b"SET".into(), key, value, b"PXAT".into(), text(at)];
            }
        }
        (b"SET", [_, _, options @ ..]) => {
            let found = |at: usize| Some((at, time(&options[at - 1], &options[at])?));
            if let Some((at, time)) = (1..options.len()).find_map(found) {
                (options[at - 1], options[at]) = (b"PXAT".into(), text(time));
            }
        }
        (b"RESTORE" | b"RESTORE-ASKING", [key, digits, payload, options @ ..]) => {
            let is_absolute = options.iter().any(|word| word.eq_ignore_ascii_case(b"ABSTTL"));
            if let Some(at) = time(if is_absolute { b"PXAT" } else { b"PX" }, digits) {
                let (name, payload) = (std::mem::take(key), std::mem::take(payload));
                return Step::Restore {
                    name,
                    expires_at_ms: (digits != b"0").then_some(at),
                    payload,
                };
            }
        }
        (b"XADD" | b"XTRIM", _) => return stream_write(words),
        // Redis 8 sends `HINCRBYFLOAT` in this form. Hashes with expiring fields need `fields::translate` instead.
        (b"HSETEX", [_, keep, fields, count, pairs @ ..])
            if keep.eq_ignore_ascii_case(b"KEEPTTL")
                && fields.eq_ignore_ascii_case(b"FIELDS")
                && number::<usize>(count).and_then(|it| it.checked_mul(2)) == Some(pairs.len()) =>
        {
            words.drain(2..5);
            words[0] = b"HSET".into();
        }
        _ => {}
    }
    Step::Write(words)
}

/// Removes `IFEQ value` and its relatives from `SET`. The comparison has succeeded in the source.
fn remove_comparison(words: &mut Vec<Vec<u8>>) {
    let compares = |word: &[u8]| word.get(..2).is_some_and(|it| it.eq_ignore_ascii_case(b"IF"));
    while let Some(at) = (3..words.len() - 1).find(|at| compares(&words[*at])) {
        words.drain(at..at + 2);
    }
}

/// Translates `XADD` or `XTRIM`. Redis replaces an approximate bound by the exact result, but leaves its `LIMIT`. Replicas
/// ignore that option, and for other clients it is an error.
fn stream_write(mut words: Vec<Vec<u8>>) -> Step {
    let (mut at, mut is_idempotent) = (2, false);
    while let [option, next, ..] = words.get(at..).unwrap_or_default() {
        match &option.to_ascii_uppercase()[..] {
            b"LIMIT" => drop(words.drain(at..at + 2)),
            b"MAXLEN" | b"MINID" => at += if next == b"=" || next == b"~" { 3 } else { 2 },
            b"NOMKSTREAM" | b"KEEPREF" | b"DELREF" | b"ACKED" => at += 1,
            name @ (b"IDMP" | b"IDMPAUTO") if at + 3 < words.len() => {
                words.drain(at..at + 2 + usize::from(name == b"IDMP"));
                is_idempotent = true;
            }
            // Redis also sends a duplicate, which has added no entry, and so has got no id.
            b"*" if is_idempotent => return Step::Ignore,
            // Fields follow the id.
            _ => break,
        }
    }
    Step::Write(words)
}

/// Returns the original of the expiry time in a translated write, if it has one. The original is `None` if it may be lost.
pub(crate) fn expiry_of(words: &[Vec<u8>]) -> Option<Option<i64>> {
    let is = |at: usize, text: &str| {
        words.get(at).is_some_and(|it| it.eq_ignore_ascii_case(text.as_bytes()))
    };
    let time = |at: usize| number::<i64>(words.get(at)?);
    let of_key = |at| {
        time(at).and_then(|it| if it == MOVED_MS { Some(None) } else { original(it).map(Some) })
    };
    let of_field = |at| {
        time(at).and_then(|it| {
            if fields::may_be_moved(it) { Some(None) } else { fields::original(it).map(Some) }
        })
    };
    match &words.first()?.to_ascii_uppercase()[..] {
        b"SET" => of_key((3..words.len()).find(|at| is(*at, "PXAT"))? + 1),
        b"PEXPIREAT" => of_key(2),
        b"HPEXPIREAT" => of_field(2),
        b"HSETEX" if is(2, "PXAT") => of_field(3),
        _ => None,
    }
}

/// Returns a warning for a write whose result depends on the source's internals. `name` is in upper case.
pub(crate) fn warning(name: &[u8], words: &[Vec<u8>]) -> Option<&'static str> {
    let has = |option: &str| {
        let len = if name == b"XADD" { 5 } else { words.len() };
        words.iter().skip(2).take(len).any(|it| it.eq_ignore_ascii_case(option.as_bytes()))
    };
    match name {
        _ if expiry_of(words).is_some_and(|it| it.is_none()) => Some(MOVED),
        // `MAXLEN` depends on the source's blocks. Redis replaces the bound of `MINID ~` by the stream's first id, although
        // it has removed later entries too.
        b"XADD" | b"XTRIM" if has("ACKED") && (has("MAXLEN") || has("MINID") && has("=")) => Some(
            "warning: trimming with ACKED cannot be replayed exactly, so source and target may keep different acknowledged entries beyond the bound",
        ),
        b"SORT" if has("BY") && has("ALPHA") => Some(
            "warning: among equal weights, a replayed SORT .. BY .. ALPHA may store other elements, or another order",
        ),
        b"GEOSEARCHSTORE" | b"GEORADIUS" | b"GEORADIUSBYMEMBER" if has("COUNT") => Some(
            "warning: among equal distances, a replayed search with COUNT may store other places",
        ),
        _ => None,
    }
}

/// Returns a command that must follow a write. Redis sends a read of a consumer group as `XCLAIM`, and older releases omit
/// the group's new count of read entries. The count is marked as unknown, so that the lag is not computed from a stale one.
/// Newer releases then send the count.
pub(crate) fn correction(words: &[Vec<u8>]) -> Option<[&[u8]; 5]> {
    let [name, key, group, _, _, id, _, _, _, deliveries, _, _, _, last_id] = words else {
        return None;
    };
    let is_read = name == b"XCLAIM" && deliveries == b"1" && id == last_id;
    is_read.then_some([b"XGROUP", b"SETID", key, group, last_id])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split(' ').map(Vec::from).collect()
    }

    /// The first five forms come from Redis 7.2, Redis 8.8 and Valkey 9.1.
    #[test]
    fn forms_for_replicas_become_those_of_clients() {
        for (line, expected) in [
            ("XADD x MAXLEN = 1 LIMIT 100 3-1 b b", "XADD x MAXLEN = 1 3-1 b b"),
            ("XADD x LIMIT 100 MAXLEN = 1 3-1 LIMIT 5", "XADD x MAXLEN = 1 3-1 LIMIT 5"),
            (
                "xadd LIMIT nomkstream minid = 2-1 limit 0 3-1 a b",
                "xadd LIMIT nomkstream minid = 2-1 3-1 a b",
            ),
            ("XTRIM x MINID = 5-1 LIMIT 100", "XTRIM x MINID = 5-1"),
            ("HSETEX h KEEPTTL FIELDS 1 a 1.5", "HSET h a 1.5"),
            ("HSETEX h PXAT 5 FIELDS 1 a 1", "HSETEX h PXAT 5 FIELDS 1 a 1"),
            ("XTRIM x MAXLEN =", "XTRIM x MAXLEN ="),
            ("XADD", "XADD"),
            ("XADD x ACKED IDMP p * MAXLEN = 1 LIMIT 9 3-1 a b", "XADD x ACKED MAXLEN = 1 3-1 a b"),
            ("SET if if IFEQ EX KEEPTTL", "SET if if KEEPTTL"),
        ] {
            assert_eq!(step(words(line), 0), Step::Write(words(expected)), "{line}");
        }
    }

    #[test]
    fn every_expiry_time_is_postponed() {
        for (line, expected, at) in [
            ("set EX 5 nx ex 2", "set EX 5 nx PXAT", 2100),
            ("SET k v PXAT 7", "SET k v PXAT", 7),
            ("SETEX k 2 v", "SET k v PXAT", 2100),
            ("PSETEX k 2 v", "SET k v PXAT", 102),
            ("EXPIRE k 2", "PEXPIREAT k", 2100),
            ("PEXPIRE k 2", "PEXPIREAT k", 102),
            ("EXPIREAT k 2", "PEXPIREAT k", 2000),
            ("PEXPIREAT k 2 GT", "PEXPIREAT k", 2),
        ] {
            let expected = format!("{expected} {}", postponed(at));
            assert_eq!(step(words(line), 100), Step::Write(words(&expected)), "{line}");
            assert_eq!((original(postponed(at)), original(at)), (Some(at), None));
        }
        assert_eq!(step(words("SET k v KEEPTTL"), 100), Step::Write(words("SET k v KEEPTTL")));
        for late in [DELAY_MS, i64::MAX] {
            assert!(postponed(late) >= late && original(postponed(late)).is_none());
        }
    }
}
