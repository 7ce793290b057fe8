//! INFO persistence.

use pycluster_system::clock::Now;

use super::InfoContext;
use super::fields::Fields;
use crate::server::{Progress, Server};

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    let loading = &subject.server.persistence.loading;
    fields.add("loading", u8::from(loading.is_active()));
    fields.add_all(&["async_loading", "current_cow_peak", "current_cow_size", "current_cow_size_age"], 0);
    fields.add_ratio("current_fork_perc", 0.0);
    let (processed, total) = subject.keyspace.snapshot_key_counts().unwrap_or_default();
    fields.add("current_save_keys_processed", processed);
    fields.add("current_save_keys_total", total);
    let saves = &subject.server.persistence.saves;
    fields.add("rdb_changes_since_last_save", saves.unsaved_changes(subject.keyspace.stats.dirty));
    // As in Redis, the snapshot of a full sync counts as a background save.
    let running = subject.server.persistence.snapshots.running.as_ref();
    let sync_s = running.and_then(|snapshot| snapshot.sync_elapsed_s(subject.server.now));
    let running_s = saves.elapsed_s(subject.server.now).or(sync_s);
    fields.add("rdb_bgsave_in_progress", u8::from(running_s.is_some()));
    fields.add("rdb_last_save_time", saves.last_saved_s());
    fields.add("rdb_last_bgsave_status", if saves.last_succeeded { "ok" } else { "err" });
    fields.add("rdb_last_bgsave_time_sec", saves.last_duration_s.unwrap_or(-1));
    fields.add("rdb_current_bgsave_time_sec", running_s.unwrap_or(-1));
    fields.add("rdb_saves", saves.count);
    fields.add("rdb_last_cow_size", 0);
    fields.add("rdb_last_load_keys_expired", loading.progress.keys_expired);
    fields.add("rdb_last_load_keys_loaded", loading.progress.keys_loaded);
    write_aof_status(subject.server, fields);
    fields.add_all(&["module_fork_in_progress", "module_fork_last_cow_size"], 0);
    write_aof_sizes(subject.server, fields);
    write_durability(subject.server, fields);
    if let Some(started) = loading.start_time() {
        write_loading(subject, fields, started);
    }
}

/// Adds the fields that show which data is on disk. Redis does not have them.
fn write_durability(server: &Server, fields: &mut Fields) {
    let (saves, aof) = (&server.persistence.saves, &server.persistence.aof);
    let has_persistence = server.config.aof.enabled || !server.config.save.is_empty();
    if server.monitoring.stats.snapshot_waits_ms > 0 {
        fields.add("rdb_memory_wait_ms", server.monitoring.stats.snapshot_waits_ms);
    }
    fields.add("full_sync_unsaved", u8::from(has_persistence && saves.is_sync_unsaved));
    fields.add("rdb_last_successful_save", saves.succeeded_count);
    fields.add("write_stall_ms", server.write_stall_ms());
    fields.add("disk_latency_ms", server.disk_latency_ms());
    if server.config.aof.enabled {
        fields.add("aof_fsynced_offset", aof.loadable_offset().map_or(-1, |offset| offset as i64));
    }
}

fn write_aof_status(server: &Server, fields: &mut Fields) {
    let rewrites = &server.persistence.aof.rewrites;
    let status = |succeeded: bool| if succeeded { "ok" } else { "err" };
    fields.add("aof_enabled", u8::from(server.persistence.aof.is_enabled()));
    fields.add("aof_rewrite_in_progress", u8::from(rewrites.is_running()));
    fields.add("aof_rewrite_scheduled", u8::from(rewrites.scheduled));
    fields.add("aof_last_rewrite_time_sec", rewrites.last_duration_s.unwrap_or(-1));
    fields.add("aof_current_rewrite_time_sec", rewrites.elapsed_s(server.now).unwrap_or(-1));
    fields.add("aof_last_bgrewrite_status", status(rewrites.last_succeeded));
    fields.add("aof_rewrites", rewrites.count);
    fields.add("aof_rewrites_consecutive_failures", rewrites.failures);
    fields.add("aof_last_write_status", status(server.persistence.aof.failure().is_none()));
    fields.add("aof_last_cow_size", 0);
}

/// Adds the fields that are reported only while the AOF is enabled.
fn write_aof_sizes(server: &Server, fields: &mut Fields) {
    if server.persistence.aof.is_enabled() {
        let sizes = server.persistence.aof.stats();
        fields.add("aof_current_size", sizes.current_bytes);
        fields.add("aof_base_size", sizes.base_bytes);
        fields.add("aof_pending_rewrite", 0);
        fields.add("aof_buffer_length", server.persistence.aof.unwritten_bytes(&server.stream.log));
        fields.add("aof_pending_bio_fsync", u8::from(sizes.syncing));
        fields.add("aof_delayed_fsync", sizes.delayed_syncs);
    }
}

/// Adds the fields that are reported only while loading.
fn write_loading(subject: &InfoContext<'_>, fields: &mut Fields, started: Now) {
    let Progress { total_bytes, loaded_bytes, writer_used_bytes, .. } =
        subject.server.persistence.loading.progress;
    let elapsed_s = subject.server.now.monotonic_us.saturating_sub(started.monotonic_us) / 1_000_000;
    let share = if total_bytes == 0 { 0.0 } else { loaded_bytes as f64 / total_bytes as f64 };
    let remaining_bytes = total_bytes.saturating_sub(loaded_bytes);
    fields.add("loading_start_time", started.unix_ms() / 1_000);
    fields.add("loading_total_bytes", total_bytes);
    fields.add("loading_rdb_used_mem", writer_used_bytes);
    fields.add("loading_loaded_bytes", loaded_bytes);
    fields.add_ratio("loading_loaded_perc", 100.0 * share);
    fields.add("loading_eta_seconds", (elapsed_s * remaining_bytes).checked_div(loaded_bytes).unwrap_or(1));
}
