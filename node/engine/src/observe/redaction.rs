//! Redacts passwords from command arguments before they are logged or monitored.

use crate::command_table::{CommandSpec, Registry};
use crate::config::is_sensitive;
use crate::once::TOKEN_ARGS;
use crate::resp::Args;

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
            "config|set" => index > 2 && index % 2 == 1 && is_sensitive(args.get(at - 1)),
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

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::commands::registry;
    use crate::resp::Arg;

    /// Commands and their redacted forms, where `*` replaces anything that may be a secret.
    const REDACTION_CASES: &[(&str, &str)] = &[
        ("AUTH s", "AUTH *"),
        ("AUTH s s", "AUTH * *"),
        ("AUTH s s s s", "AUTH * * * *"),
        ("HELLO 3 AUTH s s", "HELLO 3 AUTH * *"),
        ("HELLO 3 SETNAME me auth s s SETNAME me", "HELLO 3 SETNAME me auth * * SETNAME me"),
        ("HELLO 3 SETNAME auth AUTH s s", "HELLO 3 SETNAME auth * * *"),
        ("HELLO x AUTH s", "HELLO * * *"),
        ("HELLO 3 auht s s", "HELLO 3 * * *"),
        ("HELLO 3 SETNAME me auht s s", "HELLO 3 SETNAME me * * *"),
        ("HELLO 3 AUTH s s s", "HELLO 3 AUTH * * *"),
        ("HELLO auth s s", "HELLO auth * *"),
        ("HELLO s s", "HELLO * *"),
        ("MIGRATE h 1 k 0 9 AUTH s", "MIGRATE h 1 k 0 9 AUTH *"),
        ("MIGRATE h 1 auth2 0 9 COPY auth2 s s REPLACE", "MIGRATE h 1 auth2 0 9 COPY auth2 * * REPLACE"),
        ("MIGRATE h 1 k 0 9 COPY AUTH s KEYS AUTH k", "MIGRATE h 1 k 0 9 COPY AUTH * KEYS AUTH k"),
        ("MIGRATE h 1 k 0 9 auht s KEYS k", "MIGRATE h 1 k 0 9 * * * *"),
        ("MIGRATE keys 1 keys 0 9 AUTH s", "MIGRATE keys 1 keys 0 9 AUTH *"),
        ("MIGRATE h 1 k 0 9 AUTH keys AUTH s", "MIGRATE h 1 k 0 9 AUTH * AUTH *"),
        ("ACL SETUSER s s s", "ACL SETUSER * * *"),
        ("ACL GETUSER s", "ACL GETUSER *"),
        ("FT._SHARDREAD 2 +@all AUTH s", "FT._SHARDREAD 2 +@all AUTH *"),
        ("FT._SHARDDELETE 2 +@all AUTH s", "FT._SHARDDELETE 2 +@all AUTH *"),
        ("FT._SHARDCHANGE k 2 +@all AUTH s", "FT._SHARDCHANGE k 2 +@all AUTH *"),
        ("ACL DELUSER s s", "ACL DELUSER * *"),
        ("CONFIG SET hz 1 RequirePass s hz 2", "CONFIG SET hz 1 RequirePass * hz 2"),
        ("CONFIG SET hz 1 requirepas s", "CONFIG SET hz 1 requirepas *"),
        ("ACL DRYRUN me AUTH s", "ACL DRYRUN me AUTH *"),
        (
            "ACL DRYRUN me ACL DRYRUN me CONFIG SET masterauth s",
            "ACL DRYRUN me ACL DRYRUN me CONFIG SET masterauth *",
        ),
        ("ACL DRYRUN me NOSUCH AUTH", "ACL DRYRUN me NOSUCH AUTH"),
        ("COMMAND GETKEYS MIGRATE h 1 k 0 9 AUTH s", "COMMAND GETKEYS MIGRATE h 1 k 0 9 AUTH *"),
        ("COMMAND GETKEYSANDFLAGS HELLO 3 AUTH s s", "COMMAND GETKEYSANDFLAGS HELLO 3 AUTH * *"),
        ("ONCE id 1 1 AUTH s", "ONCE id 1 1 AUTH *"),
        ("SET AUTH s", "SET AUTH s"),
    ];

    fn redact_command(tokens: &str) -> (&'static str, String) {
        let tokens: Vec<Arg> = tokens.split(' ').map(|token| token.as_bytes().to_vec().into()).collect();
        let args = Args::from_owned(&tokens);
        let entry = registry().resolve_subcommand(registry().find(args.get(0)).unwrap(), args).unwrap();
        let redacted: Vec<&[u8]> = redacted_args(registry(), entry.spec, args)
            .map(|token| if token == REDACTED { b"*" } else { token })
            .collect();
        (entry.spec.name, String::from_utf8(redacted.join(&b' ')).unwrap())
    }

    #[test]
    fn secrets_are_redacted_in_any_argument_position() {
        for (tokens, expected) in REDACTION_CASES {
            assert_eq!(redact_command(tokens).1, *expected);
        }
    }

    #[test]
    fn redaction_covers_every_command_with_a_password_or_nested_command() {
        let covered: HashSet<&str> =
            REDACTION_CASES.iter().map(|(tokens, _)| redact_command(tokens).0).collect();
        for spec in registry().all() {
            let tokens = ["password", "rule", "secret", "token", "command [arg"];
            let may_take_secret = tokens.iter().any(|token| spec.usage.contains(token));
            assert!(!may_take_secret || covered.contains(spec.name), "{}: {}", spec.name, spec.usage);
        }
    }
}
