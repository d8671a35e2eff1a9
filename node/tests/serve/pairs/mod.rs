//! Pairs of features in servers and verbs. `docs/internals/PAIRS.md` names the test of each pair.

mod clusters;
mod document;
mod promoted;
mod refusals;
mod site;
mod users;
mod verbs;
