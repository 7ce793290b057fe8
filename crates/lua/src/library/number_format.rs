//! Number formatting and parsing that match C's `printf` and `strtod`.

use std::io::Write;

/// Appends `value` with at most `digits` significant digits, like `%.14g` for `digits == 14`.
pub(crate) fn push_g_format(out: &mut Vec<u8>, value: f64, digits: usize) {
    if !value.is_finite() {
        let text: &[u8] = if value.is_nan() {
            b"nan"
        } else if value > 0.0 {
            b"inf"
        } else {
            b"-inf"
        };
        return out.extend_from_slice(text);
    }
    // Round first, because rounding may increase the exponent by one.
    let rounded = format!("{value:.*e}", digits - 1);
    let (mantissa, exponent) = rounded.split_once('e').unwrap_or((&rounded, "0"));
    let exponent: i32 = exponent.parse().unwrap_or_default();
    if exponent < -4 || exponent >= digits as i32 {
        out.extend_from_slice(trim_trailing_zeros(mantissa).as_bytes());
        // Writing to a Vec can't fail.
        let _ = write!(out, "e{}{:02}", if exponent < 0 { '-' } else { '+' }, exponent.abs());
    } else {
        let text = format!("{value:.*}", (digits as i32 - 1 - exponent) as usize);
        out.extend_from_slice(trim_trailing_zeros(&text).as_bytes());
    }
}

/// Strips trailing zeros from the fraction, and the decimal point if no fraction remains.
fn trim_trailing_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

/// Parses the number at the start of `text` like `strtod`: decimal, hexadecimal, infinity or NaN. Returns the
/// value and the number of bytes consumed.
pub(super) fn read_number(text: &[u8]) -> Option<(f64, usize)> {
    let sign_bytes = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let sign = if text.first() == Some(&b'-') { -1.0 } else { 1.0 };
    let rest = &text[sign_bytes..];
    let starts_with =
        |word: &str| rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()));
    for (word, value) in [("infinity", f64::INFINITY), ("inf", f64::INFINITY), ("nan", f64::NAN)] {
        if starts_with(word) {
            return Some((sign * value, sign_bytes + word.len()));
        }
    }
    if starts_with("0x")
        && let Some((value, length)) = read_hexadecimal(&rest[2..])
    {
        return Some((sign * value, sign_bytes + 2 + length));
    }
    let length = decimal_prefix_len(rest)?;
    let value: f64 = std::str::from_utf8(&rest[..length]).ok()?.parse().ok()?;
    Some((sign * value, sign_bytes + length))
}

/// Returns the length of the unsigned decimal number at the start of `text`.
fn decimal_prefix_len(text: &[u8]) -> Option<usize> {
    let digits_from = |from: usize| text[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let integer_digits = digits_from(0);
    let mut end = integer_digits;
    if text.get(end) == Some(&b'.') {
        let fraction = digits_from(end + 1);
        if integer_digits + fraction == 0 {
            return None;
        }
        end += 1 + fraction;
    } else if integer_digits == 0 {
        return None;
    }
    if matches!(text.get(end), Some(b'e' | b'E')) {
        let sign_bytes = usize::from(matches!(text.get(end + 1), Some(b'-' | b'+')));
        let from = (end + 1 + sign_bytes).min(text.len());
        let exponent = digits_from(from);
        if exponent > 0 {
            end = from + exponent;
        }
    }
    Some(end)
}

/// Parses hexadecimal digits with an optional fraction and an optional binary exponent.
fn read_hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let (mut value, mut scale, mut at, mut digits, mut in_fraction) = (0.0, 0.0, 0, 0, false);
    while let Some(byte) = text.get(at) {
        match char::from(*byte).to_digit(16) {
            Some(digit) => {
                value = value * 16.0 + f64::from(digit);
                scale -= if in_fraction { 4.0 } else { 0.0 };
                digits += 1;
            }
            None if *byte == b'.' && !in_fraction => in_fraction = true,
            None => break,
        }
        at += 1;
    }
    if digits == 0 {
        return None;
    }
    if matches!(text.get(at), Some(b'p' | b'P')) {
        let sign_bytes = usize::from(matches!(text.get(at + 1), Some(b'-' | b'+')));
        let from = (at + 1 + sign_bytes).min(text.len());
        let length = text[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        if length > 0 {
            let exponent: i32 =
                std::str::from_utf8(&text[from..from + length]).ok()?.parse().unwrap_or(9_999);
            scale += f64::from(if text[at + 1] == b'-' { -exponent } else { exponent });
            at = from + length;
        }
    }
    Some((value * f64::exp2(scale), at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatting_matches_printf_g() {
        for (value, text) in [
            (0.1 + 0.2, "0.3"),
            (1e15, "1e+15"),
            (12_345_678_901_234.0, "12345678901234"),
            (123_456_789_012_345.0, "1.2345678901234e+14"),
            (1.5e-7, "1.5e-07"),
            (-0.0, "-0"),
            (100.0, "100"),
            (99_999_999_999_999.9, "1e+14"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            let mut written = Vec::new();
            push_g_format(&mut written, value, 14);
            assert_eq!(String::from_utf8(written).unwrap(), text);
        }
    }

    #[test]
    fn parsing_consumes_the_longest_numeric_prefix() {
        for (text, found) in [
            ("12]", Some((12.0, 2))),
            ("-1.5e3,", Some((-1_500.0, 6))),
            ("1e", Some((1.0, 1))),
            ("1.", Some((1.0, 2))),
            ("0x1F", Some((31.0, 4))),
            ("0x1.8p1", Some((3.0, 7))),
            ("0x1.8p-2147483647", Some((0.0, 17))),
            ("0x", Some((0.0, 1))),
            ("-inf", Some((f64::NEG_INFINITY, 4))),
            ("-", None),
            (".", None),
            ("", None),
        ] {
            assert_eq!(read_number(text.as_bytes()), found, "{text}");
        }
    }
}
