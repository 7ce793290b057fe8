//! Sends the replication stream to replicas, and answers clients that wait for acknowledgements.

use std::io::IoSlice;

use pycluster_server::Core;
use pycluster_server::clients::{Client, ReplicaState, SessionFlags};
use pycluster_server::replication::{ping_padding, update_unsent_bytes};
use pycluster_system::log_lines;
use pycluster_tls::Transport;
use rustix::io::Errno;
use rustix::net::{self, SendAncillaryBuffer, SendFlags};

use super::Reactor;
use super::connection::ConnectionClosed;

/// Maximum number of buffers per `sendmsg` call.
const IO_SLICES_MAX: usize = 64;
/// Maximum number of bytes sent to a replica before other clients are served again.
const BYTES_PER_FLUSH_MAX: u64 = 4 << 20;

impl Reactor {
    /// Sends a replica the new part of the replication stream, directly from the log without copying.
    #[cold]
    pub(super) fn flush_stream(core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        let server = &mut core.server;
        let Some(link) = client.session.replica.as_deref_mut() else { return Ok(()) };
        if client.session.flags.contains(SessionFlags::KILLED) {
            // The log may now belong to a different replication history.
            return Ok(());
        }
        // After the PSYNC reply, no other reply may be interleaved with the stream.
        client.session.flags.insert(SessionFlags::REPLY_OFF);
        if !client.reply.queue.is_empty() {
            return Ok(());
        }
        if link.state == ReplicaState::Loading && !link.supports_eof_marker {
            // Without an EOF marker the stream follows the snapshot immediately, as in Redis's disk-based
            // sync.
            link.state = ReplicaState::Online;
        }
        if link.state != ReplicaState::Online {
            return Ok(());
        }
        let log = &server.stream.log;
        if !link.supports_restore_from && log.extended_commands.needs_full_sync(link.position) {
            log_lines::add(&format!(
                "closing the link to replica {}: it cannot apply a value that was written in chunks, \
                 and needs a full sync",
                client.session.address
            ));
            return Err(ConnectionClosed);
        }
        let start_position = link.position;
        while link.position < log.end() && link.position - start_position < BYTES_PER_FLUSH_MAX {
            let record = if link.supports_records { None } else { log.extended_commands.next(link.position) };
            let replaced = record.as_ref().map(|record| ping_padding((record.end - record.start) as usize));
            let slices: Vec<IoSlice<'_>> = match (&record, &replaced) {
                (Some(record), Some(bytes)) if record.start <= link.position => {
                    vec![IoSlice::new(&bytes[(link.position - record.start) as usize..])]
                }
                _ => {
                    let length = record.map_or(u64::MAX, |record| record.start - link.position);
                    let slices = log.chunks_from(link.position).take(IO_SLICES_MAX);
                    truncate_slices(slices, length).map(IoSlice::new).collect()
                }
            };
            if slices.is_empty() {
                return Err(ConnectionClosed);
            }
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            let result = match &mut client.transport {
                Transport::Tls(stream) => stream.send(&client.socket, &slices),
                _ => net::sendmsg(&client.socket, &slices, &mut SendAncillaryBuffer::default(), flags),
            };
            match result {
                Ok(count) => {
                    server.monitoring.stats.writes += 1;
                    link.position += count as u64;
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                Err(_) => return Err(ConnectionClosed),
            }
        }
        let sent = link.position - start_position;
        update_unsent_bytes(link, log);
        server.monitoring.stats.bytes_out += sent;
        server.monitoring.stats.replication_bytes_out += sent;
        client.session.bytes_out += sent;
        if sent > 0 {
            client.session.last_used_us = server.now.monotonic_us;
        }
        let now_us = server.now.monotonic_us;
        if link.unsent_bytes > 0 && client.is_over_output_limit(&server.config, now_us) {
            server.record_output_limit_disconnect(client);
            return Err(ConnectionClosed);
        }
        Ok(())
    }

    /// Answers the clients whose wait for acknowledgements is satisfied or has timed out.
    #[inline]
    pub(super) fn process_acknowledgements(&mut self, core: &mut Core) {
        let replication = &mut core.server.replication;
        let due = replication.waits.next_deadline_us().is_some_and(|us| us <= core.server.now.monotonic_us);
        if std::mem::take(&mut replication.acks_changed) || due {
            self.end_replica_waits(core);
        }
    }

    #[cold]
    fn end_replica_waits(&mut self, core: &mut Core) {
        if core.server.replication.waits.is_empty() {
            return;
        }
        let server = &mut core.server;
        let (synced, now_us) = (server.persistence.aof.loadable_offset(), server.now.monotonic_us);
        for (key, wait, reached) in server.replication.take_ended_waits(&server.clients, synced, now_us) {
            let Some(client) = core.server.clients.get_mut(key) else { continue };
            wait.finish(&mut client.session, reached);
            let flags = &mut client.session.flags;
            let silent = flags.intersects(SessionFlags::REPLY_OFF | SessionFlags::SKIP_CONTROL_REPLY);
            flags.remove(SessionFlags::SKIP_CONTROL_REPLY);
            if !silent {
                wait.write_reply(&mut client.reply, reached);
            }
            self.resume_client(core, key);
        }
    }
}

/// Truncates a sequence of slices to `length` bytes in total.
fn truncate_slices<'p>(
    slices: impl Iterator<Item = &'p [u8]>,
    mut length: u64,
) -> impl Iterator<Item = &'p [u8]> {
    slices.map_while(move |slice| {
        let taken = length.min(slice.len() as u64);
        length -= taken;
        (taken > 0).then_some(&slice[..taken as usize])
    })
}

#[cfg(test)]
mod tests {
    use pycluster_server::Core;

    use crate::testing::{TestClient, TestServer};

    /// Creates a node with an up-to-date replica.
    fn primary_with_replica() -> (TestServer, TestClient, String) {
        let mut host = TestServer::standalone();
        let Core { keyspace, server, .. } = &mut host.core;
        server.create_backlog(keyspace);
        server.config.output_limits = server.config.output_limits.updated_from("replica 1mb 0 0").unwrap();
        server.config.replication.backlog_bytes = 16 << 10;
        let id = server.replication.history.id.clone();
        let mut replica = host.connect();
        assert_eq!(host.run(&mut replica, &format!("PSYNC {id} 1")), "+CONTINUE\r\n");
        (host, replica, id)
    }

    /// Simulates a write command of `bytes` bytes.
    fn write(host: &mut TestServer, bytes: usize) {
        host.core.server.stream.log.append(&vec![b'x'; bytes]);
        host.run_until_idle();
        host.core.server.enforce_output_limits();
        host.run_until_idle();
    }

    #[test]
    fn command_larger_than_the_output_limit_reaches_the_replica() {
        let (mut host, mut replica, _) = primary_with_replica();
        write(&mut host, 8 << 20);
        write(&mut host, 1_000);
        let mut received = 0;
        while received < (8 << 20) + 1_000 {
            let bytes = replica.received_bytes();
            assert!(!bytes.is_empty() && !bytes.ends_with(b"<closed>"), "after {received} bytes");
            received += bytes.len();
            host.run_until_idle();
        }
        assert_eq!(host.core.server.monitoring.stats.output_buffer_limit_disconnections, 0);
        // The log does not retain the large command longer than other commands.
        write(&mut host, 1_000);
        assert!(host.core.server.stream.log.memory_bytes() < 1 << 20);
    }

    #[test]
    fn replica_disconnected_by_the_output_limit_needs_a_full_resync() {
        let (mut host, mut replica, id) = primary_with_replica();
        (0..2).for_each(|_| write(&mut host, 4 << 20));
        assert_eq!(host.core.server.monitoring.stats.output_buffer_limit_disconnections, 1);
        assert!(replica.received_bytes().ends_with(b"<closed>"));
        let mut replica = host.connect();
        let answer = host.run(&mut replica, &format!("PSYNC {id} 1"));
        assert!(!answer.contains("CONTINUE"), "{answer}");
        assert_eq!(host.core.server.replication.full_syncs, 1);
    }

    #[test]
    fn xidmprecord_is_replaced_by_padding_for_replicas_that_lack_it() {
        let (mut host, mut replica, _) = primary_with_replica();
        let mut ours = host.connect();
        host.run(&mut ours, "REPLCONF capa xidmprecord");
        let (id, end) = (&host.core.server.replication.history.id, host.core.server.stream.log.end());
        assert_eq!(host.run(&mut ours, &format!("PSYNC {id} {}", end + 1)), "+CONTINUE\r\n");
        replica.received_bytes();
        let mut client = host.connect();
        host.run(&mut client, "XADD s IDMP me one * a b\nXCFGSET s IDMP-MAXSIZE 5\nSET after it");
        host.run_until_idle();
        let (theirs, ours) = (replica.received_bytes(), ours.received_bytes());
        assert_eq!(theirs.len(), ours.len());
        let to_text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        assert!(to_text(&ours).contains("XIDMPRECORD") && to_text(&ours).contains("XCFGSET"));
        let theirs = to_text(&theirs);
        assert!(!theirs.contains("XIDMPRECORD") && !theirs.contains("XCFGSET"), "{theirs}");
        assert!(theirs.contains("MULTI") && theirs.contains("EXEC") && theirs.contains("after"), "{theirs}");
    }
}
