//! Blocking list commands: BLPOP, BRPOP, BLMPOP, BLMOVE and BRPOPLPUSH.
//!
//! When `server/changed_keys.rs` reports a change to the key, `reactor/blocked.rs` runs the blocked command
//! again.

use std::ops::Range;

use super::edit::ListEdit;
use super::lmove::{MOVE_KEYS, move_element, parse_end, pop_command_name, pop_from};
use super::pop::{notify_popped, pop_into_reply};
use crate::clients::WakeCondition;
use crate::collections::list::End;
use crate::command_table::{Flags, Group, KeyFlags, KeySpec, Timeout};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::commands::multi_pop::MultiPop;
use crate::keyspace::ValueType;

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

#[cfg(test)]
mod tests {
    use crate::testing::{TestClient, TestServer};

    fn connect<const COUNT: usize>(host: &mut TestServer) -> [TestClient; COUNT] {
        std::array::from_fn(|_| host.connect())
    }

    #[test]
    fn blocked_clients_receive_pushed_elements_in_fifo_order() {
        let mut host = TestServer::standalone();
        let [mut first, mut second, mut third, mut writer] = connect(&mut host);
        host.run(&mut first, "BLPOP a k 0");
        host.run(&mut second, "BLMPOP 0 1 k RIGHT COUNT 2");
        host.run(&mut third, "BRPOP k 0");
        assert_eq!(host.run(&mut writer, "RPUSH k 1 2 3 4\nLRANGE k 0 -1"), ":4\r\n*0\r\n");
        let received = [&mut first, &mut second, &mut third].map(TestClient::received);
        assert_eq!(
            received,
            [
                "*2\r\n$1\r\nk\r\n$1\r\n1\r\n",
                "*2\r\n$1\r\nk\r\n*2\r\n$1\r\n4\r\n$1\r\n3\r\n",
                "*2\r\n$1\r\nk\r\n$1\r\n2\r\n",
            ]
        );
    }

    #[test]
    fn pushed_element_passes_through_a_chain_of_blocked_moves() {
        let mut host = TestServer::standalone();
        let [mut last, mut middle, mut back, mut writer] = connect(&mut host);
        host.run(&mut last, "BLPOP c 0");
        host.run(&mut middle, "BLMOVE b c LEFT RIGHT 0");
        host.run(&mut back, "BRPOPLPUSH a b 0");
        assert_eq!(host.run(&mut writer, "LPUSH a x\nEXISTS a b c"), ":1\r\n:0\r\n");
        let received = [&mut back, &mut middle, &mut last].map(TestClient::received);
        assert_eq!(received, ["$1\r\nx\r\n", "$1\r\nx\r\n", "*2\r\n$1\r\nc\r\n$1\r\nx\r\n"]);
    }

    #[test]
    fn wrongtype_destination_leaves_the_element_for_the_next_blocked_client() {
        let mut host = TestServer::standalone();
        let [mut refused, mut served, mut writer] = connect(&mut host);
        host.run(&mut refused, "BLMOVE k s LEFT LEFT 0");
        host.run(&mut served, "BLPOP k 0");
        host.run(&mut writer, "SET s x\nRPUSH k 1");
        let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
        assert_eq!(
            (refused.received().as_str(), served.received().as_str()),
            (wrong_type, "*2\r\n$1\r\nk\r\n$1\r\n1\r\n")
        );
    }

    #[test]
    fn blpop_wakes_only_when_the_key_holds_a_list() {
        let mut host = TestServer::standalone();
        let [mut waiting, mut writer] = connect(&mut host);
        host.run(&mut waiting, "BLPOP k 0");
        host.run(&mut writer, "SET k x\nAPPEND k y\nDEL k\nMULTI\nRPUSH k 1\nDEL k\nEXEC");
        assert_eq!(waiting.received(), "");
        host.run(&mut writer, "RPUSH j 1\nRENAME j k");
        assert_eq!(waiting.received(), "*2\r\n$1\r\nk\r\n$1\r\n1\r\n");
    }
}
