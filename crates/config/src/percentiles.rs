//! `latency-tracking-info-percentiles`.

use std::borrow::Cow;

/// Percentiles, each from 0 to 100, in the order in which they were given.
#[derive(Clone, Debug, PartialEq)]
pub struct Percentiles(pub Vec<f64>);

impl Default for Percentiles {
    fn default() -> Self {
        Self(vec![50.0, 99.0, 99.9])
    }
}

impl Percentiles {
    /// Parses space-separated numbers.
    ///
    /// # Errors
    /// The reason the value is invalid, worded as in Redis.
    pub fn parse(text: &str) -> Result<Self, Cow<'static, str>> {
        let read = |word: &str| {
            let number: Option<f64> = word.parse().ok().filter(|number: &f64| !number.is_nan());
            let number = number.ok_or("Invalid latency-tracking-info-percentiles parameters")?;
            if (0.0..=100.0).contains(&number) {
                return Ok(number);
            }
            Err("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]".into())
        };
        text.split(' ').filter(|word| !word.is_empty()).map(read).collect::<Result<_, _>>().map(Self)
    }

    /// Formats the numbers, separated by spaces.
    pub(crate) fn to_config_string(&self) -> String {
        self.0.iter().map(f64::to_string).collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_must_be_between_0_and_100() {
        assert_eq!(Percentiles::parse("99.999 1e1 0").unwrap().to_config_string(), "99.999 10 0");
        assert_eq!(Percentiles::parse("").unwrap().to_config_string(), "");
        for wrong in ["101", "-1", "abc", "nan"] {
            assert!(Percentiles::parse(wrong).is_err(), "{wrong}");
        }
    }
}
