//! JSON.GET and JSON.MGET, which return JSON text.

use std::collections::HashSet;

use pycluster_json::{Match, MemberIndexes, PathBudget, Style, TooLarge, ValueRef, Writer, output_bytes_max};
use pycluster_protocol::{CommandError, KeySpec};
use pycluster_resp::{Args, Reply};

use super::arguments::PathArg;
use super::{READ_KEY, read_command, storage};
use crate::Command;
use crate::call::{Call, CommandResult};

/// JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [path ...]
fn get(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let root_path = match call.args.len() {
        2 => b".",
        3 => call.args.get(2),
        _ => b"",
    };
    if !matches!(root_path, b"." | b"$") {
        return get_paths(call);
    }
    match storage::read(&mut call.keys, &key)? {
        None => call.reply.null(),
        Some(root) => write_root(call.reply, root, root_path == b"."),
    }
    Ok(())
}

/// Writes an entire document without an intermediate copy. The result of a JSONPath is an array.
#[inline]
fn write_root(reply: &mut Reply, root: ValueRef<'_>, is_legacy: bool) {
    if is_legacy {
        reply.bulk(root.as_json());
    } else {
        reply.bulk_from_parts(&[b"[", root.as_json(), b"]"]);
    }
}

fn get_paths(call: &mut Call<'_>) -> CommandResult {
    let (key, (style, mut texts)) = (call.key(1), parse_options(call.args)?);
    let has_several = texts.len() > 1;
    if has_several {
        let mut seen = HashSet::new();
        texts.retain(|text| seen.insert(*text));
    }
    // Each path is parsed again when it is used, because parsed paths are much larger than their text.
    let mut is_legacy = true;
    if has_several {
        for text in &texts {
            is_legacy &= PathArg::parse(text)?.is_legacy();
        }
    }
    let mut path = PathArg::parse(texts.first().copied().unwrap_or(b"."))?;
    let Some(root) = storage::read(&mut call.keys, &key)? else {
        call.reply.null();
        return Ok(());
    };
    let mut writer = Writer::new(style, output_bytes_max(root.as_json().len()));
    let (budget, indexes) = (&mut PathBudget::default(), &mut MemberIndexes::default());
    if has_several {
        writer.begin_object()?;
        for text in texts {
            path = PathArg::parse(text)?;
            writer.name(path.text)?;
            let matches = path.path.find_indexed(root, budget, indexes)?;
            write_matches(&mut writer, matches, is_legacy)?.ok_or_else(|| path.missing())?;
        }
        writer.end_object()?;
    } else {
        write_matches(&mut writer, path.path.find(root, budget)?, path.is_legacy())?
            .ok_or_else(|| path.missing())?;
    }
    call.reply.bulk(&writer.finish());
    Ok(())
}

/// Returns the style and the paths, which may be in any order.
fn parse_options(args: Args<'_>) -> Result<(Style<'_>, Vec<&[u8]>), CommandError> {
    let (mut style, mut paths, mut rest) = (Style::default(), Vec::new(), args.iter_from(2));
    while let Some(arg) = rest.next() {
        let option = match arg {
            _ if arg.eq_ignore_ascii_case(b"indent") => &mut style.indent,
            _ if arg.eq_ignore_ascii_case(b"newline") => &mut style.newline,
            _ if arg.eq_ignore_ascii_case(b"space") => &mut style.space,
            // Clients still send this obsolete option.
            _ if arg.eq_ignore_ascii_case(b"noescape") => continue,
            _ if arg.eq_ignore_ascii_case(b"format") && rest.len() > 0 => {
                return Err(CommandError::from_static("ERR the FORMAT option of JSON.GET is not supported"));
            }
            _ => {
                paths.push(arg);
                continue;
            }
        };
        *option = rest.next().ok_or(CommandError::SYNTAX)?;
    }
    Ok((style, paths))
}

/// Writes an array of all matches, or in the legacy form the first match. Returns `None` if that is missing.
fn write_matches(
    writer: &mut Writer<'_>,
    matches: Vec<Match<'_>>,
    is_legacy: bool,
) -> Result<Option<()>, CommandError> {
    let mut values = matches.into_iter().map(|found| found.value);
    let written =
        if is_legacy { values.next().map(|value| writer.value(value)) } else { Some(writer.array(values)) };
    Ok(written.transpose()?)
}

/// JSON.MGET key [key ...] path
fn mget(call: &mut Call<'_>) -> CommandResult {
    let path = PathArg::parse(call.args.get(call.args.len() - 1))?;
    let mark = call.reply.mark();
    write_documents(call, &path).inspect_err(|_| call.reply.truncate(mark))
}

fn write_documents(call: &mut Call<'_>, path: &PathArg<'_>) -> CommandResult {
    let (budget, key_count) = (&mut PathBudget::default(), call.args.len() - 2);
    let (mut input_bytes, mut output_bytes) = (0, 0);
    call.reply.array(key_count);
    for index in 1..=key_count {
        let key = call.key(index);
        let Ok(Some(root)) = storage::read(&mut call.keys, &key) else {
            call.reply.null();
            continue;
        };
        input_bytes += root.as_json().len();
        let remaining_bytes = output_bytes_max(input_bytes) - output_bytes;
        if path.path.is_root() {
            if root.as_json().len() > remaining_bytes {
                return Err(TooLarge.into());
            }
            output_bytes += root.as_json().len();
            write_root(call.reply, root, path.is_legacy());
            continue;
        }
        let mut writer = Writer::new(Style::default(), remaining_bytes);
        if write_matches(&mut writer, path.path.find(root, budget)?, path.is_legacy())?.is_some() {
            let text = writer.finish();
            output_bytes += text.len();
            call.reply.bulk(&text);
        } else {
            call.reply.null();
        }
    }
    Ok(())
}

pub(crate) const TABLE: &[Command] = &[
    read_command("json.get", -2, get)
        .usage("key [INDENT indent] [NEWLINE newline] [SPACE space] [path [path ...]]")
        .with_docs("1.0.0", "Return the values at one or more paths as JSON text."),
    read_command("json.mget", -3, mget)
        .keys(&[KeySpec::range(1, -2, 1, READ_KEY)])
        .usage("key [key ...] path")
        .with_docs("1.0.0", "Return the values at one path in several JSON documents."),
];
