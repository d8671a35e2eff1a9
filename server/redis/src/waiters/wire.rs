//! The bytes that members exchange about waiters: attempts and their results.

use crate::commands::waiting::Wait;
use crate::effects::notice::{Ticket, Wire};
use crate::receipts::Id;
use slotcask_format::bytes::Reader;
use slotcask_format::field::{Field, Protocol, Sink};
use slotcask_format::{Reason, field, fields};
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
    /// The id for the receipt of a pop.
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

/// The kinds of a request with an attempt: without a receipt, and with one.
const ATTEMPT: u8 = 6;
const WITH_RECEIPT: u8 = 8;

impl Field<Wire> for Asking {
    fn write(&self, out: &mut impl Sink<Wire>) {
        match self.receipt {
            None => ATTEMPT.write(out),
            Some(id) => (WITH_RECEIPT, (id, self.confirms.unwrap_or(0))).write(out),
        }
        let flags = u8::from(self.is_again) | u8::from(self.is_dry) << 1;
        (self.ticket, (flags, self.next_s)).write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let (receipt, confirms) = match reader.u8()? {
            ATTEMPT => (None, None),
            WITH_RECEIPT => {
                let (id, confirms) = Wire::read(reader)?;
                (Some(id), Some(confirms).filter(|id| *id != 0))
            }
            found => {
                return Err(Reason::Unknown { what: "kind of a request", found: found.into() });
            }
        };
        let (ticket, flags, next_s) = (Ticket::read(reader)?, reader.u8()?, reader.u32()?);
        let (is_again, is_dry) = (flags & 1 != 0, flags & 2 != 0);
        Ok(Self { ticket, is_again, is_dry, next_s, receipt, confirms })
    }
}

fields! {
    Waiting { since_us, is_behind, wait }
    Wait { timeout, takes, keys, again }
}

field!(
    [Option<Wait>],
    |wait, out| {
        wait.is_some().write(out);
        wait.iter().for_each(|wait| wait.write(out))
    },
    |reader| (reader.u8()? != 0).then(|| Wait::read(reader)).transpose()
);

// A timeout in microseconds, or 0 for none.
field!(
    [Option<Duration>],
    |it, out| it.map_or(0, |it| it.as_micros().clamp(1, u64::MAX.into()) as u64).write(out),
    |reader| Ok(Some(reader.u64()?).filter(|us| *us > 0).map(Duration::from_micros))
);

// The words of a command, or an empty list for none.
field!(
    [Option<Vec<Vec<u8>>>],
    |words, out| Field::write_list(words.as_deref().unwrap_or_default(), out),
    |reader| Ok(Some(Wire::read(reader)?).filter(|words: &Vec<_>| !words.is_empty()))
);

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
        let waiting = Waiting { since_us: 9, is_behind: true, wait: Some(wait) };
        assert_eq!(Waiting::decode(&waiting.encode()), Ok(waiting));
    }
}
