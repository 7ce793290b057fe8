//! Tests of `replication::unapplied_command` on a running node.

use pycluster_commands::testing::Node;
use pycluster_protocol::CommandError;
use pycluster_resp::{Arg, Args};

#[test]
fn apply_error_names_the_command_key_and_reason() {
    let node = Node::standalone();
    let text = |line: &str| {
        let args: Vec<Arg> = line.split(' ').map(|arg| Arg::from(arg.as_bytes().to_vec())).collect();
        node.core.server.describe_unapplied(Args::from_owned(&args), &CommandError::SYNTAX).to_string()
    };
    assert_eq!(text("arset a 1 x"), "ARSET on key a can't be run: pycluster has no arrays");
    assert_eq!(text("TS.ADD j 1"), "TS.ADD on key j can't be run: pycluster has no data types of modules");
    assert_eq!(text("NEW k"), "NEW on key k can't be run: there is no such command here");
    assert_eq!(text("BITOP BOTH d a"), "BITOP on key d can't be run: ERR syntax error");
    assert_eq!(text("FLUSHALL NEVER"), "FLUSHALL can't be run: ERR syntax error");
    let long = format!("SET {} 1 x", "k".repeat(100));
    assert_eq!(text(&long), format!("SET on key {}... can't be run: ERR syntax error", "k".repeat(64)));
}
