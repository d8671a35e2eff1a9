//! The protocol between members: connections, messages, and the requests of the embedded API.

pub(crate) mod channel;
#[cfg(test)]
mod golden;
pub(crate) mod message;
pub(crate) mod request;
