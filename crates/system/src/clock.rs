//! Clocks and random number generation for the engine.
//!
//! Other modules receive a [`Now`] or an [`Rng`] as an argument, so tests can control both.

use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use pycluster_hashing::Rng;

/// A reading of both clocks, taken once per batch of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Unix time in microseconds. The wall clock can be set back, so never measure intervals with it.
    pub unix_us: i64,
    /// Microseconds on CLOCK_MONOTONIC.
    pub monotonic_us: u64,
}

impl Now {
    /// Reads both clocks.
    #[inline]
    pub fn read() -> Self {
        // Unlike rustix, this calls libc, so a preloaded clock affects the engine and Python alike. Linux
        // accepts no time before the epoch.
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { unix_us: unix.as_micros() as i64, monotonic_us: monotonic_us() }
    }

    /// Returns the Unix time in milliseconds.
    #[inline]
    pub fn unix_ms(&self) -> i64 {
        self.unix_us / 1_000
    }

    /// Returns the whole seconds elapsed since `earlier`, unaffected by changes to the wall clock.
    #[inline]
    pub fn seconds_since(&self, earlier: Self) -> i64 {
        (self.monotonic_us.saturating_sub(earlier.monotonic_us) / 1_000_000) as i64
    }
}

/// Returns the time on `CLOCK_MONOTONIC` in microseconds.
pub fn monotonic_us() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000 + now.tv_nsec as u64 / 1_000
}

/// Returns the time on `CLOCK_BOOTTIME` in milliseconds. This clock keeps running while the machine is
/// suspended, so it is used for deadlines that other hosts rely on.
pub fn boottime_ms() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    now.tv_sec as u64 * 1_000 + now.tv_nsec as u64 / 1_000_000
}

/// Reads a cheap counter for timing individual commands. [`ticks_to_ns`] converts a difference to
/// nanoseconds.
#[inline]
pub fn ticks() -> u64 {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: RDTSC is available on every x86-64 processor and does not access memory.
    unsafe {
        core::arch::x86_64::_rdtsc()
    }
    #[cfg(not(target_arch = "x86_64"))]
    {
        let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
    }
}

/// Converts a difference of [`ticks`] to nanoseconds.
#[inline]
pub fn ticks_to_ns(ticks: u64) -> u64 {
    ((u128::from(ticks) * u128::from(*NS_PER_TICK.get_or_init(calibrate_ticks))) >> TICK_FRACTION_BITS) as u64
}

/// Converts a difference of [`ticks`] to microseconds.
pub fn ticks_to_us(ticks: u64) -> f64 {
    ticks_to_ns(ticks) as f64 / 1_000.0
}

/// The length of a tick, as a fixed-point number with [`TICK_FRACTION_BITS`] fractional bits.
static NS_PER_TICK: OnceLock<u64> = OnceLock::new();
const TICK_FRACTION_BITS: u32 = 32;

/// Measures the counter against the monotonic clock for 1 ms. The resulting accuracy of 0.1% is enough for
/// command statistics.
fn calibrate_ticks() -> u64 {
    let (start_us, start_ticks) = (monotonic_us(), ticks());
    loop {
        let elapsed_us = monotonic_us() - start_us;
        if elapsed_us >= 1_000 {
            let elapsed_ticks = u128::from((ticks() - start_ticks).max(1));
            return ((u128::from(elapsed_us * 1_000) << TICK_FRACTION_BITS) / elapsed_ticks) as u64;
        }
    }
}

/// Returns a generator seeded by the operating system.
pub fn seeded_rng() -> Rng {
    Rng::from_seed(random_seeds()[0])
}

/// Returns seeds for keyed hashing from the operating system's generator.
pub fn random_seeds() -> [u64; 4] {
    let mut seeds = [[0; 8]; 4];
    random_bytes(seeds.as_flattened_mut());
    seeds.map(u64::from_le_bytes)
}

/// Fills `bytes` with cryptographically secure random bytes.
pub fn random_bytes(bytes: &mut [u8]) {
    // Without randomness there are no secrets and no protection against hash flooding, so panic.
    getrandom::fill(bytes).expect("the operating system should provide random bytes");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_convert_to_elapsed_microseconds() {
        let start = ticks();
        let start_us = monotonic_us();
        while monotonic_us() - start_us < 500 {}
        let measured_us = ticks_to_us(ticks() - start);
        assert!((400.0..100_000.0).contains(&measured_us), "{measured_us} us");
    }
}
