//! The seeded smoke run of all fuzz targets.

mod canaries;
mod salvage;
mod targets;
