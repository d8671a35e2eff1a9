//! Scripts, and the decoders that scripts reach: cjson, cmsgpack, `struct` and patterns.

use crate::target::Outcome;
use slotcask_redis::fuzzing;
use std::time::Duration;

/// Time limit of a script. Patterns and scripts can take any time, and the limit must end them.
const TIME_MAX: Duration = Duration::from_millis(100);

/// Runs a script whose arguments are the lines of the input; the last one is the rest of it. The script returns 1 if a
/// property holds, and 0 if it is violated. An error, or the end of its time or memory, rejects the input.
fn check(script: &str, arguments: usize, data: &[u8]) -> Outcome {
    let arguments: Vec<&[u8]> = data.splitn(arguments, |byte| *byte == b'\n').collect();
    let answer = fuzzing::script(script.as_bytes(), &arguments, TIME_MAX).unwrap_or_default();
    assert!(answer != b":0\r\n", "the script found a violation");
    (answer == b":1\r\n").into()
}

/// A decoded value that can be encoded must decode again, to a value of the same type.
pub fn cjson(data: &[u8]) -> Outcome {
    let script = "local value = cjson.decode(ARGV[1])
        local ok, again = pcall(cjson.decode, cjson.encode(value))
        return ok and type(again) == type(value) and 1 or 0";
    check(script, 1, data)
}

/// Unpacked values, packed again, must unpack to as many values.
pub fn cmsgpack(data: &[u8]) -> Outcome {
    let script = "local function count(...) return select('#', ...) end
        local function again(...) return count(...) == count(cmsgpack.unpack(cmsgpack.pack(...))) end
        cmsgpack.unpack_limit(ARGV[1], 2, 0)
        return again(cmsgpack.unpack(ARGV[1])) and 1 or 0";
    check(script, 1, data)
}

/// The position after the unpacked values must lie behind the start, and packing them must not panic.
pub fn structs(data: &[u8]) -> Outcome {
    let script = "pcall(struct.size, ARGV[1])
        local values = {struct.unpack(ARGV[1], ARGV[2])}
        local position = table.remove(values)
        pcall(struct.pack, ARGV[1], unpack(values))
        return position >= 1 and 1 or 0";
    check(script, 2, data)
}

/// `find` and `match` must agree, and replacing each match by itself must change nothing.
pub fn pattern(data: &[u8]) -> Outcome {
    let script = "local pattern, subject = ARGV[1], ARGV[2]
        local matched, first, last = string.match(subject, pattern), string.find(subject, pattern)
        for _ in string.gmatch(subject, pattern) do end
        pcall(string.gsub, subject, pattern, ARGV[3])
        local is_inside = not first or first >= 1 and last <= #subject and first <= last + 1
        -- `find` takes a pattern without special characters as plain text; `match` ends it at a zero byte.
        local agree = (first == nil) == (matched == nil) or string.find(pattern, '%z')
        return is_inside and agree and string.gsub(subject, pattern, '%0') == subject and 1 or 0";
    check(script, 3, data)
}

/// No script may crash the interpreter, or outlast its limits.
pub fn script(data: &[u8]) -> Outcome {
    let answer = fuzzing::script(data, &[b"argument"], TIME_MAX);
    answer.is_some_and(|answer| !answer.starts_with(b"-")).into()
}
