//! A call of a command, with the keys and channels that it uses.

use crate::rules::names::Entry;

bitflags::bitflags! {
    /// What a call does with a key. Without a flag, it only asks about the key, and either permission will do.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Access: u8 {
        const READ = 1;
        const WRITE = 2;
    }
}

/// A key or channel that a call uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need<'a> {
    Key(&'a [u8], Access),
    /// The call reads all keys that begin with these bytes.
    Prefix(&'a [u8]),
    Channel(&'a [u8]),
    /// A pattern of channels. The user must have the very same one.
    Channels(&'a [u8]),
}

/// A call, as rules see it.
#[derive(Debug)]
pub struct Call<'a> {
    pub entry: &'static Entry,
    /// The first argument, for rules such as `+select|0`.
    pub first: &'a [u8],
    pub needs: Vec<Need<'a>>,
}
