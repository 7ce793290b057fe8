//! Clocks and random number generation for the engine.
//!
//! Other modules receive a [`Now`] or an [`Rng`] as an argument, so tests can control both.

use std::sync::OnceLock;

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
    pub fn read() -> Self {
        let unix = rustix::time::clock_gettime(rustix::time::ClockId::Realtime);
        Self { unix_us: unix.tv_sec * 1_000_000 + unix.tv_nsec / 1_000, monotonic_us: monotonic_us() }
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

/// A small pseudorandom generator (SplitMix64) for sampling and jitter. Not cryptographically secure.
///
/// Source: Steele, Lea and Flood, "Fast splittable pseudorandom number generators", OOPSLA 2014.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates a deterministic generator from `seed`.
    pub fn from_seed(seed: u64) -> Self {
        Self(seed)
    }

    /// Creates a generator seeded by the operating system.
    pub fn from_system() -> Self {
        Self(random_seeds()[0])
    }

    /// Returns the next 64 random bits.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0. The bias is below `bound` / 2^64.
    #[inline]
    pub fn next_below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a number in `0.0..1.0`.
    #[inline]
    pub fn next_f64(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }
}

/// Returns seeds for keyed hashing from the operating system's generator.
pub fn random_seeds() -> [u64; 4] {
    let mut bytes = [0u8; 32];
    random_bytes(&mut bytes);
    let mut seeds = [0u64; 4];
    for (seed, chunk) in seeds.iter_mut().zip(bytes.chunks_exact(8)) {
        *seed = u64::from_le_bytes(chunk.try_into().expect("chunks of eight bytes"));
    }
    seeds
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
    fn rng_is_deterministic_and_stays_below_the_bound() {
        let (mut a, mut b) = (Rng::from_seed(7), Rng::from_seed(7));
        for _ in 0..1_000 {
            let value = a.next_below(10);
            assert_eq!(value, b.next_below(10));
            assert!(value < 10);
        }
        assert_eq!(a.next_below(0), 0);
        assert!(a.next_f64() < 1.0);
    }

    #[test]
    fn ticks_convert_to_elapsed_microseconds() {
        let start = ticks();
        let start_us = monotonic_us();
        while monotonic_us() - start_us < 500 {}
        let measured_us = ticks_to_us(ticks() - start);
        assert!((400.0..100_000.0).contains(&measured_us), "{measured_us} us");
    }
}
