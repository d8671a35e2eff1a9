//! Connections of clients, from their acceptance to their last answer.

pub mod answer_memory;
pub mod clients;
pub mod handshake;
pub mod imports;
pub mod loading;
pub mod outbox;
pub mod registry;
pub mod stage;
pub mod task;
pub mod tracking;
