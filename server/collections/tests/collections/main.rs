//! The collections, each beside a model.

mod field_expiry;
mod growth;
mod models;
mod rounds;
mod streams;
