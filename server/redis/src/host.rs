//! The interface to the process that runs the server. The process owns the store, and knows its role and its backups.

use crate::commands::{CommandError, Context, Session};
use crate::keyspace::feature::Followers;
use crate::server::Server;
use slotcask::watch::Watch;
use slotcask_format::feature::Feature;
use slotcask_groups::Node;
use slotcask_resp::{Arguments, Replies};
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;

/// The commands that the host runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the names of commands")]
pub enum Admin {
    Wait,
    Role,
    ReplicaOf,
    BgSave,
    LastSave,
    Slotcask,
    Shutdown,
}

/// The sections of `INFO` that the host writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the names of sections")]
pub enum Section {
    Memory,
    Persistence,
    Replication,
    Cpu,
    Cluster,
}

/// An encoded answer that is not ready yet. Later commands of the connection wait for it.
pub type Deferred = Pin<Box<dyn Future<Output = Vec<u8>> + Send>>;

/// The process, while it serves a store.
pub trait Host: Debug + Send + Sync {
    /// Returns whether `HELLO` reports a master.
    fn is_master(&self) -> bool;

    /// Appends the fields of a section of `INFO`.
    fn info(&self, section: Section, server: &Server, text: &mut String);

    /// Runs a command, and writes exactly one answer.
    ///
    /// # Errors
    /// The error for the client.
    fn run(
        &self,
        command: Admin,
        context: &mut Context<'_>,
        arguments: Arguments<'_>,
    ) -> Result<(), CommandError>;

    /// In a cluster and outside of a transaction: takes over a command, in place of [`Host::run`].
    fn defer(&self, command: Admin, arguments: Arguments<'_>, is_muted: bool) -> Option<Deferred>;

    /// The address of a connected follower whose release lacks a required feature.
    fn follower_without(&self, _: &Feature) -> Option<std::net::SocketAddr> {
        None
    }

    /// The servers that have the store, its writer first, and the index of this one. A single server may leave out its own
    /// address: it then reports the one at which each client has reached it.
    fn nodes(&self) -> (Vec<Node>, usize) {
        (vec![Node { is_up: true, ..Node::default() }], 0)
    }

    /// The replication offset of this server, or of another member of its cluster; 0 if it is unknown.
    fn offset(&self, _member: Option<u64>) -> u64 {
        0
    }

    /// Prepares a watch of a table of the store.
    ///
    /// # Errors
    /// If the table does not exist, or clients may not watch it.
    fn watch(&self, table: &str) -> Result<Watch, Box<dyn std::error::Error>>;
}

/// The process, while it has no store to serve.
pub trait LoadingHost: Debug + Send + Sync {
    /// Returns whether `HELLO` reports a master.
    fn is_master(&self) -> bool;

    /// Returns whether the store, and thus its users, may still arrive from a leader.
    fn awaits_copy(&self) -> bool;

    /// Appends the fields of `INFO replication`.
    fn replication(&self, text: &mut String);

    /// Runs a command, as [`Host::run`] does. The number of arguments has not been checked.
    ///
    /// # Errors
    /// The error for the client.
    fn run(
        &self,
        command: Admin,
        session: &mut Session,
        replies: &mut Replies,
        arguments: Arguments<'_>,
    ) -> Result<(), CommandError>;

    /// The `LOADING` error for commands that need a store.
    fn refusal(&self) -> CommandError;
}

impl Followers for Arc<dyn Host> {
    fn without(&self, feature: &Feature) -> Option<std::net::SocketAddr> {
        self.follower_without(feature)
    }
}
