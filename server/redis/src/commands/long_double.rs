//! Numbers of `INCRBYFLOAT`. Redis adds them as x87 `long double`, with a mantissa of 64 bits, which Rust does not
//! have. With `f64`, 1 - 1.1 would be -0.10000000000000009.

use num_bigint::{BigInt, BigUint, Sign};
use std::fmt;

/// Number of bits in a mantissa.
const MANTISSA: u64 = 64;

/// All finite numbers are below two to this power.
const EXPONENT_MAX: i64 = 16_384;

/// Maximum length of a text to parse.
const LEN_MAX: usize = 5 * 1024;

/// Number of printed decimals.
const DECIMALS: u32 = 17;

/// `mantissa * 2^exponent`.
#[derive(Debug, Clone)]
pub struct LongDouble {
    mantissa: BigInt,
    exponent: i64,
}

impl LongDouble {
    /// Rounds `numerator / denominator` to the nearest number, with ties to even. Returns `None` if the result is
    /// infinite.
    fn new(sign: Sign, numerator: BigUint, denominator: &BigUint) -> Option<Self> {
        if numerator == BigUint::ZERO {
            return Some(Self { mantissa: BigInt::ZERO, exponent: 0 });
        }
        // Compute two or three extra bits for rounding. The last one is sticky: it is set if any lower bit is.
        let mut exponent =
            numerator.bits() as i64 - denominator.bits() as i64 - MANTISSA as i64 - 2;
        let (numerator, denominator) = match exponent {
            ..0 => (numerator << exponent.unsigned_abs(), denominator.clone()),
            _ => (numerator, denominator << exponent),
        };
        let mut quotient = &numerator / &denominator;
        let has_rest = &quotient * &denominator != numerator;
        let extra = quotient.bits() - MANTISSA;
        quotient = (quotient << 1_u8) | BigUint::from(has_rest);
        quotient = shift_right(&quotient, extra + 1);
        exponent += extra as i64;
        let is_finite = quotient.bits() as i64 + exponent <= EXPONENT_MAX;
        is_finite.then(|| Self { mantissa: BigInt::from_biguint(sign, quotient), exponent })
    }

    /// Parses a number. Returns `Ok(None)` if it is infinite, and an error if the text is no number.
    pub fn parse(text: &[u8]) -> Result<Option<Self>, ()> {
        let text = std::str::from_utf8(text).map_err(drop)?;
        let (sign, digits) = match text.as_bytes().first() {
            Some(b'-') => (Sign::Minus, &text[1..]),
            Some(b'+') => (Sign::Plus, &text[1..]),
            _ => (Sign::Plus, text),
        };
        if ["inf", "infinity"].iter().any(|word| digits.eq_ignore_ascii_case(word)) {
            return Ok(None);
        }
        let (digits, power) = match digits.split_once(['e', 'E']) {
            Some((digits, power)) => (digits, power.parse::<i32>().map_err(drop)?),
            None => (digits, 0),
        };
        let (whole, part) = digits.split_once('.').unwrap_or((digits, ""));
        let all = [whole, part].concat();
        let is_number = !all.is_empty() && all.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number || text.len() >= LEN_MAX {
            return Err(());
        }
        let number: BigUint = all.parse().map_err(drop)?;
        let power = i64::from(power) - part.len() as i64;
        let ten = |power: i64| BigUint::from(10_u8).pow(power as u32);
        // Outside these powers, a number is infinite or zero for any digits.
        let found = match power {
            _ if number == BigUint::ZERO => Self::new(sign, number, &ten(0)),
            0..=5_000 => Self::new(sign, number * ten(power), &ten(0)),
            -15_000..0 => Self::new(sign, number, &ten(-power)),
            _ => None,
        };
        found.filter(|found| found.exponent > -EXPONENT_MAX - 64).map(Some).ok_or(())
    }

    /// Returns the sum, or `None` if it is infinite.
    pub fn add(&self, other: &Self) -> Option<Self> {
        let exponent = self.exponent.min(other.exponent);
        let aligned = |of: &Self| &of.mantissa << (of.exponent - exponent);
        let (sign, sum) = (aligned(self) + aligned(other)).into_parts();
        match exponent {
            ..0 => Self::new(sign, sum, &(BigUint::from(1_u8) << exponent.unsigned_abs())),
            _ => Self::new(sign, sum << exponent, &BigUint::from(1_u8)),
        }
    }
}

/// Divides by a power of two and rounds to the nearest number, with ties to even.
fn shift_right(number: &BigUint, bits: u64) -> BigUint {
    let whole = number >> bits;
    let rest = number - (&whole << bits);
    let half = BigUint::from(1_u8) << (bits - 1);
    let is_up = rest > half || rest == half && whole.bit(0);
    if is_up { whole + 1_u8 } else { whole }
}

impl fmt::Display for LongDouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = BigUint::from(10_u8).pow(DECIMALS);
        let scaled = self.mantissa.magnitude() * &unit;
        let scaled = match self.exponent {
            ..0 => shift_right(&scaled, self.exponent.unsigned_abs()),
            _ => scaled << self.exponent,
        };
        let (whole, part) = (&scaled / &unit, (&scaled % &unit).to_string());
        if self.mantissa.sign() == Sign::Minus && scaled != BigUint::ZERO {
            f.write_str("-")?;
        }
        write!(f, "{whole}")?;
        let part = format!("{part:0>17}");
        match part.trim_end_matches('0') {
            "" => Ok(()),
            part => write!(f, ".{part}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected sums are those of Redis 7.0.15 on x86-64.
    #[test]
    fn sums_are_those_of_redis() {
        let parse = |text: &str| LongDouble::parse(text.as_bytes()).unwrap().unwrap();
        for (a, b, sum) in [
            ("1", "-1.1", "-0.1"),
            ("0.1", "0.2", "0.3"),
            ("123456789012.1", "0.2", "123456789012.30000000447034836"),
            ("5.0e3", "2.0E2", "5200"),
            ("3", "1e20", "100000000000000000000"),
            ("1.", "+.5", "1.5"),
            ("-0", "0", "0"),
            ("1", "1e-30", "1"),
            ("1e-17", "0", "0.00000000000000001"),
            ("4.9e-18", "0", "0"),
            ("-5.1e-18", "0", "-0.00000000000000001"),
            ("3.14159265358979323846", "0", "3.14159265358979324"),
            ("0.024390243902439025", "-0.024390243902439025", "0"),
        ] {
            assert_eq!(parse(a).add(&parse(b)).unwrap().to_string(), sum, "{a} {b}");
        }
        let large = parse("1e4932");
        assert!(large.add(&large).is_none());
        assert!(parse("1e400").to_string().starts_with("10000000000000000000281880683947586514"));
    }

    #[test]
    fn texts_that_are_no_numbers() {
        for text in
            ["", " 1", "1 ", "1f", "nan", ".", "-", "1e", "e1", "--1", "1\0", "1e5000", "1e-9999"]
        {
            assert!(LongDouble::parse(text.as_bytes()).is_err(), "{text:?}");
        }
        assert!(LongDouble::parse(b"-Infinity").unwrap().is_none());
    }
}
