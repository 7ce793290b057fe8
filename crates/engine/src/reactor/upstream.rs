//! The replica's side of the replication link: reads and applies the data from the primary.

use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;

use pycluster_commands::dispatch;
use pycluster_resp::{Progress, RequestLimits};
use pycluster_server::Core;
use pycluster_server::clients::{Admission, Client, SessionFlags, WaitReason};
use pycluster_server::replication::{
    Fallback, FullSyncError, Handshake, ReplicationEvent, ZERO_COPY_BYTES_MIN,
};
use pycluster_store::keyspace::ExpiryMode;
use pycluster_system::clock::Now;
use pycluster_tls::Transport;

use super::connection::ConnectionClosed;
use super::receive::{ignore_would_block, receive_into};
use super::{READ_BYTES_MAX, Reactor};

/// Maximum number of reads per event, so that clients do not wait for an entire snapshot during a full sync.
const READS_PER_EVENT_MAX: usize = 8;
/// The maximum size of one command, because offsets within a command are 32-bit.
const COMMAND_BYTES_MAX: usize = u32::MAX as usize;
/// The range of command sizes for which the input buffer is preallocated.
const RESERVED_BYTES: Range<u64> = ZERO_COPY_BYTES_MIN as u64..8 << 20;

impl Reactor {
    /// Takes over the connection to the primary. `received` holds the bytes that followed its PSYNC reply.
    ///
    /// # Errors
    /// Fails if the socket cannot be made non-blocking or added to epoll.
    pub(crate) fn attach_primary_link(
        &mut self,
        core: &mut Core,
        socket: OwnedFd,
        transport: Transport,
        handshake: Handshake,
        received: &[u8],
    ) -> io::Result<()> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        core.set_now(Now::read());
        core.server.replication.close_upstream(&mut core.server.clients);
        let key = self.register_client(core, socket).ok_or(io::ErrorKind::Other)?;
        if let Some(mut client) = core.server.clients.take(key) {
            client.transport = transport;
            core.server.clients.set_admission(&mut client.session, Admission::Cluster);
            core.attach_primary_session(&mut client.session, handshake);
            let result = self.process_upstream_bytes(core, &mut client, received);
            self.return_or_close_client(core, client, result);
        }
        self.run_post_batch(core)
    }

    /// Reads data from the primary and applies it.
    #[cold]
    pub(super) fn read_upstream(
        &mut self,
        core: &mut Core,
        client: &mut Client,
    ) -> Result<(), ConnectionClosed> {
        if core.server.is_upstream_paused() {
            client.session.waiting = WaitReason::Pause;
            return Ok(());
        }
        let mut buffer = std::mem::take(&mut self.read_buffer);
        let mut result = Ok(0);
        for _ in 0..READS_PER_EVENT_MAX {
            // Pause the stream during a script, which must stay atomic, and until the snapshot is loaded.
            if core.server.scripting.scripts.is_busy() || core.server.replication.is_loading_snapshot {
                break;
            }
            if core.server.replication.waits_for_sync_file() {
                client.session.waiting = WaitReason::Pause;
                break;
            }
            result = match receive_into(client, &mut buffer) {
                Ok(0) => Err(ConnectionClosed),
                Ok(count) => {
                    core.server.monitoring.stats.reads += 1;
                    core.server.monitoring.stats.bytes_in += count as u64;
                    core.server.monitoring.stats.replication_bytes_in += count as u64;
                    client.session.bytes_in += count as u64;
                    self.process_upstream_bytes(core, client, &buffer[..count]).map(|()| count)
                }
                Err(error) => ignore_would_block(error).map(|()| 0),
            };
            if !matches!(result, Ok(READ_BYTES_MAX)) {
                break;
            }
        }
        self.read_buffer = buffer;
        result.map(drop)
    }

    /// Blocks until the snapshot of a full sync has been loaded from its file. Returns false if that fails.
    pub(crate) fn finish_snapshot_load(&mut self, core: &mut Core) -> bool {
        if core.server.replication.is_loading_snapshot {
            while core.run_load_slice() {
                core.server.monitoring.heartbeat.end_turn(core.server.stream.log.end());
            }
            core.set_now(Now::read());
            self.resume_upstream(core);
        }
        !core.server.replication.is_loading_snapshot
    }

    /// Continues a full sync that has waited for its file.
    pub(super) fn resume_full_sync(&mut self, core: &mut Core) {
        // A script must stay atomic.
        if core.server.scripting.scripts.is_busy() {
            return;
        }
        let replication = &core.server.replication;
        let upstream = replication.upstream.as_ref().filter(|upstream| upstream.sync.is_some());
        let Some(client) = upstream.and_then(|upstream| core.server.clients.get_mut(upstream.client?)) else {
            return;
        };
        if std::mem::take(&mut client.session.waiting) == WaitReason::Pause
            || replication.waits_for_sync_file()
        {
            self.resume_upstream(core);
        }
    }

    /// Continues once a snapshot's file has been written or loaded, with the stream that came with the snapshot.
    pub(super) fn resume_upstream(&mut self, core: &mut Core) {
        let replication = &mut core.server.replication;
        let Some(upstream) = replication.upstream.as_mut().filter(|_| !replication.is_loading_snapshot)
        else {
            return;
        };
        let bytes = std::mem::take(&mut upstream.unapplied_bytes);
        if let Some(mut client) = upstream.client.and_then(|key| core.server.clients.take(key)) {
            let result = self.process_upstream_bytes(core, &mut client, &bytes);
            self.return_or_close_client(core, client, result);
        }
    }

    /// Processes bytes from the primary: first the snapshot of a full sync, if any, then the replication
    /// stream.
    fn process_upstream_bytes(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        mut bytes: &[u8],
    ) -> Result<(), ConnectionClosed> {
        client.session.last_used_us = core.server.now.monotonic_us;
        let now_us = core.server.now.monotonic_us;
        let upstream = core.server.replication.upstream.as_mut();
        let Some(upstream) = upstream.filter(|upstream| upstream.client == Some(client.key)) else {
            return Err(ConnectionClosed);
        };
        upstream.last_received_us = now_us;
        if let Some(sync) = &mut upstream.sync {
            match sync.feed(bytes) {
                Ok(taken) => bytes = &bytes[taken..],
                Err(error) => {
                    upstream.close_reason = Some(error.to_string());
                    match error {
                        FullSyncError::Snapshot(error) => {
                            core.server
                                .replication
                                .queue_event(ReplicationEvent::ApplyFailed(error.to_string()));
                        }
                        FullSyncError::File(error) => upstream.sync_file_error = Some(error.to_string()),
                        _ => {}
                    }
                    return Err(ConnectionClosed);
                }
            }
            if !sync.is_done() {
                return Ok(());
            }
            if sync.waits_for_disk() {
                upstream.unapplied_bytes = bytes.to_vec();
                return Ok(());
            }
            let (db, count) = (sync.stream_db(), core.keyspace.database_count());
            if let Some(db) = db.filter(|db| *db >= count) {
                let what = format!(
                    "the primary's stream uses database {db}, but this node has only {count} databases"
                );
                upstream.close_reason = Some(what.clone());
                core.server.replication.queue_event(ReplicationEvent::ApplyFailed(what));
                return Err(ConnectionClosed);
            }
            if let Some(sync) = upstream.sync.take() {
                core.complete_sync(&mut client.session, *sync);
            }
            let replication = &mut core.server.replication;
            if let Some(upstream) = replication.upstream.as_mut().filter(|_| replication.is_loading_snapshot)
            {
                upstream.unapplied_bytes = bytes.to_vec();
                return self.schedule_early_tick().map_err(|_| ConnectionClosed);
            }
        }
        if let Some(upstream) = &core.server.replication.upstream
            && let Some(offset) = upstream.pending_promotion_offset()
        {
            let unlogged_bytes = upstream.executed_bytes.len() + client.input.len();
            let missing_bytes = offset.saturating_sub(core.server.stream.log.end() + unlogged_bytes as u64);
            let inherited;
            (inherited, bytes) = bytes.split_at(bytes.len().min(missing_bytes as usize));
            self.apply_replication_stream(core, client, inherited)?;
            core.adopt_primary_history(&client.session);
        }
        self.apply_replication_stream(core, client, bytes)?;
        core.record_indexing();
        let upstream = core.server.replication.upstream.as_mut();
        if upstream.is_some_and(|upstream| std::mem::take(&mut upstream.ack_requested)) {
            client.reply.raw(&core.server.encode_ack());
        }
        self.flush_and_finish(core, client)
    }

    /// Runs the complete commands of the replication stream and appends their bytes to this node's log.
    fn apply_replication_stream(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        received: &[u8],
    ) -> Result<(), ConnectionClosed> {
        let mut input = std::mem::take(&mut client.input);
        let bytes = if input.is_empty() {
            received
        } else {
            input.extend_from_slice(received);
            &input
        };
        let limits = RequestLimits {
            bulk_bytes_max: u64::MAX,
            unauthenticated: false,
            // The bytes must stay in the buffer, because they are appended to the log verbatim.
            allocates_large_bulks: false,
            request_bytes_max: u64::MAX,
        };
        let executed_bytes =
            core.server.replication.upstream.as_ref().map_or(0, |upstream| upstream.executed_bytes.len());
        let start = core.server.stream.log.end() + executed_bytes as u64;
        let mut at = 0;
        // The end of the last complete command or transaction that was executed.
        let mut complete_end = 0;
        let failed = loop {
            match client.parser.advance(&bytes[at..], &limits) {
                Ok(Progress::Complete { consumed }) => {
                    let args = client.parser.args(&bytes[at..]);
                    if !args.is_empty() {
                        if let Some(fallback) = Fallback::of(args.get(0))
                            && let Some(upstream) = &mut core.server.replication.upstream
                        {
                            let position = start + at as u64;
                            upstream
                                .unlogged_extended_commands
                                .push((position..position + consumed as u64, fallback));
                        }
                        let prepared = dispatch::prepare(core, &client.session, args);
                        // Keys expire only when the primary deletes them, so the primary's commands must
                        // still see expired keys.
                        core.keyspace.expiry_mode = ExpiryMode::Ignore;
                        dispatch::run(core, &mut client.session, &mut client.reply, args, &prepared);
                        core.keyspace.expiry_mode = ExpiryMode::Hide;
                        self.serve_blocked(core);
                        if let Some(not_run) = core.server.replication.unapplied_command.take() {
                            // Stop here, because later commands may depend on this one. The data stays as it
                            // was before the failed command.
                            let what = ReplicationEvent::ApplyFailed(not_run.name.clone());
                            core.server.replication.queue_event(what);
                            break Some(format!(
                                "could not apply the command at offset {}: {not_run}",
                                start + at as u64
                            ));
                        }
                    }
                    client.parser.reset();
                    at += consumed;
                    if !client.session.flags.contains(SessionFlags::MULTI) {
                        complete_end = at;
                    }
                }
                Ok(Progress::Incomplete { .. }) => break None,
                Err(error) => {
                    break Some(format!(
                        "cannot parse the primary's replication stream: {}",
                        String::from_utf8_lossy(&error.0)
                    ));
                }
            }
        };
        let server = &mut core.server;
        let Some(upstream) = &mut server.replication.upstream else { return Err(ConnectionClosed) };
        let is_buffered = !input.is_empty();
        if complete_end > 0 {
            server.stream.log.append_from(&mut upstream.executed_bytes);
        }
        if is_buffered && complete_end > ZERO_COPY_BYTES_MIN {
            // A large command already has its own allocation, so move it into the log and copy only the short
            // remainder.
            let rest = input.split_off(complete_end);
            server.stream.log.append_from(&mut input);
            (input, at, complete_end) = (rest, at - complete_end, 0);
        }
        let bytes = if is_buffered { &input } else { received };
        if complete_end > 0 {
            server.stream.log.append(&bytes[..complete_end]);
        }
        upstream.executed_bytes.extend_from_slice(&bytes[complete_end..at]);
        let (log, unlogged) = (&mut server.stream.log, &mut upstream.unlogged_extended_commands);
        let logged_count = unlogged.partition_point(|(range, _)| range.end <= log.end());
        unlogged
            .drain(..logged_count)
            .for_each(|(range, fallback)| log.extended_commands.add(range, fallback));
        if bytes.len() - at > COMMAND_BYTES_MAX {
            upstream.close_reason = Some("a command from the primary is too large".to_owned());
            return Err(ConnectionClosed);
        }
        if failed.is_some() {
            upstream.close_reason = failed;
            return Err(ConnectionClosed);
        }
        if at < bytes.len() {
            client.input = if is_buffered {
                input.drain(..at);
                input
            } else {
                bytes[at..].to_vec()
            };
            // Growing by doubling would copy a large value several times.
            if let Some(end) = client.parser.buffered_bulk_end().filter(|end| RESERVED_BYTES.contains(end)) {
                client
                    .input
                    .reserve_exact((end as usize + READ_BYTES_MAX).saturating_sub(client.input.len()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use pycluster_server::replication::{Handshake, ReplicationEvent, write_command};

    use crate::testing::TestServer;

    #[test]
    fn data_from_a_dead_primary_is_applied_even_if_the_ack_cannot_be_sent() {
        const COMMAND_COUNT: usize = 6_000;
        let mut host = TestServer::standalone();
        let handshake = Handshake {
            replication_id: "a".repeat(40),
            offset: 0,
            full: false,
            data_version: None,
            version_since: Some(0),
        };
        let mut primary = host.attach_primary(handshake, b"");
        let mut bytes = Vec::new();
        write_command(&mut bytes, [&b"REPLCONF"[..], b"GETACK", b"*"].into_iter());
        (0..COMMAND_COUNT).for_each(|_| write_command(&mut bytes, [&b"INCR"[..], b"n"].into_iter()));
        assert!(bytes.len() > super::READ_BYTES_MAX);
        primary.send_bytes(&bytes);
        drop(primary);
        while !host.core.server.clients.is_empty() {
            host.wait();
        }
        let mut client = host.connect();
        assert_eq!(host.run(&mut client, "GET n"), format!("$4\r\n{COMMAND_COUNT}\r\n"));
    }

    #[test]
    fn failed_replicated_command_closes_the_primary_link() {
        let encode = |lines: &[&str]| {
            let mut bytes = Vec::new();
            for line in lines {
                write_command(&mut bytes, line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
            }
            bytes
        };
        let before = encode(&["SET a 1", "MULTI", "INCR a", "EXEC"]);
        for (refused, name) in [("ARSET a 1 x", "ARSET"), ("INCR text", "INCR"), ("SELECT 16", "SELECT")] {
            let mut host = TestServer::standalone();
            let mut client = host.connect();
            host.run(&mut client, "SET text x");
            let after = encode(&[refused, "SET b 1"]);
            let handshake = Handshake {
                replication_id: "a".repeat(40),
                offset: 0,
                full: false,
                data_version: None,
                version_since: Some(0),
            };
            let _primary = host.attach_primary(handshake, &[&before[..], &after[..]].concat());
            host.run_until_idle();
            assert_eq!(host.run(&mut client, "GET a\nEXISTS b"), "$1\r\n2\r\n:0\r\n");
            let server = &mut host.core.server;
            let log = &server.stream.log;
            assert_eq!(log.len(), before.len() as u64);
            let position = format!("at offset {}: {name} ", log.end());
            assert_eq!(server.monitoring.stats.unapplied_commands, 1);
            let events = server.replication.take_events();
            assert!(events.contains(&ReplicationEvent::ApplyFailed(name.to_owned())), "{events:?}");
            let Some(ReplicationEvent::LinkDown(reason)) = events.last() else { panic!("{events:?}") };
            assert!(reason.contains(&position), "{reason}");
        }
    }
}
