//! Events of a watch as text, as JSON, and as fields of the server's protocol.

use crate::text::{Style, insert_stored, to_json};
use serde_json::{Map, Value, json};
use slotcask::watch::{Event, EventKind, Previous};
use slotcask_raft::cluster::watch as cluster;

/// An event to print or send.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchEvent {
    /// Kind of the event.
    pub what: String,
    /// The key, or the first key of a range.
    pub key: Option<Vec<u8>>,
    /// The new value, or the end of a range.
    pub value: Option<Vec<u8>>,
    /// `value`, `absent` or `unavailable`; empty if the watch has no previous values.
    pub before: String,
    /// The previous value.
    pub previous: Option<Vec<u8>>,
    /// Milliseconds since 1970, or 0.
    pub time_ms: u64,
    /// Position after the event.
    pub position: String,
}

/// Number of fields of an event in the protocol.
pub const WORDS: usize = 7;

impl WatchEvent {
    /// Converts an event of the library.
    pub fn of(event: &Event) -> Self {
        let mut told = Self {
            time_ms: event.time_ms,
            position: event.position.to_string(),
            ..Self::default()
        };
        told.key = event.key().map(<[u8]>::to_vec);
        let before = match &event.kind {
            EventKind::Put { value, previous, .. } => {
                told.value = Some(value.to_vec());
                told.what = "put".into();
                Some(previous)
            }
            EventKind::Delete { previous, .. } => {
                told.what = "delete".into();
                Some(previous)
            }
            EventKind::Expire { previous, .. } => {
                told.what = "expire".into();
                Some(previous)
            }
            EventKind::Evict { previous, .. } => {
                told.what = "evict".into();
                Some(previous)
            }
            EventKind::DeleteRange { range } => {
                told.what = "delete-range".into();
                told.key = Some(range.start.to_vec());
                told.value = range.end.as_ref().map(|end| end.to_vec());
                None
            }
            EventKind::Compacted { oldest } => {
                told.what = "compacted".into();
                told.position = oldest.to_string();
                None
            }
            EventKind::Canceled { reason } => {
                told.what = format!("canceled: {reason}");
                None
            }
            kind => {
                told.what = match kind {
                    EventKind::Created => "created",
                    EventKind::Progress => "progress",
                    EventKind::Clear => "clear",
                    EventKind::ExpireUnnamed { .. } => "expire-unnamed",
                    _ => "other",
                }
                .into();
                None
            }
        };
        told.after(before)
    }

    /// Converts an event of a cluster.
    pub fn of_cluster(event: &cluster::Event) -> Self {
        use cluster::EventKind;
        let (position, key) = (event.position.to_string(), event.key().map(<[u8]>::to_vec));
        let mut told = Self { time_ms: event.time_ms, position, key, ..Self::default() };
        let (what, before) = match &event.kind {
            EventKind::Put { value, previous, .. } => {
                told.value = Some(value.to_vec());
                ("put".into(), Some(previous))
            }
            EventKind::Delete { previous, .. } => ("delete".into(), Some(previous)),
            EventKind::Expire { previous, .. } => ("expire".into(), Some(previous)),
            EventKind::Compacted { oldest } => {
                told.position = oldest.to_string();
                ("compacted".into(), None)
            }
            EventKind::Canceled { reason } => (format!("canceled: {reason}"), None),
            EventKind::Created => ("created".into(), None),
            EventKind::Clear => ("clear".into(), None),
            _ => ("other".into(), None),
        };
        Self { what, ..told }.after(before)
    }

    /// Adds the previous value.
    fn after(self, before: Option<&Previous>) -> Self {
        let mut told = self;
        match before {
            Some(Previous::Absent) => told.before = "absent".into(),
            Some(Previous::Unavailable) => told.before = "unavailable".into(),
            Some(Previous::Value(value)) => {
                told.before = "value".into();
                told.previous = Some(value.to_vec());
            }
            _ => {}
        }
        told
    }

    /// Fields in the order of the protocol; `None` for missing ones.
    pub fn words(&self) -> [Option<Vec<u8>>; WORDS] {
        [
            Some(self.what.clone().into_bytes()),
            self.key.clone(),
            self.value.clone(),
            Some(self.before.clone().into_bytes()),
            self.previous.clone(),
            Some(self.time_ms.to_string().into_bytes()),
            Some(self.position.clone().into_bytes()),
        ]
    }

    /// Parses the fields of an event; `None` if they are invalid.
    pub fn of_words(words: Vec<Option<Vec<u8>>>) -> Option<Self> {
        let [what, key, value, before, previous, time_ms, position] =
            <[Option<Vec<u8>>; WORDS]>::try_from(words).ok()?;
        let text = |word: Option<Vec<u8>>| String::from_utf8(word?).ok();
        let (what, before) = (text(what)?, text(before)?);
        let (time_ms, position) = (text(time_ms)?.parse().ok()?, text(position)?);
        Some(Self { what, key, value, before, previous, time_ms, position })
    }

    /// True for changes, false for events about the watch itself.
    pub fn is_change(&self) -> bool {
        !self.is_last() && self.what != "created" && self.what != "progress"
    }

    /// True if no event follows.
    pub fn is_last(&self) -> bool {
        self.what == "compacted" || self.what.starts_with("canceled")
    }

    /// The event as a JSON object.
    pub fn json(&self, style: Style) -> String {
        let mut object = Map::new();
        object.insert("event".to_owned(), json!(self.what));
        if let Some(key) = &self.key {
            insert_stored(&mut object, "key", key, style);
        }
        if let Some(value) = &self.value {
            let name = if self.what == "delete-range" { "end" } else { "value" };
            insert_stored(&mut object, name, value, style);
        }
        match &self.previous {
            Some(previous) => insert_stored(&mut object, "previous", previous, style),
            None if self.before == "absent" => {
                object.insert("previous".to_owned(), Value::Null);
            }
            None if self.before == "unavailable" => {
                object.insert("previous_unavailable".to_owned(), json!(true));
            }
            None => {}
        }
        if self.time_ms != 0 {
            object.insert("time_ms".to_owned(), json!(self.time_ms));
        }
        object.insert("position".to_owned(), json!(self.position));
        to_json(&Value::Object(object))
    }

    /// The event as one line: kind, key and value, separated by tabs.
    pub fn line(&self, style: Style) -> Vec<u8> {
        let mut line = self.what.clone().into_bytes();
        for word in [&self.key, &self.value].into_iter().flatten() {
            line.push(b'\t');
            style.append(word, &mut line);
        }
        if !self.is_change() {
            line.push(b'\t');
            line.extend_from_slice(self.position.as_bytes());
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_the_event_again() {
        let told = WatchEvent {
            what: "put".into(),
            key: Some(b"a\tb".to_vec()),
            value: Some(b"\xff".to_vec()),
            before: "absent".into(),
            previous: None,
            time_ms: 5,
            position: "01".into(),
        };
        assert_eq!(WatchEvent::of_words(told.words().to_vec()).as_ref(), Some(&told));
        assert_eq!(WatchEvent::of_words(vec![None]), None);
        assert_eq!(told.line(Style::Escaped), b"put\ta\\tb\t\\xff");
        let json = r#"{"event":"put","key":"a\tb","position":"01","previous":null,"time_ms":5,"value":null,"value_hex":"ff"}"#;
        assert_eq!(told.json(Style::Escaped), json);
    }
}
