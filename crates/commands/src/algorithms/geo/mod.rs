//! Geospatial math: Redis-compatible geohash scores, distances and search areas.

mod area;
mod hash;
mod polygon;

pub(crate) use area::{Shape, covering_cells};
pub(crate) use hash::Cell;
pub(crate) use hash::{LATITUDE_MAX, LONGITUDE_MAX, STEPS_MAX};
pub(crate) use polygon::Polygon;

/// The Earth radius used for distances, in metres.
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;

/// A longitude and latitude, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    pub(crate) longitude: f64,
    pub(crate) latitude: f64,
}

impl Point {
    /// Returns `None` if a geohash cannot encode the point. Latitudes within about five degrees of a pole are
    /// out of range.
    pub(crate) fn new(longitude: f64, latitude: f64) -> Option<Self> {
        let inside = (-LONGITUDE_MAX..=LONGITUDE_MAX).contains(&longitude)
            && (-LATITUDE_MAX..=LATITUDE_MAX).contains(&latitude);
        inside.then_some(Self { longitude, latitude })
    }

    /// Decodes a member's score into a point, accurate to within a metre.
    pub(crate) fn from_score(score: f64) -> Self {
        Cell { bits: score as u64, steps: STEPS_MAX }.center()
    }

    /// Encodes the point as a sorted set score.
    pub(crate) fn score(self) -> f64 {
        Cell::containing(self, STEPS_MAX).bits as f64
    }

    /// Returns the standard 11-character geohash string. The last character is always `0`.
    pub(crate) fn geohash(self) -> String {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        // Standard geohashes cover latitudes up to 90 degrees.
        let bits = Cell::containing_with_limits(self, STEPS_MAX, LONGITUDE_MAX, 90.0).bits;
        let digit = |index: u32| if index == 10 { 0 } else { bits >> (52 - 5 * (index + 1)) & 0x1f };
        (0..11).map(|index| char::from(ALPHABET[digit(index) as usize])).collect()
    }

    /// Returns the great-circle distance to `other` in metres, by the haversine formula.
    pub(crate) fn distance_m(self, other: Self) -> f64 {
        let v = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if v == 0.0 {
            return self.latitude_distance_m(other);
        }
        let (one, two) = (self.latitude.to_radians(), other.latitude.to_radians());
        let u = ((two - one) / 2.0).sin();
        let a = u * u + one.cos() * two.cos() * v * v;
        2.0 * EARTH_RADIUS_M * a.sqrt().asin()
    }

    /// Returns the north-south distance to `other` in metres.
    fn latitude_distance_m(self, other: Self) -> f64 {
        EARTH_RADIUS_M * (other.latitude.to_radians() - self.latitude.to_radians()).abs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_encodes_to_the_expected_score_and_geohash() {
        let palermo = Point::new(13.361389, 38.115556).unwrap();
        assert_eq!(palermo.score(), 3_479_099_956_230_698.0);
        assert_eq!(palermo.geohash(), "sqc8b49rny0");
        let read = Point::from_score(palermo.score());
        assert_eq!(
            format!("{:.17} {:.17}", read.longitude, read.latitude),
            "13.36138933897018433 38.11555639549629859"
        );
        let catania = Point::new(15.087269, 37.502669).unwrap();
        let catania = Point::from_score(catania.score());
        assert_eq!(format!("{:.4}", read.distance_m(catania)), "166274.1516");
    }

    #[test]
    fn out_of_range_coordinates_are_rejected() {
        assert_eq!(Point::new(180.1, 0.0), None);
        assert_eq!(Point::new(0.0, -85.06), None);
        assert_eq!(Point::new(f64::NAN, 0.0), None);
    }
}
