//! Messages and events for subscribers, and wake-ups for blocking pops.

pub mod blocked;
pub mod changes;
pub mod channels;
pub mod event;
pub mod feed;
pub mod mailbox;
pub mod notifications;
