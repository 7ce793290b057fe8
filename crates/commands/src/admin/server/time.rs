//! TIME.

use pycluster_protocol::{Flags, Group};

use super::LOADING_STALE_FLAGS;
use crate::Command;
use crate::call::{Call, CommandResult};

/// TIME
fn time(call: &mut Call<'_>) -> CommandResult {
    call.reply.array(2);
    call.reply.bulk_integer(call.now.unix_us.div_euclid(1_000_000));
    call.reply.bulk_integer(call.now.unix_us.rem_euclid(1_000_000));
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("time", 1, Group::Server, time)
    .flags(LOADING_STALE_FLAGS.union(Flags::FAST))
    .tips(&["nondeterministic_output"])
    .with_docs("2.6.0", "Return the current Unix time as seconds and microseconds.")];

#[cfg(test)]
mod tests {
    use crate::testing::{Node, START_MS};

    #[test]
    fn time_is_in_seconds_and_microseconds() {
        let mut node = Node::standalone();
        node.core.server.now.unix_us = START_MS * 1_000 + 42;
        node.expect(&[
            ("TIME", "*2\r\n$10\r\n1700000000\r\n$2\r\n42\r\n"),
            ("LASTSAVE", ":1700000000\r\n"),
            ("ROLE", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"),
        ]);
    }
}
