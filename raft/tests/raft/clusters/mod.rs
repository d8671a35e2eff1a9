//! Members of a cluster in this process, connected over TCP.

#[cfg(feature = "archive")]
mod archives;
mod bad_input;
mod conversion;
mod costs;
mod embedded;
mod failures;
mod health;
mod layers;
mod leases;
mod members;
mod networks;
mod pipelines;
mod reads;
mod recovery;
mod routes;
mod trio;
