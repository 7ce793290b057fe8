//! The commands that describe the values at a path: their types, lengths, member names and sizes.

use pycluster_json::{Kind, Number, TooLarge, ValueRef, output_bytes_max};
use pycluster_protocol::{Category, CommandError, Group, KeySpec};
use pycluster_resp::Reply;

use super::arguments::{MISSING_KEY, PathArg, wrong_kind};
use super::{READ_KEY, read_command, storage};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::help;

/// JSON.TYPE key [path]
fn type_names(call: &mut Call<'_>) -> CommandResult {
    let (key, path) = (call.key(1), PathArg::optional(call.args, 2, call.spec.name)?);
    let values = storage::read(&mut call.keys, &key)?.map(|root| path.path.select(root)).transpose()?;
    if call.reply.is_resp3() {
        call.reply.array(1);
    }
    match values.as_deref() {
        Some(values) if !path.is_legacy() => {
            call.reply.array(values.len());
            values.iter().for_each(|value| call.reply.bulk(value.kind().name().as_bytes()));
        }
        Some([first, ..]) => call.reply.bulk(first.kind().name().as_bytes()),
        _ => call.reply.null(),
    }
    Ok(())
}

/// JSON.STRLEN key [path]
fn string_length(call: &mut Call<'_>) -> CommandResult {
    describe(call, Kind::String, |reply, value| {
        reply.integer(value.as_str().map_or(0, |text| text.len()) as i64)
    })
}

/// JSON.ARRLEN key [path]
fn array_length(call: &mut Call<'_>) -> CommandResult {
    describe(call, Kind::Array, |reply, value| reply.integer(value.child_count() as i64))
}

/// JSON.OBJLEN key [path]
fn object_length(call: &mut Call<'_>) -> CommandResult {
    describe(call, Kind::Object, |reply, value| reply.integer(value.child_count() as i64))
}

/// JSON.OBJKEYS key [path]
fn member_names(call: &mut Call<'_>) -> CommandResult {
    describe(call, Kind::Object, |reply, value| {
        reply.array(value.child_count());
        value.members().for_each(|(name, _)| reply.bulk(name.as_bytes()));
    })
}

/// Runs a command of the form `key [path]` that applies to values of one kind.
fn describe(call: &mut Call<'_>, kind: Kind, write: fn(&mut Reply, ValueRef<'_>)) -> CommandResult {
    let (key, path) = (call.key(1), PathArg::optional(call.args, 2, call.spec.name)?);
    let values = storage::read(&mut call.keys, &key)?.map(|root| select(root, &path)).transpose()?;
    match values {
        None if !path.is_legacy() => return Err(MISSING_KEY),
        None => call.reply.null(),
        // Redis reports a missing legacy path as an error only for strings and arrays.
        Some(values) if values.is_empty() && path.is_legacy() && kind == Kind::Object => call.reply.null(),
        Some(values) => write_each(call.reply, &path, &values, Some(kind), write)?,
    }
    Ok(())
}

/// JSON.ARRINDEX key path json [start [stop]]
fn array_index(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() > 6 {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    let (key, path) = (call.key(1), PathArg::parse(call.args.get(2))?);
    let wanted = pycluster_json::Document::parse(call.args.get(3))?;
    let bound = |index: usize| if index < call.args.len() { call.parse_integer(index) } else { Ok(0) };
    let (start, stop) = (bound(4)?, bound(5)?);
    let root = storage::read(&mut call.keys, &key)?.ok_or_else(|| path.missing())?;
    write_each(call.reply, &path, &select(root, &path)?, Some(Kind::Array), |reply, array| {
        let len = array.child_count() as i64;
        let clamp = |index: i64| (if index < 0 { index + len } else { index }).clamp(0, len) as usize;
        // A start beyond the end is rounded to the last element, and a stop of 0 is the end.
        let (first, end) = (clamp(start.min(len - 1)), clamp(if stop == 0 { len } else { stop }));
        let mut candidates = array.elements_from(first).take(end.saturating_sub(first));
        let found = candidates.position(|element| element.is_identical(wanted.root()));
        reply.integer(found.map_or(-1, |offset| (first + offset) as i64));
    })
}

/// JSON.RESP key [path]
fn resp(call: &mut Call<'_>) -> CommandResult {
    let (key, path) = (call.key(1), PathArg::optional(call.args, 2, call.spec.name)?);
    match storage::read(&mut call.keys, &key)? {
        None => call.reply.null(),
        Some(root) => write_each(call.reply, &path, &select(root, &path)?, None, write_resp)?,
    }
    Ok(())
}

fn write_resp(reply: &mut Reply, value: ValueRef<'_>) {
    match value.kind() {
        Kind::Null => reply.null(),
        Kind::Bool => reply.simple_bytes(value.as_json()),
        Kind::Integer | Kind::Number => {
            value.as_number().into_iter().for_each(|number| write_number(reply, number))
        }
        Kind::String => reply.bulk(value.as_str().unwrap_or_default().as_bytes()),
        Kind::Array => {
            reply.array(1 + value.child_count());
            reply.simple("[");
            value.elements().for_each(|element| write_resp(reply, element));
        }
        Kind::Object => {
            reply.array(1 + 2 * value.child_count());
            reply.simple("{");
            for (name, member) in value.members() {
                reply.bulk(name.as_bytes());
                write_resp(reply, member);
            }
        }
    }
}

/// Writes a RESP integer if the number is one, and otherwise a double.
pub(crate) fn write_number(reply: &mut Reply, number: Number) {
    match number {
        Number::Integer(value) if value <= i64::MAX.into() => reply.integer(value as i64),
        _ => reply.double(number.to_f64()),
    }
}

/// JSON.DEBUG MEMORY key [path]
fn debug_memory(call: &mut Call<'_>) -> CommandResult {
    let (key, path) = (call.key(2), PathArg::optional(call.args, 3, call.spec.name)?);
    match storage::read(&mut call.keys, &key)? {
        None if path.is_legacy() => call.reply.integer(0),
        None => call.reply.array(0),
        Some(root) => write_each(call.reply, &path, &path.path.select(root)?, None, |reply, value| {
            reply.integer(value.as_json().len() as i64);
        })?,
    }
    Ok(())
}

/// Returns the values that the reply describes. Their total size is limited, because each may be read in full.
fn select<'a>(root: ValueRef<'a>, path: &PathArg<'_>) -> Result<Vec<ValueRef<'a>>, CommandError> {
    let mut values = path.path.select(root)?;
    if path.is_legacy() {
        values.truncate(1);
    }
    let bytes: usize = values.iter().map(|value| value.as_json().len()).sum();
    if bytes > output_bytes_max(root.as_json().len()) { Err(TooLarge.into()) } else { Ok(values) }
}

/// Writes an array with one result for each value, which is null for a value that is not of `kind`. For a
/// legacy path, writes only the first result, and fails instead of writing null.
fn write_each(
    reply: &mut Reply,
    path: &PathArg<'_>,
    values: &[ValueRef<'_>],
    kind: Option<Kind>,
    write: impl Fn(&mut Reply, ValueRef<'_>),
) -> CommandResult {
    let mismatch = |value: ValueRef<'_>| kind.filter(|kind| *kind != value.kind());
    if path.is_legacy() {
        let first = *values.first().ok_or_else(|| path.missing())?;
        if let Some(expected) = mismatch(first) {
            return Err(wrong_kind(expected.name(), first.kind().name()));
        }
        write(reply, first);
        return Ok(());
    }
    reply.array(values.len());
    for value in values {
        if mismatch(*value).is_some() { reply.null() } else { write(reply, *value) }
    }
    Ok(())
}

pub(crate) const TABLE: &[Command] = &[
    read_command("json.type", -2, type_names)
        .usage("key [path]")
        .with_docs("1.0.0", "Return the types of the JSON values at a path."),
    read_command("json.strlen", -2, string_length)
        .usage("key [path]")
        .with_docs("1.0.0", "Return the lengths of the JSON strings at a path."),
    read_command("json.arrlen", -2, array_length)
        .usage("key [path]")
        .with_docs("1.0.0", "Return the lengths of the JSON arrays at a path."),
    read_command("json.objlen", -2, object_length)
        .usage("key [path]")
        .with_docs("1.0.0", "Return the number of members of the JSON objects at a path."),
    read_command("json.objkeys", -2, member_names)
        .usage("key [path]")
        .with_docs("1.0.0", "Return the member names of the JSON objects at a path."),
    read_command("json.arrindex", -4, array_index)
        .usage("key path json [start [stop]]")
        .with_docs("1.0.0", "Find the first occurrence of a value in the JSON arrays at a path."),
    read_command("json.resp", -2, resp)
        .usage("key [path]")
        .with_docs("1.0.0", "Return the JSON values at a path as nested RESP arrays."),
    Command::container(
        "json.debug",
        Group::Module,
        &[
            read_command("json.debug|memory", -3, debug_memory)
                .keys(&[KeySpec::one(2, READ_KEY)])
                .usage("key [path]")
                .with_docs("1.0.0", "Return the sizes in bytes of the JSON values at a path."),
            help::row("json.debug|help", Group::Module, "1.0.0").with_categories(Category::JSON),
        ],
    )
    .with_docs("1.0.0", "Inspect the storage of JSON documents."),
];
