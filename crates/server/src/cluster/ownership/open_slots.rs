//! Routing for an open slot, whose keys are migrated one by one. The source serves the keys it still has and
//! replies ASK for the rest. The target serves clients that send ASKING.

use pycluster_protocol::{CommandError, CommandSpec, Flags, KeyFlags, destination_database, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::slot::SlotIndex;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::Now;

use super::Topology;
use super::topology::OpenSlot;
use crate::clients::{Session, SessionFlags, Transaction};

/// A single command or a queued transaction.
#[derive(Clone, Copy)]
pub(super) enum Commands<'a> {
    One(&'a CommandSpec, Args<'a>),
    Queued(&'a Transaction),
}

/// A request with keys in an open slot.
pub(super) struct OpenSlotRequest<'a> {
    pub commands: Commands<'a>,
    /// The union of the flags of all commands.
    pub flags: Flags,
    /// Whether a replica may serve the request.
    pub(crate) is_replica_read: bool,
}

/// Which of the request's keys exist on this node.
#[derive(Default)]
struct KeyPresence<'a> {
    first: Option<&'a [u8]>,
    /// The request has more than one distinct key.
    has_multiple_keys: bool,
    some_present: bool,
    some_missing: bool,
}

impl OpenSlotRequest<'_> {
    /// Returns whether this node serves the request. If not, the caller redirects it to the slot's owner.
    ///
    /// # Errors
    /// ASK if the keys have been migrated, or TRYAGAIN if they are split between the two nodes.
    pub(crate) fn is_served(
        &self,
        topology: &Topology,
        now: Now,
        keyspace: &Keyspace,
        session: &Session,
        open: &OpenSlot,
    ) -> Result<bool, CommandError> {
        let is_primary = !topology.is_replica();
        let is_own = !open.is_import && (is_primary || self.is_replica_read);
        if !is_primary && !session.flags.contains(SessionFlags::READONLY) {
            return Ok(is_own);
        }
        let found = self.check_keys(keyspace, session, now.unix_ms(), open.slot())?;
        // MIGRATE always runs locally, on the source and on the target.
        if is_primary && matches!(self.commands, Commands::One(spec, _) if spec.name == "migrate") {
            return Ok(true);
        }
        if !open.is_import {
            return match found {
                KeyPresence { some_missing: false, .. } => Ok(is_own),
                KeyPresence { some_present: true, .. } => Err(CommandError::TRY_AGAIN),
                KeyPresence { .. } => {
                    Err(topology.ask_redirect(open).with_local_host(session.local_host()).into())
                }
            };
        }
        let is_asking = session.flags.contains(SessionFlags::ASKING) || self.flags.contains(Flags::ASKING);
        if is_asking && found.has_multiple_keys && found.some_missing {
            return Err(CommandError::TRY_AGAIN);
        }
        Ok(is_asking)
    }

    /// Checks which keys exist on this node. The keys of a command that is only being queued are checked at
    /// EXEC.
    ///
    /// # Errors
    /// TRYAGAIN if the command moves a key to another database, where it may already exist on either node,
    /// or if it reads keys that are not among its arguments.
    fn check_keys(
        &self,
        keyspace: &Keyspace,
        session: &Session,
        now_ms: i64,
        slot: SlotIndex,
    ) -> Result<KeyPresence<'_>, CommandError> {
        let is_queued = matches!(self.commands, Commands::One(..))
            && session.flags.contains(SessionFlags::MULTI)
            && !session.flags.contains(SessionFlags::IN_EXEC);
        // Channels are not migrated.
        let checks_presence = !is_queued && !self.flags.contains(Flags::PUBSUB);
        let mut found = KeyPresence::default();
        let mut check_keys = |spec: &CommandSpec, args, db| {
            if changes_database(spec, args, db) || reads_keys_by_pattern(spec, args) {
                return Err(CommandError::TRY_AGAIN);
            }
            // If the keys can't be extracted, the command's handler reports the error.
            let _ = for_each_key(spec, args, |flags, index| {
                if checks_presence && !flags.contains(KeyFlags::NOT_KEY) {
                    let key = keyspace.hasher().hash_key_in_slot(args.get(index), slot);
                    let is_present = keyspace.find_unexpired(db, &key, now_ms).is_some();
                    found.some_present |= is_present;
                    found.some_missing |= !is_present;
                    found.has_multiple_keys |= *found.first.get_or_insert(key.bytes) != key.bytes;
                }
            });
            Ok(())
        };
        match self.commands {
            Commands::One(spec, args) => check_keys(spec, args, session.db)?,
            Commands::Queued(transaction) => {
                for (command, db) in
                    transaction.commands_with_databases(session.db, keyspace.database_count())
                {
                    check_keys(command.entry.spec, transaction.args(command), db)?;
                }
            }
        }
        Ok(found)
    }
}

/// Returns whether the command is a SORT that builds key names from a BY or GET pattern.
fn reads_keys_by_pattern(spec: &CommandSpec, args: Args<'_>) -> bool {
    let is_option = |arg: &[u8]| arg.eq_ignore_ascii_case(b"BY") || arg.eq_ignore_ascii_case(b"GET");
    matches!(spec.name, "sort" | "sort_ro")
        && (3..args.len()).any(|index| is_option(args.get(index - 1)) && args.get(index).contains(&b'*'))
}

/// Returns whether the command moves or copies a key to another database.
fn changes_database(spec: &CommandSpec, args: Args<'_>, db: usize) -> bool {
    spec.name == "move" || destination_database(spec, args, usize::MAX).is_some_and(|(other, _)| other != db)
}
