//! INFO server.

use pycluster_system::version::{SERVER_NAME, VALKEY_VERSION};

use super::InfoContext;
use super::fields::Fields;
use crate::observe::process;

const DAY_S: u64 = 86_400;
/// The 24 bits of Redis's LRU clock.
const LRU_CLOCK_MASK: i64 = 0xff_ffff;

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    let server = subject.server;
    let mode = if server.identity.cluster { "cluster" } else { "standalone" };
    let uptime_s = (server.now.monotonic_us - server.lifecycle.started.monotonic_us) / 1_000_000;
    let port = server.listeners.ports.first().copied().unwrap_or_default();
    fields.add("redis_version", server.config.redis_version);
    fields.add("server_name", SERVER_NAME);
    // Valkey clients detect features by this version, and fail to start without it.
    fields.add("valkey_version", VALKEY_VERSION);
    fields.add("pycluster_version", env!("CARGO_PKG_VERSION"));
    // Test suites print these fields. The build does not record its commit.
    fields.add("redis_git_sha1", "00000000");
    fields.add("redis_git_dirty", 0);
    fields.add("redis_build_id", 0);
    // Report the mode under both the Redis and the Valkey field name.
    fields.add("redis_mode", mode);
    fields.add("server_mode", mode);
    fields.add("os", process::system_name());
    fields.add("arch_bits", usize::BITS);
    fields.add("multiplexing_api", "epoll");
    fields.add("process_id", std::process::id());
    fields.add("process_supervised", "no");
    fields.add("run_id", &server.identity.run_id);
    if server.ownership.is_member && !server.identity.cluster {
        // CLUSTER MYID is not available outside cluster mode.
        fields.add("node_id", &server.identity.node_id);
    }
    fields.add("tcp_port", port);
    fields.add("server_time_usec", server.now.unix_us);
    fields.add("uptime_in_seconds", uptime_s);
    fields.add("uptime_in_days", uptime_s / DAY_S);
    fields.add_all(&["hz", "configured_hz", "clients_hz"], server.config.hz);
    fields.add("lru_clock", (server.now.unix_us / 1_000_000) & LRU_CLOCK_MASK);
    fields.add("executable", process::executable());
    fields.add("config_file", &server.lifecycle.config_file);
    fields.add("io_threads_active", 0);
    fields.add("availability_zone", server.config.get("availability-zone").unwrap_or_default());
    if let Some(deadline_us) = server.lifecycle.shutdown_deadline_us {
        let remaining_us = deadline_us.saturating_sub(server.now.monotonic_us);
        fields.add("shutdown_in_milliseconds", remaining_us / 1_000);
    }
    let (config, mut listeners) = (&server.config, Vec::new());
    if config.port > 0 {
        listeners.push(format!("name=tcp,bind={},port={port}", config.bind));
    }
    if !config.unixsocket.is_empty() {
        listeners.push(format!("name=unix,bind={}", config.unixsocket));
    }
    if config.tls.port > 0 {
        listeners.push(format!("name=tls,bind={},port={}", config.bind, config.tls.port));
    }
    for (number, listener) in listeners.iter().enumerate() {
        fields.add(format!("listener{number}"), listener);
    }
}
