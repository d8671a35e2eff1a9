//! Converts other encodings to UTF-8.

use encoding_rs::{Decoder, DecoderResult, Encoding};
use std::io::{Error, ErrorKind, Result};

/// Parses the argument of `--encoding`.
///
/// # Errors
/// A reason if no encoding has this name.
pub fn parse(text: &str) -> std::result::Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(text.as_bytes()).ok_or_else(|| {
        "an encoding of the web, such as windows-1252, iso-8859-2, shift_jis or utf-16le".to_owned()
    })
}

/// Converts the bytes of a file to UTF-8 as they arrive.
pub struct Decoding {
    decoder: Decoder,
    /// Bytes of the file that are not decoded yet.
    waiting: Vec<u8>,
    at_end: bool,
    is_broken: bool,
    is_done: bool,
}

impl Decoding {
    /// Creates a decoder. `first` are the bytes read so far, without the byte order mark.
    pub fn new(encoding: &'static Encoding, first: &[u8]) -> Self {
        Self {
            decoder: encoding.new_decoder_without_bom_handling(),
            waiting: first.to_vec(),
            at_end: false,
            is_broken: false,
            is_done: false,
        }
    }

    /// True if the whole file is decoded.
    pub const fn is_done(&self) -> bool {
        self.is_done
    }

    /// Adds bytes of the file. An empty slice marks its end.
    pub fn push(&mut self, bytes: &[u8]) {
        self.at_end = bytes.is_empty();
        self.waiting.extend_from_slice(bytes);
    }

    /// Fills `out` with UTF-8 and returns the length; 0 if more bytes are needed. Must not be called after the end.
    ///
    /// # Errors
    /// If bytes are invalid in the encoding, after all bytes before them are decoded.
    pub fn decode(&mut self, out: &mut [u8]) -> Result<usize> {
        if self.is_broken {
            let name = self.decoder.encoding().name();
            let what =
                format!("it has bytes that are not valid in {name}, or ends within a character");
            return Err(Error::new(ErrorKind::InvalidData, what));
        }
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(&self.waiting, out, self.at_end);
        self.waiting.drain(..read);
        self.is_broken = matches!(result, DecoderResult::Malformed(..));
        if self.is_broken && written == 0 {
            return self.decode(out);
        }
        self.is_done = self.at_end && result == DecoderResult::InputEmpty;
        Ok(written)
    }
}
