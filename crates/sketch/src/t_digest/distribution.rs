//! The queries of a t-digest, which interpolate between its centroids.

use super::Centroid;

/// A monotonic, piecewise linear mapping between ranks and values. Each query takes logarithmic time, except
/// for [`Self::trimmed_mean`].
///
/// Ranks are continuous here: the observation with index i occupies the ranks from i to i + 1.
#[derive(Debug)]
pub struct Distribution {
    /// One span for each centroid, and one for the minimum or maximum if it is not a centroid of its own.
    spans: Vec<Span>,
    /// The indexes of the spans that are centroids.
    centroids: std::ops::Range<usize>,
    weight: f64,
    min: f64,
    max: f64,
}

/// The ranks that a centroid occupies.
#[derive(Clone, Copy, Debug)]
struct Span {
    value: f64,
    start: f64,
    end: f64,
}

impl Span {
    /// Returns the first and the last rank at which the distribution has exactly this value. A single
    /// observation is exact throughout, and a larger centroid only in its middle.
    fn exact_ranks(self) -> (f64, f64) {
        let middle = (self.start + self.end) / 2.0;
        if self.end - self.start == 1.0 { (self.start, self.end) } else { (middle, middle) }
    }
}

impl Distribution {
    /// `centroids` must not be empty.
    pub(super) fn new(centroids: &[Centroid], min: f64, max: f64) -> Self {
        let (mut spans, mut weight) = (Vec::with_capacity(centroids.len() + 2), 0.0);
        if centroids[0].weight > 1 {
            spans.push(Span { value: min, start: 0.0, end: 1.0 });
        }
        let first = spans.len();
        for centroid in centroids {
            spans.push(Span { value: centroid.mean, start: weight, end: weight + centroid.weight as f64 });
            weight += centroid.weight as f64;
        }
        if centroids[centroids.len() - 1].weight > 1 {
            spans.push(Span { value: max, start: weight - 1.0, end: weight });
        }
        Self { spans, centroids: first..first + centroids.len(), weight, min, max }
    }

    /// Returns the value below which the given fraction of the observations lies.
    pub fn quantile(&self, fraction: f64) -> f64 {
        self.value_at(fraction * self.weight)
    }

    /// Returns the value of the observation with this index in ascending order, or infinity if there is none.
    pub fn value_by_rank(&self, rank: u64) -> f64 {
        if rank as f64 >= self.weight { f64::INFINITY } else { self.value_at(rank as f64) }
    }

    /// Like [`Self::value_by_rank`] in descending order, with negative infinity.
    pub fn value_by_reverse_rank(&self, rank: u64) -> f64 {
        let rank = self.weight - 1.0 - rank as f64;
        if rank < 0.0 { f64::NEG_INFINITY } else { self.value_at(rank) }
    }

    /// Returns the fraction of the observations that are below `value`, counting equal ones as half.
    pub fn cdf(&self, value: f64) -> f64 {
        self.weight_below(value) / self.weight
    }

    /// Returns the number of observations below `value`, counting equal ones as half, or -1 if `value` is below
    /// the minimum.
    pub fn rank(&self, value: f64) -> i64 {
        if value < self.min { -1 } else { round_half_down(self.weight_below(value)) }
    }

    /// Like [`Self::rank`] in descending order.
    pub fn reverse_rank(&self, value: f64) -> i64 {
        if value > self.max { -1 } else { round_half_down(self.weight - self.weight_below(value)) }
    }

    /// Returns the mean of the observations between two quantiles, with `0 <= low < high <= 1`.
    pub fn trimmed_mean(&self, low: f64, high: f64) -> f64 {
        let start = (low * self.weight).floor().min(self.weight - 1.0);
        let end = (high * self.weight).ceil().max(start + 1.0);
        let weighted_sum = |divisor: f64| -> f64 {
            let overlap = |span: &Span| (span.end.min(end) - span.start.max(start)).max(0.0);
            self.spans[self.centroids.clone()].iter().map(|span| span.value * (overlap(span) / divisor)).sum()
        };
        // Dividing last is more exact, but the sum can overflow.
        let mean = weighted_sum(1.0) / (end - start);
        if mean.is_finite() { mean } else { weighted_sum(end - start) }.clamp(self.min, self.max)
    }

    fn value_at(&self, rank: f64) -> f64 {
        if rank < 1.0 {
            return self.min;
        }
        if rank >= self.weight - 1.0 {
            return self.max;
        }
        // The first span ends at rank 1 and the last one at the total weight, so both neighbours exist.
        let index = self.spans.partition_point(|span| span.exact_ranks().1 <= rank);
        let (left, right) = (self.spans[index - 1], self.spans[index]);
        let (from_left, to_right) = (rank - left.exact_ranks().1, right.exact_ranks().0 - rank);
        if to_right <= 0.0 {
            return right.value;
        }
        let gap = from_left + to_right;
        let mut value = (left.value * to_right + right.value * from_left) / gap;
        if !value.is_finite() {
            value = left.value * (to_right / gap) + right.value * (from_left / gap);
        }
        value.clamp(left.value, right.value)
    }

    fn weight_below(&self, value: f64) -> f64 {
        let first_equal = self.spans.partition_point(|span| span.value < value);
        let first_greater = self.spans.partition_point(|span| span.value <= value);
        if first_equal < first_greater {
            return (self.spans[first_equal].start + self.spans[first_greater - 1].end) / 2.0;
        }
        if first_greater == 0 {
            return 0.0;
        }
        let left = self.spans[first_greater - 1];
        let Some(right) = self.spans.get(first_greater) else { return self.weight };
        let (start, end) = (left.exact_ranks().1, right.exact_ranks().0);
        let mut offset = (end - start) * (value - left.value) / (right.value - left.value);
        if !(offset.is_finite() && (right.value - left.value).is_finite()) {
            offset =
                (end - start) * ((value / 2.0 - left.value / 2.0) / (right.value / 2.0 - left.value / 2.0));
        }
        (start + offset).min(end)
    }
}

fn round_half_down(value: f64) -> i64 {
    (value - 0.5).ceil() as i64
}
