//! Finds the ends of values in normalised text. The text is trusted, so nothing is validated.

const ONES: u64 = u64::MAX / 255;
/// The length after which a string is searched with SIMD, which has a higher start-up cost.
const SHORT_STRING_BYTES: usize = 32;

/// Returns the position of the first quote, backslash or control character at or after `at`, or the length.
#[inline(always)]
pub(crate) fn find_special(text: &[u8], mut at: usize) -> usize {
    while let Some(chunk) = text.get(at..).and_then(<[u8]>::first_chunk::<8>) {
        let word = u64::from_le_bytes(*chunk);
        // A subtraction sets the high bit of a byte that is below the subtrahend. Flipping bit 1 maps the
        // quote to 0x20, and the control characters to each other.
        let quote_or_control = (word ^ (ONES * 0x02)).wrapping_sub(ONES * 0x21);
        let backslash = (word ^ (ONES * 0x5c)).wrapping_sub(ONES);
        let found = (quote_or_control | backslash) & !word & (ONES * 0x80);
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    while text.get(at).is_some_and(|byte| !matches!(byte, b'"' | b'\\' | ..0x20)) {
        at += 1;
    }
    at
}

/// Returns the position after the string whose opening quote is at `start`.
#[inline]
pub(crate) fn string_end(text: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    loop {
        let window = &text[..text.len().min(at + SHORT_STRING_BYTES)];
        at = find_special(window, at);
        if at == window.len() {
            at += memchr::memchr2(b'"', b'\\', &text[at..]).expect("a normalised string is terminated");
        }
        if text[at] == b'"' {
            return at + 1;
        }
        at += 2;
    }
}

/// Returns the position after the value that starts at `start`.
#[inline]
pub(crate) fn value_end(text: &[u8], start: usize) -> usize {
    match text[start] {
        b'"' => string_end(text, start),
        b'[' | b'{' => container_end(text, start).0,
        _ => {
            let rest = &text[start..];
            start + rest.iter().position(|byte| matches!(byte, b',' | b']' | b'}')).unwrap_or(rest.len())
        }
    }
}

/// Returns the position after the array or object that starts at `start`, and its nesting depth.
pub(crate) fn container_end(text: &[u8], start: usize) -> (usize, usize) {
    let (mut at, mut depth, mut deepest) = (start, 0, 0);
    loop {
        match text[at] {
            b'"' => {
                at = string_end(text, at);
                continue;
            }
            b'[' | b'{' => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if depth == 1 => return (at + 1, deepest),
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
}
