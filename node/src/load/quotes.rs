//! Detects misplaced quotes in CSV. The parser accepts them, but joins or splits fields.

/// Kind of a misplaced quote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Misplaced {
    /// The field continues after its closing quote.
    TextBehind,
    /// Spaces precede an opening quote. The parser then takes the quotes, and delimiters between them, literally.
    BlankBefore,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// At the beginning of a field, possibly after spaces.
    Start { is_behind_blank: bool },
    /// In a field without quotes.
    Plain,
    /// Between quotes.
    Quoted,
    /// After a quote, which either closes the field or is the first of two that stand for one.
    Closed,
}

/// Tracks the quoting state while scanning a file, and counts lines.
#[derive(Debug, Clone, Copy)]
pub struct Quotes {
    delimiter: u8,
    place: Place,
    after_return: bool,
    /// Number of completed lines.
    pub lines: u64,
}

impl Quotes {
    /// Creates the state for the beginning of a file.
    pub const fn new(delimiter: u8) -> Self {
        let place = Place::Start { is_behind_blank: false };
        Self { delimiter, place, after_return: false, lines: 0 }
    }

    /// Processes `bytes` up to the first misplaced quote.
    pub fn pass(&mut self, bytes: &[u8]) -> Option<Misplaced> {
        bytes.iter().find_map(|byte| self.step(*byte))
    }

    fn step(&mut self, byte: u8) -> Option<Misplaced> {
        let is_end = matches!(byte, b'\r' | b'\n');
        // A carriage return and a newline count as one line end.
        let is_second = std::mem::replace(&mut self.after_return, byte == b'\r') && byte == b'\n';
        self.lines += u64::from(is_end && !is_second);
        self.place = match self.place {
            Place::Quoted if byte == b'"' => Place::Closed,
            Place::Quoted => Place::Quoted,
            _ if is_end || byte == self.delimiter => Place::Start { is_behind_blank: false },
            Place::Closed if byte == b'"' => Place::Quoted,
            Place::Closed => return Some(Misplaced::TextBehind),
            Place::Start { is_behind_blank: true } if byte == b'"' => {
                return Some(Misplaced::BlankBefore);
            }
            Place::Start { .. } if byte == b'"' => Place::Quoted,
            Place::Start { .. } if byte == b' ' => Place::Start { is_behind_blank: true },
            Place::Start { .. } | Place::Plain => Place::Plain,
        };
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(text: &str) -> (Option<Misplaced>, u64) {
        let mut quotes = Quotes::new(b',');
        (quotes.pass(text.as_bytes()), quotes.lines)
    }

    #[test]
    fn quotes_around_whole_fields_are_right() {
        for text in ["\"a\",\"b\"\"c\"\r\n\"\",x", "a\"b,c\" d\n", "\"a\n,b\",c", "5\" pipe, x"] {
            assert_eq!(passed(text).0, None, "{text}");
        }
    }

    #[test]
    fn others_are_noticed_with_their_line() {
        assert_eq!(passed("a,\"b\nc,d\ne,\"f\"\n"), (Some(Misplaced::TextBehind), 2));
        assert_eq!(passed("a,\"b\" ,c"), (Some(Misplaced::TextBehind), 0));
        assert_eq!(passed("a,b\r\na, \"b, c\""), (Some(Misplaced::BlankBefore), 1));
    }

    #[test]
    fn every_kind_of_line_end_counts_once() {
        assert_eq!(passed("a\r\nb\rc\nd\n\n").1, 5);
    }
}
