//! Decimals as Avro and Confluent store them: an unscaled integer in two's complement, and a scale.
//!
//! Invariant: no digit is rounded or passes through a float.

use num_bigint::{BigInt, Sign};

use crate::json::Json;
use crate::terms::SchemaError;

/// Keeps the text of every decimal within [`Json::NUMBER_BYTES_MAX`].
pub(crate) const DIGITS_MAX: usize = 900;
const BYTES_MAX: usize = 375;

/// A number that is `unscaled` × 10^-`scale`.
pub(crate) struct Decimal {
    is_negative: bool,
    /// Without leading zeros; empty for zero.
    digits: String,
    scale: i64,
}

impl Decimal {
    /// Reads a big-endian integer. Returns `None` if the number is too long to print.
    pub fn of_bytes(bytes: &[u8], scale: i64) -> Option<Decimal> {
        if bytes.len() > BYTES_MAX || scale.unsigned_abs() > DIGITS_MAX as u64 {
            return None;
        }
        let mut wide = [if bytes.first().is_some_and(|byte| *byte >= 0x80) { 0xff } else { 0 }; 8];
        let text = match wide.len().checked_sub(bytes.len()) {
            Some(start) => {
                wide[start..].copy_from_slice(bytes);
                i64::from_be_bytes(wide).to_string()
            }
            None => BigInt::from_signed_bytes_be(bytes).to_string(),
        };
        let digits = text.trim_start_matches(['-', '0']).to_owned();
        Some(Decimal { is_negative: text.starts_with('-'), digits, scale })
    }

    /// Reads a JSON number, or a string that contains one.
    pub fn of_json(value: &Json) -> Result<Decimal, SchemaError> {
        let expected = "expected a decimal number such as 12.50";
        let (Json::Number(text) | Json::String(text)) = value else { return Err(SchemaError(expected.into())) };
        let parsed =
            Some(text).filter(|text| text.len() <= Json::NUMBER_BYTES_MAX).and_then(|text| Decimal::parse(text));
        parsed.ok_or_else(|| SchemaError(format!("{expected}, got \"{text:.100}\"")))
    }

    fn parse(text: &str) -> Option<Decimal> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
        let is_valid = (1..=DIGITS_MAX + 1).contains(&all.len())
            && all.bytes().all(|byte| byte.is_ascii_digit())
            && scale.unsigned_abs() <= DIGITS_MAX as u64;
        let digits = all.trim_start_matches('0').to_owned();
        is_valid.then(|| Decimal { is_negative: text.starts_with('-'), digits, scale })
    }

    pub fn scale(&self) -> i64 {
        self.scale
    }

    /// The number of digits of the unscaled integer.
    pub fn precision(&self) -> usize {
        self.digits.len().max(1)
    }

    /// Returns the same number with another scale, or `None` if it would have to be rounded.
    pub fn with_scale(mut self, scale: i64) -> Option<Decimal> {
        let kept = usize::try_from(self.digits.len() as i64 + scale - self.scale).unwrap_or(0);
        if self.digits.bytes().skip(kept).any(|digit| digit != b'0') {
            return None;
        }
        if !self.digits.is_empty() {
            self.digits = format!("{:0<kept$.kept$}", self.digits);
        }
        Some(Decimal { scale, ..self })
    }

    /// The shortest big-endian two's complement of the unscaled integer.
    pub fn bytes(&self) -> Vec<u8> {
        let magnitude = self.digits.parse().unwrap_or_default();
        BigInt::from_biguint(if self.is_negative { Sign::Minus } else { Sign::Plus }, magnitude).to_signed_bytes_be()
    }

    /// Appends a JSON number with all the decimal places of the scale.
    pub fn write(&self, out: &mut String) {
        let places = usize::try_from(self.scale).unwrap_or(0);
        let (whole, fraction) = self.digits.split_at(self.digits.len().saturating_sub(places));
        out.extend([if self.is_negative { "-" } else { "" }, if whole.is_empty() { "0" } else { whole }]);
        if places > 0 {
            out.push('.');
            out.extend(std::iter::repeat_n('0', places - fraction.len()));
            out.push_str(fraction);
        } else if self.scale < 0 {
            out.extend(["e", &self.scale.unsigned_abs().to_string()]);
        }
    }
}
