//! Per-connection modes: CLIENT REPLY, NO-EVICT, NO-TOUCH and IMPORT-SOURCE.

use pycluster_protocol::CommandError;
use pycluster_server::clients::SessionFlags;

use crate::call::{Call, CommandResult};

/// Parses the subcommand's argument as ON or OFF.
fn parse_on_off(call: &Call<'_>) -> Result<bool, CommandError> {
    if call.is_keyword(2, "ON") {
        Ok(true)
    } else if call.is_keyword(2, "OFF") {
        Ok(false)
    } else {
        Err(CommandError::SYNTAX)
    }
}

/// CLIENT NO-EVICT (ON | OFF)
pub(super) fn no_evict(call: &mut Call<'_>) -> CommandResult {
    let on = parse_on_off(call)?;
    call.session.flags.set(SessionFlags::NO_EVICT, on);
    call.reply.ok();
    Ok(())
}

/// CLIENT NO-TOUCH (ON | OFF)
pub(super) fn no_touch(call: &mut Call<'_>) -> CommandResult {
    let on = parse_on_off(call)?;
    call.session.flags.set(SessionFlags::NO_TOUCH, on);
    call.reply.ok();
    Ok(())
}

/// CLIENT REPLY (ON | OFF | SKIP)
pub(super) fn reply(call: &mut Call<'_>) -> CommandResult {
    let is_valid = ["ON", "OFF", "SKIP"].iter().any(|mode| call.is_keyword(2, mode));
    if is_valid && call.session.flags.contains(SessionFlags::DEDICATED_LINK) {
        // The proxy discards the replies itself, because it needs them for its retries.
        call.reply.ok();
    } else if call.is_keyword(2, "ON") {
        // CLIENT REPLY ON always gets a reply, even after SKIP.
        call.session.flags.remove(SessionFlags::REPLY_OFF | SessionFlags::REPLY_SKIP);
        call.reply.ok();
    } else if call.is_keyword(2, "OFF") {
        call.session.flags.insert(SessionFlags::REPLY_OFF);
    } else if call.is_keyword(2, "SKIP") {
        let off = call.session.flags.contains(SessionFlags::REPLY_OFF);
        call.session.flags.set(SessionFlags::REPLY_SKIP_NEXT, !off);
    } else {
        return Err(CommandError::SYNTAX);
    }
    Ok(())
}

/// CLIENT IMPORT-SOURCE (ON | OFF)
pub(super) fn import_source(call: &mut Call<'_>) -> CommandResult {
    let on = call.is_keyword(2, "ON");
    if !call.is_keyword(2, "OFF") {
        if !call.server.config.import_mode {
            return Err(CommandError::from_static("ERR Server is not in import mode"));
        }
        if !on {
            return Err(CommandError::SYNTAX);
        }
    }
    call.session.flags.set(SessionFlags::IMPORT_SOURCE, on);
    call.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use pycluster_server::clients::SessionFlags;

    use crate::testing::Node;

    #[test]
    fn client_reply_off_and_skip_suppress_replies() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CLIENT REPLY SKIP", ""),
            ("PING", ""),
            ("PING", "+PONG\r\n"),
            ("CLIENT REPLY SKIP", ""),
            ("CLIENT REPLY SKIP", ""),
            ("PING", ""),
            ("PING", "+PONG\r\n"),
            ("CLIENT REPLY OFF", ""),
            ("PING", ""),
            ("NOSUCH", ""),
            ("CLIENT REPLY SKIP", ""),
            ("CLIENT REPLY ON", "+OK\r\n"),
            ("CLIENT REPLY SKIP", ""),
            ("CLIENT REPLY ON", "+OK\r\n"),
            ("CLIENT REPLY SKIP", ""),
            ("RESET", ""),
            ("PING", "+PONG\r\n"),
            ("CLIENT REPLY never", "-ERR syntax error\r\n"),
        ]);
    }

    #[test]
    fn on_off_subcommands_toggle_session_flags() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CLIENT NO-EVICT ON", "+OK\r\n"),
            ("CLIENT NO-TOUCH on", "+OK\r\n"),
            ("CLIENT NO-TOUCH maybe", "-ERR syntax error\r\n"),
            ("CLIENT CAPA nosuch redirect", "+OK\r\n"),
            ("CLIENT IMPORT-SOURCE on", "-ERR Server is not in import mode\r\n"),
            ("CLIENT IMPORT-SOURCE off", "+OK\r\n"),
        ]);
        let all = SessionFlags::NO_EVICT | SessionFlags::NO_TOUCH | SessionFlags::CAPA_REDIRECT;
        assert_eq!(node.session.flags, all);
        node.expect(&[("CLIENT NO-EVICT off", "+OK\r\n"), ("CLIENT NO-TOUCH OFF", "+OK\r\n")]);
        assert_eq!(node.session.flags, SessionFlags::CAPA_REDIRECT);
    }
}
