//! The allocator decides by itself when to return freed memory.

/// Returns freed heap memory to the system where glibc allows that. No-op on this system.
pub fn give_back(_file_bytes: u64) {}

/// Makes glibc return large blocks as soon as they are freed. No-op on this system.
pub fn return_large_blocks() {}
