//! The seeded smoke run of all fuzz targets.

mod canaries;
mod layer_order;
mod salvage;
mod targets;
