//! EVAL, EVALSHA and their read-only variants.

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_server::scripts::Sha;

use super::fcall::{FLAGS, READ_KEYS, WRITE_KEYS};
use super::run::{NO_SCRIPT_ERROR, Source, parse_numkeys, resume, run};
use crate::call::{Call, CommandResult};
use crate::{Command, Handler};

/// EVAL script numkeys [key ...] [arg ...]
fn eval(call: &mut Call<'_>) -> CommandResult {
    evaluate(call, false)
}

fn evaluate(call: &mut Call<'_>, read_only: bool) -> CommandResult {
    if let Some(result) = resume(call) {
        return result;
    }
    let keys = parse_numkeys(call, CommandError::NOT_AN_INTEGER)?;
    let sha = call.server.scripting.scripts.add(call.args.get(1), false)?;
    run(call, Source::Script(&sha), keys, read_only)
}

/// EVAL_RO script numkeys [key ...] [arg ...]
fn eval_ro(call: &mut Call<'_>) -> CommandResult {
    evaluate(call, true)
}

/// EVALSHA sha1 numkeys [key ...] [arg ...]
fn evalsha(call: &mut Call<'_>) -> CommandResult {
    evaluate_cached(call, false)
}

fn evaluate_cached(call: &mut Call<'_>, read_only: bool) -> CommandResult {
    if let Some(result) = resume(call) {
        return result;
    }
    let sha = parse_sha(call.args.get(1)).ok_or(NO_SCRIPT_ERROR)?;
    let keys = parse_numkeys(call, CommandError::NOT_AN_INTEGER)?;
    run(call, Source::Script(&sha), keys, read_only)
}

/// EVALSHA_RO sha1 numkeys [key ...] [arg ...]
fn evalsha_ro(call: &mut Call<'_>) -> CommandResult {
    evaluate_cached(call, true)
}

/// Converts a client's SHA-1 argument to lower case. Returns `None` if its length is wrong.
pub(crate) fn parse_sha(name: &[u8]) -> Option<Sha> {
    let mut sha = Sha::try_from(name).ok()?;
    sha.make_ascii_lowercase();
    Some(sha)
}

const EVAL_USAGE: &str = "script numkeys [key [key ...]] [arg [arg ...]]";
const EVALSHA_USAGE: &str = "sha1 numkeys [key [key ...]] [arg [arg ...]]";

const fn row(name: &'static str, handler: Handler) -> Command {
    Command::new(name, -3, Group::Scripting, handler).flags(FLAGS).keys(WRITE_KEYS)
}

pub(super) const TABLE: &[Command] = &[
    row("eval", eval).usage(EVAL_USAGE).with_docs("2.6.0", "Run a script."),
    row("evalsha", evalsha).usage(EVALSHA_USAGE).with_docs("2.6.0", "Run a cached script by its SHA-1."),
    row("eval_ro", eval_ro)
        .flags(FLAGS.union(Flags::READONLY))
        .keys(READ_KEYS)
        .usage(EVAL_USAGE)
        .with_docs("7.0.0", "Run a read-only script."),
    row("evalsha_ro", evalsha_ro)
        .flags(FLAGS.union(Flags::READONLY))
        .keys(READ_KEYS)
        .usage(EVALSHA_USAGE)
        .with_docs("7.0.0", "Run a cached read-only script by its SHA-1."),
];
