//! Fuzzes a complete engine with commands generated from the command table.

#![no_main]

use std::cell::RefCell;

use libfuzzer_sys::fuzz_target;

#[path = "../../engine/tests/integration/fuzz/commands.rs"]
mod commands;
#[path = "../../engine/tests/integration/fuzz/node.rs"]
mod node;
#[path = "../../engine/tests/integration/fuzz/replies.rs"]
mod replies;

use commands::Choices;
use node::{Node, generate_commands};

thread_local! {
    static NODES: RefCell<[Node; 2]> = RefCell::new([Node::start(false), Node::start(true)]);
}

fuzz_target!(|data: &[u8]| {
    let mut choices = Choices::new(data);
    let (cluster, resp3) = (choices.choose_below(8) == 0, choices.choose_below(2) == 1);
    NODES.with_borrow_mut(|nodes| {
        nodes[usize::from(cluster)].check_commands(&generate_commands(&mut choices), resp3)
    });
});
