//! Glob patterns, as used by KEYS, SCAN and CONFIG GET.
//!
//! `*` matches any sequence of bytes and `?` any single byte. `[abc]`, `[a-z]` and `[^abc]` match one byte of
//! a class. `\` escapes the next byte.

/// Returns true if `pattern` matches all of `text`. With `nocase`, ASCII case is ignored.
///
/// Runs in O(pattern length × text length). Each part of a pattern between two stars matches a fixed number
/// of bytes, so it is enough to backtrack to the most recent star.
pub fn matches(pattern: &[u8], text: &[u8], nocase: bool) -> bool {
    // As in Redis, a star does not match an empty text.
    if text.is_empty() {
        return pattern.is_empty();
    }
    let (mut at, mut position) = (0, 0);
    // Backtracking point: the pattern index after the last star, and the text position last tried there.
    let mut star: Option<(usize, usize)> = None;
    loop {
        if pattern.get(at) == Some(&b'*') {
            at += 1;
            if at == pattern.len() {
                return true;
            }
            star = Some((at, position));
            continue;
        }
        let Some(&byte) = text.get(position) else {
            return at == pattern.len();
        };
        if let Some(next) = match_one(pattern, at, byte, nocase) {
            (at, position) = (next, position + 1);
        } else if let Some((after_star, tried)) = star {
            (at, position) = (after_star, tried + 1);
            star = Some((at, position));
        } else {
            return false;
        }
    }
}

/// A glob pattern with a fast path for the common `prefix*` form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    text: Box<[u8]>,
    /// Length of the literal prefix, if a trailing star is the only special character.
    prefix: Option<usize>,
}

impl Pattern {
    /// Compiles a pattern.
    pub fn new(text: &[u8]) -> Self {
        let special = text.iter().position(|byte| b"*?[\\".contains(byte));
        let prefix = special.filter(|at| *at + 1 == text.len() && text[*at] == b'*');
        Self { text: text.into(), prefix }
    }

    /// Returns the source text of the pattern.
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Returns true if the pattern is a literal followed by a star, and matches every name that starts with
    /// `prefix`.
    pub fn matches_all_with_prefix(&self, prefix: &[u8]) -> bool {
        self.prefix.is_some_and(|length| prefix.starts_with(&self.text[..length]))
    }

    /// Returns true if the pattern matches all of `name`.
    #[inline]
    pub fn matches(&self, name: &[u8]) -> bool {
        match self.prefix {
            Some(length) if !name.is_empty() => name.starts_with(&self.text[..length]),
            _ => matches(&self.text, name, false),
        }
    }
}

/// Matches the non-star element at `at` against `byte`. Returns the index of the next element on a match.
fn match_one(pattern: &[u8], at: usize, byte: u8, nocase: bool) -> Option<usize> {
    let fold = |byte: u8| if nocase { byte.to_ascii_lowercase() } else { byte };
    match pattern[at..] {
        [] => None,
        [b'?', ..] => Some(at + 1),
        [b'[', ..] => match_class(pattern, at + 1, byte, nocase),
        [b'\\', escaped, ..] => (fold(escaped) == fold(byte)).then_some(at + 2),
        [literal, ..] => (fold(literal) == fold(byte)).then_some(at + 1),
    }
}

/// Matches the class that starts after the opening bracket. An unclosed class extends to the end of the
/// pattern.
fn match_class(pattern: &[u8], start: usize, byte: u8, nocase: bool) -> Option<usize> {
    let fold = |byte: u8| if nocase { byte.to_ascii_lowercase() } else { byte };
    let negated = pattern.get(start) == Some(&b'^');
    let mut at = start + usize::from(negated);
    let mut found = false;
    loop {
        match pattern[at..] {
            [] => break,
            [b'\\', escaped, ..] => {
                // An escaped byte is case-sensitive even with `nocase`.
                found |= escaped == byte;
                at += 2;
            }
            [b']', ..] => {
                at += 1;
                break;
            }
            [first, b'-', last, ..] => {
                found |= in_range(first, last, byte, fold);
                at += 3;
            }
            [literal, ..] => {
                found |= fold(literal) == fold(byte);
                at += 1;
            }
        }
    }
    (found != negated).then_some(at)
}

/// Compares bytes as signed C characters, so that ranges match the same bytes as in Redis.
fn in_range(first: u8, last: u8, byte: u8, fold: impl Fn(u8) -> u8) -> bool {
    let (low, high) = if first as i8 <= last as i8 { (first, last) } else { (last, first) };
    (fold(low) as i8..=fold(high) as i8).contains(&(fold(byte) as i8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_classes_and_escapes_match_as_in_redis() {
        for (pattern, text) in [
            ("h?llo", "hallo"),
            ("h*llo", "hllo"),
            ("h[ae]llo", "hello"),
            ("h[^e]llo", "hallo"),
            ("h[a-b]llo", "hbllo"),
            ("[b-a]", "a"),
            ("a*b*c", "a1b2c"),
            ("**", "x"),
            ("\\*", "*"),
            ("\\", "\\"),
            ("[\\]]", "]"),
            ("[a-", "-"),
            ("[b-", "b"),
            ("[^", "b"),
            ("a**", "a"),
            ("*[0-9]", "k12"),
        ] {
            assert!(matches(pattern.as_bytes(), text.as_bytes(), false), "{pattern} {text}");
        }
        for (pattern, text) in [
            ("h?llo", "hllo"),
            ("*", ""),
            ("a*", "ba"),
            ("[]", "a"),
            ("[", "["),
            ("[a-]", "-"),
            ("b*[", "b"),
            ("", "a"),
        ] {
            assert!(!matches(pattern.as_bytes(), text.as_bytes(), false), "{pattern} {text}");
        }
        assert!(matches(b"MAX*[L-N]", b"maxclienM", true));
        assert!(!matches(b"MAX*", b"maxclients", false));
    }

    #[test]
    fn pattern_with_many_stars_does_not_take_exponential_time() {
        let pattern = b"*a".repeat(2_000);
        let mut text = vec![b'a'; 20_000];
        text.push(b'b');
        assert!(!matches(&pattern, &text, false));
    }

    #[test]
    fn prefix_fast_path_agrees_with_the_general_matcher() {
        for text in ["a*", "*", "a", "", "a?*", "a\\*", "a*b", "a**", "[a]*"] {
            let pattern = Pattern::new(text.as_bytes());
            for name in ["", "a", "ab", "b", "a*", "aXb"] {
                let expected = matches(text.as_bytes(), name.as_bytes(), false);
                assert_eq!(pattern.matches(name.as_bytes()), expected, "{text} {name}");
            }
        }
    }
}
