//! CONFIG: reads and changes settings at run time.

use std::collections::BTreeMap;

use pycluster_config::{ConfigError, PersistenceDefault, Setting, find_setting};
use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_server::clients::SessionFlags;
use pycluster_server::limits::compression;
use pycluster_system::descriptors::Budget;
use pycluster_system::log_lines;

use crate::Command;
use crate::admin::control::{commit_port_change, forward_to_python, is_port_client};
use crate::call::{Call, CommandResult};
use crate::shared::help;

const COMPRESSION_SETTING: &str = "value-compression";
const CONSISTENCY_SETTING: &str = "consistency";
/// The settings that decide whether a node is a cache or a store.
const KIND_SETTINGS: [&str; 2] = ["maxmemory-policy", "eviction-protect"];

/// Returns whether the client's writes are in replicated mode, which the cluster map sets instead of `consistency`.
/// The cluster's own processes manage the setting itself.
fn is_in_replicated_mode(call: &Call<'_>) -> bool {
    call.server.replication.remote.confirms_all_writes && !call.session.flags.contains(SessionFlags::INTERNAL)
}

/// CONFIG GET pattern [pattern ...]
fn get(call: &mut Call<'_>) -> CommandResult {
    // An exact name is returned in the letter case that the client used.
    let mut found: BTreeMap<&'static str, (&[u8], Vec<u8>)> = BTreeMap::new();
    for pattern in call.args.iter_from(2) {
        for (name, value) in call.server.config.get_matching(pattern) {
            let reply_name =
                if name.as_bytes().eq_ignore_ascii_case(pattern) { pattern } else { name.as_bytes() };
            found.entry(name).or_insert((reply_name, value));
        }
    }
    // A client of a Redis port gets the port to which it has connected.
    if call.session.flags.contains(SessionFlags::DEDICATED_LINK)
        && let Some((_, value)) = found.get_mut("port")
        && let Some((_, port)) = call.session.local_address.rsplit_once(':')
    {
        *value = port.into();
    }
    if let Some((_, value)) = found.get_mut("maxclients") {
        *value = call.server.announced_maxclients(Some(call.session)).to_string().into();
    }
    if let Some((_, value)) = found.get_mut(CONSISTENCY_SETTING)
        && value == b"eventual"
        && is_in_replicated_mode(call)
    {
        *value = b"replicated".into();
    }
    call.reply.map(found.len());
    for (name, value) in found.values() {
        call.reply.bulk(name);
        call.reply.bulk(value);
    }
    Ok(())
}

/// CONFIG SET name value [name value ...] [FORCE]. FORCE confirms switching `value-compression` off.
fn set(call: &mut Call<'_>) -> CommandResult {
    let last = call.args.len() - 1;
    let pairs = (2..last).step_by(2).map(|index| (call.args.get(index), call.args.get(index + 1)));
    let has_cache_default = call.server.config.persistence_default == PersistenceDefault::Cache
        && !call.session.flags.contains(SessionFlags::INTERNAL);
    let mut pairs: Vec<_> = pairs.collect();
    let may_become_store = has_cache_default
        && pairs
            .iter()
            .filter_map(|(name, _)| find_setting(name))
            .any(|row| KIND_SETTINGS.contains(&row.name));
    if has_cache_default && !may_become_store {
        // Repeating the value that a cache reports must not end its default, and thereby add periodic snapshots.
        pairs.retain(|(name, value)| {
            !(name.eq_ignore_ascii_case(b"appendonly") && value.eq_ignore_ascii_case(b"no"))
        });
    }
    let sets_compression =
        pairs.iter().any(|(name, _)| name.eq_ignore_ascii_case(COMPRESSION_SETTING.as_bytes()));
    let is_forced = last.is_multiple_of(2);
    if is_forced && !(sets_compression && call.is_keyword(last, "FORCE")) {
        return Err(CommandError::SYNTAX);
    }
    if is_in_replicated_mode(call)
        && pairs.iter().any(|(name, _)| name.eq_ignore_ascii_case(CONSISTENCY_SETTING.as_bytes()))
    {
        let reason = "this port is in replicated mode; run `pycluster up --consistency VALUE` on each host";
        let error = ConfigError::Invalid { name: CONSISTENCY_SETTING, reason: reason.into() };
        return Err(to_command_error(error));
    }
    if sets_compression {
        check_decompression(call, &pairs, is_forced).map_err(to_command_error)?;
    }
    // The nodes of a shard must agree on compression, so a client cannot change it on only one of them.
    let is_for_shard = sets_compression
        && call.server.ownership.is_member
        && !call.session.flags.contains(SessionFlags::INTERNAL);
    if pairs.is_empty() {
        call.reply.ok();
    } else if is_for_shard {
        set_at_port(call, &pairs, is_forced)?;
    } else if change_for_client(call, pairs)? {
        if may_become_store {
            // There is nothing to commit, but Python replies once a new store's AOF is complete.
            commit_port_change(call, Vec::new())?;
        } else {
            call.reply.ok();
        }
    }
    Ok(())
}

/// Rejects an unconfirmed change that would decompress more values than fit into memory.
fn check_decompression(
    call: &Call<'_>,
    pairs: &[(&[u8], &[u8])],
    is_forced: bool,
) -> Result<(), ConfigError> {
    let invalid = |reason: String| ConfigError::Invalid { name: COMPRESSION_SETTING, reason: reason.into() };
    // A port's setting applies to other nodes too, and only the command line can report on all of them.
    let confirmation = if is_port_client(call) {
        "`pycluster config set value-compression no`"
    } else {
        "CONFIG SET value-compression no FORCE"
    };
    if is_forced && is_port_client(call) {
        return Err(invalid(format!("FORCE is not available at this port; use {confirmation}")));
    }
    let mut changed = call.server.config.clone();
    changed.set_all(pairs.iter().copied())?;
    if is_forced || changed.value_compression || !call.server.config.value_compression {
        return Ok(());
    }
    let problem = compression::describe_decompression_risk(call.keys.keyspace, call.server, &changed);
    problem.map_or(Ok(()), |problem| Err(invalid(format!("{problem}, or confirm with {confirmation}"))))
}

/// Changes settings at a client's request. Returns false if Python sends the reply, after it has committed them.
pub(crate) fn change_for_client(
    call: &mut Call<'_>,
    pairs: Vec<(&[u8], &[u8])>,
) -> Result<bool, CommandError> {
    if is_port_client(call) && set_at_port(call, &pairs, false)? {
        return Ok(false);
    }
    apply_settings(call, pairs)?;
    Ok(true)
}

/// Validates the settings and commits them for all nodes of the port. Returns false if they concern only this
/// node.
fn set_at_port(call: &mut Call<'_>, pairs: &[(&[u8], &[u8])], is_forced: bool) -> Result<bool, CommandError> {
    let mut changed = call.server.config.clone();
    changed.set_all(pairs.iter().copied()).map_err(to_command_error)?;
    check_descriptor_limit(call, changed.maxclients, call.server.config.maxclients)
        .map_err(to_command_error)?;
    // An immutable setting has been accepted only with its current value.
    let rows: Vec<&Setting> =
        pairs.iter().filter_map(|(name, _)| find_setting(name)).filter(|row| row.is_mutable()).collect();
    let is_plain = call.session.flags.intersects(SessionFlags::PLAIN_PORT | SessionFlags::DEDICATED_LINK);
    if rows.iter().all(|row| is_plain && row.is_process_state()) {
        return Ok(false);
    }
    let change = rows.iter().flat_map(|row| [row.name.as_bytes().to_vec(), row.get_bytes(&changed)]);
    let change = change.chain(is_forced.then(|| b"FORCE".to_vec()));
    // Python sends the reply, which reports any failure to apply the settings.
    if commit_port_change(call, change.collect())? && apply_settings(call, pairs.to_vec()).is_err() {
        log_lines::add("a transaction's CONFIG SET takes effect only once it is committed");
    }
    Ok(true)
}

fn to_command_error(error: ConfigError) -> CommandError {
    CommandError::new([b"ERR ".as_slice(), &error.message()].concat())
}

/// Changes settings and applies them, all or nothing.
fn apply_settings(call: &mut Call<'_>, pairs: Vec<(&[u8], &[u8])>) -> CommandResult {
    let before = call.server.config.clone();
    call.server.change_settings(pairs).map_err(to_command_error)?;
    if let Err(error) = check_descriptor_limit(call, call.server.config.maxclients, before.maxclients) {
        call.server.config = before;
        return Err(to_command_error(error));
    }
    call.server.apply_settings(call.keys.keyspace);
    call.server.apply_aof_settings(call.keys.keyspace).map_err(to_command_error)?;
    Ok(())
}

/// Raises the file descriptor limit to fit `maxclients`. Fails if the node or the client's proxy cannot serve that many.
fn check_descriptor_limit(call: &Call<'_>, maxclients: i64, before: i64) -> Result<(), ConfigError> {
    if maxclients <= before {
        return Ok(());
    }
    let (wanted, role) = (maxclients as u64, call.server.budget_role());
    let proxy_max = call.session.proxy_clients_max.map_or(u64::MAX, |clients| clients.get().into());
    let available = Budget::raise(role, wanted).clients(role).min(proxy_max);
    if available >= wanted {
        return Ok(());
    }
    let reason = format!(
        "The operating system is not able to handle the specified number of clients, try with {available}"
    );
    Err(ConfigError::Invalid { name: "maxclients", reason: reason.into() })
}

/// CONFIG REWRITE
fn rewrite(call: &mut Call<'_>) -> CommandResult {
    if !is_port_client(call) {
        return forward_to_python(call);
    }
    // The port's changes are already in the cluster map. A copy in this node's file would override later ones.
    call.reply.ok();
    Ok(())
}

/// CONFIG RESETSTAT
fn resetstat(call: &mut Call<'_>) -> CommandResult {
    call.server.monitoring.stats.reset();
    call.keys.keyspace.stats.reset();
    call.reply.ok();
    Ok(())
}

const ADMIN_FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE);
const ALL_NODES_TIPS: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

pub(super) const TABLE: &[Command] = &[Command::container(
    "config",
    Group::Server,
    &[
        Command::new("config|get", -3, Group::Server, get)
            .flags(ADMIN_FLAGS)
            .usage("parameter [parameter ...]")
            .with_docs("2.0.0", "Return the settings whose names match the given patterns."),
        help::row("config|help", Group::Server, "5.0.0"),
        Command::new("config|resetstat", 2, Group::Server, resetstat)
            .flags(ADMIN_FLAGS)
            .tips(ALL_NODES_TIPS)
            .with_docs("2.0.0", "Reset the statistics that INFO shows."),
        Command::new("config|rewrite", 2, Group::Server, rewrite)
            .flags(ADMIN_FLAGS)
            .tips(ALL_NODES_TIPS)
            .with_docs("2.8.0", "Write the settings to the configuration file, if there is one."),
        Command::new("config|set", -4, Group::Server, set)
            .flags(ADMIN_FLAGS)
            .tips(ALL_NODES_TIPS)
            .usage("parameter value [parameter value ...]")
            .with_docs("2.0.0", "Change one or more settings atomically."),
    ],
)
.with_docs("2.0.0", "Read and change settings.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn config_get_returns_each_matching_setting_once() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CONFIG GET maxmemory MAXMEMORY maxmemor[y]", "*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n"),
            ("CONFIG GET HZ h[z]", "*2\r\n$2\r\nHZ\r\n$2\r\n10\r\n"),
            ("CONFIG GET nosuch", "*0\r\n"),
            ("CONFIG SET maxmemory", "-ERR wrong number of arguments for 'config|set' command\r\n"),
            ("CONFIG SET maxmemory 1 hz", "-ERR syntax error\r\n"),
            ("CONFIG SET maxmemory 1mb maxclients 7", "+OK\r\n"),
            (
                "CONFIG GET maxcl* maxmemory",
                "*4\r\n$10\r\nmaxclients\r\n$1\r\n7\r\n$9\r\nmaxmemory\r\n$7\r\n1048576\r\n",
            ),
        ]);
    }

    #[test]
    fn maxmemory_policy_change_takes_effect_immediately() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CONFIG SET maxmemory-policy allkeys-lfu", "+OK\r\n"),
            ("SET k v", "+OK\r\n"),
            ("OBJECT FREQ k", ":5\r\n"),
        ]);
    }

    #[test]
    fn maxclients_above_the_descriptor_limit_is_rejected() {
        let mut node = Node::standalone();
        let refusal = node.run("CONFIG SET maxclients 4000000000 hz 20");
        assert!(refusal.contains("(possibly related to argument 'maxclients')"), "{refusal}");
        assert!(refusal.contains("specified number of clients, try with "), "{refusal}");
        node.expect(&[("CONFIG GET hz", "*2\r\n$2\r\nhz\r\n$2\r\n10\r\n")]);
    }

    #[test]
    fn resetstat_clears_the_counters() {
        let mut node = Node::standalone();
        node.expect(&[("GET k", "$-1\r\n"), ("GET", "-ERR wrong number of arguments for 'get' command\r\n")]);
        assert_eq!((node.core.keyspace.stats.misses, node.core.server.monitoring.stats.errors), (1, 1));
        node.expect(&[("CONFIG RESETSTAT", "+OK\r\n")]);
        assert_eq!((node.core.keyspace.stats.misses, node.core.server.monitoring.stats.errors), (0, 0));
        assert_eq!(node.core.server.monitoring.stats.commands_processed, 1);
    }
}
