//! SENTINEL, for clients that discover the primary through Sentinel. It is served on a cluster's plain port
//! and forwarded to Python, which tracks membership.

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_server::clients::SessionFlags;

use super::control::forward_to_python;
use crate::call::{Call, CommandResult};
use crate::shared::help;
use crate::{Command, Handler};

/// Forwards the command to Python if this node is behind a plain port.
fn forward_sentinel_command(call: &mut Call<'_>) -> CommandResult {
    if call.server.ownership.is_member && !call.server.identity.cluster {
        return forward_to_python(call);
    }
    Err(CommandError::from_static(
        "ERR unknown command 'SENTINEL': only the plain port of a cluster answers it",
    ))
}

/// CKQUORUM master-name: checks that a quorum of voters is reachable. This host's lease is the evidence,
/// because the quorum grants the lease.
fn ckquorum(call: &mut Call<'_>) -> CommandResult {
    if call.server.ownership.lease.is_expired() {
        let mut text = b"NOQUORUM ".to_vec();
        let reason = call.server.ownership.lease.error();
        text.extend_from_slice(reason.as_bytes().strip_prefix(b"CLUSTERDOWN ").unwrap_or_default());
        return Err(CommandError::new(text));
    }
    if call.session.flags.contains(SessionFlags::PROXY_LINK) {
        call.reply.ok();
        return Ok(());
    }
    forward_sentinel_command(call)
}

const fn row(name: &'static str, arity: i32, handler: Handler) -> Command {
    Command::new(name, arity, Group::Sentinel, handler).flags(Flags::LOADING.union(Flags::STALE))
}

pub(crate) const TABLE: &[Command] = &[Command::container(
    "sentinel",
    Group::Sentinel,
    &[
        row("sentinel|ckquorum", 3, ckquorum)
            .usage("master-name")
            .with_docs("2.8.4", "Check whether enough hosts are reachable for a failover."),
        row("sentinel|get-master-addr-by-name", 3, forward_sentinel_command)
            .usage("master-name")
            .with_docs("2.8.4", "Return the address of the primary."),
        row("sentinel|get-primary-addr-by-name", 3, forward_sentinel_command)
            .usage("primary-name")
            .with_docs("8.0.0", "Valkey's alias of SENTINEL GET-MASTER-ADDR-BY-NAME."),
        help::row("sentinel|help", Group::Sentinel, "6.2.0"),
        row("sentinel|master", 3, forward_sentinel_command)
            .usage("master-name")
            .with_docs("2.8.4", "Return the state of the primary."),
        row("sentinel|masters", 2, forward_sentinel_command)
            .with_docs("2.8.4", "Return the state of the primary once for each of its names."),
        row("sentinel|myid", 2, forward_sentinel_command)
            .with_docs("6.2.0", "Return the ID of the responding node."),
        row("sentinel|primaries", 2, forward_sentinel_command)
            .with_docs("8.0.0", "Valkey's alias of SENTINEL MASTERS."),
        row("sentinel|primary", 3, forward_sentinel_command)
            .usage("primary-name")
            .with_docs("8.0.0", "Valkey's alias of SENTINEL MASTER."),
        row("sentinel|replicas", 3, forward_sentinel_command)
            .usage("master-name")
            .with_docs("5.0.0", "Return the state of each replica."),
        row("sentinel|sentinels", 3, forward_sentinel_command)
            .usage("master-name")
            .with_docs("2.8.4", "List the other hosts that serve SENTINEL."),
        row("sentinel|slaves", 3, forward_sentinel_command)
            .usage("master-name")
            .with_docs("2.8.0", "Legacy alias of SENTINEL REPLICAS."),
    ],
)
.with_docs("2.8.4", "Primary discovery for Sentinel-aware clients.")];
