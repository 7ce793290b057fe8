//! Redacts passwords from command arguments before they are logged or monitored.

use pycluster_config::{find_setting, is_sensitive};
use pycluster_protocol::{CommandSpec, Registry};
use pycluster_resp::Args;
use pycluster_store::once::TOKEN_ARGS;

/// The placeholder that replaces a secret.
pub const REDACTED: &[u8] = b"(redacted)";

/// Iterates over a command's name and arguments, with secrets redacted.
pub fn redacted_args<'a>(
    registry: &Registry,
    spec: &CommandSpec,
    args: Args<'a>,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let (name, begin) = innermost_command(registry, spec.name, args);
    let mut secrets_left = 0_usize;
    let mut is_past_options = false;
    (0..args.len()).map(move |at| {
        let arg = args.get(at);
        // The argument's index within the innermost command.
        let Some(index) = at.checked_sub(begin) else { return arg };
        let is_secret = match name {
            "auth" => index > 0,
            "acl|setuser" | "acl|getuser" | "acl|deluser" => index > 1,
            // The value of a sensitive setting.
            "config|set" if index % 2 == 1 => index > 2 && is_sensitive(args.get(at - 1)),
            // A missing value shifts the following pairs by one.
            "config|set" => index > 2 && find_setting(args.get(at - 1)).is_some_and(|row| row.sensitive),
            "hello" | "migrate" if !is_past_options => {
                if secrets_left == 0 && !is_valid_arg_at(name, index, arg, args.get(at.saturating_sub(1))) {
                    // This may be a mistyped AUTH, so redact everything that follows.
                    secrets_left = usize::MAX;
                }
                let is_secret = secrets_left > 0;
                is_past_options =
                    name == "migrate" && index >= 6 && !is_secret && arg.eq_ignore_ascii_case(b"KEYS");
                // A password that equals a keyword can only cause extra redaction, never a leak.
                secrets_left = secret_count_after(name, index, arg).max(secrets_left.saturating_sub(1));
                is_secret
            }
            _ => false,
        };
        if is_secret { REDACTED } else { arg }
    })
}

/// Returns whether `arg` is valid at `index` of HELLO or MIGRATE, given the preceding argument, `previous`.
fn is_valid_arg_at(name: &str, index: usize, arg: &[u8], previous: &[u8]) -> bool {
    let is_among =
        |options: &[&str]| options.iter().any(|option| arg.eq_ignore_ascii_case(option.as_bytes()));
    match (name, index) {
        (_, 0) => true,
        ("hello", 1) if arg.iter().all(u8::is_ascii_digit) => true,
        ("hello", _) => is_among(&["AUTH", "SETNAME"]) || previous.eq_ignore_ascii_case(b"SETNAME"),
        _ => index < 6 || is_among(&["COPY", "REPLACE", "AUTH", "AUTH2", "KEYS"]),
    }
}

/// Returns the number of secret arguments that follow `arg`, which is 0 unless it is an AUTH option.
fn secret_count_after(name: &str, index: usize, arg: &[u8]) -> usize {
    match name {
        "hello" if index >= 1 && arg.eq_ignore_ascii_case(b"AUTH") => 2,
        "migrate" if index >= 6 && arg.eq_ignore_ascii_case(b"AUTH") => 1,
        "migrate" if index >= 6 && arg.eq_ignore_ascii_case(b"AUTH2") => 2,
        _ => 0,
    }
}

/// Unwraps commands that take another command as arguments, such as ACL DRYRUN. Returns the name of the
/// innermost command and its index in `args`.
fn innermost_command(registry: &Registry, name: &'static str, args: Args<'_>) -> (&'static str, usize) {
    let (mut name, mut begin) = (name, 0);
    loop {
        begin += match name {
            "once" => TOKEN_ARGS,
            "acl|dryrun" | "ft._shardread" | "ft._sharddelete" => 3,
            "ft._shardchange" => 4,
            "command|getkeys" | "command|getkeysandflags" => 2,
            _ => return (name, begin),
        };
        let inner = args.skip(begin);
        let entry = registry.find(inner.get(0)).and_then(|entry| registry.resolve_subcommand(entry, inner));
        let Some(entry) = entry else { return ("", begin) };
        name = entry.spec.name;
    }
}
