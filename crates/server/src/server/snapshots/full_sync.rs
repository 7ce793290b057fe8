//! The primary's side of a full sync: sends a snapshot to replicas.

use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::Format;
use pycluster_store::rdb::write::write_eof;

use super::save;
use crate::clients::{Client, ClientKey, ReplicaLink, ReplicaState};
use crate::limits::shard::is_shrinking;
use crate::persistence::snapshot::{BufferedSnapshot, Framing, Purpose, ReplicaSink, RunningSnapshot, Sink};
use crate::replication::new_replication_id;
use crate::server::{Core, Server};

impl Core {
    /// Starts a snapshot for the waiting replicas, once the diskless sync delay allows it and the data
    /// fits the shard's smallest node. Only an automatic save is preempted for that.
    #[inline]
    pub fn start_full_sync_if_due(&mut self) {
        if self.server.replication.has_waiting_replicas
            && !self.server.scripting.scripts.is_busy()
            && (self.server.persistence.snapshots.running.is_none()
                || self.server.persistence.saves.is_preemptible())
            && !is_shrinking(&self.keyspace, &self.server)
        {
            begin_if_due(&mut self.keyspace, &mut self.server);
        }
    }
}

#[cold]
fn begin_if_due(keyspace: &mut Keyspace, server: &mut Server) {
    let settings = server.config.replication;
    let now_us = server.now.monotonic_us;
    let without_keys = waiting_replicas(server).filter(|(_, link)| link.without_keys);
    let requests =
        without_keys.map(|(client, link)| (client.key, link.supports_eof_marker, link.without_functions));
    for (key, reads_to_mark, without_functions) in requests.collect::<Vec<_>>() {
        // A replica that supports EOF markers acknowledges a snapshot only if the snapshot ends with an EOF
        // marker. The stream waits for that acknowledgement.
        let framing = if reads_to_mark {
            Framing::EofMarker(new_replication_id(&mut server.rng))
        } else {
            Framing::Length(BufferedSnapshot::in_memory())
        };
        send_keyless_snapshot(keyspace, server, key, framing, !without_functions);
    }
    // Tools without EOF marker support are served immediately, without waiting for more replicas.
    let length_prefixed = waiting_replicas(server).filter(|(_, link)| !link.supports_eof_marker);
    let keys: Vec<ClientKey> = length_prefixed.map(|(client, _)| client.key).collect();
    if !keys.is_empty() {
        let waker = server.persistence.snapshots.waker.clone();
        let buffer = BufferedSnapshot::new(server.config.directory().to_path_buf(), waker);
        begin_full_sync(keyspace, server, keys, Framing::Length(buffer));
        return;
    }
    let waiting = waiting_replicas(server).map(|(client, link)| (client.key, link.waiting_since_us));
    let (keys, since): (Vec<ClientKey>, Vec<u64>) = waiting.unzip();
    let Some(first_us) = since.into_iter().min() else {
        // Some replicas may still be in backoff.
        let any =
            server.replication.replicas(&server.clients).any(|(_, link)| link.state == ReplicaState::Waiting);
        server.replication.has_waiting_replicas = any;
        return;
    };
    let waited_us = now_us.saturating_sub(first_us);
    let enough = settings.sync_replicas_max > 0 && keys.len() as i64 >= settings.sync_replicas_max;
    if enough || waited_us >= settings.sync_delay_s as u64 * 1_000_000 {
        let mark = new_replication_id(&mut server.rng);
        begin_full_sync(keyspace, server, keys, Framing::EofMarker(mark));
    }
}

/// Iterates over the replicas that wait for a snapshot and are not in backoff.
fn waiting_replicas(server: &Server) -> impl Iterator<Item = (&Client, &ReplicaLink)> {
    let now_us = server.now.monotonic_us;
    let replicas = server.replication.replicas(&server.clients);
    replicas.filter(move |(_, link)| link.state == ReplicaState::Waiting && link.sync_not_before_us <= now_us)
}

/// Sends a complete snapshot without keys in one step.
fn send_keyless_snapshot(
    keyspace: &mut Keyspace,
    server: &mut Server,
    replica: ClientKey,
    framing: Framing,
    functions: bool,
) {
    let mut sink = ReplicaSink::new(vec![replica], framing, &server.clients, server.config.rdb_checksum);
    announce_full_resync(keyspace, server, &sink);
    let mut encoder = super::start::encode_base_header(keyspace, server, Purpose::Sync, Format::Redis10);
    if functions {
        super::start::write_libraries(server, &mut encoder);
    }
    write_eof(&mut encoder);
    let written = sink.write(&mut server.clients, encoder.take_pieces());
    if written.and_then(|()| sink.end(&mut server.clients, server.now.monotonic_us)).is_err() {
        sink.abandon(&mut server.clients);
    }
}

fn begin_full_sync(
    keyspace: &mut Keyspace,
    server: &mut Server,
    mut replicas: Vec<ClientKey>,
    framing: Framing,
) {
    save::preempt_automatic_save(keyspace, server);
    let has_field_expiries = super::has_field_expiries(keyspace);
    let variant_of = |key: &ClientKey| {
        let link = server.clients.get(*key).and_then(|client| client.session.replica.as_ref());
        // Redis and Valkey encode field TTLs differently.
        let expiry_format = link.map_or(Format::Valkey80, |link| link.field_expiry_format());
        // A backup never answers a retry, and the records of writes can hold deleted values.
        let has_records = link.is_none_or(|link| !link.snapshot_only);
        (if has_field_expiries { expiry_format } else { Format::Redis10 }, has_records)
    };
    let (format, has_records) = replicas.first().map_or((Format::Redis10, true), variant_of);
    // Replicas that need another variant wait for the next snapshot.
    replicas.retain(|key| variant_of(key) == (format, has_records));
    let sink = ReplicaSink::new(replicas, framing, &server.clients, server.config.rdb_checksum);
    announce_full_resync(keyspace, server, &sink);
    let header = super::start::encode_full_header(keyspace, server, Purpose::Sync, format, has_records);
    keyspace.begin_snapshot_walk(header, server.config.maxmemory_policy);
    server.persistence.snapshots.running = Some(RunningSnapshot::new(Purpose::Sync, Sink::Replicas(sink)));
    server.persistence.snapshots.pacer.restart(server.now.monotonic_us);
}

/// Announces a snapshot at the current offset to the replicas (`+FULLRESYNC`).
fn announce_full_resync(keyspace: &mut Keyspace, server: &mut Server, sink: &ReplicaSink) {
    // The snapshot includes all changes so far, and the stream continues from this offset.
    server.dispatch_changes(keyspace);
    if !server.replication.is_replica() {
        server.stream.force_select();
    }
    let offset = server.stream.log.end();
    let reply = format!("+FULLRESYNC {} {offset}\r\n", server.replication.history.id);
    for key in &sink.replicas {
        let Some(client) = server.clients.get_mut(*key) else { continue };
        let Some(link) = &mut client.session.replica else { continue };
        link.state = ReplicaState::Receiving;
        link.position = offset;
        link.awaits_snapshot_length = matches!(sink.framing, Framing::Length(_));
        if link.uses_psync {
            client.reply.raw(reply.as_bytes());
        }
        if let Framing::EofMarker(mark) = &sink.framing {
            client.reply.raw(format!("$EOF:{mark}\r\n").as_bytes());
        }
        server.clients.schedule_processing(*key);
    }
    let others =
        server.replication.replicas(&server.clients).any(|(_, link)| link.state == ReplicaState::Waiting);
    server.replication.has_waiting_replicas = others;
}
