//! Finds expired cells. Each directory stores a lower bound on the expiry times in each child, so expiring
//! one key scans only one segment, however large the table is.

use super::node::{Node, child_index};
use crate::keyspace::cell::Cell;
use crate::keyspace::deadlines::NEVER_MS;
use crate::keyspace::segment::Segment;

/// The lower bound of a child that has to be scanned because its expiry times are unknown.
const UNKNOWN_EXPIRY_MS: i64 = i64::MIN;

impl Node {
    /// Lowers the bounds on the path to `hash` to at most `expiry_ms`.
    pub(super) fn record_expiry(&mut self, hash: u64, expiry_ms: i64) {
        let (mut node, mut level) = (self, 0);
        while let Some(directory) = node.directory_mut() {
            let child = child_index(hash, level);
            directory.earliest_ms[child] = expiry_ms.min(directory.earliest_ms[child]);
            node = &mut directory.children[child];
            level += 1;
        }
    }

    /// Visits up to `budget` cells that have expired at `now_ms`, using `expiry_ms` to read their expiry
    /// times. Returns a lower bound on the expiry times of the remaining cells.
    pub(super) fn visit_expired(
        &mut self,
        now_ms: i64,
        budget: &mut usize,
        expiry_ms: &impl Fn(Cell) -> i64,
        visit: &mut impl FnMut(Cell),
    ) -> i64 {
        let directory = match self {
            Node::Segment(segment) => {
                return visit_expired_in_segment(segment, now_ms, budget, expiry_ms, visit);
            }
            Node::Directory(directory) => {
                // SAFETY: a directory node holds the only pointer to its live `Directory`, and `&mut self`
                // makes the access exclusive.
                unsafe { directory.as_mut() }
            }
        };
        for (child, earliest_ms) in directory.children.iter_mut().zip(&mut directory.earliest_ms) {
            if *earliest_ms <= now_ms && *budget > 0 {
                *earliest_ms = child.visit_expired(now_ms, budget, expiry_ms, visit);
            }
        }
        directory.earliest_ms.into_iter().min().unwrap_or(NEVER_MS)
    }

    /// Returns the initial lower bound for a segment created by a split.
    pub(super) fn initial_bound_ms(segment: &Segment) -> i64 {
        if segment.volatile_len() == 0 { NEVER_MS } else { UNKNOWN_EXPIRY_MS }
    }
}

fn visit_expired_in_segment(
    segment: &Segment,
    now_ms: i64,
    budget: &mut usize,
    expiry_ms: &impl Fn(Cell) -> i64,
    visit: &mut impl FnMut(Cell),
) -> i64 {
    let mut earliest_ms = NEVER_MS;
    // The records are scattered in memory, but the loads are independent, so the CPU overlaps them.
    for &cell in segment.cells().iter().filter(|cell| cell.is_volatile()) {
        let expiry_ms = expiry_ms(cell);
        if expiry_ms > now_ms {
            earliest_ms = earliest_ms.min(expiry_ms);
        } else if *budget > 0 {
            *budget -= 1;
            visit(cell);
        } else {
            return UNKNOWN_EXPIRY_MS;
        }
    }
    earliest_ms
}
