//! The share of the cache that S3-FIFO's small queue gets.
//!
//! A read that misses a recently evicted key shows which queue was too short. The share moves towards the
//! queue whose victims are more likely to be read again.
//!
//! Source: Megiddo and Modha, "ARC: a self-tuning, low overhead replacement cache", FAST 2003.

/// The smallest and initial share. With the S3-FIFO paper's 1/10, bursty workloads have a much lower hit rate
/// than under LRU, and other workloads gain very little.
pub(super) const SHARE_MIN: f64 = 1.0 / 7.0;
/// The largest share. Sampling finds a key up to an eighth of the cache after it is due, and the main queue
/// needs the remainder.
const SHARE_MAX: f64 = 0.8;
/// The share changes in multiples of this step, because each change recomputes the queue's length.
const SHARE_STEP: f64 = 1.0 / 64.0;
/// Demand may fall this far below [`SHARE_MIN`], so that noise does not extend the queue.
const HYSTERESIS: f64 = 0.25;
/// Keys by which the small queue grows when a read misses one of its victims.
const GROWTH_KEYS: f64 = 8.0;
/// Weight of a missed victim of the main queue, relative to one of the small queue. A tie favors the
/// initial share, at which eviction is cheaper.
const MAIN_WEIGHT: f64 = 2.0;
/// Weight of any other miss. It exceeds the false positive rate of the ghost queue, so that false positives
/// alone do not extend the small queue.
const UNRELATED_WEIGHT: f64 = 0.002;

/// The result of looking up a missed key in the ghost queue.
#[derive(Clone, Copy, Debug)]
pub(super) enum Miss {
    /// The key was not evicted recently, or its miss has already been counted.
    Unrelated,
    /// The small queue evicted the key. `rarity` is the number of other victims per victim of this queue.
    SmallVictim { rarity: f64 },
    /// The main queue evicted the key.
    MainVictim { rarity: f64 },
}

/// An adaptive share between [`SHARE_MIN`] and [`SHARE_MAX`].
#[derive(Debug, Default)]
pub(super) struct SmallShare {
    /// The share above [`SHARE_MIN`] that the observed misses indicate.
    demand: f64,
}

impl SmallShare {
    /// Returns the share of the cache's bytes.
    #[inline]
    pub(super) fn get(&self) -> f64 {
        SHARE_MIN + f64::from((self.demand / SHARE_STEP) as u32) * SHARE_STEP
    }

    /// Whether the share exceeds [`SHARE_MIN`].
    #[inline]
    pub(super) fn is_extended(&self) -> bool {
        self.demand >= SHARE_STEP
    }

    /// Adapts the share to a miss that was looked up among `ghosts` ghost entries.
    #[inline]
    pub(super) fn record(&mut self, miss: Miss, ghosts: usize) {
        let weight = match miss {
            Miss::Unrelated => -UNRELATED_WEIGHT,
            Miss::SmallVictim { rarity } => rarity.max(1.0),
            Miss::MainVictim { rarity } => -MAIN_WEIGHT * rarity.max(1.0),
        };
        let demand = self.demand + weight * GROWTH_KEYS / ghosts as f64;
        self.demand = demand.clamp(-HYSTERESIS, SHARE_MAX - SHARE_MIN);
    }
}
