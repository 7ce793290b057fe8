//! The seeded choices of a simulation.

use pycluster_hashing::Rng;

pub(super) struct Dice {
    rng: Rng,
    /// On average, one of this many opportunities for a fault is taken. Zero means none.
    pub fault_interval: usize,
}

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self { rng: Rng::from_seed(seed), fault_interval: 0 }
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.rng.next_below(bound as u64) as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Returns whether a fault happens. A `weight` of 2 makes it twice as likely.
    pub(super) fn injects_fault(&mut self, weight: usize) -> bool {
        self.fault_interval > 0 && self.below(self.fault_interval) < weight
    }

    /// Returns a delay on either side of each of the proxy's timers.
    pub(super) fn delay_us(&mut self) -> u64 {
        self.pick(&[1_000, 5_000, 30_000, 120_000, 400_000, 1_500_000])
    }
}
