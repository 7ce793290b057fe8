//! RESET and QUIT.

use pycluster_protocol::CommandError;
use pycluster_resp::Protocol;
use pycluster_server::clients::SessionFlags;

use super::{BEFORE_AUTH_FLAGS, row};
use crate::Command;
use crate::call::{Call, CommandResult};

/// RESET
fn reset(call: &mut Call<'_>) -> CommandResult {
    if call.session.flags.intersects(SessionFlags::REPLICA | SessionFlags::PRIMARY) {
        return Err(CommandError::from_static("ERR can only reset normal connections"));
    }
    call.server.monitoring.monitors.retain(|key| *key != call.session.key);
    call.server.discard_transaction(call.session);
    call.server.pubsub.unsubscribe_all(call.session);
    call.server.disable_tracking(call.session);
    call.session.reset();
    call.server.access.authenticate_new_client(call.session);
    call.reply.protocol = Protocol::Resp2;
    call.reply.simple("RESET");
    Ok(())
}

/// QUIT
fn quit(call: &mut Call<'_>) -> CommandResult {
    call.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    call.reply.ok();
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    row("reset", 1, reset, BEFORE_AUTH_FLAGS)
        .with_docs("6.2.0", "Restore the connection to its initial state."),
    row("quit", -1, quit, BEFORE_AUTH_FLAGS).with_docs("1.0.0", "Close the connection."),
];

#[cfg(test)]
mod tests {
    use pycluster_resp::Protocol;
    use pycluster_server::clients::SessionFlags;

    use crate::testing::Node;

    #[test]
    fn reset_clears_session_state_but_keeps_capabilities_and_library_name() {
        let mut node = Node::standalone();
        node.protocol = Protocol::Resp3;
        for command in [
            "CLIENT SETNAME worker",
            "CLIENT SETINFO lib-name lib",
            "CLIENT CAPA redirect",
            "CLIENT NO-TOUCH on",
            "READONLY",
            "SELECT 3",
        ] {
            assert_eq!(node.run(command), "+OK\r\n", "{command}");
        }
        assert_eq!(node.run("RESET"), "+RESET\r\n");
        assert_eq!(node.session.flags, SessionFlags::CAPA_REDIRECT);
        assert_eq!((node.session.db, node.session.name.as_slice()), (0, &b""[..]));
        assert_eq!(node.session.lib_name, b"lib");
    }

    #[test]
    fn quit_ignores_arguments_and_closes_after_replying() {
        let mut node = Node::standalone();
        node.expect(&[("QUIT now please", "+OK\r\n")]);
        assert!(node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY));
    }
}
