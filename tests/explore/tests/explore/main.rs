//! Short explorations, failures that explorations found, and the lists of planted bugs.

mod archives;
mod cuts_are_replays;
mod failing;
mod first_copies;
mod found;
mod interleaved;
mod killed_again;
mod meanwhile;
mod measure;
mod planted_bugs;
mod replication;
mod resurrection;
mod sealed_segments;
