//! String escapes. Normalised text escapes only quotes, backslashes and control characters.

use std::borrow::Cow;

use crate::scan::find_special;

/// Appends `text` as a normalised JSON string, with its quotes.
pub(crate) fn write_quoted(out: &mut Vec<u8>, text: &str) {
    let (bytes, mut at) = (text.as_bytes(), 0);
    out.push(b'"');
    while at < bytes.len() {
        let special = find_special(bytes, at);
        out.extend_from_slice(&bytes[at..special]);
        if let Some(byte) = bytes.get(special) {
            write_char(out, char::from(*byte));
        }
        at = special + 1;
    }
    out.push(b'"');
}

/// Appends one character of a string in its normalised spelling.
pub(crate) fn write_char(out: &mut Vec<u8>, character: char) {
    match character {
        '"' => out.extend_from_slice(b"\\\""),
        '\\' => out.extend_from_slice(b"\\\\"),
        '\u{8}' => out.extend_from_slice(b"\\b"),
        '\u{c}' => out.extend_from_slice(b"\\f"),
        '\n' => out.extend_from_slice(b"\\n"),
        '\r' => out.extend_from_slice(b"\\r"),
        '\t' => out.extend_from_slice(b"\\t"),
        '\0'..' ' => {
            let code = character as u8;
            out.extend_from_slice(b"\\u00");
            out.extend([b'0' + (code >> 4), b"0123456789abcdef"[usize::from(code & 15)]]);
        }
        _ => out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
    }
}

/// Decodes the escape sequence at the start of `text`. Returns the character and the sequence's length, or
/// `None` for an invalid sequence or an unpaired surrogate.
pub(crate) fn decode_escape(text: &[u8]) -> Option<(char, usize)> {
    let character = match *text.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let first = code_unit(text)?;
            if let Some(character) = char::from_u32(first.into()) {
                return Some((character, 6));
            }
            return Some((char::decode_utf16([first, code_unit(&text[6..])?]).next()?.ok()?, 12));
        }
    };
    Some((character, 2))
}

fn code_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(b"\\u")?.get(..4)?;
    digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

/// Returns the content of a normalised string, given with its quotes.
pub(crate) fn unquote(quoted: &[u8]) -> Cow<'_, str> {
    let mut rest = str::from_utf8(&quoted[1..quoted.len() - 1]).expect("normalised text is UTF-8");
    let mut decoded = String::new();
    while let Some(at) = memchr::memchr(b'\\', rest.as_bytes()) {
        let (character, length) = decode_escape(&rest.as_bytes()[at..]).expect("the escape was validated");
        decoded.push_str(&rest[..at]);
        decoded.push(character);
        rest = &rest[at + length..];
    }
    if decoded.is_empty() { Cow::Borrowed(rest) } else { Cow::Owned(decoded + rest) }
}
