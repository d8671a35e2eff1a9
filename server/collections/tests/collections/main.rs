//! The collections, each beside a model.

mod models;
mod streams;
