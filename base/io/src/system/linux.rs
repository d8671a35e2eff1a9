//! The calls of Linux.

pub(super) mod copies;
pub(super) mod files;
pub(super) mod heap;
pub(super) mod memory;
mod pieces;
pub(super) mod process;
pub(super) mod ring;
pub(super) mod sockets;
