//! Runs every command in the command table with arbitrary arguments against a complete engine.

use std::cell::RefCell;

use proptest::prelude::*;

use crate::fuzz::commands::Choices;
use crate::fuzz::node::{Node, generate_commands};

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 2_000, ..ProptestConfig::default() })]
    #[test]
    fn arbitrary_commands_get_well_formed_replies_and_leak_nothing(
        bytes in prop::collection::vec(any::<u8>(), 1..400),
        resp3: bool,
        cluster in prop::bool::weighted(0.2),
    ) {
        // The node is reused across cases, so state left over from one case affects the next.
        thread_local! {
            static NODES: RefCell<[Option<Node>; 2]> = const { RefCell::new([None, None]) };
        }
        NODES.with_borrow_mut(|nodes| {
            let cached = &mut nodes[usize::from(cluster)];
            // A node that panicked is not reused, so that the shrunk case reproduces on its own.
            let mut node = cached.take().unwrap_or_else(|| Node::start(cluster));
            node.check_commands(&generate_commands(&mut Choices::new(&bytes)), resp3);
            *cached = Some(node);
        });
    }
}

/// Tokens of the memcached text protocol, which often combine into valid commands.
const TOKENS: &[&str] = &[
    "get",
    "gets",
    "gat",
    "set",
    "add",
    "cas",
    "append",
    "prepend",
    "delete",
    "incr",
    "decr",
    "touch",
    "flush_all",
    "mg",
    "ms",
    "md",
    "ma",
    "me",
    "mn",
    "stats",
    "k",
    "l",
    "0",
    "1",
    "3",
    "-1",
    "70000",
    "noreply",
    "v",
    "q",
    "N5",
    "T-1",
    "I",
    "C7",
    "MA",
    "b",
    "azE=",
    "\r\nabc\r\n",
    "\r\n",
    "\r\n",
    "\r\n",
];

proptest! {
    #[test]
    fn arbitrary_memcached_lines_get_complete_replies_and_leak_nothing(
        tokens in prop::collection::vec(prop::sample::select(TOKENS), 1..100),
    ) {
        thread_local! {
            static NODE: RefCell<Option<Node>> = const { RefCell::new(None) };
        }
        NODE.with_borrow_mut(|cached| {
            let mut node = cached.take().unwrap_or_else(|| Node::start(false));
            node.check_memcached(tokens.join(" ").replace(" \r\n", "\r\n").as_bytes());
            *cached = Some(node);
        });
    }
}

/// Generates a memcached binary request. Most have the extras, key and value that their opcode requires.
fn binary_request() -> impl Strategy<Value = Vec<u8>> {
    let extras = prop::collection::vec(prop::sample::select(&[0u8, 0, 0, 1, 0xff][..]), 20);
    let key = prop::sample::select(&["k", "l", "items", "PLAIN"][..]);
    let value = prop::sample::select(&["", "1", "text", "\0default\0x"][..]);
    (0..0x26u8, extras, key, value, 0..2u64).prop_map(|(opcode, extras, key, value, cas)| {
        let (extras_bytes, key, value) = match opcode {
            0x01..=0x03 | 0x11..=0x13 => (8, key, value),
            0x05 | 0x06 | 0x15 | 0x16 => (20, key, ""),
            0x07 | 0x08 | 0x0a | 0x0b | 0x17 | 0x18 | 0x20 => (0, "", ""),
            0x0e | 0x0f | 0x19 | 0x1a | 0x21 | 0x22 => (0, key, value),
            0x1c..=0x1e | 0x23 | 0x24 => (4, key, ""),
            _ => (0, key, ""),
        };
        let body = [&extras[..extras_bytes], key.as_bytes(), value.as_bytes()].concat();
        let start = [0x80, opcode, 0, key.len() as u8, extras_bytes as u8, 0, 0, 0];
        [&start[..], &(body.len() as u32).to_be_bytes(), &[0; 4], &cas.to_be_bytes(), &body].concat()
    })
}

proptest! {
    #[test]
    fn arbitrary_binary_frames_get_complete_responses_and_leak_nothing(
        requests in prop::collection::vec(binary_request(), 1..30),
        corruptions in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..3),
    ) {
        thread_local! {
            static NODE: RefCell<Option<Node>> = const { RefCell::new(None) };
        }
        let mut bytes = requests.concat();
        for (index, byte) in corruptions {
            *index.get_mut(&mut bytes[1..]) = byte;
        }
        NODE.with_borrow_mut(|cached| {
            let mut node = cached.take().unwrap_or_else(|| Node::start(false));
            node.check_memcached(&bytes);
            *cached = Some(node);
        });
    }
}
