//! Disconnects a subscriber that may have missed a message in a planned step.
//!
//! A subscription is continuous if the proxy has read its old link up to the node's departure notice, and the new node
//! has held back its messages until the restore. The new node checks the latter (`LINKCONTINUE`). Only after the failure
//! of a node or of the network does a subscriber stay connected without this proof.

use super::Worker;
use super::links::LinkFailure;
use crate::backend::{Lane, Link};

/// A worker that does not run for this long has hung. An exiting node waits longer for its output to be read.
const HANG_US_MIN: u64 = 4_000_000;
/// The time that a worker may need after a hang to read its links up to their EOF.
const CATCH_UP_US: u64 = 2_000_000;

/// Detects that the worker has not read its links for a while.
#[derive(Default)]
pub(super) struct HangDetector {
    iteration_us: u64,
    catching_up_until_us: u64,
}

impl HangDetector {
    /// Records the start of an iteration. Only a worker that has clients runs periodically.
    #[inline]
    pub(super) fn record_iteration(&mut self, now_us: u64, has_clients: bool) {
        if now_us > std::mem::replace(&mut self.iteration_us, now_us) + HANG_US_MIN && has_clients {
            self.catching_up_until_us = now_us + CATCH_UP_US;
        }
    }
}

impl Worker {
    /// Decides how the owner's subscriptions continue after `link` has closed.
    pub(super) fn check_continuity(&mut self, link: &Link, failure: &LinkFailure) {
        let Some(client) = self.clients.get_mut(link.owner) else { return };
        let was_subscribed = match &client.dedicated {
            Some(dedicated) => {
                link.lane == Lane::Dedicated && dedicated.is_ready && dedicated.state.has_subscriptions()
            }
            None => link.is_confirmed,
        };
        let has_ended_in_order =
            link.is_departing || link.is_being_replaced || matches!(failure, LinkFailure::Halted(_));
        if !was_subscribed || has_ended_in_order || client.is_closing {
            return;
        }
        // The node may have discarded the notice together with other unread output.
        let was_unread = link.is_paused || self.backend.now_us() < self.hangs.catching_up_until_us;
        if link.retirement.is_some() || was_unread {
            client.abort("it may have missed messages from its former primary");
        } else {
            let cause = if let LinkFailure::Lost(cause) = failure { cause } else { "its link has failed" };
            client.tolerate_gap(&self.backend, cause);
        }
    }
}
