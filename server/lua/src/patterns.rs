//! Patterns of Lua, such as `(%a+)=(.-);`.
//!
//! This is a custom implementation. Lua's own matcher can run for years on a short pattern, cannot be interrupted, and
//! can overflow the stack. This matcher can be aborted at any time, and refuses patterns that are too complex.

/// Maximum length of a pattern. Each byte can take about 50 bytes of memory that Lua does not count.
const LEN_MAX: usize = 1 << 16;

/// Maximum number of captures.
const CAPTURES_MAX: usize = 32;

/// Maximum levels of recursion. Each capture and each repeated element of a pattern takes one.
const DEPTH_MAX: usize = 200;

/// Number of steps between two checks whether the match must be aborted.
const STEPS: usize = 1 << 16;

/// A set of bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Set([u64; 4]);

impl Set {
    fn of(is_in: impl Fn(u8) -> bool) -> Self {
        let mut set = Self::default();
        (0..=255).filter(|byte| is_in(*byte)).for_each(|byte| set.add(byte));
        set
    }

    const fn add(&mut self, byte: u8) {
        self.0[byte as usize / 64] |= 1 << (byte % 64);
    }

    const fn has(&self, byte: u8) -> bool {
        self.0[byte as usize / 64] >> (byte % 64) & 1 == 1
    }

    fn join(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own |= other);
    }

    fn invert(self) -> Self {
        Self(self.0.map(|bits| !bits))
    }

    /// The set for a class such as `%a`. Any other `name` stands for that byte itself.
    fn class(name: u8) -> Self {
        let set = match name.to_ascii_lowercase() {
            b'a' => Self::of(|byte| byte.is_ascii_alphabetic()),
            b'c' => Self::of(|byte| byte.is_ascii_control()),
            b'd' => Self::of(|byte| byte.is_ascii_digit()),
            b'l' => Self::of(|byte| byte.is_ascii_lowercase()),
            b'p' => Self::of(|byte| byte.is_ascii_punctuation()),
            b's' => Self::of(|byte| matches!(byte, b' ' | 9..=13)),
            b'u' => Self::of(|byte| byte.is_ascii_uppercase()),
            b'w' => Self::of(|byte| byte.is_ascii_alphanumeric()),
            b'x' => Self::of(|byte| byte.is_ascii_hexdigit()),
            b'z' => Self::of(|byte| byte == 0),
            _ => return Self::of(|byte| byte == name),
        };
        if name.is_ascii_uppercase() { set.invert() } else { set }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Repeat {
    Once,
    /// `?`: zero or one repetition.
    Optional,
    /// `*` and `+`: as many repetitions as possible, with this minimum.
    Most(usize),
    /// `-`: as few repetitions as possible.
    Fewest,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Item {
    Bytes(Set, Repeat),
    Open,
    Close,
    /// `()`: captures the current position.
    Position,
    /// `%1`: the same text as a capture.
    Same(usize),
    /// `%b()`: text between balanced delimiters.
    Balance(u8, u8),
    /// `%f[a]`: the position where the text enters the set.
    Frontier(Set),
    /// `$` at the end.
    End,
}

/// A text or position that a part of the pattern has matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Capture {
    Open(usize),
    Text(usize, usize),
    Position(usize),
}

/// Reason why a match has no result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PatternError {
    /// The pattern is invalid.
    Invalid(&'static str),
    /// The script must end.
    Ended,
}

/// A parsed pattern.
#[derive(Debug)]
pub struct Pattern(Vec<Item>);

impl Pattern {
    /// Parses a pattern, without the `^` at its beginning.
    pub fn new(pattern: &[u8]) -> Result<Self, PatternError> {
        // As in Lua 5.1, a NUL byte ends it.
        let end = pattern.iter().position(|byte| *byte == 0).unwrap_or(pattern.len());
        if end > LEN_MAX {
            return Err(PatternError::Invalid("pattern too complex"));
        }
        let (mut rest, mut items) = (&pattern[..end], Vec::new());
        while let Some((&byte, after)) = rest.split_first() {
            rest = after;
            let set = match (byte, after.first()) {
                (b'(', Some(b')')) => {
                    rest = &after[1..];
                    items.push(Item::Position);
                    continue;
                }
                (b'(' | b')', _) => {
                    items.push(if byte == b'(' { Item::Open } else { Item::Close });
                    continue;
                }
                (b'$', None) => {
                    items.push(Item::End);
                    continue;
                }
                (b'.', _) => Set::default().invert(),
                (b'[', _) => set(&mut rest)?,
                (b'%', None) => {
                    return Err(PatternError::Invalid("malformed pattern (ends with '%')"));
                }
                (b'%', Some(&name)) => {
                    rest = &after[1..];
                    match (name, rest) {
                        (b'b', [open, close, after @ ..]) => {
                            rest = after;
                            items.push(Item::Balance(*open, *close));
                            continue;
                        }
                        (b'b', _) => return Err(PatternError::Invalid("unbalanced pattern")),
                        (b'f', [b'[', after @ ..]) => {
                            rest = after;
                            items.push(Item::Frontier(set(&mut rest)?));
                            continue;
                        }
                        (b'f', _) => {
                            return Err(PatternError::Invalid("missing '[' after '%f' in pattern"));
                        }
                        (b'0'..=b'9', _) => {
                            items.push(Item::Same((name - b'0') as usize));
                            continue;
                        }
                        _ => Set::class(name),
                    }
                }
                _ => Set::of(|other| other == byte),
            };
            let repeat = match rest.first() {
                Some(b'?') => Repeat::Optional,
                Some(b'*') => Repeat::Most(0),
                Some(b'+') => Repeat::Most(1),
                Some(b'-') => Repeat::Fewest,
                _ => Repeat::Once,
            };
            if repeat != Repeat::Once {
                rest = &rest[1..];
            }
            items.push(Item::Bytes(set, repeat));
        }
        Ok(Self(items))
    }

    /// Bytes of memory, which Lua does not count.
    pub const fn size(&self) -> usize {
        self.0.capacity() * size_of::<Item>()
    }
}

/// Parses a set such as `[^%a_-]` after its first bracket.
fn set(rest: &mut &[u8]) -> Result<Set, PatternError> {
    let is_inverted = rest.first() == Some(&b'^');
    let (mut all, mut at) = (Set::default(), usize::from(is_inverted));
    let begin = at;
    loop {
        match rest.get(at..).unwrap_or_default() {
            [] => return Err(PatternError::Invalid("malformed pattern (missing ']')")),
            [b']', ..] if at > begin => break,
            [b'%', name, ..] => {
                all.join(Set::class(*name));
                at += 2;
            }
            [from, b'-', to, ..] if *to != b']' => {
                all.join(Set::of(|byte| (*from..=*to).contains(&byte)));
                at += 3;
            }
            [byte, ..] => {
                all.add(*byte);
                at += 1;
            }
        }
    }
    *rest = &rest[at + 1..];
    Ok(if is_inverted { all.invert() } else { all })
}

/// Searches a text.
pub struct Matcher<'a> {
    items: &'a [Item],
    text: &'a [u8],
    /// Captures of the last match.
    pub captures: Vec<Capture>,
    depth: usize,
    steps: usize,
    /// Returns whether the match must end.
    is_over: &'a dyn Fn() -> bool,
}

type Matched = Result<Option<usize>, PatternError>;

impl<'a> Matcher<'a> {
    /// Prepares a search. `is_over` is polled periodically.
    pub const fn new(pattern: &'a Pattern, text: &'a [u8], is_over: &'a dyn Fn() -> bool) -> Self {
        let items = pattern.0.as_slice();
        Self { items, text, captures: Vec::new(), depth: 0, steps: 0, is_over }
    }

    /// Returns the end of the match that begins at `at`.
    pub fn match_at(&mut self, at: usize) -> Matched {
        self.captures.clear();
        self.run(at, 0)
    }

    fn spend(&mut self, steps: usize) -> Result<(), PatternError> {
        self.steps += steps + 1;
        if self.steps >= STEPS {
            self.steps = 0;
            if (self.is_over)() {
                return Err(PatternError::Ended);
            }
        }
        Ok(())
    }

    /// Matches the items from `item` on.
    fn run(&mut self, at: usize, item: usize) -> Matched {
        if self.depth == DEPTH_MAX {
            return Err(PatternError::Invalid("pattern too complex"));
        }
        self.depth += 1;
        let end = self.items(at, item);
        self.depth -= 1;
        end
    }

    fn items(&mut self, mut at: usize, mut item: usize) -> Matched {
        loop {
            self.spend(0)?;
            let Some(&next) = self.items.get(item) else { return Ok(Some(at)) };
            item += 1;
            let byte = self.text.get(at).copied();
            match next {
                Item::Bytes(set, repeat) => {
                    let fits = byte.is_some_and(|byte| set.has(byte));
                    match repeat {
                        Repeat::Once if fits => at += 1,
                        Repeat::Once => return Ok(None),
                        Repeat::Optional => {
                            if fits && let Some(end) = self.run(at + 1, item)? {
                                return Ok(Some(end));
                            }
                        }
                        Repeat::Most(least) => return self.most(at, item, set, least),
                        Repeat::Fewest => return self.fewest(at, item, set),
                    }
                }
                Item::End => return Ok((at == self.text.len()).then_some(at)),
                Item::Open => return self.capture(Capture::Open(at), at, item),
                Item::Position => return self.capture(Capture::Position(at), at, item),
                Item::Close => return self.close(at, item),
                Item::Same(number) => {
                    let captured =
                        number.checked_sub(1).and_then(|number| self.captures.get(number));
                    let Some(&Capture::Text(begin, end)) = captured else {
                        return Err(PatternError::Invalid("invalid capture index"));
                    };
                    self.spend(end - begin)?;
                    if !self.text[at..].starts_with(&self.text[begin..end]) {
                        return Ok(None);
                    }
                    at += end - begin;
                }
                Item::Balance(open, close) => match self.balance(at, open, close)? {
                    Some(end) => at = end,
                    None => return Ok(None),
                },
                Item::Frontier(set) => {
                    let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
                    if set.has(before) || !set.has(byte.unwrap_or(0)) {
                        return Ok(None);
                    }
                }
            }
        }
    }

    fn most(&mut self, at: usize, item: usize, set: Set, least: usize) -> Matched {
        let most = self.text[at..].iter().take_while(|byte| set.has(**byte)).count();
        self.spend(most)?;
        for count in (least..=most).rev() {
            if let Some(end) = self.run(at + count, item)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn fewest(&mut self, mut at: usize, item: usize, set: Set) -> Matched {
        loop {
            if let Some(end) = self.run(at, item)? {
                return Ok(Some(end));
            }
            if !self.text.get(at).is_some_and(|byte| set.has(*byte)) {
                return Ok(None);
            }
            at += 1;
        }
    }

    fn capture(&mut self, capture: Capture, at: usize, item: usize) -> Matched {
        if self.captures.len() == CAPTURES_MAX {
            return Err(PatternError::Invalid("too many captures"));
        }
        self.captures.push(capture);
        let end = self.run(at, item)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, item: usize) -> Matched {
        let open = self.captures.iter().rposition(|capture| matches!(capture, Capture::Open(_)));
        let Some((number, Capture::Open(begin))) =
            open.map(|number| (number, self.captures[number]))
        else {
            return Err(PatternError::Invalid("invalid pattern capture"));
        };
        self.captures[number] = Capture::Text(begin, at);
        let end = self.run(at, item)?;
        if end.is_none() {
            self.captures[number] = Capture::Open(begin);
        }
        Ok(end)
    }

    fn balance(&mut self, at: usize, open: u8, close: u8) -> Matched {
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1;
        let rest = self.text[at + 1..].iter();
        let end = rest.enumerate().find(|(_, byte)| {
            if **byte == close {
                depth -= 1;
            } else if **byte == open {
                depth += 1;
            }
            depth == 0
        });
        let end = end.map(|(len, _)| at + len + 2);
        self.spend(end.unwrap_or(self.text.len()) - at)?;
        Ok(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(text: &str, pattern: &str) -> Result<Option<(usize, usize, usize)>, PatternError> {
        let pattern = Pattern::new(pattern.as_bytes())?;
        let mut matcher = Matcher::new(&pattern, text.as_bytes(), &|| true);
        for begin in 0..=text.len() {
            if let Some(end) = matcher.match_at(begin)? {
                return Ok(Some((begin, end, matcher.captures.len())));
            }
        }
        Ok(None)
    }

    #[test]
    fn long_searches_end_and_deep_patterns_are_refused() {
        let text = "a".repeat(2000);
        assert_eq!(find(&text, ".-.-.-.-.-b"), Err(PatternError::Ended));
        let deep = PatternError::Invalid("pattern too complex");
        assert_eq!(find(&text, &"a?".repeat(1000)), Err(deep));
        assert_eq!(find(&text, &"a?".repeat(100)), Ok(Some((0, 100, 0))));
    }

    #[test]
    fn a_back_reference_counts_each_byte_that_it_compares() {
        let (pattern, text) = (Pattern::new(b"(a*)%1b").unwrap(), [b'a'; 2000]);
        assert_eq!(Matcher::new(&pattern, &text, &|| true).match_at(0), Err(PatternError::Ended));
    }

    #[test]
    fn sets_and_captures() {
        for (text, pattern, found) in [
            ("key = value", "(%a+)%s*=%s*(%a+)", Some((0, 11, 2))),
            ("x]y", "[]]", Some((1, 2, 0))),
            ("a-b", "[a%-]+", Some((0, 2, 0))),
            ("THE (quick) fox", "%((%a+)%)", Some((4, 11, 1))),
            ("f(a(b)c)d", "%b()", Some((1, 8, 0))),
            ("THE fox", "%f[%a]%l+", Some((4, 7, 0))),
            ("say 'it''s'", "(['\"]).-%1", Some((4, 8, 1))),
            ("abc", "()b()", Some((1, 2, 2))),
            ("abc", "b$", None),
        ] {
            assert_eq!(find(text, pattern), Ok(found), "{pattern}");
        }
        assert!(find("a", "[a").is_err() && find("a", "a)").is_err() && find("a", "%").is_err());
    }
}
