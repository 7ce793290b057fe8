//! SCRIPT: manages the script cache, which is keyed by SHA-1.

use pycluster_protocol::{CommandError, Flags, Group};

use super::eval::parse_sha;
use super::run::NO_SCRIPT_ERROR;
use super::{ONE_SUCCEEDED_TIPS, WHILE_BUSY_FLAGS, is_flush_mode, row};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::help;

/// SCRIPT EXISTS sha1 [sha1 ...]
fn exists(call: &mut Call<'_>) -> CommandResult {
    call.reply.array(call.args.len() - 2);
    for name in call.args.iter_from(2) {
        let is_known = parse_sha(name).is_some_and(|sha| call.server.scripting.scripts.get(&sha).is_some());
        call.reply.integer(i64::from(is_known));
    }
    Ok(())
}

/// SCRIPT KILL
fn kill(call: &mut Call<'_>) -> CommandResult {
    call.server.scripting.scripts.kill(false)?;
    call.reply.ok();
    Ok(())
}

/// SCRIPT LOAD script
fn load(call: &mut Call<'_>) -> CommandResult {
    let sha = call.server.scripting.scripts.add(call.args.get(2), true)?;
    call.reply.bulk(&sha);
    Ok(())
}

/// SCRIPT FLUSH [ASYNC | SYNC]
fn flush(call: &mut Call<'_>) -> CommandResult {
    match call.args.len() {
        2 => {}
        3 if is_flush_mode(call.args.get(2)) => {}
        _ => return Err(CommandError::from_static("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
    }
    call.server.scripting.scripts.clear();
    call.reply.ok();
    Ok(())
}

/// SCRIPT SHOW sha1
fn show(call: &mut Call<'_>) -> CommandResult {
    let script = parse_sha(call.args.get(2))
        .and_then(|sha| call.server.scripting.scripts.get(&sha))
        .ok_or(NO_SCRIPT_ERROR)?;
    call.reply.bulk(&script.code);
    Ok(())
}

const NOSCRIPT_STALE_FLAGS: Flags = Flags::NOSCRIPT.union(Flags::STALE);

pub(super) const TABLE: &[Command] = &[Command::container(
    "script",
    Group::Scripting,
    &[
        row("script|exists", -3, NOSCRIPT_STALE_FLAGS, exists)
            .tips(&["request_policy:all_shards", "response_policy:agg_logical_and"])
            .usage("sha1 [sha1 ...]")
            .with_docs("2.6.0", "Check which of the given scripts are cached."),
        row("script|flush", -2, NOSCRIPT_STALE_FLAGS, flush)
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .usage("[ASYNC | SYNC]")
            .with_docs("2.6.0", "Clear the script cache."),
        help::row("script|help", Group::Scripting, "5.0.0"),
        row("script|load", 3, NOSCRIPT_STALE_FLAGS, load)
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .usage("script")
            .with_docs("2.6.0", "Cache a script without running it."),
        row("script|kill", 2, WHILE_BUSY_FLAGS, kill)
            .tips(ONE_SUCCEEDED_TIPS)
            .with_docs("2.6.0", "Abort the running script, unless it has already written."),
        row("script|show", 3, NOSCRIPT_STALE_FLAGS, show)
            .usage("sha1")
            .with_docs("8.0.0", "Return the source of a cached script."),
    ],
)
.with_docs("2.6.0", "Manage the script cache.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn script_subcommands_work_with_an_empty_cache() {
        Node::standalone().expect(&[
            ("SCRIPT FLUSH", "+OK\r\n"),
            ("SCRIPT FLUSH Sync", "+OK\r\n"),
            ("SCRIPT FLUSH x", "-ERR SCRIPT FLUSH only support SYNC|ASYNC option\r\n"),
            ("SCRIPT EXISTS a b", "*2\r\n:0\r\n:0\r\n"),
            ("SCRIPT SHOW a", "-NOSCRIPT No matching script.\r\n"),
            ("SCRIPT KILL", "-NOTBUSY No scripts in execution right now.\r\n"),
        ]);
    }
}
