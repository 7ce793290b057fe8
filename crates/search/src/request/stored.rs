//! Reads the values of hash fields and JSON paths.

use std::borrow::Cow;

use pycluster_json::{Kind, Path, ValueRef};

use crate::pipeline::value::{JsonMatches, parse_number};
use crate::pipeline::{Meter, Value};
use crate::{Document, Error, Result, Source};

/// Scanning this many bytes of a JSON document costs one unit of the budget.
const JSON_BYTES_PER_UNIT: usize = 256;

/// A location in a document, and the conversion of its value.
pub(crate) struct Stored<'a> {
    pub location: Location<'a>,
    /// If false, a number keeps the text with which it is stored.
    pub parses_numbers: bool,
}

pub(crate) enum Location<'a> {
    Hash(&'a [u8]),
    Json(Cow<'a, Path>),
}

impl<'a> Stored<'a> {
    pub(crate) fn at(source: &'a Source, parses_numbers: bool) -> Self {
        let json = source.path().map(|path| Location::Json(Cow::Borrowed(path)));
        Self { location: json.unwrap_or(Location::Hash(&source.identifier)), parses_numbers }
    }

    pub(crate) fn hash_field(name: &'a [u8]) -> Self {
        Self { location: Location::Hash(name), parses_numbers: false }
    }

    /// With `returns_arrays` (dialects 3 and 4), a JSON value is the array of all matches of its path.
    pub(crate) fn read(
        &self,
        document: Document<'_>,
        returns_arrays: bool,
        meter: &mut Meter,
    ) -> Result<Value> {
        match (&self.location, document) {
            (Location::Hash(name), Document::Hash(hash)) => {
                let Some(text) = hash.get(name) else { return Ok(Value::Missing) };
                match self.parses_numbers.then(|| parse_number(&text)).flatten() {
                    Some(number) => Ok(Value::number(number)),
                    None => meter.check_capacity(text.len()).map(|()| Value::Text(text.into_owned())),
                }
            }
            (Location::Json(path), Document::Json(root)) => {
                json_value(&select(path, root, meter)?, self.parses_numbers, returns_arrays, meter)
            }
            _ => Ok(Value::Missing),
        }
    }
}

/// Returns the first value other than null that an index would read at `path`, as `SORTABLE` stores it.
pub(super) fn first_json_value(path: &Path, root: ValueRef, meter: &mut Meter) -> Result<Value> {
    let is_value = |value: &ValueRef| value.kind() != Kind::Null;
    let first = select(path, root, meter)?.into_iter().find_map(|value| match value.kind() {
        Kind::Array => value.elements().find(is_value),
        _ => Some(value).filter(is_value),
    });
    json_value(first.as_slice(), true, false, meter)
}

fn select<'a>(path: &Path, root: ValueRef<'a>, meter: &mut Meter) -> Result<Vec<ValueRef<'a>>> {
    meter.budget.charge(1 + root.as_json().len() / JSON_BYTES_PER_UNIT)?;
    // Filters and recursive descents can take milliseconds even in a small document.
    if !path.is_static() {
        meter.budget.check()?;
    }
    path.select(root).map_err(|error| Error::invalid(error.to_string()))
}

pub(super) fn json_value(
    matches: &[ValueRef],
    parses_numbers: bool,
    returns_arrays: bool,
    meter: &mut Meter,
) -> Result<Value> {
    let Some(&first) = matches.first() else { return Ok(Value::Missing) };
    meter.check_capacity(first.as_json().len())?;
    if !returns_arrays {
        return Ok(json_scalar(first, parses_numbers));
    }
    meter.check_capacity(matches.iter().map(|value| value.as_json().len() + 1).sum())?;
    let mut array = Vec::new();
    for (index, value) in matches.iter().enumerate() {
        array.push(if index == 0 { b'[' } else { b',' });
        value.write_json(&mut array);
    }
    array.push(b']');
    let first = first.elements().next().filter(|_| first.kind() == Kind::Array).unwrap_or(first);
    Ok(Value::Json(Box::new(JsonMatches { first: json_scalar(first, true), array })))
}

/// Converts a JSON value. A string loses its quotes, a boolean is 1 or 0, and a container stays JSON text.
fn json_scalar(value: ValueRef, parses_numbers: bool) -> Value {
    match value.kind() {
        Kind::Null => Value::Null,
        Kind::Bool => Value::boolean(value.as_bool() == Some(true)),
        Kind::Integer | Kind::Number if parses_numbers => value.as_f64().map_or(Value::Null, Value::number),
        Kind::String => {
            value.as_str().map_or(Value::Null, |text| Value::Text(text.into_owned().into_bytes()))
        }
        _ => Value::Text(value.as_json().to_vec()),
    }
}
