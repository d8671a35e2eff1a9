//! The bytes that members exchange about waiters: attempts and their results.

use crate::commands::waiting::Wait;
use crate::effects::notice::{Ticket, read_ticket, write_ticket};
use crate::receipts::Id;
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};
use std::time::Duration;

/// An attempt of a blocking command, as the leader gets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Asking {
    /// `since_us` is 0 until a leader has given the waiter its place.
    pub ticket: Ticket,
    /// This is not the first attempt.
    pub is_again: bool,
    /// The attempt only renews the waiter's place, and changes nothing. So its answer may be lost.
    pub is_dry: bool,
    /// The next attempt comes within this time, in seconds.
    pub next_s: u32,
    /// The id for the receipt of a pop. The head of the request encodes it.
    pub receipt: Option<Id>,
    /// With `receipt`: an earlier receipt that the attempt confirms, unless its reply is an error.
    pub confirms: Option<Id>,
}

/// The result of an attempt after which the client goes on waiting.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Waiting {
    /// The waiter's place on the leader; 0 if it has none.
    pub since_us: u64,
    /// A key has an item, but another waiter comes first.
    pub is_behind: bool,
    /// `None` if a dry attempt would have ended the wait.
    pub wait: Option<Wait>,
}

fn write_words(out: &mut Writer, words: &[Vec<u8>]) {
    out.u32(words.len() as u32);
    words.iter().for_each(|word| _ = out.bytes(word));
}

fn read_words(reader: &mut Reader<'_>) -> Result<Vec<Vec<u8>>, Reason> {
    (0..reader.count("words", 4)?).map(|_| reader.bytes().map(<[u8]>::to_vec)).collect()
}

impl Asking {
    pub fn write(&self, out: &mut Writer) {
        let flags = u8::from(self.is_again) | u8::from(self.is_dry) << 1;
        write_ticket(out, self.ticket).u8(flags).u32(self.next_s);
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let (ticket, flags, next_s) = (read_ticket(reader)?, reader.u8()?, reader.u32()?);
        Ok(Self {
            ticket,
            is_again: flags & 1 != 0,
            is_dry: flags & 2 != 0,
            next_s,
            ..Self::default()
        })
    }
}

impl Waiting {
    pub fn write(&self, out: &mut Writer) {
        out.u64(self.since_us).u8(u8::from(self.is_behind)).u8(u8::from(self.wait.is_some()));
        let Some(Wait { keys, timeout, takes, again }) = &self.wait else { return };
        let timeout_us = timeout.map_or(0, |it| it.as_micros().clamp(1, u64::MAX.into()) as u64);
        write_words(out.u64(timeout_us).u8(u8::from(*takes)), keys);
        write_words(out, again.as_deref().unwrap_or_default());
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let (since_us, is_behind) = (reader.u64()?, reader.u8()? != 0);
        if reader.u8()? == 0 {
            return Ok(Self { since_us, is_behind, wait: None });
        }
        let timeout = Some(reader.u64()?).filter(|us| *us > 0).map(Duration::from_micros);
        let (takes, keys) = (reader.u8()? != 0, read_words(reader)?);
        let again = Some(read_words(reader)?).filter(|words| !words.is_empty());
        Ok(Self { since_us, is_behind, wait: Some(Wait { keys, timeout, takes, again }) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effects::notice::Notice;

    #[test]
    fn notices_and_results_are_what_they_were() {
        let ticket = Ticket { since_us: 1, member: 2, client: 3 };
        let notices = [
            Notice::Wake(15, Some(b"k")),
            Notice::Wake(3, None),
            Notice::Call(ticket),
            Notice::Left(ticket),
            Notice::AskAgain(7),
            Notice::Held,
        ];
        let mut messages = Vec::new();
        notices.iter().for_each(|notice| notice.add_to(&mut messages));
        assert_eq!(Notice::all_in(&messages).collect::<Vec<_>>(), notices);

        let (keys, again) = (vec![b"k".to_vec()], Some(vec![b"xread".to_vec(), Vec::new()]));
        let wait = Wait { keys, timeout: Some(Duration::from_millis(5)), takes: false, again };
        let (waiting, mut out) =
            (Waiting { since_us: 9, is_behind: true, wait: Some(wait) }, Writer::new());
        waiting.write(&mut out);
        assert_eq!(Waiting::read(&mut Reader::new(&out.finish())), Ok(waiting));
    }
}
