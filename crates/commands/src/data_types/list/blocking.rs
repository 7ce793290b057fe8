//! Blocking list commands: BLPOP, BRPOP, BLMPOP, BLMOVE and BRPOPLPUSH.
//!
//! When the server's `changed_keys.rs` reports a change to the key, the reactor's `blocked.rs` runs the
//! blocked command again.

use std::ops::Range;

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec, Timeout};
use pycluster_server::clients::WakeCondition;
use pycluster_store::collections::list::End;
use pycluster_store::keyspace::ValueType;

use super::edit::ListEdit;
use super::lmove::{MOVE_KEYS, move_element, parse_end, pop_command_name, pop_from};
use super::pop::{notify_popped, pop_into_reply};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::multi_pop::MultiPop;

const WAIT_FOR_LIST: WakeCondition = WakeCondition { value_type: ValueType::List, wake_on_delete: false };

/// BLPOP key [key ...] timeout
fn blpop(call: &mut Call<'_>) -> CommandResult {
    pop_or_block(call, End::Left)
}

/// BRPOP key [key ...] timeout
fn brpop(call: &mut Call<'_>) -> CommandResult {
    pop_or_block(call, End::Right)
}

fn pop_or_block(call: &mut Call<'_>, end: End) -> CommandResult {
    let last = call.args.len() - 1;
    let timeout = Timeout::from_seconds(call.args.get(last), call.now)?;
    for index in 1..last {
        let key = call.key(index);
        let mut list = ListEdit::open(&mut call.keys, &call.server.config, &key)?;
        if list.len() > 0 {
            call.reply.array(2);
            call.reply.bulk(key.bytes);
            pop_into_reply(&mut list, call.reply, end, 1);
            let remaining = list.len();
            notify_popped(call, end, &key, remaining);
            call.replicate(&[pop_command_name(end), key.bytes]);
            return Ok(());
        }
    }
    call.block_on_keys(1..last, WAIT_FOR_LIST, timeout, [])
}

/// BLMPOP timeout numkeys key [key ...] LEFT | RIGHT [COUNT count]
fn blmpop(call: &mut Call<'_>) -> CommandResult {
    let pop = MultiPop::parse(call, 2, parse_end)?;
    let timeout = Timeout::from_seconds(call.args.get(1), call.now)?;
    if pop.pop(call, pop_from)? {
        return Ok(());
    }
    call.block_on_keys(pop.keys, WAIT_FOR_LIST, timeout, [])
}

/// BLMOVE source destination LEFT | RIGHT LEFT | RIGHT timeout
fn blmove(call: &mut Call<'_>) -> CommandResult {
    let (from_end, to_end) = (parse_end(call, 3)?, parse_end(call, 4)?);
    let timeout = Timeout::from_seconds(call.args.get(5), call.now)?;
    move_or_block(call, from_end, to_end, timeout)
}

/// BRPOPLPUSH source destination timeout
fn brpoplpush(call: &mut Call<'_>) -> CommandResult {
    let timeout = Timeout::from_seconds(call.args.get(3), call.now)?;
    move_or_block(call, End::Right, End::Left, timeout)
}

fn move_or_block(call: &mut Call<'_>, from_end: End, to_end: End, timeout: Timeout) -> CommandResult {
    let (from, to) = (call.key(1), call.key(2));
    if move_element(call, &from, from_end, &to, to_end)? {
        // Replicate as the non-blocking command, without the timeout.
        let (args, last) = (call.args, call.args.len() - 1);
        let name: &[u8] = if call.spec.name == "blmove" { b"LMOVE" } else { b"RPOPLPUSH" };
        call.replicate_iter((0..last).map(|index| if index == 0 { name } else { args.get(index) }));
        return Ok(());
    }
    if !call.may_block() {
        // These commands reply with a null bulk string, whereas the other blocking commands reply with a null
        // array.
        call.reply.null();
        return Ok(());
    }
    const SOURCE_KEY_RANGE: Range<usize> = 1..2;
    call.block_on_keys(SOURCE_KEY_RANGE, WAIT_FOR_LIST, timeout, [])
}

const FLAGS: Flags = Flags::WRITE.union(Flags::BLOCKING);
const POP_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE);

pub(super) const TABLE: &[Command] = &[
    Command::new("blpop", -3, Group::List, blpop)
        .flags(FLAGS)
        .keys(&[KeySpec::range(1, -2, 1, POP_KEY_FLAGS)])
        .usage("key [key ...] timeout")
        .with_docs("2.0.0", "Pop the head of the first non-empty list, blocking while all are empty."),
    Command::new("brpop", -3, Group::List, brpop)
        .flags(FLAGS)
        .keys(&[KeySpec::range(1, -2, 1, POP_KEY_FLAGS)])
        .usage("key [key ...] timeout")
        .with_docs("2.0.0", "Pop the tail of the first non-empty list, blocking while all are empty."),
    Command::new("blmove", 6, Group::List, blmove)
        .flags(FLAGS.union(Flags::DENYOOM))
        .keys(MOVE_KEYS)
        .usage("source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout")
        .with_docs("6.2.0", "Move an element between lists, blocking while the source is empty."),
    Command::new("brpoplpush", 4, Group::List, brpoplpush)
        .flags(FLAGS.union(Flags::DENYOOM))
        .keys(MOVE_KEYS)
        .usage("source destination timeout")
        .with_docs(
            "2.2.0",
            "Move the tail of one list to the head of another, blocking while the source is empty.",
        ),
    Command::new("blmpop", -5, Group::List, blmpop)
        .flags(FLAGS)
        .keys(&[KeySpec::with_numkeys(2, 1, POP_KEY_FLAGS)])
        .usage("timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]")
        .with_docs("7.0.0", "Pop elements from the first non-empty list, blocking while all are empty."),
];
