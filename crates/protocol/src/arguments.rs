//! Validates the arguments that the proxy interprets itself, in the same way as a node.

use pycluster_resp::{Args, parse_i64, truncate_at_nul};

use super::CommandError;

/// Returns whether `text` is safe to print in CLIENT LIST: printable ASCII without spaces.
fn is_printable(text: &[u8]) -> bool {
    truncate_at_nul(text).iter().all(u8::is_ascii_graphic)
}

/// Validates a client name.
///
/// # Errors
/// The name contains spaces or special characters.
pub fn validate_name(name: &[u8]) -> Result<&[u8], CommandError> {
    if is_printable(name) {
        return Ok(name);
    }
    Err(CommandError::from_static("ERR Client names cannot contain spaces, newlines or special characters."))
}

/// Validates the arguments of CLIENT SETINFO.
///
/// # Errors
/// The option is unknown, or its value contains spaces or special characters.
pub fn validate_library_info(args: Args<'_>) -> Result<(), CommandError> {
    let option = args.get(2);
    if !option.eq_ignore_ascii_case(b"LIB-NAME") && !option.eq_ignore_ascii_case(b"LIB-VER") {
        return Err(CommandError::with_quoted_input("ERR Unrecognized option '", option, "'"));
    }
    if !is_printable(args.get(3)) {
        let reason = " cannot contain spaces, newlines or special characters.";
        return Err(CommandError::with_quoted_input("ERR ", option, reason));
    }
    Ok(())
}

/// Parses a cursor. Like Redis, falls back to the rules of C's `strtoull` if the text is not a canonical
/// integer.
pub fn parse_cursor(text: &[u8]) -> Option<u64> {
    if let Some(value) = parse_i64(text) {
        return u64::try_from(value).ok();
    }
    let text = truncate_at_nul(text).trim_ascii_start();
    let (negative, digits) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, text),
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let value: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(if negative { value.wrapping_neg() } else { value })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_parsing_is_as_lenient_as_in_redis() {
        for (text, cursor) in [
            ("0", 0),
            ("00", 0),
            (" 7", 7),
            ("+7", 7),
            ("-0", 0),
            ("18446744073709551615", u64::MAX),
            (" -1", u64::MAX),
            ("1\0", 1),
        ] {
            assert_eq!(parse_cursor(text.as_bytes()), Some(cursor), "{text}");
        }
        for text in ["", "-1", "x", "7 ", "0x1", "18446744073709551616", "+", "--1"] {
            assert_eq!(parse_cursor(text.as_bytes()), None, "{text}");
        }
    }
}
