//! Applies the index changes in the replication stream or the AOF of a Redis with RediSearch.
//!
//! The definitions in Redis's snapshots are skipped with a warning, so a change can concern an unknown index.
//! A change that cannot be applied is skipped in the same way, because no key depends on it. An index or alias
//! that would then be outdated is dropped, so that its queries fail.

use pycluster_protocol::{Category, CommandError, Flags};
use pycluster_system::log_lines;

use super::{local, row};
use crate::Command;
use crate::call::{Call, CommandResult};

const NOT_REPLAYED: CommandError = CommandError::from_static(
    "ERR FT._REPLAY is internal: it handles the commands that RediSearch replicates",
);
const UNKNOWN_COMMAND: CommandError = CommandError::from_static("ERR unknown internal command of RediSearch");
/// Maximum number of bytes of a name that a warning shows.
const SHOWN_BYTES_MAX: usize = 128;

/// Handles the internal command names of RediSearch, which Redis 8 prefixes with an underscore. The command
/// lookup resolves them to this handler.
fn replay(call: &mut Call<'_>) -> CommandResult {
    if !call.keys.is_replaying() {
        return Err(NOT_REPLAYED);
    }
    let command = call.args.get(0).to_ascii_uppercase();
    let args: Vec<&[u8]> = call.args.iter_from(1).collect();
    let name = args[0];
    let has_option = |option: &[u8]| args[1..].iter().any(|arg| arg.eq_ignore_ascii_case(option));
    let public_command: &[u8] = match command.strip_prefix(b"_").unwrap_or(&command) {
        b"FT._CREATEIFNX" if is_known(call, name) => return Ok(()),
        b"FT._CREATEIFNX" | b"FT.CREATE" => b"FT.CREATE",
        b"FT._ALTERIFNX" if has_first_field(call, &args) => return Ok(()),
        b"FT._ALTERIFNX" | b"FT.ALTER" => b"FT.ALTER",
        b"FT._ALIASADDIFNX" | b"FT.ALIASADD" | b"FT.ALIASUPDATE" => b"FT.ALIASUPDATE",
        b"FT.SYNUPDATE" => b"FT.SYNUPDATE",
        b"FT._ALIASDELIFX" | b"FT.ALIASDEL" => return delete_alias(call, name),
        b"FT._DROPINDEXIFX" | b"FT.DROPINDEX" => return drop_index(call, name, has_option(b"DD")),
        b"FT._DROPIFX" | b"FT.DROP" => {
            return drop_index(call, name, !has_option(b"KEEPDOCS") && !has_option(b"_FORCEKEEPDOCS"));
        }
        b"FT.DICTADD" | b"FT.DICTDEL" => {
            warn(&command, name, "dictionaries are not supported");
            return Ok(());
        }
        b"FT._RESTOREIFNX" => {
            warn(&command, name, "the definition is in Redis's binary form; create the index with FT.CREATE");
            return Ok(());
        }
        _ => return Err(UNKNOWN_COMMAND),
    };
    let args = [&[public_command][..], &args[..]].concat();
    local::change_catalog(call, &args).or_else(|error| skip(call, &args, &error))
}

/// Handles the failure of a public command. RediSearch replicates two of them verbatim, and those are skipped if
/// their index is unknown. `args` starts with the command's name in upper case.
pub(super) fn skip_if_index_is_unknown(
    call: &mut Call<'_>,
    args: &[&[u8]],
    error: CommandError,
) -> CommandResult {
    match args {
        [b"FT.ALIASUPDATE", _, index] | [b"FT.SYNUPDATE", index, ..]
            if call.keys.is_replaying() && !is_known(call, index) =>
        {
            skip(call, args, &error)
        }
        _ => Err(error),
    }
}

/// Logs a change that has failed, and drops the index or alias that it should have changed.
fn skip(call: &mut Call<'_>, args: &[&[u8]], error: &CommandError) -> CommandResult {
    let (command, name) = (args[0], args[1]);
    let consequence =
        format!("{}; queries that use this name fail", String::from_utf8_lossy(error.as_bytes()));
    warn(command, name, &consequence);
    if command == b"FT.ALIASUPDATE" { delete_alias(call, name) } else { drop_index(call, name, false) }
}

/// Current versions replicate the deletion of each document separately. With older ones, an unknown index is
/// an error if `deletes_documents` is set, because its keys cannot be determined.
fn drop_index(call: &mut Call<'_>, name: &[u8], deletes_documents: bool) -> CommandResult {
    if deletes_documents {
        local::check_database(call)?;
        local::change_catalog(call, &[b"FT.DROPINDEX", name, b"DD"])
    } else if is_known(call, name) {
        local::change_catalog(call, &[b"FT.DROPINDEX", name])
    } else {
        Ok(())
    }
}

fn delete_alias(call: &mut Call<'_>, alias: &[u8]) -> CommandResult {
    let is_alias = call.keys.keyspace.search.catalog().resolve(alias).is_ok_and(|(index, _)| index != alias);
    if is_alias { local::change_catalog(call, &[b"FT.ALIASDEL", alias]) } else { Ok(()) }
}

fn is_known(call: &Call<'_>, name: &[u8]) -> bool {
    call.keys.keyspace.search.catalog().resolve(name).is_ok()
}

/// Returns whether the index already has the first field in the arguments of `FT.ALTER`.
fn has_first_field(call: &Call<'_>, args: &[&[u8]]) -> bool {
    let mut schema = args[1..].iter().skip_while(|arg| !arg.eq_ignore_ascii_case(b"ADD")).skip(1);
    let field = match (schema.next(), schema.next(), schema.next()) {
        (_, Some(keyword), Some(alias)) if keyword.eq_ignore_ascii_case(b"AS") => alias,
        (Some(identifier), _, _) => identifier,
        _ => return false,
    };
    let index = call.keys.keyspace.search.catalog().resolve(args[0]);
    index.is_ok_and(|(_, definition)| definition.field(field).is_some())
}

fn warn(command: &[u8], name: &[u8], reason: &str) {
    let (command, name) = (command.escape_ascii(), name[..name.len().min(SHOWN_BYTES_MAX)].escape_ascii());
    log_lines::add(&format!("skipped RediSearch's {command} '{name}': {reason}"));
}

pub(super) const TABLE: &[Command] = &[row("ft._replay", -2, Flags::WRITE.union(Flags::ADMIN), replay)
    .with_categories(Category::empty())
    .usage("name [argument [argument ...]]")
    .with_docs("8.0.0", "Internal: apply an index change that RediSearch has replicated.")];
