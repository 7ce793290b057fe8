//! Tests of `log_lines` on a running node.

use pycluster_system::log_lines::{LINE_CHARACTERS_MAX, take};

#[test]
fn a_script_cannot_forge_a_log_line_or_fill_the_log_buffer() {
    let mut node = pycluster_commands::testing::Node::standalone();
    for message in ["'first\\nforged\\27[2J'", "string.rep('x', 1000000)"] {
        node.run_binary(&[b"EVAL", format!("redis.log(redis.LOG_WARNING, {message})").as_bytes(), b"0"]);
    }
    assert!(take().ends_with(&["first\\x0aforged\\x1b[2J".to_owned(), "x".repeat(LINE_CHARACTERS_MAX)]));
}
