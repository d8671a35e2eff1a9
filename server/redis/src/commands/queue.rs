//! Commands that are kept until they run, with their arguments in one buffer.

use slotcask_resp::Arguments;

/// Commands in the order of their arrival.
#[derive(Debug, Default)]
pub struct Queue {
    bytes: Vec<u8>,
    /// Places of all arguments in `bytes`.
    places: Vec<(usize, usize)>,
    /// For each command, the index in `places` after its last argument.
    ends: Vec<usize>,
    /// A command was refused, so none of them may run.
    pub is_aborted: bool,
    /// One of the commands may write.
    pub has_writes: bool,
    /// One of them has an effect beyond keys and messages.
    pub has_others: bool,
}

impl Queue {
    /// Adds a command.
    pub fn push(&mut self, arguments: Arguments<'_>) {
        for argument in arguments.from(0) {
            let begin = self.bytes.len();
            self.bytes.extend_from_slice(argument);
            self.places.push((begin, self.bytes.len()));
        }
        self.ends.push(self.places.len());
    }

    /// Drops all commands, which will not run.
    pub fn abort(&mut self) {
        *self = Self { is_aborted: true, ..Self::default() };
    }

    /// Number of commands.
    pub const fn len(&self) -> usize {
        self.ends.len()
    }

    /// The commands.
    pub fn commands(&self) -> impl Iterator<Item = Arguments<'_>> {
        let begins = std::iter::once(&0).chain(&self.ends);
        let places = begins.zip(&self.ends).map(|(begin, end)| &self.places[*begin..*end]);
        places.map(|places| Arguments::new(&self.bytes, places))
    }

    /// Bytes in memory.
    pub const fn size(&self) -> usize {
        self.bytes.len()
            + self.places.len() * size_of::<(usize, usize)>()
            + self.ends.len() * size_of::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_come_back_with_their_arguments() {
        let (mut queue, bytes) = (Queue::default(), b"seta1ping");
        queue.push(Arguments::new(bytes, &[(0, 3), (3, 4), (4, 5)]));
        queue.push(Arguments::new(bytes, &[(5, 9)]));
        let commands: Vec<Vec<&[u8]>> =
            queue.commands().map(|command| command.from(0).collect()).collect();
        assert_eq!(commands, [vec![&b"set"[..], b"a", b"1"], vec![b"ping"]]);
        assert_eq!((queue.len(), queue.size() > 9), (2, true));
        queue.abort();
        assert_eq!((queue.len(), queue.size(), queue.is_aborted), (0, 0, true));
    }
}
