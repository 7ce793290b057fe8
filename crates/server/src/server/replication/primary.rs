//! Manages the backlog and sends the stream and heartbeats to replicas.

use pycluster_store::keyspace::Keyspace;

use crate::clients::{ReplicaState, WritePause};
use crate::replication::{History, Sample, new_replication_id, retention_offset, update_unsent_bytes};
use crate::server::Server;

impl Server {
    /// Counts the replicas that are up to date and have acknowledged within `min-replicas-max-lag`.
    pub fn count_good_replicas(&self) -> usize {
        let lag_max_s = self.config.replication.min_replicas_max_lag as u64;
        self.replication.count_good_replicas(&self.clients, lag_max_s, self.now.monotonic_us)
    }

    /// Starts keeping a replication backlog.
    pub fn create_backlog(&mut self, keyspace: &mut Keyspace) {
        if self.replication.has_backlog {
            return;
        }
        self.replication.has_backlog = true;
        self.replication.no_replicas_since_us = self.now.monotonic_us;
        if !self.replication.is_replica() && !self.stream.is_enabled() {
            // Changes made without a stream can't be replayed, so earlier offsets are invalid. Start a new
            // history.
            self.replication.history = History::new(new_replication_id(&mut self.rng));
        }
        self.update_stream_enabled(keyspace);
        self.on_position_changed(keyspace);
    }

    /// Enables the stream if there is a backlog, an AOF or a slot export. A replica does not generate a
    /// stream, because it copies its primary's stream.
    pub fn update_stream_enabled(&mut self, keyspace: &mut Keyspace) {
        let replicas = self.replication.has_backlog && !self.replication.is_replica();
        let others = self.persistence.aof.is_enabled() || self.stream.tap().is_some();
        let wanted = replicas || (others && !self.replication.is_replica());
        if wanted && !self.stream.is_enabled() {
            self.stream.force_select();
        }
        self.set_stream_enabled(keyspace, wanted);
        self.stream.set_replicates_pubsub(replicas);
    }

    /// Schedules new stream data for sending and trims the log. Returns whether there was anything new. Call
    /// at the end of each event-loop iteration.
    #[inline]
    pub fn flush_stream(&mut self) -> bool {
        let grew = self.replication.notified_offset != self.stream.log.end()
            || self.replication.acknowledgement_wanted;
        if grew {
            self.notify_replicas();
        }
        grew
    }

    #[inline(never)]
    fn notify_replicas(&mut self) {
        if std::mem::take(&mut self.replication.acknowledgement_wanted)
            && !self.replication.replicas.is_empty()
        {
            self.send_to_replicas(&[b"REPLCONF", b"GETACK", b"*"]);
        }
        let end = self.stream.log.end();
        self.replication.notified_offset = end;
        let mut retain_from = end.saturating_sub(self.config.backlog_bytes());
        for index in 0..self.replication.replicas.len() {
            let key = self.replication.replicas[index];
            let Some(client) = self.clients.get_mut(key) else { continue };
            let Some(link) = &mut client.session.replica else { continue };
            if link.needs_log_retention() {
                retain_from = retain_from.min(retention_offset(link, client.session.flags));
            }
            // A replica with unsent data is woken when its socket becomes writable.
            if link.unsent_bytes > 0 || link.state != ReplicaState::Online {
                update_unsent_bytes(link, &self.stream.log);
            } else {
                self.clients.schedule_processing(key);
            }
        }
        self.trim_backlog(retain_from);
    }

    /// Trims the log before `offset`, except for data that the AOF still needs.
    fn trim_backlog(&mut self, offset: u64) {
        if self.replication.has_backlog {
            let offset = offset.min(self.replication.held_offset(self.now.monotonic_us));
            let retain_from =
                self.persistence.aof.log_retention_offset().map_or(offset, |position| offset.min(position));
            self.stream.log.trim_before(retain_from);
        } else if self.stream.tap().is_some() && !self.persistence.aof.is_enabled() {
            // The tap is the only consumer, and it has already copied what it needs.
            self.stream.log.trim_before(self.stream.log.end());
        }
    }

    /// Appends a command that carries no data, such as a heartbeat, to the stream.
    pub(crate) fn send_to_replicas(&mut self, args: &[&[u8]]) {
        if self.may_append_to_stream() {
            self.replication.progress.append_control_command(&mut self.stream.log, args);
        }
    }

    /// Appends a sample of the data for the comparison `id` to the stream, as the argument of a PING. Returns
    /// false if the stream is frozen or has no replica.
    pub fn send_sample(&mut self, keyspace: &Keyspace, id: u64) -> bool {
        self.replicate_effects(keyspace);
        let may_send = self.may_append_to_stream()
            && !self.replication.replicas.is_empty()
            && !self.waiting.pauses.is_active()
            && !self.persistence.loading.is_active();
        if may_send {
            let sample = Sample::take(id, keyspace, &mut self.rng).encode();
            // The sample must follow all changes that it reflects, such as the expiries just replicated.
            if self.stream.added_bytes() > self.stream.log.end() {
                self.stream.add_control_command(&[b"PING", &sample]);
            } else {
                self.send_to_replicas(&[b"PING", &sample]);
            }
        }
        may_send
    }

    /// Returns whether this node may extend the stream without a client's command.
    pub(crate) fn may_append_to_stream(&self) -> bool {
        // A replica's stream must match its primary's. During a switchover the stream is frozen, because the
        // new primary stops reading once it has caught up and would then appear to be behind.
        !self.replication.is_replica() && !self.is_handing_over()
    }

    /// Returns whether this node is passing its role to another process, which reads no more of the stream.
    pub fn is_handing_over(&self) -> bool {
        self.replication.is_stream_ended || self.waiting.pauses.writes.contains(WritePause::SWITCHOVER)
    }

    /// Runs once per second: sends heartbeats, disconnects timed-out replicas and expires the backlog.
    pub(super) fn check_replicas(&mut self, keyspace: &mut Keyspace) {
        let now_us = self.now.monotonic_us;
        let settings = self.config.replication;
        self.send_unsent_disconnects();
        if self.replication.replicas.is_empty() {
            // Free what the last replica left unread, even if there are no new writes.
            self.trim_backlog(self.stream.log.end().saturating_sub(self.config.backlog_bytes()));
            // The first heartbeat is due one period after the first replica connects.
            self.replication.last_ping_us = now_us;
            let without_replicas_us = now_us.saturating_sub(self.replication.no_replicas_since_us);
            let ttl_s = settings.backlog_ttl_s as u64;
            let is_backlog_expired =
                ttl_s > 0 && without_replicas_us > ttl_s * 1_000_000 && !self.replication.keeps_stream;
            if is_backlog_expired && self.replication.has_backlog && !self.replication.is_replica() {
                self.free_backlog(keyspace);
            }
            return;
        }
        if now_us.saturating_sub(self.replication.last_ping_us) >= settings.ping_period_s as u64 * 1_000_000 {
            self.replication.last_ping_us = now_us;
            self.send_to_replicas(&[b"PING"]);
        }
        let timeout_us = settings.timeout_s as u64 * 1_000_000;
        for key in self.replication.replicas.clone() {
            let Some(client) = self.clients.get_mut(key) else { continue };
            let Some(link) = &client.session.replica else { continue };
            let silent_us = match link.state {
                ReplicaState::Handshake | ReplicaState::Waiting => 0,
                ReplicaState::Receiving => now_us.saturating_sub(client.session.last_used_us),
                // A replica that connected with SYNC never sends acknowledgements.
                ReplicaState::Loading | ReplicaState::Online if !link.uses_psync => 0,
                ReplicaState::Loading | ReplicaState::Online => now_us.saturating_sub(link.last_seen_us),
            };
            if silent_us > timeout_us {
                self.clients.kill(key);
            } else if link.awaits_snapshot_length || link.state == ReplicaState::Waiting {
                client.reply.raw(b"\n");
                self.clients.schedule_processing(key);
            }
        }
    }

    fn free_backlog(&mut self, keyspace: &mut Keyspace) {
        self.replication.has_backlog = false;
        self.replication.history = History::new(new_replication_id(&mut self.rng));
        // Keep the data that has not been passed to the AOF writer yet.
        let retain_from = self.persistence.aof.log_retention_offset().unwrap_or(self.stream.log.end());
        self.stream.log.trim_before(retain_from);
        self.update_stream_enabled(keyspace);
        self.on_position_changed(keyspace);
    }
}
