//! Sends writes to the target in a pipeline.

use crate::error::describe;
use crate::limits::Limits;
use crate::{Connection, Error, Progress, Reply, Side};
use std::collections::VecDeque;

/// A batch is sent when it has this many commands or bytes.
const BATCH_LEN: usize = 1000;
const BATCH_SIZE: usize = 256 << 10;

/// Bytes of a command's name or first argument that are kept for an error message.
const KEPT_LEN: usize = 100;

/// The server that is written. An error may belong to an earlier command than the call that returns it.
pub struct Target {
    connection: Connection,
    /// The database that commands go to.
    database: u64,
    /// The database that the connection has selected, if it is known.
    selected: Option<u64>,
    /// Database, name and first argument of the commands without an answer.
    unanswered: VecDeque<(u64, Vec<u8>, Vec<u8>)>,
    /// Number of these commands that are not sent yet.
    unsent: usize,
    /// Maximum bytes of a large piece.
    pub large_piece_max: usize,
    /// Values replace the keys that exist.
    pub replaces: bool,
    /// Otherwise, the number of values that the server has refused because their keys exist.
    pub kept: u64,
    /// Any two keys fit one transaction.
    has_transactions: bool,
    /// The keys of a command must share a hash slot.
    pub has_hash_slots: bool,
    /// How far the server's clock is ahead of this machine's.
    pub lead_ms: i64,
    /// No key or field may expire before the later writes are replayed.
    pub postpones: bool,
    /// Fields lose their times to live.
    pub drops_field_expiry: bool,
}

impl Target {
    pub const fn new(connection: Connection, large_piece_max: usize) -> Self {
        Self {
            connection,
            database: 0,
            selected: None,
            unanswered: VecDeque::new(),
            unsent: 0,
            large_piece_max,
            replaces: true,
            kept: 0,
            has_transactions: false,
            has_hash_slots: false,
            lead_ms: 0,
            postpones: false,
            drops_field_expiry: false,
        }
    }

    /// Prepares the writes to a server with these limits, and warns if the user may not begin a transaction.
    pub fn with(
        mut connection: Connection,
        limits: &Limits,
        progress: &mut dyn Progress,
    ) -> Result<Self, Error> {
        let has_transactions = limits.has_transactions() && connection.permits(&[b"MULTI"])?;
        if has_transactions {
            connection.ask(&[b"EXEC"])?;
        } else if limits.has_transactions() {
            progress.notice("this user may not send MULTI, so after a kill, delete the keys that match slotcask-import:*");
        }
        let target = Self::new(connection, limits.large_piece_max());
        Ok(Self { has_transactions, has_hash_slots: limits.share.is_some(), ..target })
    }

    pub const fn select(&mut self, database: u64) {
        self.database = database;
    }

    /// Queues a command. Its errors name its first argument as the key.
    pub fn write(&mut self, words: &[impl AsRef<[u8]>]) -> Result<(), Error> {
        self.write_for(words.get(1).map_or(&[], AsRef::as_ref), words)
    }

    /// Queues a command whose errors name `key`.
    pub fn write_for(&mut self, key: &[u8], words: &[impl AsRef<[u8]>]) -> Result<(), Error> {
        if self.selected.replace(self.database) != Some(self.database) {
            // The answer must be known before the next write, which would otherwise go to another database.
            let number = self.database.to_string();
            self.wait()?;
            self.connection.ask(&[b"SELECT", number.as_bytes()])?;
        }
        let kept = |word: &[u8]| word[..word.len().min(KEPT_LEN)].to_vec();
        self.unanswered.push_back((self.database, kept(words[0].as_ref()), kept(key)));
        self.connection.queue(words);
        self.unsent += 1;
        if self.unsent >= BATCH_LEN || self.connection.output.len() >= BATCH_SIZE {
            // The server works on this batch while the caller prepares the next one.
            self.send(self.unsent)?;
        }
        Ok(())
    }

    /// Runs commands after all earlier ones have succeeded, in the database of the last one. They form a transaction if
    /// the server and the user's permissions allow it. Otherwise each waits for the one before.
    pub fn write_together(&mut self, key: &[u8], commands: &[&[&[u8]]]) -> Result<(), Error> {
        self.wait()?;
        if !self.has_transactions {
            return commands
                .iter()
                .try_for_each(|it| self.write_for(key, it).and_then(|()| self.wait()));
        }
        self.connection.ask(&[b"MULTI"])?;
        // After a refused command, `EXEC` only ends the transaction.
        let queued =
            commands.iter().try_for_each(|it| self.write_for(key, it)).and_then(|()| self.wait());
        if matches!(queued, Err(Error::Lost(..))) {
            return queued;
        }
        let Reply::Array(replies) = queued.and(self.connection.ask(&[b"EXEC"]))? else {
            return Err(self.connection.foreign());
        };
        for (words, reply) in commands.iter().zip(replies) {
            self.kept += u64::from(words[0] == b"RENAMENX" && matches!(reply, Reply::Integer(0)));
            if let Reply::Error(answer) = reply {
                let what =
                    format!("{} for {}", words[0].escape_ascii(), describe(self.database, key));
                return Err(Error::Refused { side: Side::Target, what, answer });
            }
        }
        Ok(())
    }

    /// Waits until all commands have succeeded.
    pub fn wait(&mut self) -> Result<(), Error> {
        self.send(0)
    }

    /// Keeps an idle connection alive. No-op on a busy one, so that its pipeline stays full.
    pub fn keep_alive(&mut self) -> Result<(), Error> {
        if !self.connection.is_idle() {
            return Ok(());
        }
        self.wait()?;
        self.connection.keep_alive()
    }

    /// Returns the connection for commands that need their answer, or select a database.
    pub fn connection(&mut self) -> Result<&mut Connection, Error> {
        self.wait()?;
        self.selected = None;
        Ok(&mut self.connection)
    }

    /// Sends the queued commands, and reads answers until `left` remain. After a refusal it reads all of them, so that
    /// the connection stays usable.
    fn send(&mut self, mut left: usize) -> Result<(), Error> {
        self.connection.flush()?;
        self.unsent = 0;
        let mut first_refusal = None;
        while self.unanswered.len() > left {
            let Some((database, name, key)) = self.unanswered.pop_front() else { break };
            let what = || format!("{} for {}", name.escape_ascii(), describe(database, &key));
            match self.connection.receive(what) {
                Ok(Reply::Integer(0)) if !self.replaces && name == b"RENAMENX" => self.kept += 1,
                Err(Error::Refused { answer, .. })
                    if !self.replaces && answer.starts_with("BUSYKEY") =>
                {
                    self.kept += 1
                }
                Ok(_) => {}
                Err(refusal @ Error::Refused { .. }) => {
                    first_refusal.get_or_insert(refusal);
                    left = 0;
                }
                Err(lost) => return Err(first_refusal.unwrap_or(lost)),
            }
        }
        first_refusal.map_or(Ok(()), Err)
    }
}
