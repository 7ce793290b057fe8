//! Parses the vectors and the numeric options of VADD and VSIM.

use pycluster_protocol::CommandError;
use pycluster_resp::{parse_i64, parse_saturating, parse_score};
use pycluster_vector::set::{DIMENSIONS_MAX, Projection};

use crate::call::Call;

pub(crate) const INVALID_VECTOR: CommandError = CommandError::from_static("ERR invalid vector specification");
pub(crate) const EF_MAX: usize = 1_000_000;

/// Parses `FP32 blob` or `VALUES count value...` at argument `index`. Returns the vector and the index of the
/// next argument.
pub(crate) fn parse_vector(call: &Call<'_>, index: usize) -> Result<(Vec<f32>, usize), CommandError> {
    let (values, next) = read_vector(call, index).ok_or_else(|| vector_error(call, index))?;
    // Redis accepts infinity and NaN, so the replication stream of a Redis primary can contain them.
    let is_finite = values.iter().fold(true, |is_finite, value| is_finite & value.is_finite());
    if is_finite || call.keys.is_replaying() { Ok((values, next)) } else { Err(INVALID_VECTOR) }
}

/// Returns the error for a vector that `read_vector` has rejected.
fn vector_error(call: &Call<'_>, index: usize) -> CommandError {
    let is_too_long = index + 1 < call.args.len()
        && if call.is_keyword(index, "FP32") {
            call.args.get(index + 1).len() > DIMENSIONS_MAX * size_of::<f32>()
        } else {
            call.is_keyword(index, "VALUES")
                && parse_saturating(call.args.get(index + 1))
                    .is_some_and(|count| count > DIMENSIONS_MAX as i64)
        };
    if is_too_long {
        CommandError::new(format!(
            "ERR invalid vector specification, the limit is {DIMENSIONS_MAX} dimensions"
        ))
    } else {
        INVALID_VECTOR
    }
}

fn read_vector(call: &Call<'_>, index: usize) -> Option<(Vec<f32>, usize)> {
    if index + 1 >= call.args.len() {
        return None;
    }
    let argument = call.args.get(index + 1);
    if call.is_keyword(index, "FP32") {
        let (floats, rest) = argument.as_chunks();
        let is_valid = rest.is_empty() && (1..=DIMENSIONS_MAX).contains(&floats.len());
        return is_valid
            .then(|| (floats.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect(), index + 2));
    }
    let count = parse_in_range(argument, 1, DIMENSIONS_MAX)?;
    let next = index + 2 + count;
    if !call.is_keyword(index, "VALUES") || next > call.args.len() {
        return None;
    }
    let values = call.args.iter_from(index + 2).take(count).map(|text| Some(parse_score(text)? as f32));
    Some((values.collect::<Option<_>>()?, next))
}

/// Parses the value of the option `name`, which must be from `min` to `max`.
pub(crate) fn parse_option(name: &str, text: &[u8], min: usize, max: usize) -> Result<usize, CommandError> {
    parse_in_range(text, min, max).ok_or_else(|| CommandError::new(format!("ERR invalid {name}")))
}

pub(crate) fn parse_in_range(text: &[u8], min: usize, max: usize) -> Option<usize> {
    usize::try_from(parse_i64(text)?).ok().filter(|number| (min..=max).contains(number))
}

pub(crate) fn project(projection: &Projection, values: &[f32]) -> Result<Vec<f32>, CommandError> {
    let (actual, expected) = (values.len(), projection.input_dimensions());
    if actual != expected {
        return Err(CommandError::new(format!(
            "ERR Input dimension mismatch for projection - got {actual} but projection expects {expected}"
        )));
    }
    Ok(projection.apply(values))
}

pub(crate) fn dimension_mismatch(actual: usize, expected: usize) -> CommandError {
    CommandError::new(format!("ERR Vector dimension mismatch - got {actual} but set has {expected}"))
}
