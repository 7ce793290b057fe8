//! The commands that modify values inside an existing document.

use pycluster_config::EventClass;
use pycluster_json::edit::{self, Planned};
use pycluster_json::{Document, Kind, Number, Patch, Path, ValueRef};
use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::Reply;
use pycluster_store::dialect::Dialect;

use super::arguments::{MISSING_KEY, PathArg, wrong_kind};
use super::inspect::write_number;
use super::{GROWS, storage, write_command};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::extension_types::dialect::{ambiguous_effect, replayed_dialect};

/// JSON.DEL key [path], and its alias JSON.FORGET. Removing the root's last child deletes the key.
fn delete(call: &mut Call<'_>) -> CommandResult {
    let (key, path) = (call.key(1), PathArg::optional(call.args, 2, call.spec.name)?);
    let Some(root) = storage::read_for_write(&mut call.keys, &key)? else {
        call.reply.integer(0);
        return Ok(());
    };
    let old_len = root.as_json().len();
    let (patch, count) =
        if path.path.is_root() { (Patch::default(), 1) } else { edit::delete(root, &path.path)? };
    if path.path.is_root() || (patch.empties_root() && deletes_empty_root(call)?) {
        call.keys.remove(&key);
        call.record_change(EventClass::MODULE, "json.del", &key);
        call.replicate(&[b"JSON.DEL", key.bytes]);
    } else {
        storage::commit(call, &key, old_len, &patch, "json.del")?;
        if patch.empties_root() {
            storage::replicate_document(call, &key)?;
        }
    }
    write_count(call.reply, count);
    Ok(())
}

fn deletes_empty_root(call: &Call<'_>) -> Result<bool, CommandError> {
    match replayed_dialect(call) {
        None | Some(Dialect::Redis8 | Dialect::Redis8_12) => Ok(true),
        Some(Dialect::Pycluster | Dialect::Redis7) => Ok(false),
        Some(Dialect::Unknown | Dialect::UnknownAfterRedis8_12) => {
            Err(ambiguous_effect(call, "the command empties the document"))
        }
    }
}

/// JSON.CLEAR key [path]
fn clear(call: &mut Call<'_>) -> CommandResult {
    let path = PathArg::optional(call.args, 2, call.spec.name)?;
    let count = modify(call, "json.clear", |root| Ok(edit::clear(root, &path.path)?))?;
    write_count(call.reply, count);
    Ok(())
}

/// JSON.TOGGLE key [path]
fn toggle(call: &mut Call<'_>) -> CommandResult {
    let path = PathArg::optional(call.args, 2, call.spec.name)?;
    let results = modify_each(call, &path, "a bool", edit::toggle)?;
    write_results(call.reply, &path, results, |reply, value| match path.is_legacy() {
        true => reply.bulk(if value { b"true" } else { b"false" }),
        false => reply.integer(value.into()),
    });
    Ok(())
}

/// JSON.NUMINCRBY, JSON.NUMMULTBY and JSON.NUMPOWBY: key path number
fn update_numbers(call: &mut Call<'_>, operation: fn(Number, Number) -> Option<Number>) -> CommandResult {
    let (path, operand) = (PathArg::parse(call.args.get(2))?, Document::parse(call.args.get(3))?);
    let operand =
        operand.root().as_number().ok_or_else(|| wrong_kind("number", operand.root().kind().name()))?;
    let results = modify_each(call, &path, "a number", |root, path| {
        edit::update_numbers(root, path, |number| operation(number, operand))
    })?;
    if call.reply.is_resp3() {
        write_array(call.reply, results, write_number);
        return Ok(());
    }
    let mut text = Vec::new();
    if path.is_legacy() {
        results.into_iter().flatten().next_back().inspect(|number| number.write_json(&mut text));
    } else {
        text.push(b'[');
        for (index, result) in results.into_iter().enumerate() {
            if index > 0 {
                text.push(b',');
            }
            match result {
                Some(number) => number.write_json(&mut text),
                None => text.extend_from_slice(b"null"),
            }
        }
        text.push(b']');
    }
    call.reply.bulk(&text);
    Ok(())
}

/// JSON.STRAPPEND key [path] json
fn append_string(call: &mut Call<'_>) -> CommandResult {
    let last = call.args.len() - 1;
    let path = PathArg::optional(call.args.first_n(last), 2, call.spec.name)?;
    let suffix = Document::parse(call.args.get(last))?;
    if suffix.root().kind() != Kind::String {
        return Err(wrong_kind("string", suffix.root().kind().name()));
    }
    let results =
        modify_each(call, &path, "a string", |root, path| edit::append_string(root, path, suffix.root()))?;
    write_results(call.reply, &path, results, write_count);
    Ok(())
}

/// JSON.ARRAPPEND key path json [json ...]
fn append_elements(call: &mut Call<'_>) -> CommandResult {
    insert(call, None, 3)
}

/// JSON.ARRINSERT key path index json [json ...]
fn insert_elements(call: &mut Call<'_>) -> CommandResult {
    insert(call, Some(call.parse_integer(3)?), 4)
}

fn insert(call: &mut Call<'_>, index: Option<i64>, first_value: usize) -> CommandResult {
    let path = PathArg::parse(call.args.get(2))?;
    let documents = call.args.iter_from(first_value).map(Document::parse).collect::<Result<Vec<_>, _>>()?;
    let values: Vec<_> = documents.iter().map(Document::root).collect();
    let results =
        modify_each(call, &path, "an array", |root, path| edit::insert_elements(root, path, index, &values))?;
    write_results(call.reply, &path, results, write_count);
    Ok(())
}

/// JSON.ARRPOP key [path [index]]
fn pop_element(call: &mut Call<'_>) -> CommandResult {
    let has_index = call.args.len() == 4;
    let path =
        PathArg::optional(call.args.first_n(call.args.len() - usize::from(has_index)), 2, call.spec.name)?;
    let index = if has_index { call.parse_integer(3)? } else { -1 };
    let results = modify_each(call, &path, "an array", |root, path| edit::pop_element(root, path, index))?;
    write_results(call.reply, &path, results, |reply, popped| match popped {
        Some(text) => reply.bulk(&text),
        None => reply.null(),
    });
    Ok(())
}

/// JSON.ARRTRIM key path start stop
fn trim_arrays(call: &mut Call<'_>) -> CommandResult {
    let (path, start, stop) =
        (PathArg::parse(call.args.get(2))?, call.parse_integer(3)?, call.parse_integer(4)?);
    let results =
        modify_each(call, &path, "an array", |root, path| edit::trim_arrays(root, path, start, stop))?;
    write_results(call.reply, &path, results, write_count);
    Ok(())
}

/// Plans and applies a change to the document in argument 1, which must exist.
fn modify<T>(
    call: &mut Call<'_>,
    event: &'static str,
    plan: impl FnOnce(ValueRef<'_>) -> Result<(Patch, T), CommandError>,
) -> Result<T, CommandError> {
    let key = call.key(1);
    let root = storage::read_for_write(&mut call.keys, &key)?.ok_or(MISSING_KEY)?;
    let ((patch, result), old_len) = (plan(root)?, root.as_json().len());
    storage::commit(call, &key, old_len, &patch, event)?;
    Ok(result)
}

/// Like [`modify`], with one result for each match. A legacy path must match a value of the `expected` type.
/// The keyspace event has the name of the command.
fn modify_each<T>(
    call: &mut Call<'_>,
    path: &PathArg<'_>,
    expected: &str,
    plan: impl FnOnce(ValueRef<'_>, &Path) -> Planned<T>,
) -> Result<Vec<Option<T>>, CommandError> {
    modify(call, call.spec.name, |root| match plan(root, &path.path)? {
        (_, results) if path.is_legacy() && results.iter().all(Option::is_none) => {
            Err(path.missing_or_not(expected))
        }
        planned => Ok(planned),
    })
}

/// Writes all results, or for a legacy path only the last one.
fn write_results<T>(
    reply: &mut Reply,
    path: &PathArg<'_>,
    results: Vec<Option<T>>,
    write: impl Fn(&mut Reply, T),
) {
    if !path.is_legacy() {
        write_array(reply, results, write);
    } else if let Some(last) = results.into_iter().flatten().next_back() {
        write(reply, last);
    }
}

fn write_array<T>(reply: &mut Reply, results: Vec<Option<T>>, write: impl Fn(&mut Reply, T)) {
    reply.array(results.len());
    for result in results {
        match result {
            Some(result) => write(reply, result),
            None => reply.null(),
        }
    }
}

fn write_count(reply: &mut Reply, count: usize) {
    reply.integer(count as i64);
}

pub(crate) const TABLE: &[Command] = &[
    write_command("json.del", -2, Flags::WRITE, delete)
        .usage("key [path]")
        .with_docs("1.0.0", "Delete the JSON values at a path, or the entire key."),
    write_command("json.forget", -2, Flags::WRITE, delete)
        .usage("key [path]")
        .with_docs("1.0.0", "Delete the JSON values at a path, like JSON.DEL."),
    write_command("json.clear", -2, Flags::WRITE, clear)
        .usage("key [path]")
        .with_docs("2.0.0", "Empty the JSON arrays and objects at a path, and set the numbers to 0."),
    write_command("json.toggle", -2, Flags::WRITE, toggle)
        .usage("key [path]")
        .with_docs("2.0.0", "Negate the JSON booleans at a path."),
    write_command("json.numincrby", 4, Flags::WRITE, |call| update_numbers(call, Number::checked_add))
        .usage("key path number")
        .with_docs("1.0.0", "Add to the JSON numbers at a path."),
    write_command("json.nummultby", 4, Flags::WRITE, |call| update_numbers(call, Number::checked_mul))
        .usage("key path number")
        .with_docs("1.0.0", "Multiply the JSON numbers at a path."),
    write_command("json.numpowby", 4, Flags::WRITE, |call| update_numbers(call, Number::checked_pow))
        .usage("key path number")
        .with_docs("1.0.0", "Raise the JSON numbers at a path to a power."),
    write_command("json.strappend", -3, GROWS, append_string)
        .usage("key [path] json")
        .with_docs("1.0.0", "Append to the JSON strings at a path."),
    write_command("json.arrappend", -4, GROWS, append_elements)
        .usage("key path json [json ...]")
        .with_docs("1.0.0", "Append values to the JSON arrays at a path."),
    write_command("json.arrinsert", -5, GROWS, insert_elements)
        .usage("key path index json [json ...]")
        .with_docs("1.0.0", "Insert values into the JSON arrays at a path, before an index."),
    write_command("json.arrpop", -2, Flags::WRITE, pop_element)
        .usage("key [path [index]]")
        .with_docs("1.0.0", "Remove and return one element of each JSON array at a path."),
    write_command("json.arrtrim", 5, Flags::WRITE, trim_arrays)
        .usage("key path start stop")
        .with_docs("1.0.0", "Keep only a range of elements in the JSON arrays at a path."),
];
