//! Floating-point numbers in arguments and answers.

use crate::commands::CommandError;
use slotcask_resp::Replies;

/// Parses a number, which may be infinite. Returns `None` for NaN and for other text.
pub fn parse(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?;
    text.parse().ok().filter(|number: &f64| !number.is_nan()).or_else(|| hexadecimal(text))
}

/// Parses a number such as `-0x1.8p3`, with up to 32 digits, if an `f64` has room for it.
#[cold]
fn hexadecimal(text: &str) -> Option<f64> {
    let (sign, rest) = text.split_once(['x', 'X'])?;
    let sign = match sign {
        "0" | "+0" => 1.0,
        "-0" => -1.0,
        _ => return None,
    };
    let (mantissa, exponent) = rest.split_once(['p', 'P']).unwrap_or((rest, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits =
        Some([whole, fraction].concat()).filter(|it| it.len() <= 32 && !it.starts_with('+'));
    let digits = u128::from_str_radix(&digits?, 16).ok()?;
    let exponent = i32::from(exponent.parse::<i16>().ok()?) - 4 * fraction.len() as i32;
    // One power of two may be out of range, although the product is not.
    let number =
        sign * digits as f64 * 2_f64.powi(exponent / 2) * 2_f64.powi(exponent - exponent / 2);
    (number.is_finite() && (number != 0.0 || digits == 0)).then_some(number)
}

/// As [`parse`], but also refuses a number that is too large or too small for an `f64`.
pub fn double(text: &[u8]) -> Result<f64, CommandError> {
    let mantissa = || text.iter().take_while(|byte| !b"eEpP".contains(byte));
    let has_digits = || mantissa().any(|byte| (b'1'..=b'9').contains(byte));
    let number = parse(text).filter(|it| it.is_finite() && *it != 0.0 || !has_digits());
    number.ok_or_else(|| CommandError::text("ERR value is not a valid float"))
}

/// Formats a number as Redis 7.2 does: with the fewest digits that identify it.
pub fn format(number: f64) -> String {
    // Scripts write `nan`, and no sign before 0.
    if number.is_nan() || number == 0.0 {
        number.to_string()
    } else {
        slotcask_lua::shortest(number)
    }
}

/// Writes a number: a double in RESP3, and a bulk string in RESP2.
pub fn write(replies: &mut Replies, number: f64) {
    replies.double(&format(number));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The texts are those of `ZSCORE` in Redis 7.2.
    #[test]
    fn numbers_have_the_texts_of_redis() {
        let texts = "0 -3 0.1 1700000000.123 0.000001 1e-7 1.2345e-5 4503599627370497 1e+19 1.5e+300 inf -inf";
        for text in texts.split(' ') {
            assert_eq!(format(double(text.as_bytes()).unwrap()), text);
        }
        for (text, number) in
            [("0x10", 16.0), ("-0X1.8p3", -12.0), ("0x0p5", 0.0), ("0x1p-1074", 5e-324)]
        {
            assert_eq!(double(text.as_bytes()).ok(), Some(number), "{text}");
        }
        for text in ["", " 1", "1 ", "nan", "1e999", "1e-999", "one", "0x", "0x+1", "0xfp1024"] {
            assert!(double(text.as_bytes()).is_err(), "{text:?}");
        }
    }
}
