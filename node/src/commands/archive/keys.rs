//! `archive keys`: shows which keys of a key file an archive needs. It names keys only by their positions.

use super::{span_text, spans_json};
use crate::errors::{Exit, Failure};
use crate::output::Output;
use serde_json::json;
use slotcask::archive::{Archive, KeyNeed, KeyUse};

fn text_of(used: &KeyUse) -> String {
    let name = used.number.map_or("a key that the file lacks".to_owned(), |it| format!("key {it}"));
    let spans = Vec::from_iter(used.spans.iter().map(span_text)).join(", and ");
    let need = match used.need {
        KeyNeed::Unused => "unused by this archive".to_owned(),
        KeyNeed::Retired => "needed only for retired objects, until they are deleted".to_owned(),
        KeyNeed::Current => "current, so every restore needs it".to_owned(),
        _ if spans.is_empty() => "needed for lines that retention still keeps".to_owned(),
        _ if used.number.is_none() => format!("needed for the log {spans}"),
        _ => format!("needed to restore the times {spans}"),
    };
    format!("{name}: {need}")
}

/// Prints the use of each key.
pub fn run(archive: &Archive, output: &mut Output) -> Result<Exit, Failure> {
    let uses = archive.keys()?;
    let keys = uses.iter().map(|used| {
        let lines = Vec::from_iter(used.lines.iter().map(ToString::to_string));
        json!({ "key": used.number, "need": used.need.name(), "spans": spans_json(&used.spans), "lines": lines })
    });
    let text = match uses.is_empty() {
        true => "the archive is not encrypted".to_owned(),
        false => Vec::from_iter(uses.iter().map(text_of)).join("\n"),
    };
    output.result(&json!({ "keys": Vec::from_iter(keys) }), &text)?;
    let lacks_key = uses.iter().any(|used| used.number.is_none() && used.need > KeyNeed::Retired);
    Ok(if lacks_key { Exit::No } else { Exit::Done })
}
