//! Messages and events for subscribers, and wake-ups for blocking pops.

mod arrivals;
pub mod changes;
pub mod channels;
pub mod event;
pub mod feed;
pub mod journal;
pub mod listener;
pub mod mailbox;
pub mod notifications;
