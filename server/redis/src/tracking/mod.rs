//! `CLIENT TRACKING`: tells clients when to drop the answers that they have cached.
//!
//! Invariants
//!  1. A read registers its keys before it runs, and again each time it is repeated.
//!  2. A change is reported after it has become visible. A single server reports its commits at once. Expiry, eviction,
//!     and all changes on followers and members are reported from the log.
//!  3. An invalidation never precedes the answer of a read that was registered before it.
//!  4. Whenever the server forgets registrations or misses changes, it invalidates the keys concerned, or all keys.
//!
//! As in Redis, keys are tracked by name, regardless of their database. `connection::tracking` has the options of a
//! connection, and `client::pushes` its unwritten invalidations.

mod prefixes;
pub mod registry;
mod table;
