//! CLIENT CONSISTENCY: whether replies to a client's writes wait for replica acknowledgements.

use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};

/// CLIENT CONSISTENCY (EVENTUAL | ACKNOWLEDGED [numreplicas] | DEFAULT)
pub(super) fn consistency(call: &mut Call<'_>) -> CommandResult {
    let acknowledged = call.is_word(2, "ACKNOWLEDGED");
    if call.args.len() > if acknowledged { 4 } else { 3 } {
        return Err(CommandError::SYNTAX);
    }
    call.session.ack_replicas = if acknowledged {
        let wanted = match call.args.len() {
            3 => call.server.config.replication.ack_replicas,
            _ => call.integer(3)?,
        };
        let wanted = u8::try_from(wanted).ok().filter(|wanted| *wanted > 0);
        let wanted = wanted.ok_or(CommandError::text("ERR numreplicas must be between 1 and 255"))?;
        call.server.replication.stream_kept = true;
        call.server.begin_backlog(call.keys.keyspace);
        Some(wanted)
    } else if call.is_word(2, "EVENTUAL") {
        Some(0)
    } else if call.is_word(2, "DEFAULT") {
        None
    } else {
        return Err(CommandError::SYNTAX);
    };
    call.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn client_consistency_sets_the_required_replica_acks() {
        let mut node = Node::alone();
        for (words, expected) in [
            ("CLIENT CONSISTENCY ACKNOWLEDGED 2", Some(2)),
            ("CLIENT CONSISTENCY eventual", Some(0)),
            ("CLIENT CONSISTENCY acknowledged", Some(1)),
            ("CLIENT CONSISTENCY DEFAULT", None),
        ] {
            assert_eq!(node.run(words), "+OK\r\n");
            assert_eq!(node.session.ack_replicas, expected, "{words}");
        }
        node.expect(&[
            ("CLIENT CONSISTENCY SOMETIMES", "-ERR syntax error\r\n"),
            ("CLIENT CONSISTENCY EVENTUAL 1", "-ERR syntax error\r\n"),
            ("CLIENT CONSISTENCY ACKNOWLEDGED 0", "-ERR numreplicas must be between 1 and 255\r\n"),
            ("CLIENT CONSISTENCY ACKNOWLEDGED x", "-ERR value is not an integer or out of range\r\n"),
        ]);
    }
}
