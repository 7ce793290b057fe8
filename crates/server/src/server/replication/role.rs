//! Role changes between primary and replica, and the replica's handling of its link.

use pycluster_protocol::{Category, Flags};
use pycluster_store::dialect::Dialect;
use pycluster_store::keyspace::{ExpiryMode, Keyspace};

use crate::acl::superuser;
use crate::changes::UnblockReason;
use crate::clients::{ClientKey, Durability, Session, SessionFlags, WaitReason};
use crate::limits::host_memory::{AVAILABLE_OPTION, RESERVE_OPTION};
use crate::replication::{
    FullSync, Handshake, History, INDEXING_OPTION, LinkState, Promotion, Replication, SyncCapacity, Upstream,
    new_replication_id, write_command,
};
use crate::server::{Core, Server};

impl Server {
    /// Returns how lookups treat expired keys. Only the node that is authoritative for the data deletes them.
    pub fn expiry_mode(&self) -> ExpiryMode {
        if self.replication.is_replica() || self.config.import_mode {
            ExpiryMode::Hide
        } else {
            ExpiryMode::Remove
        }
    }
}

impl Core {
    /// Makes this node a replica of the primary at this address. The link is established later.
    pub fn set_primary(&mut self, host: &str, port: u16) {
        let server = &mut self.server;
        let now_us = server.now.monotonic_us;
        let down_since_us = server.replication.upstream.as_ref().and_then(|upstream| match upstream.link {
            LinkState::Up => Some(now_us),
            LinkState::Down | LinkState::Loading => upstream.down_since_us,
        });
        server.replication.close_upstream(&mut server.clients);
        server.fail_export(&mut self.keyspace, "this node is no longer the primary of its shard");
        server.ownership.imports.abort_all(&mut server.clients);
        if server.replication.is_replica() {
            server.disconnect_stream_subscribers("this replica has a new primary");
        } else {
            server.dispatch_changes(&mut self.keyspace);
            server.replication.upstream_db = 0;
            if !server.replication.has_backlog {
                // Changes were made without a stream, so the old replication id no longer identifies this
                // data.
                server.replication.history = History::new(new_replication_id(&mut server.rng));
            }
            server.unblock_clients_on_demotion();
            server.discard_withheld_output();
            server.limit_fsync_waits();
            server.fail_deferred_replies(Durability::needs_replicas);
            // The writes that wait for this node's disk must now go to the new primary.
            server.waiting.pauses.wake_clients(&mut server.clients, &mut self.keyspace);
        }
        let mut upstream = Upstream::new(host.to_owned(), port, server.now.monotonic_us);
        upstream.down_since_us = down_since_us;
        server.replication.upstream = Some(upstream);
        server.replication.has_backlog = true;
        // Only the primary deletes expired keys. A replica with a fast clock would otherwise lose keys that
        // other nodes still have.
        self.keyspace.expiry_mode = ExpiryMode::Hide;
        server.update_stream_enabled(&mut self.keyspace);
        server.on_position_changed(&mut self.keyspace);
    }

    /// Promotes this node to primary. The node switches to a new replication id. Its own replicas and the old
    /// primary's replicas can continue with a partial resync.
    pub fn become_primary(&mut self) {
        self.server.promote(&mut self.keyspace);
    }

    /// Turns this client's connection into the link to the primary.
    pub fn attach_primary_session(&mut self, session: &mut Session, handshake: Handshake) {
        let Handshake { replication_id, offset, full, data_version, version_since } = handshake;
        let options = self.server.config.load_options(i64::MIN);
        let is_from_pycluster = version_since.is_some();
        let sync = full.then(|| {
            let mut sync = FullSync::new(options, self.keyspace.empty_like(), replication_id.clone(), offset);
            let server = &mut self.server;
            sync.is_from_pycluster = is_from_pycluster;
            sync.is_from_member = is_from_pycluster && server.ownership.is_member;
            sync.capacity = SyncCapacity {
                old_bytes: self.keyspace.used_bytes().saturating_sub(server.memory.startup_bytes),
                limit_bytes: server.config.configured_maxmemory,
                directory: server.config.directory().to_path_buf(),
                waker: server.persistence.snapshots.waker.clone(),
                previous_file_error: server
                    .replication
                    .upstream
                    .as_mut()
                    .and_then(|it| it.sync_file_error.take()),
            };
            sync
        });
        let server = &mut self.server;
        session.flags.remove(SessionFlags::UNAUTHENTICATED);
        session.set_user(superuser());
        // The primary is sent acknowledgements only, never replies.
        session.flags.insert(SessionFlags::PRIMARY | SessionFlags::REPLY_OFF);
        session.db = server.replication.upstream_db;
        if !full {
            server.reset_change_tracking();
            self.keyspace.outdated_journals = None;
            let is_new_id = !replication_id.is_empty() && replication_id != server.replication.history.id;
            let is_pycluster = is_from_pycluster && self.keyspace.dialect == Dialect::Pycluster;
            let was_linked =
                server.replication.upstream.as_ref().is_some_and(|upstream| upstream.down_since_us.is_some());
            if !is_pycluster && (is_new_id || !was_linked) {
                self.keyspace.dialect = self.keyspace.dialect.after_takeover();
            }
            if is_new_id {
                server.drop_promotion_record();
            }
        }
        let now_us = server.now.monotonic_us;
        if let Some(upstream) = &mut server.replication.upstream {
            upstream.client = Some(session.key);
            upstream.link = if full { LinkState::Loading } else { LinkState::Up };
            upstream.last_received_us = now_us;
            upstream.ack_requested = !full;
            upstream.executed_bytes.clear();
            upstream.unlogged_extended_commands.clear();
            upstream.unapplied_bytes.clear();
            upstream.sync = sync.map(Box::new);
            let offset = version_since.unwrap_or(0);
            upstream.promotion =
                (!full).then_some(Promotion { offset, replication_id, version: data_version });
        }
        self.adopt_primary_history(session);
    }
}

impl Server {
    /// Implements [`Core::become_primary`].
    pub fn promote(&mut self, keyspace: &mut Keyspace) {
        if !self.replication.is_replica() {
            return;
        }
        self.replication.close_upstream(&mut self.clients);
        self.replication.upstream = None;
        self.replication.was_promoted = true;
        self.close_departed_links();
        self.disconnect_stream_subscribers("this replica was promoted");
        let (id, end) = (new_replication_id(&mut self.rng), self.stream.log.end());
        self.replication.history.shift_replication_id(id, end);
        if std::mem::take(&mut self.replication.needs_full_sync) {
            // This node's data now defines the shard, and the other nodes may differ from it.
            self.replication.history.second = None;
        }
        keyspace.forget_local_expiries();
        keyspace.access_clock.record_promotion();
        // Disconnect the replicas, so that they learn the new id and its start offset in a partial resync.
        self.replication.close_replicas(&mut self.clients);
        Replication::close_handshakes(&mut self.clients);
        self.replication.no_replicas_since_us = self.now.monotonic_us;
        self.mark_loaded_data_unconfirmed();
        keyspace.expiry_mode = self.expiry_mode();
        self.update_stream_enabled(keyspace);
        self.on_position_changed(keyspace);
        self.mark_outdated_journals(keyspace);
        self.advance_subscription_moves(keyspace);
    }

    /// Closes a replica's link, and makes its next link start with a full sync. Does nothing on a primary.
    pub fn require_full_sync(&mut self, keyspace: &mut Keyspace) {
        let Some(upstream) = &mut self.replication.upstream else { return };
        if let Some(key) = upstream.client.filter(|_| upstream.link == LinkState::Up) {
            upstream.close_reason = Some("this replica needs a full sync".to_owned());
            self.clients.kill(key);
        }
        if !self.replication.is_loading_snapshot {
            self.replication.needs_full_sync = true;
            self.on_position_changed(keyspace);
        }
    }

    /// Returns the address of this node's primary, or `None` if this node is a primary.
    pub fn primary_address(&self) -> Option<(&str, u16)> {
        match &self.replication.upstream {
            Some(upstream) => Some((&upstream.host, upstream.port)),
            None => self.ownership.topology.primary_of_replica(),
        }
    }

    /// Returns the database selected in the stream, or `None` if the next command will emit SELECT.
    pub fn stream_db(&self) -> Option<usize> {
        if self.replication.is_replica() {
            Some(self.replication.stream_db(&self.clients))
        } else {
            self.stream.selected_db()
        }
    }

    /// Runs once per second: acknowledges the offset to the primary, and closes the link if it has timed out.
    pub(super) fn check_upstream(&mut self) {
        let now_us = self.now.monotonic_us;
        let timeout_us = self.config.replication.timeout_s as u64 * 1_000_000;
        let is_unread = self.replication.is_loading_snapshot || self.is_upstream_paused();
        let Some(upstream) = &mut self.replication.upstream else { return };
        let Some(key) = upstream.client else { return };
        if is_unread {
            upstream.last_received_us = now_us;
        } else if now_us.saturating_sub(upstream.last_received_us) > timeout_us {
            upstream.close_reason =
                Some("no data was received from the primary within repl-timeout".to_owned());
            return self.clients.kill(key);
        }
        if upstream.link == LinkState::Up {
            self.send_ack();
        } else if let Some(client) = self.clients.get_mut(key) {
            // During a full sync, the primary expects only newlines as keepalives.
            client.reply.raw(b"\n");
            self.clients.schedule_processing(key);
        }
    }

    /// Unblocks all blocked clients with an error, because only a primary can serve them.
    fn unblock_clients_on_demotion(&mut self) {
        for key in self.replication.take_waits() {
            if let Some(client) = self.clients.get_mut(key) {
                client.reply.error(
                    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
                );
                client.session.waiting = WaitReason::No;
                self.clients.schedule_processing(key);
            }
        }
        let waiting: Vec<ClientKey> = self.waiting.blocking.clients().collect();
        for key in waiting {
            if !self.clients.get_mut(key).is_some_and(|client| survives_demotion(&client.session)) {
                self.waiting.blocking.schedule_unblock(key, UnblockReason::RoleChanged);
            }
        }
    }
}

/// Returns whether a blocked client waits for a search command that can continue on a replica. A change ends
/// with `READONLY` there, which is misleading unless the client can retry with its token.
fn survives_demotion(session: &Session) -> bool {
    let has_token = session.blocked.as_ref().is_some_and(|blocked| blocked.token.is_some());
    session.last_command.is_some_and(|spec| {
        spec.categories().contains(Category::SEARCH) && (has_token || !spec.flags.contains(Flags::WRITE))
    })
}

impl Server {
    /// Encodes `REPLCONF ACK` with this replica's offset and, if it has a loadable AOF, its fsynced offset.
    /// Other servers ignore the further options, which report the host's memory and incomplete search indexes.
    pub fn encode_ack(&self) -> Vec<u8> {
        let (aof, memory) = (&self.persistence.aof, self.memory.host.measured);
        let is_indexing = self.replication.upstream.as_ref().is_some_and(|upstream| upstream.is_indexing);
        // Redis expects FACK directly after the offset.
        let options = [
            ("ACK", Some(self.stream.log.end())),
            ("FACK", aof.is_loadable().then(|| aof.synced_offset())),
            (AVAILABLE_OPTION, memory.map(|memory| memory.available_bytes)),
            (RESERVE_OPTION, memory.map(|memory| memory.reserve_bytes)),
            (INDEXING_OPTION, is_indexing.then_some(1)),
        ];
        let mut digits = [(); 5].map(|()| itoa::Buffer::new());
        let mut args: Vec<&[u8]> = Vec::with_capacity(1 + 2 * options.len());
        args.push(b"REPLCONF");
        for ((name, value), digits) in options.into_iter().zip(&mut digits) {
            if let Some(value) = value {
                args.extend([name.as_bytes(), digits.format(value).as_bytes()]);
            }
        }
        let mut bytes = Vec::new();
        write_command(&mut bytes, args.into_iter());
        bytes
    }

    /// Sends an acknowledgement to the primary, if the link is up.
    pub(crate) fn send_ack(&mut self) {
        let upstream = self.replication.upstream.as_ref().filter(|upstream| upstream.link == LinkState::Up);
        let Some(key) = upstream.and_then(|upstream| upstream.client) else { return };
        let encode_ack = self.encode_ack();
        if let Some(client) = self.clients.get_mut(key) {
            client.reply.raw(&encode_ack);
            self.clients.schedule_processing(key);
        }
    }
}
