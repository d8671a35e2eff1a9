//! Numbers as text, in the formats of C.

use mlua::Value;

/// Converts a Lua number or integer to `f64`. Lua passes whole numbers as integers.
pub fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Formats a number as `printf` does with `%.{digits}g`.
pub fn general(number: f64, digits: usize) -> String {
    if !number.is_finite() {
        let sign = if number.is_sign_negative() { "-" } else { "" };
        return format!("{sign}{}", if number.is_nan() { "nan" } else { "inf" });
    }
    let scientific = format!("{:.*e}", digits - 1, number);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let trim = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    if exponent < -4 || exponent >= digits as i32 {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{}e{sign}{:02}", trim(mantissa), exponent.abs());
    }
    trim(&format!("{:.*}", (digits as i32 - 1 - exponent) as usize, number))
}

/// Formats a number as Redis 7.2 does for command arguments and answers: with the fewest digits that round-trip.
#[must_use]
pub fn shortest(number: f64) -> String {
    if !number.is_finite() {
        return general(number, 1);
    }
    // Redis writes whole numbers up to 2^62 as integers.
    if number.fract() == 0.0 && number.abs() <= (i64::MAX / 2) as f64 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let decimals = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32 - 1 - exponent;
    let is_plain = if decimals <= 0 { decimals > -8 } else { decimals < 7 || exponent.abs() < 4 };
    if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+}") }
}

/// Parses the number at the beginning of a text as `strtod` does, and returns it with its length. The length is zero if
/// there is no number.
pub fn leading(text: &[u8]) -> (f64, usize) {
    let sign = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let factor = if text.first() == Some(&b'-') { -1.0 } else { 1.0 };
    let rest = &text[sign..];
    let begins =
        |word: &[u8]| rest.len() >= word.len() && rest[..word.len()].eq_ignore_ascii_case(word);
    for (word, value) in
        [(&b"infinity"[..], f64::INFINITY), (b"inf", f64::INFINITY), (b"nan", f64::NAN)]
    {
        if begins(word) {
            return (factor * value, sign + word.len());
        }
    }
    let count = |from: usize, is_digit: fn(&u8) -> bool| {
        rest.get(from..).unwrap_or_default().iter().take_while(|byte| is_digit(byte)).count()
    };
    if begins(b"0x") {
        let digits = count(2, u8::is_ascii_hexdigit);
        if digits > 0 {
            let digit = |byte: &u8| f64::from(char::from(*byte).to_digit(16).unwrap_or(0));
            let value = rest[2..2 + digits].iter().fold(0.0, |all, byte| all * 16.0 + digit(byte));
            return (factor * value, sign + 2 + digits);
        }
    }
    let whole = count(0, u8::is_ascii_digit);
    let mut end = whole;
    if rest.get(end) == Some(&b'.') {
        let fraction = count(end + 1, u8::is_ascii_digit);
        if whole + fraction > 0 {
            end += 1 + fraction;
        }
    }
    if end == 0 {
        return (0.0, 0);
    }
    if matches!(rest.get(end), Some(b'e' | b'E')) {
        let signed = usize::from(matches!(rest.get(end + 1), Some(b'-' | b'+')));
        let digits = count(end + 1 + signed, u8::is_ascii_digit);
        if digits > 0 {
            end += 1 + signed + digits;
        }
    }
    let value = std::str::from_utf8(&rest[..end]).ok().and_then(|text| text.parse::<f64>().ok());
    (factor * value.unwrap_or(0.0), sign + end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_of_c() {
        for (number, digits, text) in [
            (0.1, 17, "0.10000000000000001"),
            (2.141, 17, "2.141"),
            (9_007_199_254_740_991.0, 17, "9007199254740991"),
            (1e17, 17, "1e+17"),
            (1.0 / 3.0, 14, "0.33333333333333"),
            (1e14, 14, "1e+14"),
            (99_999_999_999_999.0, 14, "99999999999999"),
            (0.0001, 14, "0.0001"),
            (0.000_012_5, 14, "1.25e-05"),
            (-0.0, 14, "-0"),
            (0.0, 14, "0"),
            (1e300, 14, "1e+300"),
            (f64::NEG_INFINITY, 17, "-inf"),
        ] {
            assert_eq!(general(number, digits), text);
        }
    }

    #[test]
    fn shortest_forms_of_redis() {
        for (number, text) in [
            (0.1, "0.1"),
            (3.00001, "3.00001"),
            (1e17, "100000000000000000"),
            (1e19, "1e+19"),
            (1.234_567_890_123_456_7e19, "12345678901234567000"),
            (0.000_001, "0.000001"),
            (0.000_012_5, "1.25e-5"),
            (-12_345.678_901_23, "-1.234567890123e+4"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(shortest(number), text);
        }
    }

    #[test]
    fn numbers_at_the_beginning_of_a_text() {
        for (text, value, len) in [
            ("12.5e1,", 125.0, 6),
            ("-.5x", -0.5, 3),
            ("1e", 1.0, 1),
            ("0x1F ", 31.0, 4),
            ("007", 7.0, 3),
            ("5.", 5.0, 2),
            ("-Infinity", f64::NEG_INFINITY, 9),
            (".", 0.0, 0),
            ("x", 0.0, 0),
        ] {
            assert_eq!(leading(text.as_bytes()), (value, len), "{text}");
        }
    }
}
