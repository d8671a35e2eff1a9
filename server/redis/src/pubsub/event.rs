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

/// Converts an event of a store or a cluster. `$more` are the arms for kinds that only one of them has, and may change `$new`.
macro_rules! convert {
    ($event:ident, $new:ident, $($more:tt)*) => {{
        let (position, key) = ($event.position.to_string(), $event.key().map(<[u8]>::to_vec));
        let mut $new = WatchEvent { time_ms: $event.time_ms, position, key, ..WatchEvent::default() };
        $new.what = match &$event.kind {
            EventKind::Put { value, previous, .. } => {
                $new.value = Some(value.to_vec());
                $new.after(previous, "put")
            }
            EventKind::Delete { previous, .. } => $new.after(previous, "delete"),
            EventKind::Expire { previous, .. } => $new.after(previous, "expire"),
            EventKind::Compacted { oldest } => {
                $new.position = oldest.to_string();
                "compacted".into()
            }
            EventKind::Canceled { reason } => format!("canceled: {reason}"),
            EventKind::Created => "created".into(),
            EventKind::Clear => "clear".into(),
            $($more)*
            _ => "other".into(),
        };
        $new
    }};
}

impl WatchEvent {
    /// Converts an event of the library.
    pub fn of(event: &Event) -> Self {
        convert! { event, new,
            EventKind::Evict { previous, .. } => new.after(previous, "evict"),
            EventKind::DeleteRange { range } => {
                (new.key, new.value) = (Some(range.start.to_vec()), range.end.as_ref().map(|end| end.to_vec()));
                "delete-range".into()
            }
            EventKind::Progress => "progress".into(),
            EventKind::ExpireUnnamed { .. } => "expire-unnamed".into(),
        }
    }

    /// Converts an event of a cluster.
    pub fn of_cluster(event: &cluster::Event) -> Self {
        use cluster::EventKind;
        convert! { event, new, }
    }

    /// Sets the previous value, and returns the name of the change.
    fn after(&mut self, previous: &Previous, what: &str) -> String {
        (self.before, self.previous) = match previous {
            Previous::Absent => ("absent".into(), None),
            Previous::Unavailable => ("unavailable".into(), None),
            Previous::Value(value) => ("value".into(), Some(value.to_vec())),
            _ => (String::new(), None),
        };
        what.to_owned()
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
