//! Keeps the requests that wait for a node's disk from delaying the reads of other clients.
//!
//! A node refuses such a request on its main shared link. For a while, the worker then sends all writes over a
//! second shared link, the *write link*, where they still share their fsyncs.
//!
//! A client's operations in flight to one node all use the same link, which preserves their order. A pipeline's
//! reads therefore accompany its writes to the same node.

use super::Client;
use super::batch::OPERATIONS_MAX;
use super::operation::{Kind, Operation, State};
use crate::backend::{Backend, Lane, SharedLink};
use crate::routes::Destination;

/// How long the write links are used after a refusal. The next refusal costs each main link a reconnection.
const WRITE_LINKS_US: u64 = 60_000_000;

impl Client {
    /// Records that a node has refused an operation because it depends on the disk.
    #[cold]
    pub(super) fn move_to_write_link(&mut self, backend: &mut Backend, index: usize) {
        backend.write_links_until_us = backend.now_us() + WRITE_LINKS_US;
        self.batch.operations[index].details_mut().needs_disk = true;
    }

    /// Returns the shared link for an operation, or `None` if it must wait for the operations in flight.
    #[inline]
    pub(super) fn choose_shared_link(
        &mut self,
        backend: &Backend,
        index: usize,
        node: usize,
        lane: Lane,
    ) -> Option<SharedLink> {
        let uses_write_links = backend.now_us() < backend.write_links_until_us && lane == Lane::Shared;
        if self.schedule.in_flight == 0 {
            self.schedule.write_link_nodes =
                if uses_write_links { self.nodes_with_unsent_writes(backend, index) } else { 0 };
        }
        if self.schedule.write_link_nodes & node_mask(node) != 0 {
            return Some(SharedLink::Write);
        }
        let must_wait = uses_write_links && may_wait_for_disk(backend, &self.batch.operations[index]);
        (!must_wait).then_some(SharedLink::Main)
    }

    /// Returns the mask of the nodes at which an operation from `index` on may wait for the disk.
    #[inline(never)]
    fn nodes_with_unsent_writes(&self, backend: &Backend, index: usize) -> u64 {
        let mut mask = 0;
        for operation in self.batch.operations[index..].iter().take(OPERATIONS_MAX) {
            let ask = operation.details.as_ref().and_then(|details| details.ask);
            if operation.state == State::Waiting
                && may_wait_for_disk(backend, operation)
                && let Destination::Node(node) = backend.resolve(ask.unwrap_or(operation.route))
            {
                mask |= node_mask(node);
            }
        }
        mask
    }
}

fn may_wait_for_disk(backend: &Backend, operation: &Operation) -> bool {
    matches!(operation.kind, Kind::Write | Kind::Unrepeatable)
        // A shard without slots replicates its messages.
        || (operation.kind == Kind::Publish && !backend.options.is_sharded)
        || operation.details.as_ref().is_some_and(|details| details.needs_disk)
}

/// Returns a node's bit in a mask. Nodes that share a bit use the same kind of link.
#[inline]
fn node_mask(node: usize) -> u64 {
    1 << (node % 64)
}
