//! Resets the connections to other hosts that a partition has stalled; see [`pycluster_system::tcp_liveness`].

use std::time::Duration;

use pycluster_server::clients::{ReplicaState, SessionFlags};
use pycluster_server::replication::LinkState;
use pycluster_server::{Core, Server};
use pycluster_system::tcp_liveness::{
    configure_link, has_missed_probe, is_transfer_stalled, limit_backoff, link_timeout, reset_on_close,
    silence,
};

const WATCHED: SessionFlags = SessionFlags::PRIMARY
    .union(SessionFlags::INTERNAL)
    .union(SessionFlags::RELAYED)
    .union(SessionFlags::PROXY_LINK);
/// A replica resets its own end, and until it returns, its old link retains the stream for a partial resync.
const EXEMPT: SessionFlags = SessionFlags::REPLICA.union(SessionFlags::KILLED);

/// Resets the dead links, and retries the blocked commands of the links that have recovered.
pub(super) fn reset_stalled_links(core: &mut Core) {
    let Server { clients, replication, now, waiting, .. } = &mut core.server;
    let is_loading =
        replication.upstream.as_ref().is_some_and(|upstream| upstream.link == LinkState::Loading);
    let mut stalled = Vec::new();
    for client in clients.others_mut() {
        let flags = client.session.flags;
        if !flags.contains(SessionFlags::REMOTE) {
            continue;
        }
        if let Some(replica) = &client.session.replica {
            // With a limited backoff, the kernel would soon close a dead link that retains the stream.
            let is_alive = silence(&client.socket) < link_timeout();
            limit_backoff(&client.socket, is_alive || replica.state != ReplicaState::Online);
        }
        if !flags.intersects(WATCHED) || flags.intersects(EXEMPT) {
            continue;
        }
        let is_import = flags.contains(SessionFlags::SLOT_IMPORT);
        // Unanswered probes would end a long migration that its source still wants to continue.
        if !is_import && !flags.contains(SessionFlags::PROBED) {
            client.session.flags.insert(SessionFlags::PROBED);
            configure_link(&client.socket);
        }
        if let Some(blocked) = client.session.blocked.as_mut().filter(|blocked| blocked.is_skipped)
            && !has_missed_probe(&client.socket)
        {
            blocked.is_skipped = false;
            for name in &blocked.keys {
                waiting.blocking.signal_key_ready(name.db, &name.as_hashed_key());
            }
        }
        let is_transfer = is_import || (is_loading && flags.contains(SessionFlags::PRIMARY));
        let age_us = now.monotonic_us.saturating_sub(client.session.created.monotonic_us);
        if is_transfer_stalled(&client.socket, Duration::from_micros(if is_transfer { age_us } else { 0 })) {
            reset_on_close(&client.socket);
            client.session.flags.insert(SessionFlags::INTERRUPTED);
            stalled.push(client.key);
        }
    }
    for key in stalled {
        if let Some(upstream) = replication.upstream.as_mut().filter(|upstream| upstream.client == Some(key))
        {
            upstream.close_reason = Some("the primary's host does not respond".to_owned());
        }
        clients.kill(key);
    }
}
