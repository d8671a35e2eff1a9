//! `cjson.decode`.

use super::{DEPTH_MAX, Settings, settings};
use crate::fault::Fault;
use crate::limits::{check_nth, check_stack};
use crate::number::leading;
use crate::strings;
use mlua::{Lua, Value, Variadic};

/// `cjson.decode(text)`.
pub fn decode(lua: &Lua, texts: Variadic<Value>) -> mlua::Result<Value> {
    let [text] = &texts[..] else {
        return Err(Fault::argument(lua, 1, "expected 1 argument"));
    };
    let text = strings::text(lua, 1, text.clone())?;
    let text = text.as_bytes();
    if text.len() >= 2 && text[..2].contains(&0) {
        return Err(Fault::here(lua, "JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut parser =
        Parser { lua, settings: settings(lua), text: &text, at: 0, begin: 0, count: 0 };
    let token = parser.next();
    let value = parser.value(token, 0)?;
    match parser.next() {
        Token::End => Ok(value),
        token => Err(parser.refuse("the end", &token)),
    }
}

#[derive(Debug, PartialEq)]
enum Token {
    /// One of `{}[]:,`.
    Sign(u8),
    String(Vec<u8>),
    Number(f64),
    Boolean(bool),
    Null,
    End,
    Error(&'static str),
}

impl Token {
    /// Name of the token in error messages.
    const fn name(&self) -> &'static str {
        match self {
            Self::Sign(b'{') => "T_OBJ_BEGIN",
            Self::Sign(b'}') => "T_OBJ_END",
            Self::Sign(b'[') => "T_ARR_BEGIN",
            Self::Sign(b']') => "T_ARR_END",
            Self::Sign(b':') => "T_COLON",
            Self::Sign(_) => "T_COMMA",
            Self::String(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::End => "T_END",
            Self::Error(error) => error,
        }
    }
}

struct Parser<'a> {
    lua: &'a Lua,
    settings: Settings,
    text: &'a [u8],
    at: usize,
    /// Offset of the last token, or of the error in it.
    begin: usize,
    /// Number of values read so far, at all depths.
    count: usize,
}

impl Parser<'_> {
    /// The byte `ahead` of the current position; zero past the end.
    fn byte(&self, ahead: usize) -> u8 {
        self.text.get(self.at + ahead).copied().unwrap_or(0)
    }

    fn refuse(&self, expected: &str, found: &Token) -> mlua::Error {
        let (found, at) = (found.name(), self.begin + 1);
        Fault::here(
            self.lua,
            format_args!("Expected {expected} but found {found} at character {at}"),
        )
    }

    fn value(&mut self, token: Token, depth: u32) -> mlua::Result<Value> {
        self.count += 1;
        check_nth(self.lua, self.count)?;
        Ok(match token {
            Token::String(text) => Value::String(self.lua.create_string(text)?),
            Token::Number(number) => Value::Number(number),
            Token::Boolean(value) => Value::Boolean(value),
            Token::Null => Value::NULL,
            Token::Sign(b'{') => self.object(depth + 1)?,
            Token::Sign(b'[') => self.array(depth + 1)?,
            token => return Err(self.refuse("value", &token)),
        })
    }

    fn descend(&self, depth: u32) -> mlua::Result<()> {
        if depth <= self.settings.decode_depth.min(DEPTH_MAX) {
            return check_stack(self.lua);
        }
        let text =
            format!("Found too many nested data structures ({depth}) at character {}", self.at);
        Err(Fault::here(self.lua, text))
    }

    fn object(&mut self, depth: u32) -> mlua::Result<Value> {
        self.descend(depth)?;
        let table = self.lua.create_table()?;
        let mut token = self.next();
        if token == Token::Sign(b'}') {
            return Ok(Value::Table(table));
        }
        loop {
            let Token::String(key) = token else {
                return Err(self.refuse("object key string", &token));
            };
            match self.next() {
                Token::Sign(b':') => {}
                token => return Err(self.refuse("colon", &token)),
            }
            let value = self.next();
            table.raw_set(self.lua.create_string(key)?, self.value(value, depth)?)?;
            match self.next() {
                Token::Sign(b'}') => break,
                Token::Sign(b',') => token = self.next(),
                token => return Err(self.refuse("comma or object end", &token)),
            }
        }
        Ok(Value::Table(table))
    }

    fn array(&mut self, depth: u32) -> mlua::Result<Value> {
        self.descend(depth)?;
        let table = self.lua.create_table()?;
        let mut token = self.next();
        if token == Token::Sign(b']') {
            return Ok(Value::Table(table));
        }
        for at in 1_usize.. {
            table.raw_set(at, self.value(token, depth)?)?;
            match self.next() {
                Token::Sign(b']') => break,
                Token::Sign(b',') => token = self.next(),
                token => return Err(self.refuse("comma or array end", &token)),
            }
        }
        Ok(Value::Table(table))
    }

    fn next(&mut self) -> Token {
        while matches!(self.byte(0), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        self.begin = self.at;
        let rest = &self.text[self.at.min(self.text.len())..];
        match self.byte(0) {
            0 => Token::End,
            sign @ (b'{' | b'}' | b'[' | b']' | b':' | b',') => {
                self.at += 1;
                Token::Sign(sign)
            }
            b'"' => self.string(),
            b'-' | b'0'..=b'9' => self.number(),
            _ if rest.starts_with(b"true") => self.word(4, Token::Boolean(true)),
            _ if rest.starts_with(b"false") => self.word(5, Token::Boolean(false)),
            _ if rest.starts_with(b"null") => self.word(4, Token::Null),
            b'+' | b'i' | b'I' | b'n' | b'N'
                if self.settings.decode_invalid == 1 && is_invalid_number(rest) =>
            {
                self.number()
            }
            _ => Token::Error("invalid token"),
        }
    }

    const fn word(&mut self, len: usize, token: Token) -> Token {
        self.at += len;
        token
    }

    fn number(&mut self) -> Token {
        let rest = &self.text[self.at..];
        let (number, len) = leading(rest);
        if len == 0 || self.settings.decode_invalid == 0 && is_invalid_number(rest) {
            return Token::Error("invalid number");
        }
        self.word(len, Token::Number(number))
    }

    fn string(&mut self) -> Token {
        self.at += 1;
        let mut string = Vec::new();
        loop {
            let rest = &self.text[self.at.min(self.text.len())..];
            let plain = rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | 0)).count();
            string.extend_from_slice(&rest[..plain]);
            self.at += plain;
            let error = match (self.byte(0), self.byte(1)) {
                (b'"', _) => return self.word(1, Token::String(string)),
                (0, _) => "unexpected end of string",
                (_, b'u') => match self.unicode() {
                    Some((character, len)) => {
                        string.extend_from_slice(character.as_slice());
                        self.at += len;
                        continue;
                    }
                    None => "invalid unicode escape code",
                },
                (_, escape) => {
                    let byte = match escape {
                        b'"' | b'\\' | b'/' => escape,
                        b'b' => 8,
                        b't' => b'\t',
                        b'n' => b'\n',
                        b'f' => 12,
                        b'r' => b'\r',
                        _ => 0,
                    };
                    if byte != 0 {
                        string.push(byte);
                        self.at += 2;
                        continue;
                    }
                    "invalid escape code"
                }
            };
            self.begin = self.at;
            return Token::Error(error);
        }
    }

    /// Parses an escape such as `\u00e4`, or two for a character beyond U+FFFF. Returns its bytes and its length.
    fn unicode(&self) -> Option<(Vec<u8>, usize)> {
        let unit = |from: usize| {
            let digits = self.text.get(self.at + from..self.at + from + 4)?;
            let all = digits.iter().all(u8::is_ascii_hexdigit);
            let digits = std::str::from_utf8(digits).ok().filter(|_| all)?;
            u32::from_str_radix(digits, 16).ok()
        };
        let (code, len) = match unit(2)? {
            high @ 0xd800..=0xdbff => match (self.byte(6), self.byte(7), unit(8)?) {
                (b'\\', b'u', low @ 0xdc00..=0xdfff) => {
                    (0x10000 + ((high & 0x3ff) << 10 | low & 0x3ff), 12)
                }
                _ => return None,
            },
            code => (code, 6),
        };
        Some((char::from_u32(code)?.to_string().into_bytes(), len))
    }
}

/// Returns whether a number is valid for `strtod`, but not in JSON.
fn is_invalid_number(text: &[u8]) -> bool {
    let (is_plus, digits) = (text.first() == Some(&b'+'), text.strip_prefix(b"-").unwrap_or(text));
    let word = digits.get(..3).unwrap_or_default();
    let has_zeros = matches!(digits, [b'0', b'0'..=b'9' | b'x' | b'X', ..]);
    is_plus || has_zeros || word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"nan")
}
