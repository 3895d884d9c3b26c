//! Formats numbers as Java prints them, which is how they appear in schemas stored by Confluent.

use std::fmt::{LowerExp, Write};

use crate::terms::SchemaError;

/// Appends a JSON number as `BigDecimal` prints it: `1.10` stays, `1e2` becomes `1E+2`. The work does not depend on
/// the exponent. A number whose exponent `BigDecimal` cannot hold stays as it is.
pub fn java_number(text: &str, out: &mut String) {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let Ok(exponent) = exponent.parse::<i32>() else { return out.push_str(text) };
    let unsigned = mantissa.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all = format!("{whole}{fraction}");
    let digits = Some(all.trim_start_matches('0')).filter(|digits| !digits.is_empty()).unwrap_or("0");
    if digits != "0" && mantissa.starts_with('-') {
        out.push('-');
    }
    let scale = fraction.len() as i64 - i64::from(exponent);
    let power = digits.len() as i64 - 1 - scale;
    if scale >= 0 && power >= -6 {
        return write_plain(digits, power, out);
    }
    write_plain(digits, 0, out);
    _ = write!(out, "E{power:+}");
}

/// Appends an `f64` or `f32` as `Double.toString` and `Float.toString` print it since Java 19: `1.0`, `1.0E7`, `NaN`.
pub fn java_double<F: LowerExp + Into<f64> + Copy>(value: F, out: &mut String) {
    let wide: f64 = value.into();
    if wide.is_nan() {
        return out.push_str("NaN");
    }
    if wide.is_sign_negative() {
        out.push('-');
    }
    if wide.is_infinite() {
        return out.push_str("Infinity");
    }
    let mut text = format!("{value:e}");
    // Java prints at least two digits, and picks the nearest two: the smallest double is 4.9E-324, not 5.0E-324.
    if !text.contains('.') {
        text = format!("{value:.1e}");
    }
    let (mantissa, power) = text.trim_start_matches('-').split_once('e').unwrap_or_default();
    let power: i64 = power.parse().unwrap_or_default();
    if !(-3..7).contains(&power) {
        _ = write!(out, "{mantissa}E{power}");
        return;
    }
    let digits = mantissa.replace('.', "");
    let width = (power + 2).max(0) as usize;
    write_plain(&format!("{:0<width$}", digits.trim_end_matches('0')), power, out);
}

pub(super) fn to_serde(text: &str) -> Result<serde_json::Value, SchemaError> {
    let integer = text.parse::<i64>().map(Into::into).or_else(|_| text.parse::<u64>().map(Into::into));
    let number = integer.ok().or_else(|| serde_json::Number::from_f64(text.parse().ok()?));
    number.map(serde_json::Value::Number).ok_or_else(|| SchemaError(format!("the number {text} is too large")))
}

/// Appends digits without an exponent. The first digit has the place value 10^`power`, and `power < digits.len()`.
fn write_plain(digits: &str, power: i64, out: &mut String) {
    if power < 0 {
        out.push_str("0.");
        out.extend((power + 1..0).map(|_| '0'));
        return out.push_str(digits);
    }
    let (whole, fraction) = digits.split_at_checked(power as usize + 1).unwrap_or((digits, ""));
    out.extend([whole, if fraction.is_empty() { "" } else { "." }, fraction]);
}
