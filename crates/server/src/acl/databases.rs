//! The databases that a selector allows.

use super::error::RuleError;

/// Either all databases or an explicit list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Databases {
    All,
    /// Database numbers in ascending order.
    Only(Vec<i32>),
}

impl Databases {
    /// Parses the comma-separated numbers after `db=`.
    pub(super) fn parse(numbers: &[u8]) -> Result<Self, RuleError> {
        let mut found =
            numbers.split(|byte| *byte == b',').map(parse_number).collect::<Result<Vec<_>, _>>()?;
        found.sort_unstable();
        found.dedup();
        Ok(Self::Only(found))
    }

    #[inline]
    pub(super) fn allows_all(&self) -> bool {
        matches!(self, Self::All)
    }

    pub(super) fn contains(&self, db: usize) -> bool {
        match self {
            Self::All => true,
            Self::Only(numbers) => i32::try_from(db).is_ok_and(|db| numbers.binary_search(&db).is_ok()),
        }
    }

    /// Formats the permission as an ACL rule.
    pub(super) fn to_rule(&self) -> String {
        match self {
            Self::All => "alldbs".to_owned(),
            Self::Only(numbers) if numbers.is_empty() => "resetdbs".to_owned(),
            Self::Only(numbers) => {
                format!("db={}", numbers.iter().map(i32::to_string).collect::<Vec<_>>().join(","))
            }
        }
    }
}

/// Parses a number like C's `strtol`, accepting leading whitespace and a sign.
fn parse_number(text: &[u8]) -> Result<i32, RuleError> {
    let text = std::str::from_utf8(text).map_err(|_| RuleError::Syntax)?.trim_start();
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(RuleError::Syntax);
    }
    text.parse().ok().filter(|number| *number >= 0).ok_or(RuleError::DatabaseOutOfRange)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn database_numbers_are_sorted_and_deduplicated() {
        assert_eq!(Databases::parse(b"3,0,3, +1"), Ok(Databases::Only(vec![0, 1, 3])));
        assert_eq!(Databases::parse(b"3,0,3").unwrap().to_rule(), "db=0,3");
    }

    #[test]
    fn malformed_and_out_of_range_database_numbers_get_distinct_errors() {
        for wrong in ["", "x", "1,", ",1", "1,,2", "0 ", "--1", "+"] {
            assert_eq!(Databases::parse(wrong.as_bytes()), Err(RuleError::Syntax), "{wrong}");
        }
        for wrong in ["-1", "2147483648", "0,99999999999999999999"] {
            assert_eq!(Databases::parse(wrong.as_bytes()), Err(RuleError::DatabaseOutOfRange), "{wrong}");
        }
    }
}
