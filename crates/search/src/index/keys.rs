//! Order-preserving 64-bit keys for numbers and for points on the Earth.

use std::f64::consts::{FRAC_PI_2, PI};

/// The radius that Redis's GEO commands use.
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
const LATITUDE_MAX: f64 = 85.051_128_78;
/// The low bits of the latitude. The 12 high bits select a strip that is about 5 km high.
const STRIP_SHIFT: u32 = 20;
const WITHIN_STRIP: u64 = (1 << STRIP_SHIFT) - 1;

/// Maps a number other than NaN to an integer with the same order. Both zeros have the same key.
pub(crate) fn number_key(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}

/// The inverse of [`number_key`].
pub(super) fn key_number(key: u64) -> f64 {
    f64::from_bits(if key >> 63 == 1 { key & !(1 << 63) } else { !key })
}

/// Parses a decimal number or an infinity, but not NaN.
pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// A position, rounded to about 1 cm.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    longitude: u32,
    latitude: u32,
}

impl Point {
    /// Returns `None` outside the range of Redis's GEO commands. The arguments are in degrees.
    pub(crate) fn new(longitude: f64, latitude: f64) -> Option<Self> {
        (longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX).then(|| Self {
            longitude: quantize(longitude.to_radians(), PI),
            latitude: quantize(latitude.to_radians(), FRAC_PI_2),
        })
    }

    /// Parses a longitude and a latitude that are separated by a comma or a space.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?.trim();
        let (longitude, latitude) = text.split_once(',').or_else(|| text.split_once(' '))?;
        Self::new(longitude.trim().parse().ok()?, latitude.trim().parse().ok()?)
    }

    /// Orders points by latitude strip, then by longitude, so that a circle covers one range per strip.
    pub(crate) fn key(self) -> u64 {
        let latitude = u64::from(self.latitude);
        (latitude >> STRIP_SHIFT << 32 | u64::from(self.longitude)) << STRIP_SHIFT | latitude & WITHIN_STRIP
    }

    pub(crate) fn from_key(key: u64) -> Self {
        let latitude = key >> (32 + STRIP_SHIFT) << STRIP_SHIFT | key & WITHIN_STRIP;
        Self { longitude: (key >> STRIP_SHIFT) as u32, latitude: latitude as u32 }
    }

    /// The longitude and the latitude in radians.
    pub(crate) fn radians(self) -> (f64, f64) {
        let angle = |value: u32, max: f64| (f64::from(value) / f64::from(u32::MAX) * 2.0 - 1.0) * max;
        (angle(self.longitude, PI), angle(self.latitude, FRAC_PI_2))
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Circle {
    pub center: Point,
    pub radius_m: f64,
}

impl Circle {
    /// Compares the haversine distance with the radius.
    pub(crate) fn contains(&self, point: Point) -> bool {
        let ((x1, y1), (x2, y2)) = (self.center.radians(), point.radians());
        let haversine = |angle: f64| (angle / 2.0).sin().powi(2);
        let chord = (haversine(y2 - y1) + y1.cos() * y2.cos() * haversine(x2 - x1)).sqrt();
        2.0 * EARTH_RADIUS_M * chord.min(1.0).asin() <= self.radius_m
    }

    /// Disjoint, inclusive ranges of keys that cover the circle.
    pub(crate) fn key_ranges(&self) -> impl Iterator<Item = (u64, u64)> + use<> {
        let (x, y) = self.center.radians();
        // The margin exceeds the rounding error of a point.
        let angle = self.radius_m / EARTH_RADIUS_M + 1e-8;
        let includes_pole = y.abs() + angle >= FRAC_PI_2;
        let half_width = (angle.sin() / y.cos()).min(1.0).asin();
        let (west, east) = (x - half_width, x + half_width);
        let spans = match () {
            () if includes_pole => [Some((-PI, PI)), None],
            () if west < -PI => [Some((-PI, east)), Some((west + 2.0 * PI, PI))],
            () if east > PI => [Some((-PI, east - 2.0 * PI)), Some((west, PI))],
            () => [Some((west, east)), None],
        };
        let strip = |latitude| quantize(latitude, FRAC_PI_2) >> STRIP_SHIFT;
        (strip(y - angle)..=strip(y + angle)).flat_map(move |strip| {
            let key = move |x| Point { longitude: quantize(x, PI), latitude: strip << STRIP_SHIFT }.key();
            spans.into_iter().flatten().map(move |(west, east)| (key(west), key(east) | WITHIN_STRIP))
        })
    }
}

/// Maps `-max..=max` to the range of `u32`. The cast saturates.
fn quantize(angle: f64, max: f64) -> u32 {
    ((angle / max + 1.0) / 2.0 * f64::from(u32::MAX)).round() as u32
}
