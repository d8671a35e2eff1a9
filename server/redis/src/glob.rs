//! Patterns of `KEYS`, `SCAN` and `CONFIG GET`: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a literal byte. They match
//! bytes. Crates for file patterns are unsuitable, because they treat slashes and text differently.
//!
//! A match takes at most the product of the pattern's length and the key's.

/// A parsed glob pattern.
#[derive(Debug, Clone)]
pub struct Pattern {
    parts: Vec<Part>,
}

#[derive(Debug, Clone)]
enum Part {
    /// Any number of bytes.
    Any,
    /// Any single byte.
    One,
    /// A literal byte.
    Byte(u8),
    /// A byte within one of the ranges. If the flag is false, a byte outside all of them.
    Class(Vec<(u8, u8)>, bool),
}

impl Part {
    fn takes(&self, byte: u8) -> bool {
        match self {
            Self::Any | Self::One => true,
            Self::Byte(own) => *own == byte,
            Self::Class(ranges, within) => {
                ranges.iter().any(|(from, to)| (*from..=*to).contains(&byte)) == *within
            }
        }
    }
}

impl Pattern {
    /// Parses a pattern. Every pattern is valid: an unclosed `[` extends to the end.
    pub fn new(pattern: &[u8]) -> Self {
        let (mut parts, mut rest) = (Vec::new(), pattern);
        while let Some((&byte, after)) = rest.split_first() {
            rest = after;
            parts.push(match byte {
                b'*' => {
                    if matches!(parts.last(), Some(Part::Any)) {
                        continue;
                    }
                    Part::Any
                }
                b'?' => Part::One,
                b'[' => class(&mut rest),
                b'\\' => Part::Byte(take_or(&mut rest, b'\\')),
                byte => Part::Byte(byte),
            });
        }
        Self { parts }
    }

    /// Returns whether the pattern matches every text that begins with `prefix`. Only patterns that end with `*` count.
    pub fn covers(&self, prefix: &[u8]) -> bool {
        matches!(self.parts.last(), Some(Part::Any)) && self.matches(prefix)
    }

    /// Returns whether the pattern matches all of `text`. Takes time proportional to the product of both lengths at
    /// most.
    pub fn matches(&self, text: &[u8]) -> bool {
        let (mut part, mut at) = (0, 0);
        // Backtracking point: the last `*` and the end of its match. Earlier stars never need to be revisited.
        let mut star = None;
        while at < text.len() {
            match self.parts.get(part) {
                Some(Part::Any) => {
                    part += 1;
                    star = Some((part, at));
                }
                Some(own) if own.takes(text[at]) => (part, at) = (part + 1, at + 1),
                _ => {
                    let Some((after, end)) = star else { return false };
                    star = Some((after, end + 1));
                    (part, at) = (after, end + 1);
                }
            }
        }
        self.parts[part..].iter().all(|part| matches!(part, Part::Any))
    }
}

fn take_or(rest: &mut &[u8], otherwise: u8) -> u8 {
    match rest.split_first() {
        Some((&byte, after)) => {
            *rest = after;
            byte
        }
        None => otherwise,
    }
}

/// Parses a class up to its closing bracket.
fn class(rest: &mut &[u8]) -> Part {
    let within = rest.first() != Some(&b'^');
    if !within {
        *rest = &rest[1..];
    }
    let mut ranges = Vec::new();
    while let Some((&byte, after)) = rest.split_first() {
        *rest = after;
        match (byte, *rest) {
            (b']', _) => break,
            (b'\\', [_, ..]) => {
                let byte = take_or(rest, byte);
                ranges.push((byte, byte));
            }
            (from, [b'-', to, ..]) => {
                ranges.push((from.min(*to), from.max(*to)));
                *rest = &rest[2..];
            }
            (byte, _) => ranges.push((byte, byte)),
        }
    }
    Part::Class(ranges, within)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("", "", true),
            ("", "a", false),
            ("user:*", "user:1", true),
            ("user:*", "user", false),
            ("*a*b", "xaxbxb", true),
            ("*a*b", "xaxbxbc", false),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h[ae]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-c]llo", "hbllo", true),
            ("h[c-a]llo", "hbllo", true),
            ("h[\\]]llo", "h]llo", true),
            ("a\\*b", "a*b", true),
            ("a\\*b", "axb", false),
            ("a[b", "ab", true),
            ("a\\", "a\\", true),
            ("?", "\n", true),
        ] {
            let matches = Pattern::new(pattern.as_bytes()).matches(text.as_bytes());
            assert_eq!(matches, expected, "{pattern:?} {text:?}");
        }
    }

    #[test]
    fn many_stars_take_no_time() {
        let pattern = Pattern::new("a*".repeat(2_000).as_bytes());
        assert!(!pattern.matches("a".repeat(1_999).as_bytes()));
        assert!(!Pattern::new(b"*a*a*a*a*a*a*a*a*b").matches(&[b'a'; 4_000]));
    }
}
