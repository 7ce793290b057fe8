//! INFO clients.

use super::InfoContext;
use super::fields::Fields;
use crate::clients::{SessionFlags, WaitReason};

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    let server = subject.server;
    let largest = |bytes: fn(&crate::clients::Client) -> usize| {
        server.clients.others().map(bytes).max().unwrap_or_default()
    };
    let pause = server.waiting.pauses.client.filter(|pause| pause.until_us > server.now.monotonic_us);
    let replicas = server.replication.replicas.len();
    let hidden =
        server.clients.others().filter(|client| client.session.flags.contains(SessionFlags::HIDDEN_LINK));
    fields.add("connected_clients", server.clients.len().saturating_sub(replicas + hidden.count()));
    let sessions = server.clients.others().map(|client| &client.session).chain(subject.session);
    // The console runs its queries as its viewer's user, so its connections lack the flag `INTERNAL`.
    let sessions = sessions.filter(|session| !server.clients.admissions().is_cluster(session.key.index));
    fields.add("application_clients", sessions.filter(|session| is_application(session.flags)).count());
    fields.add("cluster_connections", 0);
    fields.add("maxclients", server.announced_maxclients(subject.session));
    fields.add(
        "client_recent_max_input_buffer",
        largest(|client| client.input.capacity() + client.backlog.memory_bytes()),
    );
    fields.add("client_recent_max_output_buffer", largest(|client| client.reply.queue.memory_bytes()));
    // As in Redis, paused clients count as blocked.
    let paused = server
        .clients
        .others()
        .filter(|client| client.session.waiting == WaitReason::Pause)
        .filter(|client| !client.session.flags.contains(SessionFlags::PRIMARY))
        .count();
    fields.add(
        "blocked_clients",
        server.waiting.blocking.clients_len() + server.replication.waits.len() + paused,
    );
    fields.add("tracking_clients", server.tracking.client_count());
    fields.add("pubsub_clients", server.pubsub.clients_count);
    fields.add("watching_clients", server.transactions.watches.clients_count);
    let deadlines =
        server.waiting.blocking.clients_with_timeout_len() + server.replication.waits.deadline_count();
    fields.add("clients_in_timeout_table", deadlines);
    fields.add("total_watched_keys", server.transactions.watches.len());
    fields.add("total_blocking_keys", server.waiting.blocking.keys_len());
    fields.add("total_blocking_keys_on_nokey", server.waiting.blocking.wake_on_delete_keys_len());
    fields.add("paused_reason", pause.map_or("none", |_| "client_pause"));
    fields.add("paused_actions", pause.map_or("none", |pause| if pause.all { "all" } else { "write" }));
    let remaining_us = pause.map_or(0, |pause| pause.until_us - server.now.monotonic_us);
    fields.add("paused_timeout_milliseconds", remaining_us / 1_000);
}

/// Returns whether a connection represents one client of an application: directly, or at a Redis port.
fn is_application(flags: SessionFlags) -> bool {
    let cluster =
        SessionFlags::INTERNAL | SessionFlags::PRIMARY | SessionFlags::REPLICA | SessionFlags::PROXY_LINK;
    flags.contains(SessionFlags::DEDICATED_LINK) || !flags.intersects(cluster)
}
