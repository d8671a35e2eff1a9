//! Pairs of features in one store. `docs/internals/PAIRS.md` names the test of each pair.

mod copies;
mod kinds;
mod sample;
mod tools;
mod watches;
