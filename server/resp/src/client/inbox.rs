//! Reads answers from a stream whose reads may time out in the middle of one.

use super::{Reply, foreign, is_late};
use bytes::{Buf, BytesMut};
use std::io::{BufRead, Read, Result};

/// The received bytes that belong to no returned answer yet.
#[derive(Debug, Default)]
pub struct Inbox(BytesMut);

impl Inbox {
    /// Returns the next answer, or `None` if a read times out. The next call then parses that answer again.
    ///
    /// # Errors
    /// As [`Reply::read`]; [`foreign`] also if an answer is incomplete after `len_max` bytes.
    pub fn receive(&mut self, stream: &mut dyn Read, len_max: usize) -> Result<Option<Reply>> {
        let mut attempt = Attempt { received: &mut self.0, parsed: 0, stream, len_max };
        match Reply::read(&mut attempt) {
            Ok(reply) => {
                attempt.received.advance(attempt.parsed);
                Ok(Some(reply))
            }
            Err(error) if is_late(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The received bytes. After an error, they begin with the refused answer.
    #[must_use]
    pub fn pending(&self) -> &[u8] {
        &self.0
    }
}

/// A reader of one answer, which keeps the bytes that it has passed on.
struct Attempt<'a> {
    received: &'a mut BytesMut,
    parsed: usize,
    stream: &'a mut dyn Read,
    len_max: usize,
}

impl BufRead for Attempt<'_> {
    fn fill_buf(&mut self) -> Result<&[u8]> {
        if self.parsed == self.received.len() {
            if self.parsed > self.len_max {
                return Err(foreign());
            }
            let mut piece = [0; 16 << 10];
            let len = self.stream.read(&mut piece)?;
            self.received.extend_from_slice(&piece[..len]);
        }
        // A binary protocol may never send the end of a line.
        if self.received.first().is_some_and(|kind| !b"+-:$*".contains(kind)) {
            return Err(foreign());
        }
        Ok(&self.received[self.parsed..])
    }

    fn consume(&mut self, len: usize) {
        self.parsed += len;
    }
}

impl Read for Attempt<'_> {
    fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
        let len = self.fill_buf()?.read(buf)?;
        self.consume(len);
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{encode, is_foreign};
    use std::io::{Error, ErrorKind};

    /// A stream that fails after its bytes.
    struct Failing<'a>(&'a [u8], ErrorKind);

    impl Read for Failing<'_> {
        fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
            if self.0.is_empty() { Err(Error::new(self.1, "failed")) } else { self.0.read(buf) }
        }
    }

    #[test]
    fn a_timeout_at_any_byte_loses_nothing() {
        let mut bytes = b"-ERR no\r\n:-7\r\n$-1\r\n".to_vec();
        encode(&mut bytes, &["a\r\nb", ""]);
        let words = Reply::Array(vec![Reply::Bulk("a\r\nb".into()), Reply::Bulk(Vec::new())]);
        let sent = [Reply::Error("ERR no".into()), Reply::Integer(-7), Reply::Null, words];
        for len in 1..=bytes.len() {
            let (mut inbox, mut found) = (Inbox::default(), Vec::new());
            for piece in bytes.chunks(len) {
                let mut stream = Failing(piece, ErrorKind::WouldBlock);
                found.extend(std::iter::from_fn(|| inbox.receive(&mut stream, 100).unwrap()));
            }
            assert_eq!(found, sent, "pieces of {len} bytes");
        }
    }

    #[test]
    fn other_protocols_and_excessive_answers_are_refused_without_a_wait() {
        let (deep, long) = ("*1\r\n".repeat(9), format!("$200\r\n{:100}", ""));
        for text in ["\0\0\x04", "HTTP/1.1 400 Bad Request\r\n", &deep, &long] {
            let (mut inbox, mut stream) =
                (Inbox::default(), Failing(text.as_bytes(), ErrorKind::WouldBlock));
            assert!(is_foreign(&inbox.receive(&mut stream, 100).unwrap_err()), "{text:?}");
            assert_eq!(inbox.pending(), text.as_bytes());
        }
    }

    #[test]
    fn a_failed_stream_is_no_other_protocol() {
        let error = |stream: &mut dyn Read| Inbox::default().receive(stream, 100).unwrap_err();
        assert!(!is_foreign(&error(&mut Failing(b"+O", ErrorKind::InvalidData))));
        assert_eq!(error(&mut &b"$5\r\nab"[..]).kind(), ErrorKind::UnexpectedEof);
    }
}
