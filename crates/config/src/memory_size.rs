//! Parses and formats human-readable memory sizes.

use std::fmt;

use super::kinds::Reason;

/// A size in bytes, or a percentage of `maxmemory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryShare {
    Bytes(u64),
    Percent(u64),
}

impl MemoryShare {
    /// Parses a size with an optional unit, or a percentage.
    ///
    /// # Errors
    /// The reason the value is invalid, worded as in Redis.
    pub fn parse(text: &str) -> Result<Self, Reason> {
        const INVALID_SIZE_ERROR: &str = "argument must be a memory or percent value";
        let Some(percent) = text.strip_suffix('%') else {
            return Ok(Self::Bytes(parse_memory(text).ok_or(INVALID_SIZE_ERROR)?));
        };
        let percent =
            pycluster_resp::parse_i64(percent.as_bytes()).and_then(|percent| u64::try_from(percent).ok());
        match percent.ok_or(INVALID_SIZE_ERROR)? {
            percent @ 0..=100 => Ok(Self::Percent(percent)),
            _ => Err("percentage argument must be less or equal to 100".into()),
        }
    }

    /// Returns the limit in bytes for the given `maxmemory`, or `None` if there is no limit.
    pub fn limit_bytes(self, maxmemory: u64) -> Option<u64> {
        let bytes = match self {
            Self::Bytes(bytes) => bytes,
            Self::Percent(percent) => (u128::from(maxmemory) * u128::from(percent) / 100) as u64,
        };
        (bytes > 0).then_some(bytes)
    }
}

impl fmt::Display for MemoryShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{bytes}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// Parses a size in bytes, ignoring case: `100`, `10k` (k = 1000), `10kb` (kb = 1024), `1mb`, `2gb`. As in
/// Redis, a missing number counts as 0.
pub(crate) fn parse_memory(text: &str) -> Option<u64> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let number: u64 = if digits == 0 { 0 } else { text[..digits].parse().ok()? };
    let unit = match text[digits..].to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1_000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    number.checked_mul(unit)
}

/// Formats a size for people, for example `1.50M`.
pub fn format_memory(bytes: u64) -> String {
    let units = [("T", 1u64 << 40), ("G", 1 << 30), ("M", 1 << 20), ("K", 1 << 10)];
    match units.iter().find(|(_, size)| bytes >= *size) {
        Some((unit, size)) => format!("{:.2}{unit}", bytes as f64 / *size as f64),
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_sizes_accept_decimal_and_binary_units() {
        for (text, bytes) in [
            ("0", 0),
            ("1k", 1_000),
            ("1Kb", 1_024),
            ("2mb", 2 << 20),
            ("3GB", 3 << 30),
            ("1B", 1),
            ("", 0),
            ("kb", 0),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(parse_memory(text), Some(bytes), "{text}");
        }
        for text in ["-1", "+1", "1x", "1 mb", " 1", "0x10", "99999999999999999999", "99999999999999gb"] {
            assert_eq!(parse_memory(text), None, "{text}");
        }
    }

    #[test]
    fn memory_limit_accepts_a_percentage_or_a_size() {
        let shown = |text| MemoryShare::parse(text).map(|share| share.to_string());
        assert_eq!((shown("5%"), shown("1mb")), (Ok("5%".to_owned()), Ok("1048576".to_owned())));
        assert_eq!(MemoryShare::Percent(5).limit_bytes(200), Some(10));
        assert_eq!(MemoryShare::Percent(5).limit_bytes(0), None);
        assert_eq!(MemoryShare::Percent(100).limit_bytes(u64::MAX), Some(u64::MAX));
        assert_eq!(MemoryShare::Bytes(0).limit_bytes(200), None);
        assert_eq!(shown("1.5%").unwrap_err(), "argument must be a memory or percent value");
        assert_eq!(shown("101%").unwrap_err(), "percentage argument must be less or equal to 100");
    }

    #[test]
    fn memory_sizes_are_formatted_in_the_largest_unit_that_fits() {
        assert_eq!(format_memory(10), "10B");
        assert_eq!(format_memory(1_572_864), "1.50M");
        assert_eq!(format_memory(3 << 40), "3.00T");
    }
}
