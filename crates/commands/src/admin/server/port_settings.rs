//! Applies and removes the setting overrides that originate from a primary of release 0.4.0.
//!
//! [`PortSettings`](pycluster_server::replication::PortSettings) describes the protocol.

use pycluster_config::{Setting, find_replicated_setting};
use pycluster_server::clients::SessionFlags;
use pycluster_system::log_lines;

use super::config::apply_settings;
use crate::call::Call;

/// Replicated settings, each with a value.
type Values = Vec<(&'static Setting, String)>;

/// Removes the overrides that a successful CONFIG SET from the supervisor has replaced.
pub(super) fn remove_replaced(call: &mut Call<'_>, pairs: &[(&[u8], &[u8])]) {
    if call.session.flags.contains(SessionFlags::INTERNAL) {
        let replication = &mut call.server.replication;
        for row in pairs.iter().filter_map(|(name, _)| find_replicated_setting(name)) {
            replication.port_settings.remove(row.name);
        }
        replication.schedule_port_settings();
    }
}

/// Applies the overrides, if any, in the argument of a PING from the primary.
#[cold]
pub(crate) fn apply(call: &mut Call<'_>) {
    let overrides = &call.server.replication.port_settings;
    let Some(received) = overrides.parse(call.args.get(1)) else { return };
    let is_received = |name: &str| received.iter().any(|(other, _)| *other == name);
    let dropped = overrides.original_values().filter(|(name, _)| !is_received(name));
    let mut pending: Values = Vec::new();
    for (name, value) in dropped.chain(received.iter().copied()) {
        match find_replicated_setting(name.as_bytes()) {
            Some(row) => pending.push((row, value.to_owned())),
            None => {
                log_lines::add(&format!("ignored the primary's setting {name}: it is not replicated here"))
            }
        }
    }
    let previous: Vec<_> = pending.iter().map(|(row, _)| row.get(&call.server.config)).collect();
    // Settings may be valid only in combination. If the combination fails, one bad value must not block the
    // remaining ones.
    if apply_settings(call, to_name_value_pairs(&pending)).is_err() {
        for single in pending.chunks(1) {
            if let Err(error) = apply_settings(call, to_name_value_pairs(single)) {
                let reason = String::from_utf8_lossy(error.as_bytes());
                log_lines::add(&format!("cannot apply a setting of the primary: {reason}"));
            }
        }
    }
    let overrides = &mut call.server.replication.port_settings;
    for ((row, value), previous) in pending.into_iter().zip(previous) {
        if is_received(row.name) {
            overrides.insert(row.name, value, previous);
        } else {
            overrides.remove(row.name);
        }
    }
}

fn to_name_value_pairs<'v>(values: &'v [(&'static Setting, String)]) -> Vec<(&'v [u8], &'v [u8])> {
    values.iter().map(|(row, value)| (row.name.as_bytes(), value.as_bytes())).collect()
}

#[cfg(test)]
mod tests {
    use pycluster_server::clients::SessionFlags;

    use crate::testing::Node;

    fn node_in_shard(shard: &str, flags: SessionFlags) -> Node {
        let mut node = Node::standalone();
        shard.clone_into(&mut node.core.server.replication.port_settings.shard);
        node.session.flags.insert(flags);
        node
    }

    /// Returns a primary that has inherited an override of `hz` from its predecessor.
    fn primary_with_hz(hz: i64) -> Node {
        let mut node = node_in_shard("a", SessionFlags::PRIMARY);
        node.run_binary(&[b"PING", format!("pycluster-settings a hz {hz}").replace(' ', "\0").as_bytes()]);
        node
    }

    fn replicate(primary: &mut Node, replica: &mut Node) {
        let message = primary.core.server.replication.port_settings.take_message();
        replica.run_binary(&[b"PING", message.as_bytes()]);
    }

    #[test]
    fn replica_reverts_to_its_local_setting_when_the_override_is_removed() {
        let mut replica = node_in_shard("a", SessionFlags::PRIMARY);
        replica.core.server.config.hz = 7;
        for hz in [20, 30] {
            replicate(&mut primary_with_hz(hz), &mut replica);
            assert_eq!(replica.core.server.config.hz, hz);
        }
        let mut primary = primary_with_hz(30);
        primary.session.flags = SessionFlags::INTERNAL;
        primary.run("CONFIG SET hz 40");
        replicate(&mut primary, &mut replica);
        assert_eq!(replica.core.server.config.hz, 7);
    }

    #[test]
    fn replica_accepts_settings_only_from_its_own_shard() {
        let mut primary = primary_with_hz(20);
        let (link, client) = (SessionFlags::PRIMARY, SessionFlags::empty());
        for (shard, flags) in [("b", link), ("", link), ("a", client)] {
            let mut other = node_in_shard(shard, flags);
            replicate(&mut primary, &mut other);
            assert_eq!(other.core.server.config.hz, 10);
        }
    }

    #[test]
    fn replica_skips_inapplicable_settings_and_applies_the_rest() {
        let mut replica = node_in_shard("a", SessionFlags::PRIMARY);
        let message = "pycluster-settings a future 1 timeout x requirepass secret hz 20".replace(' ', "\0");
        replica.run_binary(&[b"PING", message.as_bytes()]);
        let server = &replica.core.server;
        assert_eq!((server.config.hz, server.config.requirepass.len()), (20, 0));
        assert!(server.replication.unapplied_command.is_none());
    }
}
