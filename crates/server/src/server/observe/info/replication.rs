//! INFO replication.

use std::sync::atomic::Ordering;

use pycluster_store::extension_types::filters::FILTERS_LOADED;

use super::InfoContext;
use super::fields::Fields;
use crate::clients::ReplicaState;
use crate::replication::{LinkState, Upstream};
use crate::server::Server;

/// The value of `master_replid2` if there is no previous replication id.
const NO_REPLICATION_ID: &str = "0000000000000000000000000000000000000000";

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    let server = subject.server;
    let replication = &server.replication;
    let log = &server.stream.log;
    if let Some((host, port)) = server.primary_address() {
        fields.add("role", "slave");
        fields.add("master_host", host);
        fields.add("master_port", port);
        write_link(server, fields);
        fields.add("slave_priority", server.config.replication.priority);
        fields.add("slave_read_only", u8::from(server.config.replication.read_only));
        fields.add("replica_announced", u8::from(server.config.replication.announced));
    } else {
        fields.add("role", "master");
    }
    fields.add("connected_slaves", replication.replicas.len());
    if server.config.replication.min_replicas_to_write > 0 {
        fields.add("min_slaves_good_slaves", server.count_good_replicas());
        fields.add("min_slaves_to_write", server.config.replication.min_replicas_to_write);
    }
    for (index, (client, link)) in server.replication.replicas(&server.clients).enumerate() {
        let (host, port) = (link.announced_or_peer_host(&client.session.address), link.port);
        let (state, offset) = (link.state.name(), link.acknowledged);
        // A replica sends no acknowledgements while it loads, so report no lag.
        let lag = if link.state == ReplicaState::Online { link.lag_s(server.now.monotonic_us) } else { 0 };
        fields.add(
            format!("slave{index}"),
            format_args!("ip={host},port={port},state={state},offset={offset},lag={lag},type=replica"),
        );
        if let Some(since_us) = link.behind_since_us {
            let seconds = server.now.monotonic_us.saturating_sub(since_us) / 1_000_000;
            let bytes = log.end().saturating_sub(offset);
            fields.add(format!("slave{index}_behind"), format_args!("seconds={seconds},bytes={bytes}"));
        }
    }
    fields.add("replicas_waiting_psync", 0);
    fields.add("master_failover_state", &replication.failover_state);
    fields.add("master_replid", &replication.history.id);
    let second = replication.history.second.as_ref();
    fields.add("master_replid2", second.map_or(NO_REPLICATION_ID, |second| &second.id));
    fields.add("master_repl_offset", log.end());
    if server.defers_read_replies() {
        fields.add("confirmed_repl_offset", server.confirmed_offset());
    }
    if replication.remote.confirms_all_writes && !replication.is_replica() {
        fields.add("confirming_replicas", replication.remote.committed.len());
    }
    fields.add("second_repl_offset", second.map_or(-1, |second| second.end as i64));
    fields.add("repl_backlog_active", u8::from(replication.has_backlog));
    fields.add("repl_backlog_size", server.config.backlog_bytes());
    fields.add("repl_backlog_first_byte_offset", if replication.has_backlog { log.start() + 1 } else { 0 });
    fields.add("repl_backlog_histlen", if replication.has_backlog { log.len() } else { 0 });
    fields.add("filters_loaded", FILTERS_LOADED.load(Ordering::Relaxed));
}

/// Adds a replica's fields about the link to its primary.
fn write_link(server: &Server, fields: &mut Fields) {
    let now_us = server.now.monotonic_us;
    let offset = server.stream.log.end();
    let upstream = server.replication.upstream.as_ref();
    let link = upstream.map_or(LinkState::Down, |upstream| upstream.link);
    let seconds_since = |us: u64| (now_us.saturating_sub(us) / 1_000_000) as i64;
    let connected = upstream.filter(|_| link == LinkState::Up);
    fields.add("master_link_status", if link == LinkState::Up { "up" } else { "down" });
    fields.add(
        "master_last_io_seconds_ago",
        connected.map_or(-1, |upstream| seconds_since(upstream.last_received_us)),
    );
    fields.add("master_sync_in_progress", u8::from(link == LinkState::Loading));
    fields.add_all(&["slave_read_repl_offset", "slave_repl_offset"], offset);
    fields.add_all(&["replicas_repl_buffer_size", "replicas_repl_buffer_peak"], 0);
    if let Some(sync) = upstream.and_then(|upstream: &Upstream| upstream.sync.as_ref()) {
        let total = sync.total_bytes().unwrap_or(0);
        let remaining_bytes = total as i64 - sync.received_bytes as i64;
        let percent =
            100.0 * sync.received_bytes as f64 / sync.total_bytes().unwrap_or(u64::MAX).max(1) as f64;
        fields.add("master_sync_total_bytes", total);
        fields.add("master_sync_read_bytes", sync.received_bytes);
        fields.add("master_sync_left_bytes", remaining_bytes);
        fields.add_ratio("master_sync_perc", percent);
        let idle_s = upstream.map_or(0, |upstream| seconds_since(upstream.last_received_us));
        fields.add("master_sync_last_io_seconds_ago", idle_s);
    }
    if server.monitoring.stats.full_syncs_to_disk > 0 {
        fields.add("master_syncs_to_disk", server.monitoring.stats.full_syncs_to_disk);
    }
    if server.monitoring.stats.unapplied_commands > 0 {
        fields.add("master_commands_not_run", server.monitoring.stats.unapplied_commands);
    }
    if let Some(error) = &server.replication.link_error {
        fields.add("master_link_problem", &error.text);
        fields.add("master_link_problem_since_seconds", seconds_since(error.since_us));
    }
    if link != LinkState::Up {
        let since_us = upstream.and_then(|upstream| upstream.down_since_us);
        let down = since_us.map_or(-1, seconds_since);
        fields.add("master_link_down_since_seconds", down);
    }
}
