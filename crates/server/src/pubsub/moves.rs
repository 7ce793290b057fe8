//! The subscriptions that proxies are about to restore on this node. `server/clients/subscription_moves.rs` uses them.

use std::collections::HashSet;

use pycluster_protocol::SubscriptionKind;
use pycluster_resp::slot::SlotIndex;
use twox_hash::XxHash3_64;

use crate::clients::{ClientKey, Session, SessionFlags};

/// The channel name that a node announces while the other nodes must not publish.
pub const MOVE_MARKER: &[u8] = b"\0subscribers:moving";

/// The planned step that moves subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// This node may become its shard's primary.
    Promotion,
    /// This node imports slots, of which this is the first.
    Import(SlotIndex),
    /// A restarting proxy replaces links that it cannot pass to its successor.
    Handoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The cluster map does not name this node yet.
    Expected,
    /// This node holds back its messages until the subscriptions have arrived.
    Waiting,
    /// The other nodes have yet to acknowledge the announcement with this sequence number.
    Announcing(u64),
}

/// The subscriptions of one planned step, as fingerprints.
#[derive(Debug)]
pub(crate) struct Move {
    pub cause: Cause,
    pub phase: Phase,
    pub missing: HashSet<u64>,
    /// The subscriptions that arrived during [`Phase::Expected`]. In that phase, a rejection can still close
    /// their links.
    pub early: Vec<(u64, ClientKey)>,
    /// The subscribers also receive messages from other nodes, so [`MOVE_MARKER`] is announced.
    pub pauses_peers: bool,
    pub deadline_us: u64,
}

/// A node's part in all moves.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// At most one move for each cause.
    pub incoming: Vec<Move>,
    pub is_marker_announced: bool,
    /// While another node announces the marker, the time at which this node stops waiting for it.
    pub peer_deadline_us: Option<u64>,
    /// Until this time, a demoted node rejects the subscriptions of proxies that have outdated routes.
    pub departing_until_us: u64,
    /// Until this time, a node whose shard has given up slot 0 rejects the PUBLISH commands of proxies.
    pub former_home_until_us: u64,
    /// How long the bus of another host may be stalled without having failed. Zero on a single host.
    pub remote_delay_us: u64,
}

impl Moves {
    /// Returns whether this node has held back messages ever since the subscription left its previous link.
    pub(super) fn awaits(&self, session: &Session, kind: SubscriptionKind, name: &[u8]) -> bool {
        fingerprint(session, kind, name).is_some_and(|fingerprint| {
            self.incoming.iter().any(|each| {
                each.missing.contains(&fingerprint)
                    || each.early.iter().any(|(early, _)| *early == fingerprint)
            })
        })
    }

    /// Stops waiting for a subscription, because its client has restored or cancelled it.
    pub(super) fn settle(
        &mut self,
        session: &Session,
        kind: SubscriptionKind,
        name: &[u8],
        is_restored: bool,
    ) {
        for each in &mut self.incoming {
            if let Some(fingerprint) = fingerprint(session, kind, name)
                && each.missing.remove(&fingerprint)
                && is_restored
                && each.phase == Phase::Expected
            {
                each.early.push((fingerprint, session.key));
            }
        }
    }
}

/// Identifies a subscription of a proxy's client on all nodes. Returns `None` for any other connection.
pub(crate) fn fingerprint(session: &Session, kind: SubscriptionKind, name: &[u8]) -> Option<u64> {
    let id = if session.flags.contains(SessionFlags::DEDICATED_LINK) {
        session.id
    } else {
        session.subscriber_id?.get()
    };
    Some(XxHash3_64::oneshot(&[&id.to_le_bytes()[..], &[kind as u8], name].concat()))
}
