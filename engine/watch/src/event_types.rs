//! The events that the watches of stores and of clusters have in common.

/// Declares `Event` and `EventKind` with the types of a position and of the reason for a cancellation. `fields` and
/// `kinds` are added to the common ones; `keyed` names the added kinds that concern a single key.
///
/// A generic enum would not do: programs import the variants, which is impossible through a type alias.
#[doc(hidden)]
#[macro_export]
macro_rules! event_types {
    ($position:ty, $reason:ty, fields { $($fields:tt)* } kinds { $($kinds:tt)* } keyed { $($keyed:ident)* }) => {
        /// An event and its position.
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Event {
            /// Position after this event. A watch that starts from this position continues with the next event.
            pub position: $position,
            /// Time of the change in milliseconds since 1970: when it became durable by the clock of the watched
            /// store, or the time of a cluster. 0 for events that are not changes.
            pub time_ms: u64,
            /// More events of the same atomic batch follow. In a cluster, that is an entry of the log.
            pub more: bool,
            /// Kind of event.
            pub kind: EventKind,
            $($fields)*
        }

        /// Kind of event.
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum EventKind {
            /// The watch has begun and reports all later writes. This is the first event of every watch.
            Created,
            /// A key has a new value.
            Put {
                /// The key that was written.
                key: std::sync::Arc<[u8]>,
                /// The new value.
                value: std::sync::Arc<[u8]>,
                /// Expiry time, in milliseconds since 1970.
                deadline_ms: Option<u64>,
                /// The previous value.
                previous: $crate::Previous,
            },
            /// A key was deleted. In a cluster, the end of its lease counts as a delete.
            Delete {
                /// The deleted key.
                key: std::sync::Arc<[u8]>,
                /// The previous value.
                previous: $crate::Previous,
            },
            /// The value of a key expired and was removed.
            Expire {
                /// The expired key.
                key: std::sync::Arc<[u8]>,
                /// The value that expired.
                previous: $crate::Previous,
            },
            /// The table was cleared. In a store, each shard reports its own part; see `Event::removes`.
            Clear,
            $($kinds)*
            /// The watch has ended because it fell behind: its next changes are no longer in the log or its kept
            /// history. In a cluster, another member may still have them.
            Compacted {
                /// Oldest position from which a watch can start. Earlier changes are lost to this watch.
                oldest: $position,
            },
            /// The watch has ended.
            Canceled {
                /// Why the watch has ended.
                reason: $reason,
            },
        }

        impl Event {
            /// Key of the event, if it concerns a single key.
            #[must_use]
            pub fn key(&self) -> Option<&[u8]> {
                match &self.kind {
                    EventKind::Put { key, .. }
                    | EventKind::Delete { key, .. }
                    | EventKind::Expire { key, .. }
                    $(| EventKind::$keyed { key, .. })* => Some(key),
                    _ => None,
                }
            }

            /// True for the last event of a watch.
            #[must_use]
            pub const fn is_last(&self) -> bool {
                matches!(self.kind, EventKind::Compacted { .. } | EventKind::Canceled { .. })
            }
        }
    };
}
