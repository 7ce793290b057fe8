//! Glob patterns for keys that are never evicted.

use std::fmt;

use pycluster_resp::glob::Pattern;
use pycluster_resp::split_args;

/// The key patterns of the `eviction-protect` setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProtectedPatterns {
    patterns: Vec<Pattern>,
    /// The original text of the setting, for display.
    text: String,
}

impl ProtectedPatterns {
    /// Parses a space-separated list of patterns, each optionally quoted.
    ///
    /// # Errors
    /// If a quote is unbalanced, or if there is an unescaped comma. Such a comma was probably meant as a
    /// separator, and the resulting pattern would protect nothing.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let args = split_args(text.as_bytes()).ok_or("Unbalanced quotes in configuration line")?;
        if has_unescaped_comma(text) {
            return Err(
                "separate patterns with spaces, as in \"rq:* bull:*\"; to match a comma in a key, write \
                 [,]",
            );
        }
        let patterns = args.iter().map(|arg| Pattern::new(arg)).collect();
        Ok(Self { patterns, text: text.trim().to_owned() })
    }

    /// Whether no key is protected.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Whether every key is protected.
    pub(crate) fn matches_all(&self) -> bool {
        self.patterns.iter().any(|pattern| pattern.text() == b"*")
    }

    /// Whether `key` is protected.
    #[inline]
    pub fn matches(&self, key: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(key))
    }
}

/// Whether `text` contains a comma that is neither inside brackets nor escaped with a backslash.
fn has_unescaped_comma(text: &str) -> bool {
    // After the last closing bracket, an opening bracket is a literal character.
    let tail_bytes = text.rsplit(']').next().map_or(0, str::len);
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        match character {
            ',' => return true,
            '\\' => _ = rest.next(),
            '[' if rest.as_str().len() > tail_bytes => _ = rest.find(|character| *character == ']'),
            _ => {}
        }
    }
    false
}

impl fmt::Display for ProtectedPatterns {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_split_like_redis_config_arguments() {
        let protected = ProtectedPatterns::parse(" celery* \"two words\" job:?? ").unwrap();
        assert_eq!(protected.to_string(), "celery* \"two words\" job:??");
        for (key, is_protected) in
            [("celery", true), ("two words", true), ("job:12", true), ("job:1", false), ("two", false)]
        {
            assert_eq!(protected.matches(key.as_bytes()), is_protected, "{key}");
        }
        assert!(!protected.matches_all() && ProtectedPatterns::parse("a *").unwrap().matches_all());
        assert!(ProtectedPatterns::parse("").unwrap().is_empty());
        assert!(ProtectedPatterns::parse("\"open").is_err());
    }

    #[test]
    fn comma_is_rejected_unless_escaped_or_in_brackets() {
        for text in ["bull:*,rq:*", "a, b", "[a],b", "[a,b", "[],b", "[a][b,c"] {
            assert!(ProtectedPatterns::parse(text).unwrap_err().starts_with("separate patterns"), "{text}");
        }
        assert!(has_unescaped_comma(&format!("{},", "[".repeat(5_000_000))));
        for text in ["a[,]b", "a\\,b"] {
            assert!(ProtectedPatterns::parse(text).unwrap().matches(b"a,b"), "{text}");
        }
    }
}
