//! Binary geohashes: the map is bisected repeatedly, alternating between longitude and latitude.

use super::Point;

/// The largest absolute longitude and latitude that can be encoded, in degrees.
pub(crate) const LONGITUDE_MAX: f64 = 180.0;
pub(crate) const LATITUDE_MAX: f64 = 85.051_128_78;

/// The precision of a score: the number of times each axis is bisected.
pub(crate) const STEPS_MAX: u32 = 26;

const LONGITUDE_BITS: u64 = 0xaaaa_aaaa_aaaa_aaaa;
const LATITUDE_BITS: u64 = 0x5555_5555_5555_5555;

/// A geohash cell: the rectangle left after bisecting each axis `steps` times. `bits` has two bits per step,
/// longitude first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    pub bits: u64,
    pub steps: u32,
}

/// A bounding box, as (minimum, maximum) pairs in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Bounds {
    pub(crate) longitude: (f64, f64),
    pub(crate) latitude: (f64, f64),
}

impl Cell {
    /// Returns the cell that contains `point`.
    pub(crate) fn containing(point: Point, steps: u32) -> Self {
        Self::containing_with_limits(point, steps, LONGITUDE_MAX, LATITUDE_MAX)
    }

    /// Like `containing`, but with custom coordinate limits.
    pub(super) fn containing_with_limits(
        point: Point,
        steps: u32,
        longitude_max: f64,
        latitude_max: f64,
    ) -> Self {
        let grid_index = |degrees: f64, max: f64| {
            let fraction = (degrees + max) / (max + max);
            (fraction * f64::from(1u32 << steps)) as u32
        };
        let (x, y) = (grid_index(point.longitude, longitude_max), grid_index(point.latitude, latitude_max));
        Self { bits: spread_bits(x) << 1 | spread_bits(y), steps }
    }

    /// Returns the cell's bounding box.
    pub(crate) fn bounds(self) -> Bounds {
        let side = f64::from(1u32 << self.steps);
        let range = |grid_index: u32, max: f64| {
            let edge = |grid_index: f64| -max + (grid_index / side) * (max + max);
            (edge(f64::from(grid_index)), edge(f64::from(grid_index) + 1.0))
        };
        Bounds {
            longitude: range(compact_even_bits(self.bits >> 1), LONGITUDE_MAX),
            latitude: range(compact_even_bits(self.bits), LATITUDE_MAX),
        }
    }

    /// Returns the cell's center.
    pub(crate) fn center(self) -> Point {
        let Bounds { longitude, latitude } = self.bounds();
        let middle = |(from, to): (f64, f64), max: f64| ((from + to) / 2.0).clamp(-max, max);
        Point { longitude: middle(longitude, LONGITUDE_MAX), latitude: middle(latitude, LATITUDE_MAX) }
    }

    /// Returns the cell `x` columns to the east and `y` rows to the north, each -1, 0 or 1. Wraps around at
    /// the edges of the map.
    pub(crate) fn neighbour(self, x: i32, y: i32) -> Self {
        let used = u64::MAX >> (64 - 2 * self.steps);
        let step = |own: u64, others: u64, by: i32| match by {
            0 => self.bits & own,
            1 => (self.bits & own).wrapping_add((others & used) + 1) & own & used,
            _ => (self.bits & own | others & used).wrapping_sub((others & used) + 1) & own & used,
        };
        let x = step(LONGITUDE_BITS, LATITUDE_BITS, x);
        let y = step(LATITUDE_BITS, LONGITUDE_BITS, y);
        Self { bits: x | y, ..self }
    }

    /// Returns the half-open range of scores of the points in this cell.
    pub(crate) fn score_range(self) -> (f64, f64) {
        let unused = 2 * (STEPS_MAX - self.steps);
        ((self.bits << unused) as f64, ((self.bits + 1) << unused) as f64)
    }
}

/// Moves bit `i` of `number` to bit `2 * i`, for interleaving.
fn spread_bits(number: u32) -> u64 {
    let mut bits = u64::from(number);
    for (shift, mask) in [
        (16, 0x0000_ffff_0000_ffff),
        (8, 0x00ff_00ff_00ff_00ff),
        (4, 0x0f0f_0f0f_0f0f_0f0f),
        (2, 0x3333_3333_3333_3333),
        (1, LATITUDE_BITS),
    ] {
        bits = (bits | bits << shift) & mask;
    }
    bits
}

/// The inverse of `spread_bits`: compacts the even-numbered bits.
fn compact_even_bits(number: u64) -> u32 {
    let mut bits = number & LATITUDE_BITS;
    for (shift, mask) in [
        (1, 0x3333_3333_3333_3333),
        (2, 0x0f0f_0f0f_0f0f_0f0f),
        (4, 0x00ff_00ff_00ff_00ff),
        (8, 0x0000_ffff_0000_ffff),
        (16, 0x0000_0000_ffff_ffff),
    ] {
        bits = (bits | bits >> shift) & mask;
    }
    bits as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bit_interleaving_round_trips() {
        for number in [0, 1, 2, 0x1234_5678, u32::MAX] {
            assert_eq!(compact_even_bits(spread_bits(number)), number);
            assert_eq!(compact_even_bits(spread_bits(number) << 1 >> 1), number);
        }
    }

    #[test]
    fn neighbours_are_adjacent_and_wrap_around_the_map() {
        let cell = Cell::containing(Point::new(13.0, 38.0).unwrap(), 10);
        assert_eq!(cell.neighbour(1, 0).bounds().longitude.0, cell.bounds().longitude.1);
        assert_eq!(cell.neighbour(0, -1).bounds().latitude.1, cell.bounds().latitude.0);
        assert_eq!(cell.neighbour(1, 1).neighbour(-1, -1), cell);
        let edge = Cell::containing(Point::new(179.99, 0.0).unwrap(), 10);
        assert!(edge.neighbour(1, 0).bounds().longitude.0 == -180.0);
    }
}
