//! Checks whether this node serves a command's keys, and otherwise returns MOVED, ASK, CROSSSLOT or
//! CLUSTERDOWN.

use pycluster_protocol::{CommandError, CommandSpec, FirstKey, Flags, InvalidKeysError, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::slot::{SlotIndex, key_slot};
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::Now;

use super::Topology;
use super::open_slots::{Commands, OpenSlotRequest};
use crate::clients::{Session, SessionFlags, Transaction};

/// The reply to a command whose slot this node does not serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redirect {
    Moved {
        slot: SlotIndex,
        host: Option<String>,
        port: u16,
    },
    /// A redirect that applies to this request only.
    Ask {
        slot: SlotIndex,
        host: Option<String>,
        port: u16,
    },
    Down(String),
    Unassigned,
}

impl Redirect {
    /// Replaces an empty host by `local_host`, the address that the client connected to. An endpoint with an
    /// empty host listens on all addresses of the same machine.
    pub fn with_local_host(self, local_host: &str) -> Self {
        match self {
            Self::Moved { slot, host: Some(host), port } if host.is_empty() => {
                Self::Moved { slot, host: Some(local_host.to_owned()), port }
            }
            Self::Ask { slot, host: Some(host), port } if host.is_empty() => {
                Self::Ask { slot, host: Some(local_host.to_owned()), port }
            }
            other => other,
        }
    }
}

impl From<Redirect> for CommandError {
    fn from(redirect: Redirect) -> Self {
        match redirect {
            Redirect::Moved { slot, host, port } => {
                Self::new(format!("MOVED {} {}:{port}", slot.get(), host.unwrap_or_default()))
            }
            Redirect::Ask { slot, host, port } => {
                Self::new(format!("ASK {} {}:{port}", slot.get(), host.unwrap_or_default()))
            }
            Redirect::Down(reason) => Self::new(format!("CLUSTERDOWN {reason}")),
            Redirect::Unassigned => Self::from_static("CLUSTERDOWN Hash slot not served"),
        }
    }
}

/// Returns the slot shared by all keys of the command, or an error if this node does not serve it.
#[inline]
pub fn cluster_slot(
    topology: &Topology,
    now: Now,
    keyspace: &Keyspace,
    session: &Session,
    spec: &CommandSpec,
    args: Args<'_>,
    first_key: Option<FirstKey>,
) -> Result<Option<SlotIndex>, CommandError> {
    let mut slot = first_key.map(|key| key.slot);
    let mut is_cross_slot = false;
    let found = for_each_key(spec, args, |_, index| {
        if first_key.is_none_or(|key| key.index != index) {
            let this = key_slot(args.get(index));
            is_cross_slot |= *slot.get_or_insert(this) != this;
        }
    });
    // If the keys can't be extracted, let the handler report a more precise error.
    if found == Err(InvalidKeysError) {
        return Ok(None);
    }
    if is_cross_slot {
        return Err(CommandError::CROSS_SLOT);
    }
    let Some(slot) = slot else {
        return Ok(None);
    };
    check_slot(topology, now, keyspace, session, spec.flags, Commands::One(spec, args), slot)?;
    Ok(Some(slot))
}

/// Checks that all keys of a transaction are in one slot, and that this node serves it.
pub fn check_transaction_slot(
    topology: &Topology,
    now: Now,
    keyspace: &Keyspace,
    session: &Session,
    transaction: &Transaction,
) -> Result<(), CommandError> {
    let mut slots = transaction.commands().iter().filter_map(|command| command.slot);
    let Some(slot) = slots.next() else {
        return Ok(());
    };
    if slots.any(|other| other != slot) {
        return Err(CommandError::CROSS_SLOT);
    }
    check_slot(topology, now, keyspace, session, transaction.flags(), Commands::Queued(transaction), slot)
}

/// Checks that this node serves `slot` to this client.
#[inline]
fn check_slot(
    topology: &Topology,
    now: Now,
    keyspace: &Keyspace,
    session: &Session,
    flags: Flags,
    commands: Commands<'_>,
    slot: SlotIndex,
) -> Result<(), CommandError> {
    // Replicas also serve shard channels.
    let reads = session.flags.contains(SessionFlags::READONLY) || flags.contains(Flags::PUBSUB);
    let is_replica_read = reads && !flags.contains(Flags::WRITE);
    if topology.serves(slot, is_replica_read) {
        return Ok(());
    }
    check_open_slot_or_redirect(
        topology,
        now,
        keyspace,
        session,
        slot,
        OpenSlotRequest { commands, flags, is_replica_read },
    )
}

/// The slow path: accepts the request if the slot is open and its keys are served here, and redirects
/// otherwise.
#[cold]
fn check_open_slot_or_redirect(
    topology: &Topology,
    now: Now,
    keyspace: &Keyspace,
    session: &Session,
    slot: SlotIndex,
    request: OpenSlotRequest<'_>,
) -> Result<(), CommandError> {
    let redirect = topology.redirect(slot);
    if let Some(open) = topology.open_slot(slot)
        && matches!(redirect, Redirect::Moved { .. })
        && request.is_served(topology, now, keyspace, session, open)?
    {
        return Ok(());
    }
    Err(redirect.with_local_host(session.local_host()).into())
}
