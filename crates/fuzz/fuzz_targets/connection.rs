//! Fuzzes a complete engine with arbitrary bytes from a client.

#![no_main]

use std::cell::RefCell;

use libfuzzer_sys::fuzz_target;

#[path = "../../engine/tests/integration/fuzz/commands.rs"]
#[allow(dead_code, reason = "this target sends raw bytes and generates no commands")]
mod commands;
#[path = "../../engine/tests/integration/fuzz/node.rs"]
mod node;
#[path = "../../engine/tests/integration/fuzz/replies.rs"]
mod replies;

use node::Node;

thread_local! {
    static NODE: RefCell<Node> = RefCell::new(Node::start(false));
}

fuzz_target!(|data: &[u8]| NODE.with_borrow_mut(|node| node.check_bytes(data)));
