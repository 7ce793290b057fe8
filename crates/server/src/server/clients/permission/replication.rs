//! Rejects commands based on the node's replication role and state.

use pycluster_protocol::{CommandError, CommandSpec, Flags};

use crate::clients::{Session, SessionFlags};
use crate::replication::LinkState;
use crate::server::Server;

const UNCONFIRMED_DATA_ERROR: CommandError = CommandError::from_static(
    "MASTERDOWN this former primary has unconfirmed writes, and serves no data until it has synced with the new primary",
);
const NOT_SYNCED_ERROR: CommandError = CommandError::from_static(
    "MASTERDOWN this replica has not received its shard's data yet; send the command to the primary",
);

impl Server {
    /// Returns whether this node is a replica whose link has not been up since it started or was demoted.
    pub fn awaits_first_sync(&self) -> bool {
        let upstream = self.replication.upstream.as_ref();
        upstream.is_some_and(|upstream| upstream.link != LinkState::Up && upstream.down_since_us.is_none())
    }

    /// Returns whether this node belongs to a plain port's shard, and has neither synced nor been its primary
    /// since it started. A node in cluster mode redirects reads instead.
    fn lacks_plain_shard_data(&self) -> bool {
        self.ownership.is_member
            && !self.identity.cluster
            && !self.replication.was_promoted
            && self.awaits_first_sync()
    }
}

/// Returns whether [`check_replication_state`] could reject any command.
#[inline]
pub fn needs_replication_check(server: &Server) -> bool {
    server.replication.is_replica()
        || server.config.replication.min_replicas_to_write > 0
        || server.ownership.lease.is_expired()
}

/// Checks that the replication state allows a command with these flags.
///
/// # Errors
/// The node is a read-only replica, its lease has expired, it has too few good replicas, or its data is stale,
/// missing or unconfirmed.
#[cold]
pub(super) fn check_replication_state(
    server: &Server,
    session: &Session,
    spec: &CommandSpec,
    flags: Flags,
) -> Result<(), CommandError> {
    if server.refuses_pubsub(session, spec) {
        return Err(server.ownership.lease.error());
    }
    let settings = &server.config.replication;
    let writes = flags.contains(Flags::WRITE);
    let Some(upstream) = &server.replication.upstream else {
        let lease = &server.ownership.lease;
        // A script that began under the lease cannot pause, so its reply waits for the renewal instead.
        let lacks_lease = if session.is_script { lease.is_lost() } else { lease.is_expired() };
        if lacks_lease
            && (server.needs_lease(session, flags) || server.refuses_stale_read(session, spec, flags))
        {
            return Err(lease.error());
        }
        let required_replicas = usize::try_from(settings.min_replicas_to_write).unwrap_or(usize::MAX);
        if writes && server.count_good_replicas() < required_replicas {
            return Err(CommandError::NO_REPLICAS);
        }
        return Ok(());
    };
    // A proxy's clients expect a primary, so the proxy must retry there.
    let needs_primary = session.flags.contains(SessionFlags::PROXY_LINK)
        && (flags.intersects(Flags::USES_DATA) || server.redirects_pubsub(flags))
        && !server.imports_for(session);
    if (writes && settings.read_only) || needs_primary {
        return Err(CommandError::READ_ONLY);
    }
    if flags.intersects(Flags::USES_DATA) && server.has_unconfirmed_changes() {
        return Err(UNCONFIRMED_DATA_ERROR);
    }
    if flags.intersects(Flags::USES_DATA) && server.lacks_plain_shard_data() {
        return Err(NOT_SYNCED_ERROR);
    }
    if upstream.link != LinkState::Up && !settings.serve_stale_data && !flags.contains(Flags::STALE) {
        return Err(CommandError::MASTER_DOWN);
    }
    Ok(())
}
