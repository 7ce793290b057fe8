//! Escapes text from clients. Used for output where line breaks or terminal escape sequences are significant.

use std::fmt::Write;

/// Returns `text` with control characters, line separators and bidirectional overrides escaped as `\x0a` or
/// `\u202e`.
pub fn escape_controls(text: String) -> String {
    if !text.contains(is_control) {
        return text;
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        // Writing to a `String` cannot fail.
        let _ = match u32::from(character) {
            _ if !is_control(character) => escaped.write_char(character),
            code @ ..=0xff => write!(escaped, "\\x{code:02x}"),
            code => write!(escaped, "\\u{code:04x}"),
        };
    }
    escaped
}

fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_line_breaks_and_terminal_control_characters_are_escaped() {
        for (text, escaped) in [
            ("naïve \\ 键", "naïve \\ 键"),
            ("a\r\nb", "a\\x0d\\x0ab"),
            ("\x1b[2J\u{9b}\u{85}\x7f", "\\x1b[2J\\x9b\\x85\\x7f"),
            ("a\u{2028}b\u{202e}", "a\\u2028b\\u202e"),
        ] {
            assert_eq!(escape_controls(text.to_owned()), escaped);
        }
    }
}
