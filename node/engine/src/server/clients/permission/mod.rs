//! The checks that can reject a command, in Redis's order: first the client's identity, then the state of the
//! node.

mod replication;
mod user;

pub use replication::is_guarded;
pub use user::Asked;

use crate::clients::{Session, SessionFlags};
use crate::command_table::{CommandError, CommandSpec, Entry, Flags};
use crate::resp::Protocol;
use crate::server::Server;

impl Server {
    /// Checks that the client is authenticated, unless the command is allowed without that. `entry` is `None`
    /// for an unknown command.
    ///
    /// # Errors
    /// NOAUTH if the client must authenticate first.
    #[inline]
    pub fn permit_client(&self, session: &Session, entry: Option<Entry>) -> Result<(), CommandError> {
        if session.flags.contains(SessionFlags::UNAUTHENTICATED) {
            let served = entry.is_some_and(|entry| entry.spec.flags.contains(Flags::NO_AUTH));
            if !served && self.access.is_unauthenticated(session) {
                return Err(CommandError::NO_AUTH);
            }
        }
        Ok(())
    }

    /// Checks that the node's state allows the command. `flags` are the command's, or for EXEC those of all
    /// queued commands. `SPECIAL` is false if the session has none of the `SPECIAL` flags.
    ///
    /// # Errors
    /// The error to send to the client.
    #[inline]
    pub fn permit_now<const SPECIAL: bool>(
        &self,
        session: &Session,
        protocol: Protocol,
        spec: &CommandSpec,
        flags: Flags,
    ) -> Result<(), CommandError> {
        if !self.saves.last_succeeded && self.refuses_to_change(flags, spec) {
            return Err(CommandError::NOT_SAVED);
        }
        if self.aof.is_on() {
            self.check_disk(spec, flags)?;
        }
        if is_guarded(self) {
            replication::check(self, session, flags)?;
        }
        if SPECIAL
            && session.flags.contains(SessionFlags::SUBSCRIBED)
            && protocol == Protocol::Resp2
            && !is_for_subscribers(spec)
        {
            return Err(cannot_run_while_subscribed(spec));
        }
        if self.loading.is_active() && !spec.flags.contains(Flags::LOADING) {
            return Err(CommandError::LOADING);
        }
        if self.scripts.are_busy() && !spec.flags.contains(Flags::ALLOW_BUSY) {
            return Err(self.scripts.busy_error());
        }
        Ok(())
    }

    /// Returns whether `stop-writes-on-bgsave-error` rejects this command after a failed save.
    #[cold]
    fn refuses_to_change(&self, flags: Flags, spec: &CommandSpec) -> bool {
        let config = &self.config;
        may_change(flags, spec)
            && config.stop_writes_on_bgsave_error
            && !config.save.is_empty()
            && !self.topology.is_replica()
    }

    /// Rejects writes while the AOF can't be written.
    #[inline]
    fn check_disk(&self, spec: &CommandSpec, flags: Flags) -> Result<(), CommandError> {
        if !may_change(flags, spec) {
            return Ok(());
        }
        match self.aof.failure() {
            None => Ok(()),
            Some(reason) => {
                Err(CommandError::new(format!("MISCONF Errors writing to the AOF file: {reason}")))
            }
        }
    }
}

/// As in Redis, PING is rejected along with writes, so that monitoring notices the problem.
#[inline]
fn may_change(flags: Flags, spec: &CommandSpec) -> bool {
    flags.contains(Flags::WRITE) || spec.name == "ping"
}

/// Returns whether a RESP2 client may run this command while subscribed. It could not distinguish other
/// replies from messages.
fn is_for_subscribers(spec: &CommandSpec) -> bool {
    const NAMES: [&str; 9] = [
        "ping",
        "subscribe",
        "unsubscribe",
        "psubscribe",
        "punsubscribe",
        "ssubscribe",
        "sunsubscribe",
        "quit",
        "reset",
    ];
    NAMES.contains(&spec.name)
}

/// Returns the error for a command that is not allowed while subscribed.
fn cannot_run_while_subscribed(spec: &CommandSpec) -> CommandError {
    CommandError::new(format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        spec.name
    ))
}
