//! CLIENT CONSISTENCY: whether replies to a client's writes wait for replica acknowledgements.

use pycluster_protocol::CommandError;

use crate::call::{Call, CommandResult};

/// CLIENT CONSISTENCY (EVENTUAL | ACKNOWLEDGED [numreplicas] | DEFAULT)
pub(super) fn consistency(call: &mut Call<'_>) -> CommandResult {
    let acknowledged = call.is_keyword(2, "ACKNOWLEDGED");
    if call.args.len() > if acknowledged { 4 } else { 3 } {
        return Err(CommandError::SYNTAX);
    }
    call.session.ack_replicas = if acknowledged {
        let replicas = match call.args.len() {
            3 => call.server.config.replication.ack_replicas,
            _ => call.parse_integer(3)?,
        };
        let replicas = u8::try_from(replicas).ok().filter(|replicas| *replicas > 0);
        let replicas =
            replicas.ok_or(CommandError::from_static("ERR numreplicas must be between 1 and 255"))?;
        call.server.replication.keeps_stream = true;
        call.server.create_backlog(call.keys.keyspace);
        Some(replicas)
    } else if call.is_keyword(2, "EVENTUAL") {
        Some(0)
    } else if call.is_keyword(2, "DEFAULT") {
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
        let mut node = Node::standalone();
        for (command, expected) in [
            ("CLIENT CONSISTENCY ACKNOWLEDGED 2", Some(2)),
            ("CLIENT CONSISTENCY eventual", Some(0)),
            ("CLIENT CONSISTENCY acknowledged", Some(1)),
            ("CLIENT CONSISTENCY DEFAULT", None),
        ] {
            assert_eq!(node.run(command), "+OK\r\n");
            assert_eq!(node.session.ack_replicas, expected, "{command}");
        }
        node.expect(&[
            ("CLIENT CONSISTENCY SOMETIMES", "-ERR syntax error\r\n"),
            ("CLIENT CONSISTENCY EVENTUAL 1", "-ERR syntax error\r\n"),
            ("CLIENT CONSISTENCY ACKNOWLEDGED 0", "-ERR numreplicas must be between 1 and 255\r\n"),
            ("CLIENT CONSISTENCY ACKNOWLEDGED x", "-ERR value is not an integer or out of range\r\n"),
        ]);
    }
}
