//! Events of a watch as fields of `SLOTCASK.WATCH`.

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
        let mut new = Self {
            time_ms: event.time_ms,
            position: event.position.to_string(),
            ..Self::default()
        };
        new.key = event.key().map(<[u8]>::to_vec);
        let before = match &event.kind {
            EventKind::Put { value, previous, .. } => {
                new.value = Some(value.to_vec());
                new.what = "put".into();
                Some(previous)
            }
            EventKind::Delete { previous, .. } => {
                new.what = "delete".into();
                Some(previous)
            }
            EventKind::Expire { previous, .. } => {
                new.what = "expire".into();
                Some(previous)
            }
            EventKind::Evict { previous, .. } => {
                new.what = "evict".into();
                Some(previous)
            }
            EventKind::DeleteRange { range } => {
                new.what = "delete-range".into();
                new.key = Some(range.start.to_vec());
                new.value = range.end.as_ref().map(|end| end.to_vec());
                None
            }
            EventKind::Compacted { oldest } => {
                new.what = "compacted".into();
                new.position = oldest.to_string();
                None
            }
            EventKind::Canceled { reason } => {
                new.what = format!("canceled: {reason}");
                None
            }
            kind => {
                new.what = match kind {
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
        new.after(before)
    }

    /// Converts an event of a cluster.
    pub fn of_cluster(event: &cluster::Event) -> Self {
        use cluster::EventKind;
        let (position, key) = (event.position.to_string(), event.key().map(<[u8]>::to_vec));
        let mut new = Self { time_ms: event.time_ms, position, key, ..Self::default() };
        let (what, before) = match &event.kind {
            EventKind::Put { value, previous, .. } => {
                new.value = Some(value.to_vec());
                ("put".into(), Some(previous))
            }
            EventKind::Delete { previous, .. } => ("delete".into(), Some(previous)),
            EventKind::Expire { previous, .. } => ("expire".into(), Some(previous)),
            EventKind::Compacted { oldest } => {
                new.position = oldest.to_string();
                ("compacted".into(), None)
            }
            EventKind::Canceled { reason } => (format!("canceled: {reason}"), None),
            EventKind::Created => ("created".into(), None),
            EventKind::Clear => ("clear".into(), None),
            _ => ("other".into(), None),
        };
        Self { what, ..new }.after(before)
    }

    /// Adds the previous value.
    fn after(self, before: Option<&Previous>) -> Self {
        let mut new = self;
        match before {
            Some(Previous::Absent) => new.before = "absent".into(),
            Some(Previous::Unavailable) => new.before = "unavailable".into(),
            Some(Previous::Value(value)) => {
                new.before = "value".into();
                new.previous = Some(value.to_vec());
            }
            _ => {}
        }
        new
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
}
