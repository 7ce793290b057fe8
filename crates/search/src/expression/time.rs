//! Date and time functions. Timestamps are Unix seconds, and dates are in UTC.

use chrono::format::{Parsed, StrftimeItems};
use chrono::{DateTime, Datelike, NaiveDateTime};

use super::functions::Operands;
use crate::pipeline::Value;

pub(super) const DAY_SECONDS: i64 = 86_400;
const DEFAULT_FORMAT: &str = "%FT%TZ";
const FORMAT_BYTES_MAX: usize = 256;

pub(super) fn date_time(timestamp: &Value) -> Option<NaiveDateTime> {
    let seconds = timestamp.as_number().filter(|seconds| seconds.is_finite())?;
    Some(DateTime::from_timestamp(seconds.floor() as i64, 0)?.naive_utc())
}

pub(super) fn round_down(at: NaiveDateTime, unit_seconds: i64) -> i64 {
    at.and_utc().timestamp().div_euclid(unit_seconds) * unit_seconds
}

pub(super) fn start_of_month(at: NaiveDateTime) -> i64 {
    round_down(at, DAY_SECONDS) - i64::from(at.day0()) * DAY_SECONDS
}

pub(super) fn format(args: &Operands) -> Option<Value> {
    let mut text = String::new();
    date_time(&args[0])?.and_utc().format(format_argument(args)?).write_to(&mut text).ok()?;
    Some(Value::Text(text.into_bytes()))
}

pub(super) fn parse(args: &Operands) -> Option<Value> {
    let mut parsed = Parsed::new();
    let items = StrftimeItems::new(format_argument(args)?);
    chrono::format::parse(&mut parsed, str::from_utf8(&args[0].as_text()?).ok()?, items).ok()?;
    if parsed.timestamp().is_none() {
        // A setter fails if the text has supplied another value for its field, which then stays.
        if parsed.to_naive_date().is_err() {
            let _ = (parsed.set_month(1), parsed.set_day(1));
        }
        if parsed.hour_mod_12().is_none() {
            parsed.set_hour(0).ok()?;
        }
        let _ = parsed.set_minute(0);
    }
    let offset = parsed.offset().unwrap_or(0);
    let local = parsed.to_naive_datetime_with_offset(offset).ok()?;
    Some(Value::number((local.and_utc().timestamp() - i64::from(offset)) as f64))
}

fn format_argument<'a>(args: &'a Operands) -> Option<&'a str> {
    match args.get(1).map(|format| format.operand()) {
        None => Some(DEFAULT_FORMAT),
        Some(Value::Text(format)) if format.len() <= FORMAT_BYTES_MAX => str::from_utf8(format).ok(),
        Some(_) => None,
    }
}
