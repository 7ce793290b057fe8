//! The types of settings, and how their values are parsed and formatted.

use std::borrow::Cow;

use super::Config;
use super::memory_size::parse_memory;

/// The reason a value is rejected, worded as in Redis.
pub(crate) type Reason = Cow<'static, str>;

const ONE_OF_ERROR_PREFIX: &str = "argument(s) must be one of the following: ";
const FLAG_VALUES_TEXT: &str = "yes, no";

type Get<T> = fn(&Config) -> T;
type Field<T> = fn(&mut Config) -> &mut T;

/// The type of a setting: its field in [`Config`], its valid values and their format.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Integer {
        get: Get<i64>,
        field: Field<i64>,
        min: i64,
        max: i64,
    },
    /// A size in bytes, with an optional unit.
    Memory {
        get: Get<u64>,
        field: Field<u64>,
        min: u64,
        max: u64,
    },
    Flag {
        get: Get<bool>,
        field: Field<bool>,
    },
    Text {
        get: fn(&Config) -> &str,
        field: Field<String>,
    },
    /// Arbitrary bytes, including NUL.
    Secret {
        get: fn(&Config) -> &[u8],
        field: Field<Vec<u8>>,
    },
    /// A value with a custom format.
    Custom {
        get: Get<String>,
        set: fn(&mut Config, &str) -> Result<(), Reason>,
    },
    /// A setting that has no effect and exists only for compatibility. Its value must satisfy `allowed`.
    Inert {
        default: &'static str,
        allowed: AllowedValues,
    },
}

/// The values that an inert setting accepts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AllowedValues {
    Any,
    /// A host name or IP address.
    Host,
    Flag,
    /// One of these keywords.
    Keywords(&'static [&'static str]),
    /// An integer in this inclusive range.
    Range(i64, i64),
    /// SHUTDOWN options, separated by single spaces.
    Shutdown,
    /// Only the default is allowed, because any other value would promise unimplemented behaviour. Holds the
    /// reason for rejecting other values.
    DefaultOnly(&'static str),
}

impl Kind {
    /// Parses `value` and stores it in the configuration.
    ///
    /// # Errors
    /// The reason the value is invalid, worded as in Redis.
    pub(crate) fn set(&self, name: &'static str, config: &mut Config, value: &str) -> Result<(), Reason> {
        match self {
            // Redis's error for an overflow, which CONFIG SET must keep, would not name the limit on databases.
            Self::Integer { field, min, max, .. } if name.ends_with("databases") => {
                let saturated =
                    pycluster_resp::parse_saturating(value.as_bytes()).map(|number| number.to_string());
                *field(config) = parse_in_range(saturated.as_deref().unwrap_or(value), *min, *max)?
            }
            Self::Integer { field, min, max, .. } => *field(config) = parse_in_range(value, *min, *max)?,
            Self::Memory { field, min, max, .. } => {
                *field(config) = parse_memory_in_range(value, *min, *max)?
            }
            Self::Flag { field, .. } => *field(config) = parse_flag(value)?,
            Self::Text { field, .. } => value.clone_into(field(config)),
            Self::Secret { field, .. } => value.as_bytes().clone_into(field(config)),
            Self::Custom { set, .. } => set(config, value)?,
            Self::Inert { default, allowed } => {
                let value = allowed.normalize(value, default)?;
                config.inert.retain(|(other, _)| *other != name);
                config.inert.push((name, value));
            }
        }
        Ok(())
    }

    /// Returns the current value as CONFIG GET reports it.
    pub(crate) fn get(&self, name: &str, config: &Config) -> String {
        match self {
            Self::Integer { get, .. } => get(config).to_string(),
            Self::Memory { get, .. } => get(config).to_string(),
            Self::Flag { get, .. } => if get(config) { "yes" } else { "no" }.to_owned(),
            Self::Text { get, .. } => get(config).to_owned(),
            Self::Secret { get, .. } => String::from_utf8_lossy(get(config)).into_owned(),
            Self::Custom { get, .. } => get(config),
            Self::Inert { default, .. } => {
                let set = config.inert.iter().find(|(other, _)| *other == name);
                set.map_or_else(|| (*default).to_owned(), |(_, value)| value.clone())
            }
        }
    }
}

impl Kind {
    /// Returns a human-readable description of the valid values, or an empty string for a custom format.
    pub(crate) fn describe_values(&self) -> String {
        match self {
            Self::Integer { min, max, .. } => format_range(i128::from(*min), i128::from(*max)),
            Self::Memory { min, max, .. } => format_range(i128::from(*min), i128::from(*max)),
            Self::Flag { .. } => FLAG_VALUES_TEXT.to_owned(),
            Self::Text { .. } | Self::Secret { .. } => String::new(),
            // An enum setting lists its valid keywords in the error for an invalid value.
            Self::Custom { set, .. } => match set(&mut Config::default(), "\u{1}") {
                Err(reason) => reason.strip_prefix(ONE_OF_ERROR_PREFIX).unwrap_or_default().to_owned(),
                Ok(()) => String::new(),
            },
            Self::Inert { default, allowed } => allowed.describe_values(default),
        }
    }
}

impl AllowedValues {
    fn describe_values(&self, default: &str) -> String {
        match self {
            Self::Any | Self::Host | Self::Shutdown => String::new(),
            Self::Flag => FLAG_VALUES_TEXT.to_owned(),
            Self::Keywords(keywords) => keywords.join(", "),
            Self::Range(min, max) => format_range(i128::from(*min), i128::from(*max)),
            Self::DefaultOnly(_) => default.to_owned(),
        }
    }

    /// Validates a value and returns its canonical form.
    fn normalize(&self, value: &str, default: &str) -> Result<String, Reason> {
        Ok(match self {
            Self::Any => value.to_owned(),
            Self::Host => parse_host(value)?.to_owned(),
            Self::Flag => if parse_flag(value)? { "yes" } else { "no" }.to_owned(),
            Self::Keywords(keywords) => parse_keyword(value, keywords)?.to_owned(),
            Self::Range(min, max) => parse_in_range(value, *min, *max)?.to_string(),
            Self::Shutdown => parse_shutdown_options(value)?,
            Self::DefaultOnly(_) if value.eq_ignore_ascii_case(default) => default.to_owned(),
            Self::DefaultOnly(reason) => return Err((*reason).into()),
        })
    }
}

/// Returns the keyword that equals `value`, ignoring case.
///
/// # Errors
/// No keyword matches.
pub(crate) fn parse_keyword(value: &str, keywords: &[&'static str]) -> Result<&'static str, Reason> {
    let known = keywords.iter().copied().find(|keyword| keyword.eq_ignore_ascii_case(value));
    known.ok_or_else(|| invalid_keyword_error(keywords))
}

/// Returns the error for a value that is none of the given keywords.
pub(crate) fn invalid_keyword_error(keywords: &[&str]) -> Reason {
    format!("{ONE_OF_ERROR_PREFIX}{}", keywords.join(", ")).into()
}

/// Formats a range for people. Bounds that are merely the limits of the integer type are omitted.
fn format_range(min: i128, max: i128) -> String {
    let has_end = max < i128::from(i32::MAX);
    match (min > i128::from(i32::MIN), has_end) {
        (true, true) => format!("{min} to {max}"),
        (true, false) => format!("from {min}"),
        (false, true) => format!("up to {max}"),
        (false, false) => String::new(),
    }
}

fn parse_host(value: &str) -> Result<&str, Reason> {
    /// Maximum length of a host name.
    const HOST_BYTES_MAX: usize = 255;
    if value.len() > HOST_BYTES_MAX {
        return Err("Hostnames must be less than 256 characters".into());
    }
    // Colons are allowed for IPv6 addresses.
    if value.bytes().any(|byte| !byte.is_ascii_alphanumeric() && !b"-.:".contains(&byte)) {
        return Err("Hostnames may only contain alphanumeric characters, hyphens or dots".into());
    }
    Ok(value)
}

fn parse_flag(value: &str) -> Result<bool, Reason> {
    match value.to_ascii_lowercase().as_str() {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err("argument must be 'yes' or 'no'".into()),
    }
}

/// Parses an integer in `min..=max`.
///
/// # Errors
/// The reason the value is invalid, worded as in Redis.
pub(crate) fn parse_in_range(value: &str, min: i64, max: i64) -> Result<i64, Reason> {
    let number =
        pycluster_resp::parse_i64(value.as_bytes()).ok_or("argument couldn't be parsed into an integer")?;
    if (min..=max).contains(&number) {
        return Ok(number);
    }
    Err(format!("argument must be between {min} and {max} inclusive").into())
}

fn parse_memory_in_range(value: &str, min: u64, max: u64) -> Result<u64, Reason> {
    let bytes = parse_memory(value).ok_or("argument must be a memory value")?;
    if (min..=max).contains(&bytes) {
        return Ok(bytes);
    }
    Err(format!("argument must be between {min} and {max} inclusive").into())
}

/// Parses SHUTDOWN options and returns them in canonical order, or `default` if there are none.
fn parse_shutdown_options(value: &str) -> Result<String, Reason> {
    const OPTIONS: &[&str] = &["default", "save", "nosave", "now", "force", "safe", "failover"];
    let given =
        value.split(' ').map(|keyword| parse_keyword(keyword, OPTIONS)).collect::<Result<Vec<_>, _>>()?;
    if given.contains(&"save") && given.contains(&"nosave") {
        return Err("shutdown options SAVE and NOSAVE can't be used simultaneously".into());
    }
    let options: Vec<&str> = OPTIONS[1..].iter().copied().filter(|keyword| given.contains(keyword)).collect();
    Ok(if options.is_empty() { "default".to_owned() } else { options.join(" ") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_no_op_settings_are_normalized() {
        for (allowed, given, expected) in [
            (AllowedValues::Flag, "YES", "yes"),
            (AllowedValues::Keywords(&["notice", "warning"]), "Warning", "warning"),
            (AllowedValues::Range(-1, 5), "-1", "-1"),
            (AllowedValues::Shutdown, "force Save", "save force"),
            (AllowedValues::Shutdown, "default", "default"),
            (AllowedValues::Shutdown, "default now", "now"),
            (AllowedValues::DefaultOnly("not yet"), "NO", "no"),
        ] {
            assert_eq!(allowed.normalize(given, "no").as_deref(), Ok(expected));
        }
    }

    #[test]
    fn range_description_omits_integer_type_limits() {
        for (allowed, expected) in [
            (AllowedValues::Range(0, 65_535), "0 to 65535"),
            (AllowedValues::Range(-1, i64::MAX), "from -1"),
            (AllowedValues::Range(i64::from(i32::MIN), i64::from(i32::MAX)), ""),
            (AllowedValues::Keywords(&["a", "b"]), "a, b"),
            (AllowedValues::DefaultOnly("not yet"), "no"),
        ] {
            assert_eq!(allowed.describe_values("no"), expected);
        }
        let policy = crate::settings().find(|row| row.name == "maxmemory-policy").unwrap();
        assert!(
            policy.describe_values().split(", ").any(|keyword| keyword == "allkeys-lru"),
            "{}",
            policy.describe_values()
        );
    }

    #[test]
    fn invalid_values_are_rejected_with_redis_messages() {
        for (allowed, given, reason) in [
            (AllowedValues::Flag, "maybe", "argument must be 'yes' or 'no'"),
            (AllowedValues::Keywords(&["a", "b"]), "c", "argument(s) must be one of the following: a, b"),
            (AllowedValues::Range(0, 5), "05", "argument couldn't be parsed into an integer"),
            (AllowedValues::Range(0, 5), "6", "argument must be between 0 and 5 inclusive"),
            (
                AllowedValues::Shutdown,
                "now  force",
                "argument(s) must be one of the following: default, save, nosave, now, force, safe, failover",
            ),
            (
                AllowedValues::Shutdown,
                "save nosave",
                "shutdown options SAVE and NOSAVE can't be used simultaneously",
            ),
            (AllowedValues::DefaultOnly("not yet"), "yes", "not yet"),
        ] {
            assert_eq!(allowed.normalize(given, "no").unwrap_err(), reason);
        }
    }
}
