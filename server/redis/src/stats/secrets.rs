//! Hides the secrets among the arguments of a command, for `SLOWLOG` and `MONITOR`.

use crate::words::is;
use slotcask_resp::Arguments;

/// Settings of Redis whose values are secrets. This server refuses them, but a client may send them.
const SECRET_SETTINGS: [&str; 7] = [
    "requirepass",
    "masterauth",
    "masteruser",
    "primaryauth",
    "primaryuser",
    "tls-key-file-pass",
    "tls-client-key-file-pass",
];

/// The words of a command, with `(redacted)` for each that may be a secret.
pub fn redacted(arguments: Arguments<'_>) -> impl Iterator<Item = &[u8]> {
    let word = move |at| if is_secret(arguments, at) { b"(redacted)" } else { arguments.get(at) };
    (0..arguments.len()).map(word)
}

/// A command with a mistake may have its secret in any place, so only known words of `HELLO` are shown.
fn is_secret(arguments: Arguments<'_>, at: usize) -> bool {
    let Some(before) = at.checked_sub(1).map(|before| arguments.get(before)) else { return false };
    let (command, word) = (arguments.get(0), arguments.get(at));
    let is_known = at == 1 && matches!(word, b"2" | b"3") || at == 2 && is(word, "AUTH");
    is(command, "AUTH")
        || is(command, "HELLO") && !is_known
        || is(command, "ACL") && at > 1
        || is(command, "CONFIG") && SECRET_SETTINGS.iter().any(|name| is(before, name))
}
