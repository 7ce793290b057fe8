//! String functions. Offsets and lengths count bytes.

use super::Expression;
use super::functions::{Operands, Type};
use crate::pipeline::{Meter, Value};
use crate::{Error, Result};

/// The longest result of `format`.
const STRING_BYTES_MAX: usize = 1 << 20;
/// The most elements in a result of `split`.
const LIST_LENGTH_MAX: usize = 65_536;

pub(super) fn upper(args: &Operands) -> Option<Value> {
    convert_case(&args[0], str::to_uppercase, <[u8]>::to_ascii_uppercase)
}

pub(super) fn lower(args: &Operands) -> Option<Value> {
    convert_case(&args[0], str::to_lowercase, <[u8]>::to_ascii_lowercase)
}

fn convert_case(value: &Value, unicode: fn(&str) -> String, ascii: fn(&[u8]) -> Vec<u8>) -> Option<Value> {
    let Value::Text(text) = value.operand() else { return None };
    Some(Value::Text(str::from_utf8(text).map_or_else(|_| ascii(text), |text| unicode(text).into_bytes())))
}

pub(super) fn starts_with(args: &Operands) -> Option<Value> {
    Some(Value::boolean(args[0].as_text()?.starts_with(&args[1].as_text()?)))
}

/// Counts the occurrences, including those that overlap.
pub(super) fn contains(args: &Operands) -> Option<Value> {
    let (text, part) = (args[0].as_text()?, args[1].as_text()?);
    let finder = memchr::memmem::Finder::new(&*part);
    let Some(mut at) = finder.find(&text) else { return Some(Value::count(0)) };
    let mut count = 1;
    while let Some(skipped) = text.get(at + 1..).and_then(|rest| finder.find(rest)) {
        let period = skipped + 1;
        (at, count) = (at + period, count + 1);
        // A run of overlapping occurrences has a fixed period. Comparing only the new bytes keeps the time linear.
        while period <= part.len() && text[at + part.len()..].starts_with(&part[part.len() - period..]) {
            (at, count) = (at + period, count + 1);
        }
    }
    Some(Value::count(count))
}

/// A negative offset counts from the end. A negative count omits that many bytes at the end.
pub(super) fn substring(args: &Operands) -> Option<Value> {
    let (text, offset, count) =
        (args[0].as_text()?, args[1].as_number()? as isize, args[2].as_number()? as isize);
    let start = usize::try_from(offset).unwrap_or_else(|_| text.len().saturating_add_signed(offset));
    let rest = text.get(start..).unwrap_or_default();
    let length = usize::try_from(count).unwrap_or_else(|_| rest.len().saturating_add_signed(count));
    Some(Value::Text(rest[..length.min(rest.len())].to_vec()))
}

pub(super) fn split(args: &Operands) -> Result<Option<Value>> {
    let byte_set = |index: usize, default: &'static [u8]| {
        let mut set = [false; 256];
        let bytes = args.get(index).map_or(Some(default.into()), |arg| arg.as_text())?;
        bytes.iter().for_each(|&byte| set[usize::from(byte)] = true);
        Some(move |byte: &u8| set[usize::from(*byte)])
    };
    let (Some(text), Some(is_separator), Some(is_padding)) =
        (args[0].as_text(), byte_set(1, b","), byte_set(2, b" "))
    else {
        return Ok(None);
    };
    let strip = |part: &[u8]| {
        let (first, last) =
            (part.iter().position(|b| !is_padding(b))?, part.iter().rposition(|b| !is_padding(b))?);
        Some(Value::Text(part[first..=last].to_vec()))
    };
    let elements: Vec<_> = text.split(is_separator).filter_map(strip).take(LIST_LENGTH_MAX + 1).collect();
    if elements.len() > LIST_LENGTH_MAX {
        return Err(Error::invalid(format!(
            "The result of split() may have at most {LIST_LENGTH_MAX} elements"
        )));
    }
    Ok(Some(Value::List(elements)))
}

pub(super) fn format(args: &[Expression], row: &[Value], meter: &mut Meter) -> Result<Option<Value>> {
    let template = args[0].evaluate(row, meter)?;
    Type::Text.check(&template, "format")?;
    let Some(template) = template.as_text() else { return Ok(None) };
    let too_long =
        || Error::invalid(format!("The result of format() may have at most {} MiB", STRING_BYTES_MAX >> 20));
    if template.len() > STRING_BYTES_MAX {
        return Err(too_long());
    }
    let (mut args, mut rest, mut result) = (args[1..].iter(), &*template, Vec::new());
    let mut append = |bytes: &[u8]| {
        (result.len() + bytes.len() <= STRING_BYTES_MAX)
            .then(|| result.extend_from_slice(bytes))
            .ok_or_else(too_long)
    };
    while let Some(percent) = memchr::memchr(b'%', rest) {
        append(&rest[..percent])?;
        match rest.get(percent + 1) {
            Some(b'%') => append(b"%")?,
            Some(b's') => {
                let arg =
                    args.next().ok_or(Error::invalid("format() has fewer arguments than %s specifiers"))?;
                append(arg.evaluate(row, meter)?.as_text().as_deref().unwrap_or(b"(null)"))?;
            }
            _ => return Err(Error::invalid("format() supports only the specifiers %s and %%")),
        }
        rest = &rest[percent + 2..];
    }
    append(rest)?;
    Ok(Some(Value::Text(result)))
}
