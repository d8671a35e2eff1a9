//! Members of a cluster in this process, connected over TCP.

mod bad_input;
mod embedded;
mod failures;
mod health;
mod members;
#[expect(dead_code, reason = "the tests of the server use the rest")]
mod relays;
mod trio;
