//! The types of values, and their bytes in the table. Types know no replies and no connections.

pub mod collections;
pub mod items;
pub mod strings;
pub mod value;
