//! Tests of `observe::redaction` on a running node.

use std::collections::HashSet;

use pycluster_commands::registry;
use pycluster_resp::{Arg, Args};
use pycluster_server::observe::redaction::{REDACTED, redacted_args};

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
    ("CONFIG SET hz requirepass s", "CONFIG SET hz requirepass *"),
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
    let covered: HashSet<&str> = REDACTION_CASES.iter().map(|(tokens, _)| redact_command(tokens).0).collect();
    for spec in registry().all() {
        let tokens = ["password", "rule", "secret", "token", "command [arg"];
        let may_take_secret = tokens.iter().any(|token| spec.usage.contains(token));
        assert!(!may_take_secret || covered.contains(spec.name), "{}: {}", spec.name, spec.usage);
    }
}
