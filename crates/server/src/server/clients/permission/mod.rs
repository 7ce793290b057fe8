//! The checks that can reject a command, in Redis's order: first the client's identity, then the state of the
//! node.

mod acl;
mod replication;

pub use acl::AclRequest;
pub use replication::needs_replication_check;

use pycluster_protocol::{
    CommandError, CommandSpec, Entry, Flags, is_allowed_while_subscribed, subscribed_mode_error,
};
use pycluster_resp::Protocol;

use crate::clients::{Session, SessionFlags};
use crate::server::Server;

impl Server {
    /// Checks that the client is authenticated, unless the command is allowed without that. `entry` is `None`
    /// for an unknown command.
    ///
    /// # Errors
    /// NOAUTH or DENIED if the client must authenticate first.
    #[inline]
    pub fn check_authenticated(&self, session: &Session, entry: Option<Entry>) -> Result<(), CommandError> {
        if session.flags.contains(SessionFlags::UNAUTHENTICATED) {
            let is_exempt = entry.is_some_and(|entry| entry.spec.flags.contains(Flags::NO_AUTH));
            if !is_exempt && self.access.is_unauthenticated(session) {
                return Err(self.access.refusal(session, CommandError::NO_AUTH));
            }
        }
        Ok(())
    }

    /// Checks that the node's state allows the command. `flags` are the command's flags, or for EXEC the
    /// flags of all queued commands. `SPECIAL` is false if the session has none of the `SPECIAL` flags.
    ///
    /// # Errors
    /// The error to send to the client.
    #[inline(always)]
    pub fn check_node_state<const SPECIAL: bool>(
        &self,
        session: &Session,
        protocol: Protocol,
        spec: &CommandSpec,
        flags: Flags,
    ) -> Result<(), CommandError> {
        if !self.persistence.saves.last_succeeded && self.is_blocked_by_failed_save(flags, spec) {
            return Err(CommandError::SAVE_FAILED);
        }
        if self.persistence.aof.is_enabled() {
            self.check_aof_writable(spec, flags)?;
        }
        if needs_replication_check(self) {
            replication::check_replication_state(self, session, spec, flags)?;
        }
        if self.now.monotonic_us < self.pubsub.moves.former_home_until_us {
            check_publisher_on_former_home(session, spec)?;
        }
        if SPECIAL
            && session.flags.contains(SessionFlags::SUBSCRIBED)
            && protocol == Protocol::Resp2
            && !is_allowed_while_subscribed(spec)
        {
            return Err(subscribed_mode_error(spec));
        }
        if self.persistence.loading.is_active() && !spec.flags.contains(Flags::LOADING) {
            return Err(CommandError::LOADING);
        }
        if self.scripting.scripts.is_busy() && !spec.flags.contains(Flags::ALLOW_BUSY) {
            return Err(self.scripting.scripts.busy_error());
        }
        Ok(())
    }

    /// Returns whether `stop-writes-on-bgsave-error` rejects this command after a failed save.
    #[cold]
    fn is_blocked_by_failed_save(&self, flags: Flags, spec: &CommandSpec) -> bool {
        let config = &self.config;
        is_write_or_ping(flags, spec)
            && config.stop_writes_on_bgsave_error
            && !config.save.is_empty()
            && !self.ownership.topology.is_replica()
    }

    /// Rejects writes while the AOF can't be written.
    #[inline]
    fn check_aof_writable(&self, spec: &CommandSpec, flags: Flags) -> Result<(), CommandError> {
        if !is_write_or_ping(flags, spec) {
            return Ok(());
        }
        match self.persistence.aof.failure() {
            None => Ok(()),
            Some(reason) => {
                Err(CommandError::new(format!("MISCONF Errors writing to the AOF file: {reason}")))
            }
        }
    }
}

/// Rejects a proxy's PUBLISH, so that the proxy retries it on the new home shard. If this node forwarded the
/// message, the client's next message could overtake it.
#[cold]
fn check_publisher_on_former_home(session: &Session, spec: &CommandSpec) -> Result<(), CommandError> {
    let is_nested =
        session.is_script || session.flags.intersects(SessionFlags::MULTI | SessionFlags::IN_EXEC);
    if spec.name == "publish" && session.flags.contains(SessionFlags::PROXY_LINK) && !is_nested {
        return Err(CommandError::from_static("TRYAGAIN slot 0 has moved to another shard"));
    }
    Ok(())
}

/// As in Redis, PING is rejected along with writes, so that monitoring notices the problem.
#[inline]
fn is_write_or_ping(flags: Flags, spec: &CommandSpec) -> bool {
    flags.contains(Flags::WRITE) || spec.name == "ping"
}
