//! The functions of the expression language.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use chrono::{Datelike, NaiveDateTime};

use super::{Expression, describe, strings, time, to_number};
use crate::error::excerpt;
use crate::pipeline::value::parse_number;
use crate::pipeline::{Meter, Value};
use crate::{Error, Result};

/// The arguments of a function that evaluates all of them. The parser has checked their number.
pub(super) type Operands<'a> = [Cow<'a, Value>];

#[derive(Clone, Copy, Debug)]
pub(crate) enum Function {
    Case,
    Format,
    Split,
    ToNumber,
    Numeric(fn(f64) -> f64),
    /// A function of a Unix timestamp, in UTC.
    Calendar(fn(NaiveDateTime) -> i64),
    /// Returns `None` for operands that it cannot use.
    General(fn(&Operands) -> Option<Value>),
    /// Like `General`, but an operand must have the type that is listed for it.
    Typed(fn(&Operands) -> Option<Value>, &'static [Type]),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Type {
    Any,
    Number,
    Text,
}

impl Type {
    pub(super) fn check(self, operand: &Value, function: &str) -> Result<()> {
        let expected = match (self, operand.operand()) {
            (Self::Any, _) | (Self::Number, Value::Number(_)) | (Self::Text, Value::Text(_)) => return Ok(()),
            (Self::Number, _) => "a number (see to_number)",
            (Self::Text, _) => "a string (see to_str)",
        };
        let found = describe(operand);
        Err(Error::invalid(format!(
            "Invalid type for an argument of {function}(): expected {expected}, got {found}"
        )))
    }
}

impl Function {
    pub(crate) fn find(name: &[u8], arg_count: usize) -> Result<Self> {
        let Some((function, arity)) = Self::lookup(&name.to_ascii_lowercase()) else {
            return Err(Error::invalid(format!("Unknown or unsupported function `{}`", excerpt(name))));
        };
        if !arity.contains(&arg_count) {
            return Err(Error::invalid(format!(
                "Wrong number of arguments for the function `{}`",
                excerpt(name)
            )));
        }
        Ok(function)
    }

    fn lookup(name: &[u8]) -> Option<(Self, RangeInclusive<usize>)> {
        use Function::{Calendar, General, Numeric, Typed};
        use Type::{Any, Number, Text};
        Some(match name {
            b"case" => (Self::Case, 3..=3),
            b"exists" => (General(|args| Some(Value::boolean(!args[0].is_absent()))), 1..=1),
            b"to_number" => (Self::ToNumber, 1..=1),
            b"to_str" => (General(|args| Some(Value::Text(args[0].as_text()?.into_owned()))), 1..=1),
            b"abs" => (Numeric(f64::abs), 1..=1),
            b"ceil" => (Numeric(f64::ceil), 1..=1),
            b"exp" => (Numeric(f64::exp), 1..=1),
            b"floor" => (Numeric(f64::floor), 1..=1),
            b"log" => (Numeric(f64::ln), 1..=1),
            b"log2" => (Numeric(f64::log2), 1..=1),
            b"sqrt" => (Numeric(f64::sqrt), 1..=1),
            b"contains" => (Typed(strings::contains, &[Text, Text]), 2..=2),
            b"format" => (Self::Format, 1..=usize::MAX),
            b"lower" => (General(strings::lower), 1..=1),
            b"split" => (Self::Split, 1..=3),
            b"startswith" => (Typed(strings::starts_with, &[Text, Text]), 2..=2),
            b"strlen" => (Typed(|args| Some(Value::count(args[0].as_text()?.len())), &[Text]), 1..=1),
            b"substr" => (Typed(strings::substring, &[Text, Number, Number]), 3..=3),
            b"upper" => (General(strings::upper), 1..=1),
            b"timefmt" => (Typed(time::format, &[Any, Text]), 1..=2),
            b"parsetime" => (Typed(time::parse, &[Text, Text]), 1..=2),
            b"minute" => (Calendar(|at| time::round_down(at, 60)), 1..=1),
            b"hour" => (Calendar(|at| time::round_down(at, 3_600)), 1..=1),
            b"day" => (Calendar(|at| time::round_down(at, time::DAY_SECONDS)), 1..=1),
            b"month" => (Calendar(time::start_of_month), 1..=1),
            b"dayofweek" => (Calendar(|at| at.weekday().num_days_from_sunday().into()), 1..=1),
            b"dayofmonth" => (Calendar(|at| at.day().into()), 1..=1),
            b"dayofyear" => (Calendar(|at| at.ordinal0().into()), 1..=1),
            b"monthofyear" => (Calendar(|at| at.month0().into()), 1..=1),
            b"year" => (Calendar(|at| at.year().into()), 1..=1),
            b"geodistance" => (General(geo_distance), 2..=4),
            _ => return None,
        })
    }

    pub(crate) fn call<'a>(
        self,
        name: &str,
        args: &'a [Expression],
        row: &'a [Value],
        meter: &mut Meter,
    ) -> Result<Cow<'a, Value>> {
        let result = match self {
            Self::Case => {
                let branch = if args[0].evaluate(row, meter)?.is_true() { 1 } else { 2 };
                return args[branch].evaluate(row, meter);
            }
            Self::Format => strings::format(args, row, meter)?,
            Self::Split => with_operands(name, args, &[Type::Text; 3], row, meter, strings::split)??,
            Self::ToNumber => Some(Value::number(to_number(&*args[0].evaluate(row, meter)?)?)),
            Self::Numeric(function) => {
                Some(Value::number(args[0].evaluate(row, meter)?.as_number().map_or(f64::NAN, function)))
            }
            Self::Calendar(function) => {
                time::date_time(&*args[0].evaluate(row, meter)?).map(|at| Value::number(function(at) as f64))
            }
            Self::General(function) => with_operands(name, args, &[], row, meter, function)?,
            Self::Typed(function, types) => with_operands(name, args, types, row, meter, function)?,
        };
        Ok(Cow::Owned(result.unwrap_or(Value::Null)))
    }
}

/// Evaluates `args`, whose results count toward the memory limit until `function` has returned.
fn with_operands<T>(
    name: &str,
    args: &[Expression],
    types: &[Type],
    row: &[Value],
    meter: &mut Meter,
    function: fn(&Operands) -> T,
) -> Result<T> {
    let (mut operands, mut held_bytes) = (Vec::with_capacity(args.len()), 0);
    for arg in args {
        let operand = arg.evaluate(row, meter)?;
        if let Cow::Owned(value) = &operand {
            held_bytes += value.memory_bytes();
            meter.allocate(value.memory_bytes())?;
        }
        operands.push(operand);
    }
    meter.release(held_bytes);
    types.iter().zip(&operands).try_for_each(|(expected, operand)| expected.check(operand, name))?;
    Ok(function(&operands))
}

/// Returns the distance in metres, to two decimals, between two points. A point is `"lon,lat"` or two numbers.
fn geo_distance(args: &Operands) -> Option<Value> {
    const EARTH_RADIUS_METRES: f64 = 6_372_797.560_856;
    let mut args = args.iter();
    let mut point = || {
        let first = args.next()?;
        let (longitude, latitude) = match first.as_number() {
            Some(longitude) => (longitude, args.next()?.as_number()?),
            None => {
                let text = first.as_text()?;
                let separator = text.iter().position(|byte| b", ".contains(byte))?;
                (parse_number(&text[..separator])?, parse_number(&text[separator + 1..])?)
            }
        };
        (longitude.abs() <= 180.0 && latitude.abs() <= 90.0)
            .then(|| (longitude.to_radians(), latitude.to_radians()))
    };
    let ((from_longitude, from_latitude), (to_longitude, to_latitude)) = (point()?, point()?);
    let haversine = |angle: f64| (angle / 2.0).sin().powi(2);
    let chord = haversine(to_latitude - from_latitude)
        + from_latitude.cos() * to_latitude.cos() * haversine(to_longitude - from_longitude);
    let metres = 2.0 * EARTH_RADIUS_METRES * chord.sqrt().min(1.0).asin();
    args.next().is_none().then(|| Value::number((metres * 100.0).round() / 100.0))
}
