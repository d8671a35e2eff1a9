//! Members of a cluster in this process, connected over TCP.

mod bad_input;
mod costs;
mod embedded;
mod failures;
mod members;
mod reads;
#[expect(dead_code, reason = "the tests of the server use the rest")]
mod relays;
mod trio;
