//! Writes answers in the client's version of the protocol.

use crate::buffers::{Buffers, KEPT};
use bytes::BytesMut;

/// Written answers that were not sent yet.
#[derive(Debug)]
pub struct Replies {
    bytes: BytesMut,
    /// Maximum bytes of an answer.
    max: usize,
    /// Position of the current answer.
    begin: usize,
    is_too_long: bool,
    /// The client uses version 3 of the protocol.
    pub resp3: bool,
    /// Memory that these answers share with others, if it is limited.
    buffers: Option<Buffers>,
    /// Bytes that these answers have reserved in `buffers`.
    counted: usize,
    /// The current answer may not exceed the limit of `buffers`.
    is_limited: bool,
    /// Bytes that the current answer omits because there was no memory for them.
    lacking: usize,
}

/// Maximum bytes of a line with a number.
const LINE: usize = 32;

/// A custom encoder is used because `redis-protocol` 6.0.0 sizes integers with a floating-point logarithm, and so adds
/// a NUL byte to numbers such as 999,999,999,999,999.
impl Replies {
    /// Creates an empty buffer. `max` is the maximum length of an answer.
    pub fn new(max: usize) -> Self {
        Self {
            bytes: BytesMut::new(),
            max,
            begin: 0,
            is_too_long: false,
            resp3: false,
            buffers: None,
            counted: 0,
            is_limited: false,
            lacking: 0,
        }
    }

    /// The bytes of the answers that `write` adds, in RESP2 and without a limit.
    pub fn encode(write: impl FnOnce(&mut Self)) -> Vec<u8> {
        let mut replies = Self::new(usize::MAX);
        write(&mut replies);
        replies.bytes.to_vec()
    }

    /// Counts large answers as a part of `buffers`.
    pub fn within(mut self, buffers: &Buffers) -> Self {
        self.buffers = Some(buffers.clone());
        self
    }

    /// Begins an answer.
    pub fn begin(&mut self) {
        self.begin = self.bytes.len();
        self.is_too_long = false;
        self.is_limited = false;
        self.lacking = 0;
    }

    /// Makes the current answer subject to the memory limit. Parts that do not fit are omitted, and reported by
    /// `needed`.
    pub const fn limit(&mut self) {
        self.is_limited = true;
    }

    /// Returns the bytes that the current answer needs, if there was no memory for all of it.
    pub fn needed(&self) -> Option<usize> {
        (self.lacking > 0).then(|| self.answer_len() + self.lacking)
    }

    /// Truncates the buffer to `len` bytes, which removes the end of the current answer.
    pub fn truncate(&mut self, len: usize) {
        self.bytes.truncate(len);
    }

    /// Removes the current answer.
    pub fn take_back(&mut self) {
        if self.counted > 0 { self.free() } else { self.bytes.truncate(self.begin) }
    }

    /// Removes the current answer, and frees its memory.
    pub fn free(&mut self) {
        self.bytes = BytesMut::from(&self.bytes[..self.begin]);
        if let Some(buffers) = &self.buffers {
            buffers.count(&mut self.counted, self.bytes.len());
        }
    }

    /// Bytes of the current answer.
    pub fn answer_len(&self) -> usize {
        self.bytes.len() - self.begin
    }

    /// Returns whether the current answer is a simple string or an error.
    pub fn is_line(&self) -> bool {
        matches!(self.bytes.get(self.begin), Some(b'+' | b'-'))
    }

    /// The text of the answer at this position, if it is an error.
    pub fn error_at(&self, position: usize) -> Option<&[u8]> {
        self.bytes.get(position..)?.strip_prefix(b"-")?.strip_suffix(b"\r\n")
    }

    /// The first word of the current answer, if it is an error.
    pub fn error_code(&self) -> Option<&[u8]> {
        let error = self.bytes.get(self.begin..)?.strip_prefix(b"-")?;
        error.split(u8::is_ascii_whitespace).next()
    }

    /// Returns whether the current answer omits bytes because it would be too long.
    pub const fn is_too_long(&self) -> bool {
        self.is_too_long
    }

    /// Writes `OK`.
    pub fn ok(&mut self) {
        self.bytes.extend_from_slice(b"+OK\r\n");
    }

    /// Writes a simple string.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// Writes an error. Control characters are replaced, because a line end would end the answer.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', &text.replace(|c: char| c.is_control(), " "));
    }

    /// Writes an integer.
    pub fn integer(&mut self, number: i64) {
        self.number(b':', number);
    }

    /// Writes a count as an integer.
    pub fn count(&mut self, number: u64) {
        self.integer(i64::try_from(number).unwrap_or(i64::MAX));
    }

    /// Writes a bulk string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        if self.answer_len() + self.lacking + bytes.len() > self.max {
            self.is_too_long = true;
            return;
        }
        if !self.reserve(bytes.len() + LINE) {
            return;
        }
        self.number(b'$', bytes.len());
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Writes a verbatim string, or a bulk string in RESP2.
    pub fn text(&mut self, text: &str) {
        if self.resp3 {
            self.number(b'=', text.len() + 4);
            self.bytes.extend_from_slice(b"txt:");
            self.bytes.extend_from_slice(text.as_bytes());
            self.bytes.extend_from_slice(b"\r\n");
        } else {
            self.bulk(text.as_bytes());
        }
    }

    /// Writes the text of a floating-point number as a double, or as a bulk string in RESP2.
    pub fn double(&mut self, text: &str) {
        if self.resp3 { self.line(b',', text) } else { self.bulk(text.as_bytes()) }
    }

    /// Writes a null value.
    pub fn null(&mut self) {
        self.bytes.extend_from_slice(if self.resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Writes a null array.
    pub fn null_array(&mut self) {
        self.bytes.extend_from_slice(if self.resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// Writes a bulk string, or a null value for `None`.
    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// Writes the header of an array. `len` elements must follow.
    pub fn array(&mut self, len: usize) {
        self.number(b'*', len);
    }

    /// Adds an array of bulk strings.
    pub fn bulks(&mut self, items: impl ExactSizeIterator<Item = impl AsRef<[u8]>>) {
        self.array(items.len());
        items.for_each(|item| self.bulk(item.as_ref()));
    }

    /// Adds the name of a map's field. The caller adds the value.
    pub fn field(&mut self, name: &str) -> &mut Self {
        self.bulk(name.as_bytes());
        self
    }

    /// Inserts the header that `write` writes at `at`, an earlier result of [`Replies::len`]. This suits an array or map
    /// whose length is known only after its elements.
    pub fn insert_header(&mut self, at: usize, write: impl FnOnce(&mut Self)) {
        let end = self.bytes.len();
        write(self);
        self.bytes[at..].rotate_left(end - at);
    }

    /// Writes the header of a map, or of an array in RESP2. `len` keys must follow, each with its value.
    pub fn map(&mut self, len: usize) {
        if self.resp3 { self.number(b'%', len) } else { self.number(b'*', 2 * len) }
    }

    /// Writes the header of a set, or of an array in RESP2.
    pub fn set(&mut self, len: usize) {
        self.number(if self.resp3 { b'~' } else { b'*' }, len);
    }

    /// Writes the header of a push message for subscribers, or of an array in RESP2.
    pub fn push(&mut self, len: usize) {
        self.number(if self.resp3 { b'>' } else { b'*' }, len);
    }

    fn line(&mut self, kind: u8, text: &str) {
        self.bytes.extend_from_slice(&[kind]);
        self.bytes.extend_from_slice(text.as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }

    fn number(&mut self, kind: u8, number: impl itoa::Integer) {
        let (mut digits, mut line) = (itoa::Buffer::new(), [kind; LINE]);
        // A 64-bit number has at most 20 characters.
        let digits = digits.format(number).as_bytes();
        line[1..=digits.len()].copy_from_slice(digits);
        line[digits.len() + 1..][..2].copy_from_slice(b"\r\n");
        self.bytes.extend_from_slice(&line[..digits.len() + 3]);
    }

    /// Reserves memory for a part of the answer. Returns false if none is available.
    fn reserve(&mut self, size: usize) -> bool {
        let all = self.bytes.len() + size;
        let has_room = self.lacking == 0
            && match &self.buffers {
                Some(buffers) if all > self.counted.max(KEPT) => {
                    let is_taken = buffers.try_count(&mut self.counted, all);
                    if !is_taken && !self.is_limited {
                        buffers.count(&mut self.counted, all);
                    }
                    is_taken || !self.is_limited
                }
                _ => true,
            };
        if has_room {
            self.bytes.reserve(size);
        } else {
            self.lacking += size;
        }
        has_room
    }

    /// Bytes of all written answers.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether no answer waits.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Transfers the memory accounting of the written answers to the connection that takes them.
    pub fn pass_count(&mut self, counted: &mut usize) {
        *counted += std::mem::take(&mut self.counted);
    }

    /// Takes all written answers. Later answers are written to `buffer`.
    pub fn take(&mut self, buffer: BytesMut) -> BytesMut {
        self.begin = 0;
        std::mem::replace(&mut self.bytes, buffer)
    }

    /// All written answers. The sender removes them.
    pub const fn buffer(&mut self) -> &mut BytesMut {
        &mut self.bytes
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        if let Some(buffers) = &self.buffers {
            buffers.count(&mut self.counted, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions() {
        let write = |resp3| {
            let mut replies = Replies::new(100);
            replies.resp3 = resp3;
            replies.null();
            replies.map(1);
            replies.text("a");
            replies.set(0);
            replies.error("ERR a\r\nb");
            replies.bulk(b"");
            replies.integer(i64::MIN);
            String::from_utf8(replies.buffer().to_vec()).unwrap()
        };
        let both = "-ERR a  b\r\n$0\r\n\r\n:-9223372036854775808\r\n";
        assert_eq!(write(false), format!("$-1\r\n*2\r\n$1\r\na\r\n*0\r\n{both}"));
        assert_eq!(write(true), format!("_\r\n%1\r\n=5\r\ntxt:a\r\n~0\r\n{both}"));
    }

    #[test]
    fn integers_have_their_digits_and_no_more() {
        let powers = (0..19).map(|power| 10_i64.pow(power));
        for number in powers.flat_map(|power| [power - 1, power, power + 1]).chain([i64::MAX]) {
            for number in [number, -number] {
                let mut replies = Replies::new(100);
                replies.integer(number);
                assert_eq!(*replies.buffer(), format!(":{number}\r\n"));
            }
        }
    }

    #[test]
    fn an_answer_that_is_too_long_is_taken_back() {
        let mut replies = Replies::new(10);
        replies.ok();
        replies.begin();
        replies.array(2);
        replies.bulk(b"12");
        assert!(!replies.is_too_long());
        replies.bulk(b"123");
        assert!(replies.is_too_long());
        replies.take_back();
        assert_eq!(&replies.buffer()[..], b"+OK\r\n");
    }
}
