//! Operations on a list of centroids that is sorted by mean.

use std::f64::consts::TAU;

/// A cluster of neighbouring observations.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Centroid {
    pub mean: f64,
    /// The number of observations.
    pub weight: u64,
}

impl Centroid {
    /// Adds the observations of `next`, whose mean is not smaller.
    fn absorb(&mut self, next: Self) {
        self.weight += next.weight;
        let (share, weight) = (next.weight as f64, self.weight as f64);
        let mut mean = self.mean + (next.mean - self.mean) * share / weight;
        if !mean.is_finite() {
            mean = self.mean * (1.0 - share / weight) + next.mean * (share / weight);
        }
        // Rounding must not break the order.
        self.mean = mean.clamp(self.mean, next.mean);
    }
}

/// Inserts `batch`, moving each existing centroid at most once.
pub(super) fn insert_sorted(centroids: &mut Vec<Centroid>, batch: &mut [Centroid]) {
    batch.sort_by(|first, second| first.mean.total_cmp(&second.mean));
    let mut end = centroids.len();
    centroids.extend_from_slice(batch);
    for (preceding, new) in batch.iter().enumerate().rev() {
        let at = centroids[..end].partition_point(|centroid| centroid.mean <= new.mean);
        centroids.copy_within(at..end, at + preceding + 1);
        centroids[at + preceding] = *new;
        end = at;
    }
}

/// Combines neighbours as far as the size bound allows. A centroid at quantile q may have a weight proportional
/// to q(1 - q), so the tails stay accurate and the two outermost centroids are never combined.
pub(super) fn compress(centroids: &mut Vec<Centroid>, total_weight: u64, compression: f64) {
    let total = total_weight as f64;
    let normalizer = compression / (TAU * total * libm::log(total));
    let bound = |rank: u64| rank as f64 / total * (1.0 - rank as f64 / total);
    let mut weight_before = 0;
    centroids.dedup_by(|next, current| {
        let weight = current.weight + next.weight;
        let fits = weight as f64 * normalizer <= bound(weight_before).min(bound(weight_before + weight));
        if fits {
            current.absorb(*next);
        } else {
            weight_before += current.weight;
        }
        fits
    });
}
