//! REPLCONF: the handshake options and acknowledgements of a replication link.

use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;
use pycluster_server::clients::{ReplicaLink, ReplicaState, SessionFlags};
use pycluster_server::limits::host_memory::{AVAILABLE_OPTION, RESERVE_OPTION};
use pycluster_server::replication::{EXTENDED_COMMANDS_CAPABILITY, INDEXING_OPTION};
use pycluster_system::spare_memory::SpareMemory;

use crate::call::{Call, CommandResult};

/// REPLCONF [option value ...]
pub(super) fn replconf(call: &mut Call<'_>) -> CommandResult {
    if call.args.len().is_multiple_of(2) {
        return Err(CommandError::SYNTAX);
    }
    let mut answer = None;
    for index in (1..call.args.len()).step_by(2) {
        let value = call.args.get(index + 1);
        match call.args.get(index).to_ascii_lowercase().as_slice() {
            b"ack" => return handle_ack(call),
            b"getack" => return handle_getack(call),
            b"listening-port" => {
                let port = call.parse_integer(index + 1)?;
                replica_link(call).port = port as u16;
            }
            b"ip-address" => {
                replica_link(call).host = Some(parse_host(value)?);
            }
            b"capa" if value.eq_ignore_ascii_case(b"eof") => replica_link(call).supports_eof_marker = true,
            b"capa" if value.eq_ignore_ascii_case(b"psync2") => replica_link(call).supports_psync2 = true,
            b"capa" if value.eq_ignore_ascii_case(EXTENDED_COMMANDS_CAPABILITY) => {
                replica_link(call).supports_records = true
            }
            b"capa" if value == b"pycluster-catalog-2" => replica_link(call).is_pycluster = true,
            b"capa" if value == b"restorefrom" => replica_link(call).supports_restore_from = true,
            b"pycluster-run" => {
                let link = replica_link(call);
                (link.run_id, link.supports_records) = (value.to_vec(), true);
                let version = call.server.replication.version;
                answer = Some(format!("OK {} {version}", call.server.identity.run_id));
            }
            b"pycluster-since" => {
                answer = Some(format!("OK {}", call.server.replication.history.start_offset()));
            }
            b"pycluster-resync" if call.server.replication.is_replica() => {
                call.server.require_full_sync(call.keys.keyspace);
            }
            b"pycluster-resync" => return Err(CommandError::from_static("ERR this node is not a replica")),
            b"pycluster-compare" => {
                let id = call.parse_integer(index + 1)? as u64;
                answer = Some(call.server.replication.poll_comparison(id));
                // The AOF cannot record the flag while the primary's commands are being applied.
                if call.server.replication.needs_full_sync {
                    call.server.on_position_changed(call.keys.keyspace);
                }
            }
            b"pycluster-sample" => {
                let id = call.parse_integer(index + 1)? as u64;
                if !call.server.send_sample(call.keys.keyspace, id) {
                    return Err(CommandError::from_static(
                        "TRYAGAIN this node is paused, loading, or not a primary with replicas",
                    ));
                }
            }
            b"version" => replica_link(call).is_valkey = true,
            // Other capabilities and the node id are ignored.
            b"capa" | b"set-cluster-node-id" => {}
            b"rdb-only" => {
                let only = call.parse_integer(index + 1)? != 0;
                replica_link(call).snapshot_only = only;
            }
            b"rdb-filter-only" => {
                // The value lists what the snapshot should include and may be empty. There is no filter name
                // for keys, so keys are always omitted.
                let filters = || value.split(|byte| *byte == b' ').filter(|filter| !filter.is_empty());
                if let Some(filter) = filters().find(|filter| !filter.eq_ignore_ascii_case(b"functions")) {
                    return Err(CommandError::with_quoted_input(
                        "ERR Unsupported rdb-filter-only option: ",
                        filter,
                        "",
                    ));
                }
                let link = replica_link(call);
                (link.without_keys, link.without_functions) = (true, filters().next().is_none());
            }
            _ => {
                let option = call.args.get(index);
                return Err(CommandError::with_quoted_input(
                    "ERR Unrecognized REPLCONF option: ",
                    option,
                    "",
                ));
            }
        }
    }
    match answer {
        // In a handshake, this reply identifies the primary and the data that the replica will receive.
        Some(answer) => call.reply.simple(&answer),
        None => call.reply.ok(),
    }
    Ok(())
}

/// Validates a replica's announced address, which appears in INFO, ROLE and the log.
fn parse_host(value: &[u8]) -> Result<String, CommandError> {
    const HOST_BYTES_MAX: usize = 255;
    if value.len() > HOST_BYTES_MAX {
        let text = format!(
            "ERR REPLCONF ip-address provided by replica instance is too long: {} bytes",
            value.len()
        );
        return Err(CommandError::new(text));
    }
    if !value.iter().all(|byte| byte.is_ascii_alphanumeric() || b".-_:%[]".contains(byte)) {
        return Err(CommandError::from_static(
            "ERR REPLCONF ip-address must be a host name or an IP address",
        ));
    }
    Ok(String::from_utf8_lossy(value).into_owned())
}

fn replica_link<'c>(call: &'c mut Call<'_>) -> &'c mut ReplicaLink {
    call.session.replica.get_or_insert_default()
}

/// Handles REPLCONF ACK, with which a replica reports its offset. There is no reply.
fn handle_ack(call: &mut Call<'_>) -> CommandResult {
    let number = |index: usize| parse_i64(call.args.get(index)).and_then(|offset| u64::try_from(offset).ok());
    let acknowledged = number(2);
    let option = |name: &str| {
        let index = (3..call.args.len()).step_by(2).find(|index| call.is_keyword(*index, name))?;
        number(index + 1)
    };
    let (synced, is_indexing) = (option("FACK"), option(INDEXING_OPTION).is_some());
    let host_memory = option(AVAILABLE_OPTION)
        .zip(option(RESERVE_OPTION))
        .map(|(available_bytes, reserve_bytes)| SpareMemory { available_bytes, reserve_bytes });
    let is_replica = call.session.flags.contains(SessionFlags::REPLICA);
    let Some(link) = call.session.replica.as_mut().filter(|_| is_replica) else { return Ok(()) };
    // Clamp to the end of the log: a larger offset would acknowledge writes that have not happened yet.
    let end = call.server.stream.log.end();
    link.acknowledged = link.acknowledged.max(acknowledged.unwrap_or(0).min(end));
    link.fsynced = link.fsynced.max(synced.unwrap_or(0).min(end));
    let deferred = &mut call.server.waiting.deferred;
    deferred.fsynced_on_replica = deferred.fsynced_on_replica.max(link.fsynced);
    (link.is_indexing, link.host_memory) = (is_indexing, host_memory);
    link.last_seen_us = call.now.monotonic_us;
    link.acknowledged_us = Some(call.server.replication.progress.now_us());
    if link.state == ReplicaState::Loading {
        link.state = ReplicaState::Online;
        if let Some(server) = link.listening_address(&call.session.address) {
            call.server.replication.full_sync_backoff.record_success(&server);
        }
    }
    call.server.replication.acks_changed = true;
    call.server.replication.mark_up_to_date(call.session);
    Ok(())
}

/// Handles REPLCONF GETACK from the primary. The ACK is sent after this node has executed the commands that
/// arrived with the GETACK.
fn handle_getack(call: &mut Call<'_>) -> CommandResult {
    if call.session.flags.contains(SessionFlags::PRIMARY)
        && let Some(upstream) = &mut call.server.replication.upstream
    {
        upstream.ack_requested = true;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn replconf_arguments_cannot_inject_info_fields() {
        let mut node = Node::standalone();
        for address in [&b"a\r\nrole:x"[..], b"a,port=1", b"\x1b[2J", &[b'a'; 256]] {
            let reply = node.run_binary(&[b"REPLCONF", b"ip-address", address]);
            assert!(reply.starts_with(b"-ERR REPLCONF ip-address "), "{}", address.escape_ascii());
        }
        node.run_binary(&[b"EVAL", b"return redis.error_reply('E\\27[2J x')", b"0"]);
        node.core.set_primary("a\r\ninjected:1", 1);
        let info = node.run("INFO");
        assert!(
            info.contains("\r\nmaster_host:a\\x0d\\x0ainjected:1\r\n") && !info.contains('\x1b'),
            "{info}"
        );
    }

    #[test]
    fn replconf_accepts_multiple_options_and_rejects_unknown_ones() {
        let mut node = Node::standalone();
        node.expect(&[
            ("REPLCONF", "+OK\r\n"),
            ("REPLCONF listening-port 7000 ip-address ::1", "+OK\r\n"),
            ("REPLCONF capa eof capa psync2 capa dual-channel version 9.1.0", "+OK\r\n"),
            (&format!("REPLCONF pycluster-run {}", "c".repeat(40)), &format!("+OK {} 0\r\n", "b".repeat(40))),
            ("REPLCONF pycluster-since 0", "+OK 0\r\n"),
            ("REPLCONF capa", "-ERR syntax error\r\n"),
            ("REPLCONF rdb-filter-only keys", "-ERR Unsupported rdb-filter-only option: keys\r\n"),
            ("REPLCONF what ever", "-ERR Unrecognized REPLCONF option: what\r\n"),
            ("REPLCONF ACK 5", ""),
            ("REPLCONF GETACK *", ""),
        ]);
        let link = node.session.replica.as_ref().unwrap();
        assert_eq!((link.port, link.host.as_deref(), link.acknowledged), (7_000, Some("::1"), 0));
    }
}
