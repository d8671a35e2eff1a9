//! Members of a cluster in this process, connected over TCP.

mod bad_input;
mod conversion;
mod embedded;
mod failures;
mod health;
mod members;
mod networks;
#[path = "../common/random.rs"]
mod random;
mod recovery;
mod relays;
mod trio;
