//! Parses inline commands: space-separated arguments on one line, as typed into telnet.

/// Splits a line into arguments, honouring quotes and escapes. Returns `None` if the quotes are unbalanced.
///
/// Double quotes support `\n \r \t \b \a \xHH` and `\c` for any other character c; single quotes support only
/// `\'`. Quotes may start and end in the middle of an argument.
pub fn split_args(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut args = Vec::new();
    let mut rest = line;
    while let Some(start) = rest.iter().position(|byte| !is_space(*byte)) {
        let (arg, length) = next_arg(&rest[start..])?;
        args.push(arg);
        rest = &rest[start + length..];
    }
    Some(args)
}

/// Parses the argument at the start of `text`, and returns it with the number of bytes consumed.
fn next_arg(text: &[u8]) -> Option<(Vec<u8>, usize)> {
    let mut arg = Vec::new();
    let mut at = 0;
    // Vertical tab and form feed are skipped between arguments but do not end an argument.
    while at < text.len() && !matches!(text[at], b' ' | b'\t' | b'\n' | b'\r') {
        match text[at] {
            quote @ (b'"' | b'\'') => at += 1 + unquote(&text[at + 1..], quote, &mut arg)?,
            byte => {
                arg.push(byte);
                at += 1;
            }
        }
    }
    Some((arg, at))
}

/// Appends the unescaped text up to the closing quote. Returns the number of bytes consumed, including that
/// quote.
fn unquote(text: &[u8], quote: u8, arg: &mut Vec<u8>) -> Option<usize> {
    let mut at = 0;
    loop {
        match (text.get(at)?, text.get(at + 1)) {
            (byte, _) if *byte == quote => return Some(at + 1),
            (b'\\', Some(b'x')) if quote == b'"' => {
                match (parse_hex_digit(text.get(at + 2)), parse_hex_digit(text.get(at + 3))) {
                    (Some(high), Some(low)) => {
                        arg.push(high << 4 | low);
                        at += 4;
                    }
                    _ => {
                        arg.push(b'x');
                        at += 2;
                    }
                }
            }
            (b'\\', Some(escaped)) if quote == b'"' => {
                arg.push(match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => *other,
                });
                at += 2;
            }
            (b'\\', Some(b'\'')) if quote == b'\'' => {
                arg.push(b'\'');
                at += 2;
            }
            (byte, _) => {
                arg.push(*byte);
                at += 1;
            }
        }
    }
}

fn parse_hex_digit(byte: Option<&u8>) -> Option<u8> {
    char::from(*byte?).to_digit(16).map(|digit| digit as u8)
}

fn is_space(byte: u8) -> bool {
    // Match C's `isspace`, which includes vertical tab, unlike `u8::is_ascii_whitespace`.
    matches!(byte, b' ' | b'\t' | b'\n' | 0x0B | 0x0C | b'\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_to_strings(line: &str) -> Option<Vec<String>> {
        split_args(line.as_bytes())
            .map(|args| args.into_iter().map(|arg| String::from_utf8_lossy(&arg).into_owned()).collect())
    }

    #[test]
    fn arguments_are_split_at_whitespace_outside_quotes() {
        assert_eq!(
            split_to_strings("  SET  key \"a b\"\t'c d' "),
            Some(vec!["SET".into(), "key".into(), "a b".into(), "c d".into()])
        );
        assert_eq!(
            split_to_strings(r#"x "\x41\n\"" 'it\'s'"#),
            Some(vec!["x".into(), "A\n\"".into(), "it's".into()])
        );
        assert_eq!(split_to_strings(""), Some(vec![]));
        assert_eq!(split_to_strings("a\"\" \"\""), Some(vec!["a".into(), String::new()]));
        assert_eq!(split_to_strings("\"a\"b'c d'e"), Some(vec!["abc de".into()]));
        assert_eq!(split_to_strings(" \x0b a\x0bb \x0c"), Some(vec!["a\x0bb".into()]));
    }

    #[test]
    fn unbalanced_quotes_are_rejected() {
        for line in ["\"abc", "'abc", "a\"", "'a'b'", "\"abc\\"] {
            assert_eq!(split_to_strings(line), None, "{line}");
        }
    }
}
