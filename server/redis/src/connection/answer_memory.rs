//! Memory for the answers of commands. A command that lacks memory writes nothing, and runs again later.

use crate::commands::{Command, CommandError, Context};
use crate::lanes::may_block;
use crate::stats::counters::Class;
use slotcask_resp::{Arguments, Buffers};

/// Memory reserved for a value while it is read from disk. Dropping the guard releases it.
#[derive(Debug)]
pub struct Reading {
    buffers: Buffers,
    /// Number of bytes.
    pub size: usize,
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.buffers.count(&mut self.size, 0);
    }
}

/// Reserves memory for the values that a command will read, and makes its answer subject to the buffer limit.
///
/// # Errors
/// [`CommandError::AnswerMemory`].
pub fn take(
    context: &mut Context<'_>,
    command: &Command,
    arguments: Arguments<'_>,
) -> Result<Option<Reading>, CommandError> {
    if command.runs_again() {
        context.replies.limit();
    }
    if command.class != Class::Read || !may_block() {
        return Ok(None);
    }
    let Some(table) = context.server.keyspace.find(context.view.slot()?)? else { return Ok(None) };
    // Values are read one after the other.
    let buffers = &context.server.clients.buffers;
    let sizes = command.keys_of(arguments).map(|key| table.cask.size_on_disk(key));
    let (needed, mut size) = (sizes.max().unwrap_or(0), 0);
    if !buffers.try_count(&mut size, needed) {
        return Err(CommandError::AnswerMemory(2 * needed));
    }
    Ok((size > 0).then(|| Reading { buffers: buffers.clone(), size }))
}
