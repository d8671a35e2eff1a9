//! The collections, each beside a model.

mod growth;
mod models;
mod rounds;
mod streams;
