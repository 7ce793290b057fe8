//! Redis-compatible parsing and formatting of integers.

/// Parses a 64-bit integer in canonical form: no spaces, no `+`, no leading zeros, no `-0`.
///
/// This strictness allows a string to be stored as an integer and returned byte for byte.
#[inline]
pub fn parse_i64(bytes: &[u8]) -> Option<i64> {
    let (negative, digits) = match bytes {
        [b'-', rest @ ..] => (true, rest),
        _ => (false, bytes),
    };
    match digits {
        [b'0'] if !negative => return Some(0),
        [b'1'..=b'9', ..] if digits.len() <= 19 => {}
        _ => return None,
    }
    let mut magnitude = 0u64;
    for &digit in digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        // Nineteen digits are below 10^19, so this cannot overflow a u64.
        magnitude = magnitude * 10 + u64::from(digit - b'0');
    }
    if negative { 0i64.checked_sub_unsigned(magnitude) } else { i64::try_from(magnitude).ok() }
}

/// Like [`parse_i64`], but a larger number becomes `i64::MAX`, so that the caller's range check can name its limit.
pub fn parse_saturating(bytes: &[u8]) -> Option<i64> {
    let is_number = || matches!(bytes, [b'1'..=b'9', ..]) && bytes.iter().all(u8::is_ascii_digit);
    parse_i64(bytes).or_else(|| is_number().then_some(i64::MAX))
}

/// Appends a decimal integer.
#[inline]
pub fn push_i64(out: &mut Vec<u8>, value: i64) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Appends a header line: the type byte `kind`, `count` and CRLF. Headers of up to three digits have
/// fixed-size cases, which compile to a few stores instead of a call to `memcpy`.
#[inline(always)]
pub(super) fn push_header(out: &mut Vec<u8>, kind: u8, count: i64) {
    let digit = |unit: u32| b'0' + (count as u32 / unit % 10) as u8;
    match count {
        0..10 => out.extend_from_slice(&[kind, b'0' + count as u8, b'\r', b'\n']),
        10..100 => out.extend_from_slice(&[kind, digit(10), digit(1), b'\r', b'\n']),
        100..1_000 => out.extend_from_slice(&[kind, digit(100), digit(10), digit(1), b'\r', b'\n']),
        _ => push_long_header(out, kind, count),
    }
}

#[inline(never)]
fn push_long_header(out: &mut Vec<u8>, kind: u8, count: i64) {
    out.push(kind);
    push_i64(out, count);
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_contain_the_decimal_count_at_every_length() {
        for count in (-2..1_100).chain([i64::MIN, i64::MAX]) {
            let mut out = Vec::new();
            push_header(&mut out, b'$', count);
            assert_eq!(out, format!("${count}\r\n").as_bytes());
        }
    }

    #[test]
    fn only_canonical_integers_parse() {
        for (text, value) in
            [("0", 0), ("-1", -1), ("9223372036854775807", i64::MAX), ("-9223372036854775808", i64::MIN)]
        {
            assert_eq!(parse_i64(text.as_bytes()), Some(value));
        }
        for text in [
            "",
            "-",
            "+1",
            "01",
            "-0",
            " 1",
            "1 ",
            "9223372036854775808",
            "-9223372036854775809",
            "1a",
            "99999999999999999999",
        ] {
            assert_eq!(parse_i64(text.as_bytes()), None, "{text:?}");
        }
    }
}
