//! `stats`: the server's statistics under memcached's names.

use std::fmt::Display;
use std::io::Write;

use pycluster_protocol::CommandError;
use pycluster_resp::memcached_binary::Response;
use pycluster_resp::{Args, Protocol, Reply};
use pycluster_server::Server;
use pycluster_server::clients::{Session, SessionFlags};
use pycluster_server::limits::memory::charged_bytes;
use pycluster_server::observe::process::{CpuScope, CpuTimes};
use pycluster_system::version::MEMCACHED_VERSION;

use super::dump::cachedump;
use super::reply_line;
use crate::call::{Call, CommandResult};

/// The size of a page of memcached's slab allocator.
const PAGE_BYTES: u64 = 1 << 20;

/// stats [group]
pub(super) fn stats(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    match extra_args.get(0) {
        b"conns" => write_connection_stats(call),
        b"extstore" | b"proxy" => {}
        b"reset" => {
            reset(call);
            return reply_line(call, b"RESET");
        }
        b"detail" => {
            return match extra_args.get(1) {
                b"on" | b"off" => reply_line(call, b"OK"),
                b"dump" => reply_line(call, b"END"),
                _ => Err(CommandError::from_static("CLIENT_ERROR usage: stats detail on|off|dump")),
            };
        }
        b"cachedump" => return cachedump(call, extra_args),
        group => {
            if !write_group(call, group) {
                return Err(CommandError::from_static("ERROR"));
            }
        }
    }
    reply_line(call, b"END")
}

/// Writes a group of statistics that the text and binary protocols share. Returns false for an unknown group.
pub(super) fn write_group(call: &mut Call<'_>, group: &[u8]) -> bool {
    match group {
        b"" => write_general_stats(call),
        b"settings" => write_settings_stats(call),
        b"items" => write_item_stats(call),
        b"slabs" => write_slab_stats(call),
        b"sizes" | b"sizes_enable" | b"sizes_disable" => write_stat(call.reply, "sizes_status", "disabled"),
        _ => return false,
    }
    true
}

/// Resets the counters.
pub(super) fn reset(call: &mut Call<'_>) {
    call.server.monitoring.stats.reset();
    call.keys.keyspace.stats.reset();
}

fn write_stat(reply: &mut Reply, name: &str, value: impl Display) {
    if reply.protocol == Protocol::MemcachedBinary {
        return Response { key: name.as_bytes(), ..Response::with_value(value.to_string().as_bytes()) }
            .write(reply);
    }
    // Writing to a Vec can't fail.
    let _ = write!(reply.raw_buffer(), "STAT {name} {value}\r\n");
}

/// Counters that are derived from the Redis statistics and appear in several groups.
struct Totals {
    get_hits: u64,
    sets: u64,
    out_of_memory: u64,
}

impl Totals {
    fn collect(call: &Call<'_>) -> Self {
        let (server, stats) = (&*call.server, &call.server.monitoring.stats);
        let sets = command_call_count(server, "set") + command_call_count(server, "append");
        Self {
            get_hits: call.keys.keyspace.stats.hits.saturating_sub(stats.memcached.get_and_touches.hits),
            sets: sets.saturating_sub(stats.memcached.sets_without_value),
            out_of_memory: stats.errors_by_code.get(CommandError::OUT_OF_MEMORY.code()).copied().unwrap_or(0),
        }
    }
}

/// Returns the number of calls of a Redis command.
fn command_call_count(server: &Server, name: &str) -> u64 {
    server
        .commands
        .registry
        .find(name.as_bytes())
        .map_or(0, |entry| server.monitoring.stats.commands[entry.id].calls)
}

fn write_general_stats(call: &mut Call<'_>) {
    let Totals { get_hits, sets, out_of_memory } = Totals::collect(call);
    let Call { server, session, keys, reply, .. } = call;
    let (stats, memcached_stats, now) =
        (&server.monitoring.stats, &server.monitoring.stats.memcached, server.now);
    let keyspace = &keys.keyspace.stats;
    let get_misses = keyspace.misses.saturating_sub(memcached_stats.get_and_touches.misses);
    let cpu = CpuTimes::read(CpuScope::Process);
    write_stat(reply, "pid", std::process::id());
    write_stat(reply, "uptime", (now.monotonic_us - server.lifecycle.started.monotonic_us) / 1_000_000);
    write_stat(reply, "time", now.unix_ms() / 1_000);
    write_stat(reply, "version", MEMCACHED_VERSION);
    write_stat(reply, "pointer_size", usize::BITS);
    write_stat(reply, "rusage_user", format_args!("{:.6}", cpu.user_s));
    write_stat(reply, "rusage_system", format_args!("{:.6}", cpu.system_s));
    let fields = [
        ("max_connections", server.announced_maxclients(Some(session))),
        ("curr_connections", server.clients.len() as u64),
        ("total_connections", stats.connections_received),
        ("rejected_connections", stats.connections_rejected),
        ("connection_structures", server.clients.len() as u64),
        ("cmd_get", get_hits + get_misses),
        ("cmd_set", sets),
        ("cmd_flush", memcached_stats.flushes),
        ("cmd_touch", memcached_stats.touches.hits + memcached_stats.touches.misses),
        ("cmd_meta", memcached_stats.meta_debugs),
        ("get_hits", get_hits),
        ("get_misses", get_misses),
        ("get_expired", 0),
        ("get_flushed", 0),
        ("delete_misses", memcached_stats.deletes.misses),
        ("delete_hits", memcached_stats.deletes.hits),
        ("incr_misses", memcached_stats.incrs.misses),
        ("incr_hits", memcached_stats.incrs.hits),
        ("decr_misses", memcached_stats.decrs.misses),
        ("decr_hits", memcached_stats.decrs.hits),
        ("cas_misses", memcached_stats.cas.misses),
        ("cas_hits", memcached_stats.cas.hits),
        ("cas_badval", memcached_stats.cas_mismatches),
        ("touch_hits", memcached_stats.touches.hits),
        ("touch_misses", memcached_stats.touches.misses),
        ("store_too_large", memcached_stats.too_large),
        ("store_no_memory", out_of_memory),
        ("auth_cmds", command_call_count(server, "auth")),
        ("auth_errors", server.access.denied.logins),
        ("bytes_read", stats.bytes_in),
        ("bytes_written", stats.bytes_out),
        ("limit_maxbytes", server.config.maxmemory),
        ("accepting_conns", 1),
        ("listen_disabled_num", 0),
        ("time_in_listen_disabled_us", 0),
        ("threads", 1),
        ("conn_yields", 0),
        ("hash_power_level", 0),
        ("hash_bytes", 0),
        ("hash_is_expanding", 0),
        ("malloc_fails", 0),
        ("bytes", charged_bytes(keys.keyspace, server)),
        ("curr_items", keys.database().len()),
        ("total_items", sets),
        ("expired_unfetched", 0),
        ("evicted_unfetched", 0),
        ("evictions", keyspace.evicted),
        ("reclaimed", keyspace.expired),
    ];
    fields.iter().for_each(|(name, value)| write_stat(reply, name, value));
}

/// Writes `stats conns`, which lists the node's clients of all protocols.
fn write_connection_stats(call: &mut Call<'_>) {
    let Call { server, session, reply, now, .. } = call;
    let mut write = |session: &Session, state: &str| {
        let kind = if session.flags.contains(SessionFlags::UNIX_SOCKET) { "unix" } else { "tcp" };
        let idle_s = now.monotonic_us.saturating_sub(session.last_used_us) / 1_000_000;
        let mut write_stat = |name: &str, value: &dyn Display| {
            write_stat(reply, &format!("{}:{name}", session.fd), value);
        };
        write_stat("addr", &format_args!("{kind}:{}", session.address));
        write_stat("listen_addr", &format_args!("{kind}:{}", session.local_address));
        write_stat("state", &state);
        write_stat("secs_since_last_cmd", &idle_s);
    };
    write(session, "conn_parse_cmd");
    let others = server.clients.others().map(|client| &client.session);
    others
        .filter(|session| !session.flags.contains(SessionFlags::KILLED))
        .for_each(|session| write(session, "conn_read"));
}

fn write_settings_stats(call: &mut Call<'_>) {
    let Call { server, session, reply, .. } = call;
    let config = &server.config;
    let port = server.listeners.memcached_ports.first().map_or(0, |(port, _)| *port);
    write_stat(reply, "maxbytes", config.maxmemory);
    write_stat(reply, "maxconns", server.announced_maxclients(Some(session)));
    write_stat(reply, "tcpport", port);
    write_stat(reply, "udpport", 0);
    write_stat(reply, "inter", if config.bind.is_empty() { "NULL" } else { &config.bind });
    write_stat(reply, "verbosity", 0);
    write_stat(reply, "evictions", if config.maxmemory_policy.ranking().is_some() { "on" } else { "off" });
    write_stat(reply, "num_threads", 1);
    write_stat(reply, "cas_enabled", "yes");
    write_stat(reply, "tcp_backlog", config.tcp_backlog);
    write_stat(reply, "binding_protocol", "auto-negotiate");
    write_stat(reply, "auth_enabled_sasl", if server.access.users.allows_anonymous() { "no" } else { "yes" });
    write_stat(reply, "item_size_max", config.item_size_max);
    write_stat(reply, "dump_enabled", "yes");
    write_stat(reply, "flush_enabled", "yes");
}

/// Writes `stats items`. All items are reported in the cold segment of slab class 1. Ages and the counters of
/// memcached's LRU threads are reported as 0.
fn write_item_stats(call: &mut Call<'_>) {
    let Totals { get_hits, out_of_memory, .. } = Totals::collect(call);
    let Call { server, keys, reply, .. } = call;
    let (item_count, stats) = (keys.database().len(), &keys.keyspace.stats);
    if item_count == 0 {
        return;
    }
    let fields = [
        ("number", item_count),
        ("number_hot", 0),
        ("number_warm", 0),
        ("number_cold", item_count),
        ("age_hot", 0),
        ("age_warm", 0),
        ("age", 0),
        ("mem_requested", charged_bytes(keys.keyspace, server)),
        ("evicted", stats.evicted),
        ("evicted_nonzero", 0),
        ("evicted_time", 0),
        ("outofmemory", out_of_memory),
        ("tailrepairs", 0),
        ("reclaimed", stats.expired),
        ("expired_unfetched", 0),
        ("evicted_unfetched", 0),
        ("evicted_active", 0),
        ("crawler_reclaimed", 0),
        ("crawler_items_checked", 0),
        ("lrutail_reflocked", 0),
        ("moves_to_cold", 0),
        ("moves_to_warm", 0),
        ("moves_within_lru", 0),
        ("direct_reclaims", 0),
        ("hits_to_hot", 0),
        ("hits_to_warm", 0),
        ("hits_to_cold", get_hits),
        ("hits_to_temp", 0),
    ];
    fields.iter().for_each(|(name, value)| write_stat(reply, &format!("items:1:{name}"), value));
}

/// Writes `stats slabs`: a single slab class whose chunk size is the used memory divided by the number of
/// items.
fn write_slab_stats(call: &mut Call<'_>) {
    let Totals { get_hits, sets, .. } = Totals::collect(call);
    let Call { server, keys, reply, .. } = call;
    let (item_count, used_bytes) = (keys.database().len(), charged_bytes(keys.keyspace, server));
    if item_count > 0 {
        let memcached_stats = &server.monitoring.stats.memcached;
        let chunk_bytes = used_bytes.div_ceil(item_count).clamp(1, PAGE_BYTES);
        let chunks_per_page = PAGE_BYTES / chunk_bytes;
        let pages = item_count.div_ceil(chunks_per_page).max(used_bytes / PAGE_BYTES);
        let fields = [
            ("chunk_size", chunk_bytes),
            ("chunks_per_page", chunks_per_page),
            ("total_pages", pages),
            ("total_chunks", pages * chunks_per_page),
            ("used_chunks", item_count),
            ("free_chunks", pages * chunks_per_page - item_count),
            ("free_chunks_end", 0),
            ("get_hits", get_hits),
            ("cmd_set", sets),
            ("delete_hits", memcached_stats.deletes.hits),
            ("incr_hits", memcached_stats.incrs.hits),
            ("decr_hits", memcached_stats.decrs.hits),
            ("cas_hits", memcached_stats.cas.hits),
            ("cas_badval", memcached_stats.cas_mismatches),
            ("touch_hits", memcached_stats.touches.hits),
        ];
        fields.iter().for_each(|(name, value)| write_stat(reply, &format!("1:{name}"), value));
    }
    write_stat(reply, "active_slabs", u8::from(item_count > 0));
    write_stat(reply, "total_malloced", used_bytes);
}
