//! DEBUG: helpers for test suites. Access is controlled by `enable-debug-command`.

use std::time::Duration;

use pycluster_config::{Config, DebugAccess};
use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_resp::parse_i64;
use pycluster_server::clients::{SessionFlags, WaitReason, host_of};
use pycluster_server::persistence::snapshot::Purpose;
use pycluster_server::replication::new_replication_id;
use pycluster_server::server::snapshots::{cancel_snapshot, load_now, save_now};
use pycluster_store::collections::list::List;
use pycluster_store::keyspace::{Collection, NewExpiry, NewValue};
use pycluster_store::rdb::dump_payload;
use pycluster_system::clock::Now;
use pycluster_system::log_lines;

use super::{debug_digest, debug_protocol};
use crate::Command;
use crate::call::{Call, CommandResult};

/// Upper limit of DEBUG SLEEP, in seconds.
const SLEEP_S_MAX: f64 = 1e9;
/// The LRU clock has 24 bits.
const LRU_CLOCK_MASK: i64 = 0xff_ffff;
/// The bytes that a DUMP payload adds to the value: type, version and checksum.
const PAYLOAD_FRAME_BYTES: usize = 11;
/// Maximum number of keys for DEBUG POPULATE. More would block the node for minutes.
const POPULATE_KEYS_MAX: i64 = 100_000_000;

/// DEBUG subcommand [arg ...]
fn debug(call: &mut Call<'_>) -> CommandResult {
    let allowed = match call.server.config.enable_debug_command {
        DebugAccess::Disabled => false,
        DebugAccess::Enabled => true,
        DebugAccess::Local => is_local(&call.session.address),
    };
    if !allowed {
        return Err(CommandError::from_static(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it \
             from a local connection, otherwise you need to set this option in the configuration file, and then \
             restart the server.",
        ));
    }
    let name = call.args.get(1).to_ascii_lowercase();
    match (name.as_slice(), call.args.len()) {
        (b"help", 2) => help(call),
        (b"sleep", 3) => sleep(call),
        (b"set-active-expire", 3) => {
            call.server.housekeeping.active_expiry = parse_i64(call.args.get(2)).unwrap_or_default() != 0;
            call.reply.ok();
        }
        (b"object", 3..) => return object(call),
        (b"digest", 2) => return debug_digest::digest_all(call),
        (b"digest-value", 2..) => return debug_digest::digest_values(call),
        (b"reload", 2..) => return reload(call),
        (b"loadaof", 2) => return load_aof(call),
        (b"error", 3) => return Err(CommandError::new(call.args.get(2))),
        // The message is discarded: Python owns the log and has no use for it.
        (b"log", 3) => call.reply.ok(),
        (b"populate", 3..=5) => return populate(call),
        (b"protocol", 3) => return debug_protocol::debug_protocol(call),
        (b"change-repl-id", 2) => {
            call.server.replication.history.id = new_replication_id(&mut call.server.rng);
            call.reply.ok();
        }
        (b"compression-rotate", 2) => {
            call.keys.keyspace.request_dictionary_rotation();
            call.reply.ok();
        }
        (b"structsize", 2) => call.reply.bulk(b"bits:64"),
        // Valkey's tests toggle these mechanisms, which do not exist here.
        (
            b"quicklist-packed-threshold"
            | b"dict-resizing"
            | b"hashtable-can-abort-shrink"
            | b"pause-cron"
            | b"client-enforce-reply-list"
            | b"set-disable-deny-scripts"
            | b"set-skip-checksum-validation",
            3,
        )
        | (b"replybuffer", 4) => call.reply.ok(),
        _ => return Err(CommandError::unknown_subcommand_or_arity("DEBUG", call.args.get(1))),
    }
    Ok(())
}

fn is_local(address: &str) -> bool {
    host_of(address).parse::<std::net::IpAddr>().is_ok_and(|host| host.is_loopback())
}

fn help(call: &mut Call<'_>) {
    let lines = [
        ("CHANGE-REPL-ID", "Generate a new replication id."),
        ("COMPRESSION-ROTATE", "Replace the dictionary of value compression in the background."),
        ("DIGEST", "Return a digest of all data. Servers with the same data return the same digest."),
        ("DIGEST-VALUE [<key> ...]", "Return a digest of each key's value."),
        ("ERROR <message>", "Reply with the given error."),
        ("LOADAOF", "Reload all keys from the append-only file. Blocks all clients."),
        ("OBJECT <key>", "Return the encoding and other internal details of a value."),
        ("POPULATE <count> [<prefix>] [<size>]", "Create string keys, skipping those that already exist."),
        ("PROTOCOL <type>", "Reply with a sample value of the given RESP type."),
        ("RELOAD [NOFLUSH] [NOSAVE] [MERGE]", "Save the dataset and load it again. Blocks all clients."),
        ("SET-ACTIVE-EXPIRE <0|1>", "Disable or enable the background removal of expired keys."),
        ("SLEEP <seconds>", "Delay this client's reply. Other clients are still served."),
    ];
    call.reply.array(1 + 2 * lines.len());
    call.reply.simple("DEBUG <subcommand> [<argument> ...]. Available subcommands:");
    for (usage, summary) in lines {
        call.reply.simple(usage);
        call.reply.simple(&format!("    {summary}"));
    }
}

/// DEBUG RELOAD [option ...]
fn reload(call: &mut Call<'_>) -> CommandResult {
    let (mut save, mut flush) = (true, true);
    for option in call.args.iter_from(2) {
        match option.to_ascii_lowercase().as_slice() {
            b"nosave" => save = false,
            b"noflush" => flush = false,
            // MERGE is ignored: with NOFLUSH, the load still aborts if a key in the file already exists.
            b"merge" => {}
            _ => {
                return Err(CommandError::from_static(
                    "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.",
                ));
            }
        }
    }
    let (keyspace, server) = (&mut *call.keys.keyspace, &mut *call.server);
    cancel_snapshot(keyspace, server, Purpose::Save);
    if save && let Err(error) = save_now(keyspace, server) {
        log_lines::add(&format!("DEBUG RELOAD cannot save the dump: {error}"));
        return Err(CommandError::from_static("ERR"));
    }
    if flush {
        keyspace.clear_for_reload();
    }
    if let Err(error) = load_now(keyspace, server) {
        log_lines::add(&format!("DEBUG RELOAD cannot load the dump: {error}"));
        return Err(CommandError::from_static("ERR Error trying to load the RDB dump, check server logs"));
    }
    call.reply.ok();
    Ok(())
}

/// DEBUG LOADAOF
fn load_aof(call: &mut Call<'_>) -> CommandResult {
    if call.session.flags.contains(SessionFlags::IN_EXEC) {
        return Err(CommandError::from_static("ERR DEBUG LOADAOF is not possible in a transaction"));
    }
    if !call.server.persistence.aof.is_loadable() || call.server.persistence.aof_reload.is_some() {
        return Err(CommandError::from_static("ERR there is no append only file that could be loaded now"));
    }
    call.server.persistence.aof_reload = Some(call.session.key);
    call.session.waiting = WaitReason::Reload;
    Ok(())
}

/// DEBUG SLEEP seconds
///
/// Only the calling client waits. The node keeps serving, because the cluster would otherwise consider it
/// failed. Inside a transaction, which must be atomic, the whole node sleeps.
fn sleep(call: &mut Call<'_>) {
    let text = String::from_utf8_lossy(call.args.get(2));
    // As in Redis, an invalid number counts as 0.
    let seconds = text.trim().parse::<f64>().unwrap_or_default();
    let seconds = if seconds.is_nan() { 0.0 } else { seconds.clamp(0.0, SLEEP_S_MAX) };
    if call.session.flags.contains(SessionFlags::IN_EXEC) {
        std::thread::sleep(Duration::from_secs_f64(seconds));
        // Refresh the cached time for the commands that run after the transaction.
        call.server.now = Now::read();
        call.reply.ok();
    } else if seconds == 0.0 {
        call.reply.ok();
    } else {
        let until_us = call.now.monotonic_us + (seconds * 1e6) as u64;
        call.server.waiting.sleepers.add(call.session.key, until_us);
        call.session.waiting = WaitReason::Until(until_us);
    }
}

/// DEBUG OBJECT key [fast]
fn object(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(2);
    let clock_s = call.now.unix_ms() / 1_000;
    let config = &call.server.config;
    let compress = config.rdb_compression;
    let found = call.keys.peek(&key).map(|entry| {
        let list = match entry.collection() {
            Collection::Object(object) => object.as_list().filter(|list| list.is_quicklist()),
            Collection::Packed { .. } => None,
        };
        let list = list.map(|list| quicklist_fields(list, config));
        let bytes = dump_payload(entry, compress).len() - PAYLOAD_FRAME_BYTES;
        (entry.access_bits(), entry.encoding_name(), bytes, list.unwrap_or_default())
    });
    let (access, encoding, bytes, nodes) = found.ok_or(CommandError::NO_SUCH_KEY)?;
    let clock = &call.keys.keyspace.access_clock;
    let idle_s = if clock.tracks_frequency() { 0 } else { clock.idle_ms(access) as i64 / 1_000 };
    // The value's real address is not disclosed.
    call.reply.simple(&format!(
        "Value at:0x0 refcount:1 encoding:{encoding} serializedlength:{bytes} lru:{} lru_seconds_idle:{idle_s}{nodes}",
        (clock_s - idle_s) & LRU_CLOCK_MASK
    ));
    Ok(())
}

/// Formats the `ql_*` fields of a quicklist.
fn quicklist_fields(list: &List, config: &Config) -> String {
    let nodes = list.node_count();
    format!(
        " ql_nodes:{nodes} ql_avg_node:{:.2} ql_listpack_max:{} ql_compressed:{} ql_uncompressed_size:{}",
        list.len() as f64 / nodes.max(1) as f64,
        config.packed.list_max_listpack_size,
        i32::from(config.packed.list_compress_depth != 0),
        list.memory_bytes()
    )
}

/// DEBUG POPULATE count [prefix] [size]
fn populate(call: &mut Call<'_>) -> CommandResult {
    let number = |index| {
        let number = call.parse_integer(index)?;
        if number < 0 {
            Err(CommandError::from_static("ERR value is out of range, must be positive"))
        } else {
            Ok(number)
        }
    };
    let count = number(2)?;
    if count > POPULATE_KEYS_MAX {
        return Err(CommandError::from_static("ERR value is out of range"));
    }
    let size = if call.args.len() > 4 { number(4)? as usize } else { 0 };
    if size as u64 > call.server.config.proto_max_bulk_len {
        return Err(CommandError::STRING_TOO_LONG);
    }
    let prefix = if call.args.len() > 3 { call.args.get(3) } else { b"key" };
    for index in 0..count {
        let name = [prefix, format!(":{index}").as_bytes()].concat();
        let key = call.keys.keyspace.hasher().hash_key(&name);
        if call.keys.exists(&key) {
            continue;
        }
        let mut value = format!("value:{index}").into_bytes();
        if size > 0 {
            value.resize(size, 0);
        }
        call.keys.set(&key, NewValue::Bytes(&value), NewExpiry::None);
        call.record_change_without_event(&key);
        // Replicate as SET, because a replica may have DEBUG disabled.
        call.replicate(&[b"SET", &name, &value]);
    }
    call.reply.ok();
    Ok(())
}

const ADMIN_FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE);

pub(super) const TABLE: &[Command] = &[Command::new("debug", -2, Group::Server, debug)
    .flags(ADMIN_FLAGS)
    .with_docs("1.0.0", "Helpers for testing servers and clients.")];

#[cfg(test)]
mod tests {
    use pycluster_config::DebugAccess;
    use pycluster_server::clients::WaitReason;

    use crate::testing::Node;

    fn node_with_debug() -> Node {
        let mut node = Node::standalone();
        node.core.server.config.enable_debug_command = DebugAccess::Enabled;
        node
    }

    #[test]
    fn debug_access_follows_enable_debug_command() {
        let mut node = Node::standalone();
        assert!(node.run("DEBUG SLEEP 0").starts_with("-ERR DEBUG command not allowed. If"));
        node.core.server.config.enable_debug_command = DebugAccess::Local;
        node.expect(&[("DEBUG SLEEP 0", "+OK\r\n")]);
        node.session.address = "10.1.2.3:4".to_owned();
        assert!(node.run("DEBUG SLEEP 0").starts_with("-ERR DEBUG command not allowed. If"));
        node.session.address = "[::1]:4".to_owned();
        node.expect(&[("DEBUG SLEEP 0", "+OK\r\n")]);
    }

    #[test]
    fn debug_sleep_counts_in_slowlog_and_latency_monitor() {
        let mut node = node_with_debug();
        node.run("CONFIG SET latency-monitor-threshold 100 slowlog-log-slower-than 100000");
        assert_eq!(node.run("DEBUG SLEEP 0.2"), "");
        assert!(matches!(node.session.waiting, WaitReason::Until(200_001)));
        node.session.waiting = WaitReason::No;
        node.expect(&[
            ("SLOWLOG LEN", ":1\r\n"),
            ("LATENCY HISTORY command", "*1\r\n*2\r\n:1700000000\r\n:200\r\n"),
        ]);
    }

    #[test]
    fn debug_populate_skips_existing_keys() {
        let mut node = node_with_debug();
        node.expect(&[
            ("SET k:1 mine", "+OK\r\n"),
            ("DEBUG POPULATE 3 k 10", "+OK\r\n"),
            ("DBSIZE", ":3\r\n"),
            ("GET k:1", "$4\r\nmine\r\n"),
            ("GET k:2", "$10\r\nvalue:2\0\0\0\r\n"),
            ("DEBUG POPULATE -1", "-ERR value is out of range, must be positive\r\n"),
            ("DEBUG OBJECT none", "-ERR no such key\r\n"),
        ]);
        assert!(
            node.run("DEBUG OBJECT k:1")
                .starts_with("+Value at:0x0 refcount:1 encoding:embstr serializedlength:")
        );
    }

    #[test]
    fn debug_object_reports_quicklist_fields() {
        let mut node = node_with_debug();
        node.run("CONFIG SET list-max-listpack-size 2 list-compress-depth 3");
        node.run("RPUSH l 1 2 3 4 5");
        let reply = node.run("DEBUG OBJECT l");
        assert!(
            reply.contains(" encoding:quicklist ") && reply.contains(" ql_nodes:3 ql_avg_node:1.67 "),
            "{reply}"
        );
        assert!(reply.contains(" ql_listpack_max:2 ql_compressed:1 ql_uncompressed_size:"), "{reply}");
    }

    #[test]
    fn miscellaneous_debug_subcommands_match_valkey() {
        let mut node = node_with_debug();
        let before = node.core.server.replication.history.id.clone();
        node.expect(&[
            ("DEBUG ERROR MY", "-MY\r\n"),
            ("DEBUG PAUSE-CRON 1", "+OK\r\n"),
            ("DEBUG CHANGE-REPL-ID", "+OK\r\n"),
            ("DEBUG PROTOCOL verbatim", "$25\r\nThis is a verbatim\nstring\r\n"),
            (
                "DEBUG junk",
                "-ERR unknown subcommand or wrong number of arguments for 'junk'. Try DEBUG HELP.\r\n",
            ),
            (
                "DEBUG SLEEP",
                "-ERR unknown subcommand or wrong number of arguments for 'SLEEP'. Try DEBUG HELP.\r\n",
            ),
        ]);
        assert_ne!(node.core.server.replication.history.id, before);
    }
}
