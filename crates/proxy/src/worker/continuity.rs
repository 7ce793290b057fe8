//! Disconnects a subscriber that may have missed a message.
//!
//! A subscription is continuous if the proxy has read its old link up to the node's departure notice, and the new node
//! has held back its messages until the restore. The new node checks the latter (`LINKCONTINUE`).

use std::sync::atomic::Ordering;

use pycluster_protocol::SubscriptionKind::{Channel, Pattern, Shard};

use super::Worker;
use super::links::LinkFailure;
use crate::backend::{Lane, Link};

impl Worker {
    /// Disconnects the owner of a closed link if the link carried subscriptions and did not end in a planned step.
    pub(super) fn check_continuity(&mut self, link: &Link, failure: &LinkFailure) {
        let has_ended_in_order =
            link.is_departing || link.is_being_replaced || matches!(failure, LinkFailure::Halted(_));
        let Some(client) = self.clients.get_mut(link.owner) else { return };
        let names = match &client.dedicated {
            Some(dedicated) => {
                (link.lane == Lane::Dedicated && dedicated.is_ready).then_some(&dedicated.state.subscriptions)
            }
            // A link from the proxy's predecessor is not marked as confirmed.
            None if link.lane == Lane::Subscription && (link.is_confirmed || link.pending.is_empty()) => {
                client.state.as_ref().and_then(|state| state.subscriptions.as_ref()).map(|it| &it.names)
            }
            None => None,
        };
        let was_subscribed = names.is_some_and(|names| {
            [Channel, Pattern, Shard]
                .into_iter()
                .any(|kind| names[kind as usize].iter().any(|name| !kind.is_for_invalidations(name)))
        });
        if was_subscribed && !has_ended_in_order && !client.is_closing && !client.is_aborted {
            self.backend.shared.subscription_gaps.fetch_add(1, Ordering::Relaxed);
            let cause = if let LinkFailure::Lost(cause) = failure { cause } else { "its link has failed" };
            client.abort(&format!("it may have missed messages: {cause}"));
        }
    }
}
