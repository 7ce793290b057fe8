//! The exact scan.

use crate::hnsw::Distances;
use crate::ranking::{Nearest, Ranked};
use crate::storage::{Probe, Store};
use crate::{Filter, Interrupted};

/// The number of vectors between two calls of `keep_going`.
const BATCH_SIZE: usize = 256;

/// The labels of the `k` nearest vectors within `radius` of `row` that pass `filter`, nearest first.
pub(crate) fn scan(
    store: &Store,
    row: &[u8],
    k: usize,
    radius: f64,
    filter: Option<Filter<'_>>,
    keep_going: &mut dyn FnMut(usize) -> bool,
) -> Result<Vec<Ranked>, Interrupted> {
    let probe = Probe::for_query(store, row, None);
    let mut nearest = Nearest::new(k);
    let count = filter.map_or(store.len(), |filter| filter.labels.len());
    let mut positions = Vec::with_capacity(count.min(BATCH_SIZE));
    for start in (0..count).step_by(BATCH_SIZE) {
        let batch = start..count.min(start + BATCH_SIZE);
        positions.clear();
        match filter {
            Some(filter) => {
                positions.extend(filter.labels[batch].iter().filter_map(|&label| store.position(label)))
            }
            None => positions.extend(batch.map(|position| position as u32)),
        }
        probe.for_each_distance(&positions, |position, distance| {
            if distance <= radius && distance <= nearest.bound() {
                nearest.offer(Ranked::new(store.label(position), distance));
            }
        });
        if !keep_going(positions.len()) {
            return Err(Interrupted);
        }
    }
    Ok(nearest.into_sorted())
}
