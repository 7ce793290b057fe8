//! CLIENT PAUSE, UNPAUSE and UNBLOCK.

use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;
use pycluster_server::changes::UnblockReason;
use pycluster_server::clients::ClientPause;

use crate::call::{Call, CommandResult};

/// CLIENT PAUSE timeout [WRITE | ALL]
pub(super) fn pause(call: &mut Call<'_>) -> CommandResult {
    let all = match call.args.len() {
        4 if call.is_keyword(3, "WRITE") => false,
        4 if !call.is_keyword(3, "ALL") => {
            return Err(CommandError::from_static("ERR CLIENT PAUSE mode must be WRITE or ALL"));
        }
        _ => true,
    };
    let milliseconds = parse_i64(call.args.get(2))
        .ok_or(CommandError::from_static("ERR timeout is not an integer or out of range"))?;
    if milliseconds < 0 {
        return Err(CommandError::from_static("ERR timeout is negative"));
    }
    // Redis stores the deadline as Unix time and rejects an overflow. Reject the same values.
    if call.now.unix_ms().checked_add(milliseconds).is_none() {
        return Err(CommandError::from_static("ERR timeout is out of range"));
    }
    let now_us = call.now.monotonic_us;
    let until_us = now_us.saturating_add(milliseconds.unsigned_abs().saturating_mul(1_000));
    // A new pause never shortens or relaxes the current one. Only UNPAUSE does.
    let old = call.server.waiting.pauses.client.filter(|old| old.until_us > now_us);
    call.server.waiting.pauses.client = Some(ClientPause {
        until_us: old.map_or(until_us, |old| old.until_us.max(until_us)),
        all: all || old.is_some_and(|old| old.all),
    });
    call.keys.keyspace.expiry_paused = true;
    call.server.close_hidden_links();
    call.reply.ok();
    Ok(())
}

/// CLIENT UNPAUSE
pub(super) fn unpause(call: &mut Call<'_>) -> CommandResult {
    call.server.waiting.pauses.end_client_pause(&mut call.server.clients, call.keys.keyspace);
    call.reply.ok();
    Ok(())
}

/// CLIENT UNBLOCK client-id [TIMEOUT | ERROR]
pub(super) fn unblock(call: &mut Call<'_>) -> CommandResult {
    let release = match call.args.len() {
        4 if call.is_keyword(3, "ERROR") => UnblockReason::Error,
        4 if !call.is_keyword(3, "TIMEOUT") => {
            return Err(CommandError::from_static("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
        _ => UnblockReason::TimedOut,
    };
    let id = call.parse_integer(2)?;
    let released = u64::try_from(id).is_ok_and(|id| call.server.unblock_client(id, release));
    call.reply.integer(i64::from(released));
    Ok(())
}

#[cfg(test)]
mod tests {
    use pycluster_server::clients::{ClientPause, WaitReason};

    use crate::testing::Node;

    #[test]
    fn pause_mode_determines_which_commands_block() {
        let mut node = Node::standalone();
        node.expect(&[("CLIENT PAUSE 100 write", "+OK\r\n"), ("GET k", "$-1\r\n"), ("SET k v", "")]);
        assert_eq!(node.session.waiting, WaitReason::Pause);
        node.expect(&[("CLIENT UNPAUSE", "+OK\r\n"), ("SET k v", "+OK\r\n")]);
        node.expect(&[("CLIENT PAUSE 100", "+OK\r\n"), ("GET k", "")]);
        node.advance_ms(100);
        assert_eq!(node.run("GET k"), "$1\r\nv\r\n");
    }

    #[test]
    fn pause_duration_is_unaffected_by_wall_clock_jumps() {
        for hours in [-1, 1] {
            let mut node = Node::standalone();
            node.expect(&[("SET k v", "+OK\r\n"), ("CLIENT PAUSE 100", "+OK\r\n")]);
            node.core.server.now.unix_us += hours * 3_600_000_000;
            node.expect(&[("GET k", "")]);
            node.advance_ms(100);
            node.expect(&[("GET k", "$1\r\nv\r\n"), ("OBJECT IDLETIME k", ":0\r\n")]);
        }
    }

    #[test]
    fn overlapping_pauses_keep_the_longer_timeout_and_stricter_mode() {
        let mut node = Node::standalone();
        let start_us = node.core.server.now.monotonic_us;
        let until =
            |milliseconds: u64, all| Some(ClientPause { until_us: start_us + milliseconds * 1_000, all });
        node.core.server.waiting.pauses.client = until(500, false);
        node.run("CLIENT PAUSE 100 WRITE");
        assert_eq!(node.core.server.waiting.pauses.client, until(500, false));
        node.run("CLIENT PAUSE 900 ALL");
        assert_eq!(node.core.server.waiting.pauses.client, until(900, true));
        node.advance_ms(900);
        node.run("CLIENT PAUSE 100 WRITE");
        assert_eq!(node.core.server.waiting.pauses.client, until(1_000, false));
    }

    #[test]
    fn invalid_pause_and_unblock_arguments_are_rejected() {
        Node::standalone().expect(&[
            ("CLIENT PAUSE x", "-ERR timeout is not an integer or out of range\r\n"),
            ("CLIENT PAUSE -1", "-ERR timeout is negative\r\n"),
            ("CLIENT PAUSE 9223372036854775807", "-ERR timeout is out of range\r\n"),
            ("CLIENT PAUSE -1 some", "-ERR CLIENT PAUSE mode must be WRITE or ALL\r\n"),
            ("CLIENT UNBLOCK 7", ":0\r\n"),
            ("CLIENT UNBLOCK x", "-ERR value is not an integer or out of range\r\n"),
            ("CLIENT UNBLOCK x why", "-ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR\r\n"),
        ]);
    }
}
