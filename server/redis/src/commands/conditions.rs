//! Conditions on the value of a string, and the commands that delete a key if one holds.

use crate::commands::options::is;
use crate::commands::{CommandError, Context, Done, keys, refuse};
use crate::keyspace::view::View;
use slotcask_resp::Arguments;
use xxhash_rust::xxh3::xxh3_64;

/// Number of hexadecimal digits of a digest.
const DIGEST_LEN: usize = 16;

/// `IFEQ`, `IFNE`, `IFDEQ` or `IFDNE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    is_of_digests: bool,
    pub wants_equal: bool,
}

impl Comparison {
    /// Returns the comparison that an option names.
    pub fn of_option(word: &[u8]) -> Option<Self> {
        let at = ["IFEQ", "IFNE", "IFDEQ", "IFDNE"].iter().position(|name| is(word, name))?;
        Some(Self { is_of_digests: at >= 2, wants_equal: at % 2 == 0 })
    }

    /// Compares the string of a key with `operand`. Returns `None` if the key does not exist.
    pub fn holds(
        self,
        view: &mut View<'_>,
        key: &[u8],
        operand: &[u8],
    ) -> Result<Option<bool>, CommandError> {
        let Some(text) = view.text(key)? else { return Ok(None) };
        let is_equal = if !self.is_of_digests {
            text.len() == operand.len() && *text.read(0..usize::MAX)? == *operand
        } else if operand.len() == DIGEST_LEN {
            is(operand, &digest_of(&text.read(0..usize::MAX)?))
        } else {
            return refuse("must be exactly 16 hexadecimal characters");
        };
        Ok(Some(is_equal == self.wants_equal))
    }
}

fn digest_of(value: &[u8]) -> String {
    format!("{:0DIGEST_LEN$x}", xxh3_64(value))
}

/// `DIGEST key`.
pub fn digest(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let digest = context.view.get_with(arguments.get(1), digest_of)?;
    context.tally.read(digest.is_some());
    context.replies.bulk_or_null(digest.as_ref().map(String::as_bytes));
    Ok(())
}

/// `DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]`.
pub fn delex(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let key = arguments.get(1);
    let holds = match (arguments.len(), Comparison::of_option(arguments.get(2))) {
        (2, _) => return keys::del(context, arguments),
        (4, Some(comparison)) => comparison.holds(&mut context.view, key, arguments.get(3)),
        // Redis checks the condition only if the key has a string.
        (4, None) => context.view.text(key).and_then(|text| match text {
            Some(_) => refuse("Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"),
            None => Ok(None),
        }),
        _ => Err(CommandError::ArgumentCount { command: "delex".to_owned() }),
    };
    if matches!(holds, Err(CommandError::WrongType)) {
        return refuse("Key should be of string type if conditions are specified");
    }
    delete_if(context, key, holds? == Some(true))
}

/// `DELIFEQ key value`.
pub fn delifeq(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (key, equal) = (arguments.get(1), Comparison { is_of_digests: false, wants_equal: true });
    let holds = equal.holds(&mut context.view, key, arguments.get(2))?;
    delete_if(context, key, holds == Some(true))
}

fn delete_if(context: &mut Context<'_>, key: &[u8], holds: bool) -> Done {
    if holds {
        context.view.delete(key)?;
        context.view.notify(b'g', "del", key);
    }
    context.replies.count(holds.into());
    Ok(())
}
