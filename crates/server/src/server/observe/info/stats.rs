//! INFO stats.

use pycluster_protocol::{Flags, SubscriptionKind};
use pycluster_system::clock::ticks_to_us;

use super::InfoContext;
use super::fields::Fields;

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    let stats = &subject.server.monitoring.stats;
    let keys = &subject.keyspace.stats;
    let [commands_rate, in_rate, out_rate, repl_in_rate, repl_out_rate, batch_rate, batch_us_rate] =
        stats.rates.per_second();
    fields.add("total_connections_received", stats.connections_received);
    fields.add("total_commands_processed", stats.commands_processed);
    fields.add("instantaneous_ops_per_sec", format_args!("{commands_rate:.0}"));
    fields.add("total_net_input_bytes", stats.bytes_in);
    fields.add("total_net_output_bytes", stats.bytes_out);
    fields.add("total_net_repl_input_bytes", stats.replication_bytes_in);
    fields.add("total_net_repl_output_bytes", stats.replication_bytes_out);
    fields.add_all(&["total_net_cluster_slot_import_bytes", "total_net_cluster_slot_export_bytes"], 0);
    fields.add_ratio("instantaneous_input_kbps", in_rate / 1_024.0);
    fields.add_ratio("instantaneous_output_kbps", out_rate / 1_024.0);
    fields.add_ratio("instantaneous_input_repl_kbps", repl_in_rate / 1_024.0);
    fields.add_ratio("instantaneous_output_repl_kbps", repl_out_rate / 1_024.0);
    fields.add("rejected_connections", stats.connections_rejected);
    let replication = &subject.server.replication;
    fields.add("sync_full", replication.full_syncs);
    fields.add("sync_partial_ok", replication.partial_syncs);
    fields.add("sync_partial_err", replication.partial_syncs_refused);
    fields.add("expired_keys", keys.expired);
    fields.add("expired_fields", keys.expired_fields);
    // pycluster extension: a histogram of how late expired keys were removed. Buckets are named by their
    // lower bound in milliseconds.
    fields.add("expired_keys_lag_ms", keys.expiry_lag);
    fields.add_ratio("expired_stale_perc", 100.0 * estimate_expired_fraction(subject));
    fields.add_ratio("expired_keys_with_volatile_items_stale_perc", 0.0);
    fields.add("expired_time_cap_reached_count", stats.expiry.time_cap_reached);
    fields.add("expire_cycle_cpu_milliseconds", stats.expiry.used_us / 1_000);
    fields.add("evicted_keys", keys.evicted);
    fields.add("evicted_keys_early", stats.keys_evicted_early);
    fields.add("evicted_clients", stats.clients_evicted);
    fields.add("evicted_scripts", subject.server.scripting.scripts.evicted);
    fields.add("total_eviction_exceeded_time", stats.eviction.total_exceeded_ms(subject.server.now));
    fields.add("current_eviction_exceeded_time", stats.eviction.current_exceeded_ms(subject.server.now));
    fields.add("keyspace_hits", keys.hits);
    fields.add("keyspace_misses", keys.misses);
    let pubsub = &subject.server.pubsub;
    fields.add("pubsub_channels", pubsub.subscribed_name_count(SubscriptionKind::Channel));
    fields.add("pubsub_patterns", pubsub.subscribed_name_count(SubscriptionKind::Pattern));
    fields.add("pubsubshard_channels", pubsub.subscribed_name_count(SubscriptionKind::Shard));
    fields.add_all(
        &["latest_fork_usec", "total_forks", "migrate_cached_sockets", "slave_expires_tracked_keys"],
        0,
    );
    let moved = subject.keyspace.defragmentation_stats();
    let pace = &subject.server.memory.defragmentation;
    let now_us = subject.server.now.monotonic_us;
    fields.add("active_defrag_hits", moved.hits);
    fields.add_all(&["active_defrag_misses", "active_defrag_key_misses"], moved.key_misses);
    fields.add("active_defrag_key_hits", moved.key_hits);
    fields.add("total_active_defrag_time", pace.used_us / 1_000);
    let begun_us = pace.round.started_us.unwrap_or(now_us);
    fields.add("current_active_defrag_time", now_us.saturating_sub(begun_us) / 1_000);
    let tracking = &subject.server.tracking;
    fields.add("tracking_total_keys", tracking.key_count());
    fields.add("tracking_total_items", tracking.item_count());
    fields.add("tracking_total_prefixes", tracking.prefix_count());
    fields.add("unexpected_error_replies", stats.unapplied_commands);
    fields.add("total_error_replies", stats.errors);
    fields.add("dump_payload_sanitizations", 0);
    fields.add("total_reads_processed", stats.reads);
    fields.add("total_writes_processed", stats.writes);
    fields.add_all(
        &[
            "io_threaded_reads_processed",
            "io_threaded_writes_processed",
            "io_threaded_freed_objects",
            "io_threaded_accept_processed",
            "io_threaded_poll_processed",
            "io_threaded_total_prefetch_batches",
            "io_threaded_total_prefetch_entries",
        ],
        0,
    );
    fields.add("client_query_buffer_limit_disconnections", stats.query_buffer_limit_disconnections);
    fields.add("client_output_buffer_limit_disconnections", stats.output_buffer_limit_disconnections);
    fields.add("clients_paused_for_output", stats.clients_paused_for_output);
    fields.add("once_sessions", subject.keyspace.once.sessions_len());
    fields.add("once_used_memory", subject.keyspace.once.used_bytes());
    fields.add_all(&["reply_buffer_shrinks", "reply_buffer_expands"], 0);
    fields.add("eventloop_cycles", stats.batches);
    fields.add("eventloop_duration_sum", stats.batch_times.sum_us);
    let command_ticks = stats.commands.iter().map(|command| command.ticks).sum();
    fields.add("eventloop_duration_cmd_sum", format_args!("{:.0}", ticks_to_us(command_ticks)));
    fields.add("instantaneous_eventloop_cycles_per_sec", format_args!("{batch_rate:.0}"));
    fields.add(
        "instantaneous_eventloop_duration_usec",
        format_args!("{:.0}", batch_us_rate / batch_rate.max(1.0)),
    );
    let denied = &subject.server.access.denied;
    fields.add("acl_access_denied_auth", denied.logins);
    fields.add("acl_access_denied_cmd", denied.commands);
    fields.add("acl_access_denied_key", denied.keys);
    fields.add("acl_access_denied_channel", denied.channels);
    fields.add("acl_access_denied_tls_cert", denied.certificates);
    fields.add("acl_access_denied_db", denied.databases);
    // pycluster extension: pub/sub messages for other nodes that were dropped because they were too large or
    // undeliverable.
    fields.add("pubsub_relay_dropped", subject.server.peers.dropped);
    // pycluster extension: on a replica, these are the commands that have not come from its primary.
    let reads = subject.server.command_stats().filter(|(spec, _)| spec.flags.contains(Flags::READONLY));
    fields.add("total_readonly_commands", reads.map(|(_, command)| command.calls).sum::<u64>());
    write_refusals(subject, fields);
}

/// pycluster extension: the latest refused connection and write, if there has been one.
fn write_refusals(subject: &InfoContext<'_>, fields: &mut Fields) {
    let stats = &subject.server.monitoring.stats;
    let age_s = |at_us: u64| subject.server.now.monotonic_us.saturating_sub(at_us) / 1_000_000;
    if let Some(at_us) = stats.last_rejection_us {
        fields.add("last_rejected_connection", format_args!("age={}", age_s(at_us)));
    }
    if let Some(error) = stats.last_oom_error {
        let (age, limit, dataset) = (age_s(error.at_us), error.maxmemory, error.dataset_bytes.unwrap_or(0));
        fields.add("last_oom_error", format_args!("age={age},maxmemory={limit},dataset={dataset}"));
    }
}

const SAMPLED_DATABASES_MAX: usize = 16;

/// Estimates by sampling which fraction (0.0 to 1.0) of the keys with a TTL have already expired.
fn estimate_expired_fraction(subject: &InfoContext<'_>) -> f64 {
    let now_ms = subject.server.now.unix_ms();
    let databases = subject.keyspace.database_numbers().map(|index| subject.keyspace.database(index));
    let samples = databases.map(|database| database.sample_ttls(now_ms));
    let samples = samples.filter(|sample| sample.keys > 0).take(SAMPLED_DATABASES_MAX);
    let (expired, keys) = samples.fold((0, 0), |sum, sample| (sum.0 + sample.expired, sum.1 + sample.keys));
    expired as f64 / keys.max(1) as f64
}

/// INFO debug, which is only reported when requested by name.
pub(super) fn write_debug(subject: &InfoContext<'_>, fields: &mut Fields) {
    let times = &subject.server.monitoring.stats.batch_times;
    // The AOF is written by a separate thread, so it takes no event-loop time.
    fields.add("eventloop_duration_aof_sum", 0);
    fields.add("eventloop_duration_cron_sum", times.ticks_us);
    fields.add("eventloop_duration_max", times.max_us);
    fields.add("eventloop_cmd_per_cycle_max", times.commands_max);
    fields.add_all(&["io_threaded_reads_pending", "io_threaded_writes_pending"], 0);
}
