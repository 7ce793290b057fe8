//! Search shapes (circle, rectangle and polygon) and the geohash cells that cover them.

use super::hash::Bounds;
use super::{Cell, EARTH_RADIUS_M, Point, Polygon, STEPS_MAX};

/// Half the length of the equator in the Mercator projection, in metres.
const MERCATOR_MAX_M: f64 = 20_037_726.37;

/// A search shape around a center point. Lengths are in metres.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Shape {
    Circle {
        radius_m: f64,
    },
    Rectangle {
        width_m: f64,
        height_m: f64,
    },
    /// A polygon, which defines its own center.
    Polygon(Polygon),
}

impl Shape {
    /// Returns the distance of `point` from `center`, or `None` if the point is outside the shape.
    pub(crate) fn distance_within(&self, center: Point, point: Point) -> Option<f64> {
        match *self {
            Self::Circle { radius_m } => {
                Some(center.distance_m(point)).filter(|distance| *distance <= radius_m)
            }
            Self::Rectangle { width_m, height_m } => {
                if point.latitude_distance_m(center) > height_m / 2.0 {
                    return None;
                }
                let on_center_meridian = Point { longitude: center.longitude, ..point };
                let inside = point.distance_m(on_center_meridian) <= width_m / 2.0;
                inside.then(|| center.distance_m(point))
            }
            Self::Polygon(ref polygon) => polygon.contains(point).then(|| center.distance_m(point)),
        }
    }

    fn radius_m(&self) -> f64 {
        match *self {
            Self::Circle { radius_m } => radius_m,
            Self::Rectangle { width_m, height_m } => {
                ((width_m / 2.0) * (width_m / 2.0) + (height_m / 2.0) * (height_m / 2.0)).sqrt()
            }
            Self::Polygon(ref polygon) => polygon.radius_m(),
        }
    }

    /// Returns the shape's bounding box in degrees.
    fn bounds(&self, center: Point) -> Bounds {
        let (half_width, half_height) = match *self {
            Self::Circle { radius_m } => (radius_m, radius_m),
            Self::Rectangle { width_m, height_m } => (width_m / 2.0, height_m / 2.0),
            Self::Polygon(ref polygon) => return polygon.bounds(),
        };
        let Point { longitude, latitude } = center;
        let delta = radians_to_degrees(half_height / EARTH_RADIUS_M);
        let longitude_span =
            |latitude: f64| radians_to_degrees(half_width / EARTH_RADIUS_M / latitude.to_radians().cos());
        // The edge nearer to the pole spans more degrees of longitude.
        let delta_longitude =
            if latitude < 0.0 { longitude_span(latitude - delta) } else { longitude_span(latitude + delta) };
        Bounds {
            longitude: (longitude - delta_longitude, longitude + delta_longitude),
            latitude: (latitude - delta, latitude + delta),
        }
    }
}

/// Converts radians to degrees with the same division as the C code, so that the results are identical.
pub(super) fn radians_to_degrees(radians: f64) -> f64 {
    radians / (std::f64::consts::PI / 180.0)
}

/// Estimates the finest geohash precision at which a 3x3 block of cells covers a circle of this radius.
fn estimated_steps(radius_m: f64, latitude: f64) -> u32 {
    if radius_m == 0.0 {
        return STEPS_MAX;
    }
    let mut radius_m = radius_m;
    let mut steps = 1i32;
    while radius_m < MERCATOR_MAX_M {
        radius_m *= 2.0;
        steps += 1;
    }
    steps -= 2;
    // Cells get narrower towards the poles.
    if latitude.abs() > 66.0 {
        steps -= 1;
    }
    if latitude.abs() > 80.0 {
        steps -= 1;
    }
    steps.clamp(1, STEPS_MAX as i32) as u32
}

/// The order in which cells are searched: the middle one, then north, south, east and west, then the
/// diagonals.
const NEIGHBOUR_OFFSETS: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

/// Returns the cells that cover `shape`, in the order in which Redis searches them. That determines the order
/// of unsorted results.
pub(crate) fn covering_cells(shape: &Shape, center: Point) -> Vec<Cell> {
    let bounds = shape.bounds(center);
    let mut steps = estimated_steps(shape.radius_m(), center.latitude);
    let mut middle = Cell::containing(center, steps);
    let edge = |x, y| middle.neighbour(x, y).bounds();
    let too_small = edge(0, 1).latitude.1 < bounds.latitude.1
        || edge(0, -1).latitude.0 > bounds.latitude.0
        || edge(1, 0).longitude.1 < bounds.longitude.1
        || edge(-1, 0).longitude.0 > bounds.longitude.0;
    if steps > 1 && too_small {
        steps -= 1;
        middle = Cell::containing(center, steps);
    }
    let inside = middle.bounds();
    let is_needed = |(x, y): (i32, i32)| {
        steps < 2
            || !((y < 0 && inside.latitude.0 < bounds.latitude.0)
                || (y > 0 && inside.latitude.1 > bounds.latitude.1)
                || (x < 0 && inside.longitude.0 < bounds.longitude.0)
                || (x > 0 && inside.longitude.1 > bounds.longitude.1))
    };
    let needed = NEIGHBOUR_OFFSETS.into_iter().filter(|offset| is_needed(*offset));
    let mut cells: Vec<Cell> = needed.map(|(x, y)| middle.neighbour(x, y)).collect();
    // At low precision, opposite neighbours can be the same cell.
    cells.dedup();
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn covering_cells_contain_every_point_of_the_shape() {
        let mut state = 1u64;
        let mut next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 11) as f64 / (1u64 << 53) as f64
        };
        for _ in 0..2_000 {
            let center = Point::new(next() * 300.0 - 150.0, next() * 140.0 - 70.0).unwrap();
            let radius_m = 10f64.powf(next() * 5.0);
            let shape = Shape::Circle { radius_m };
            let cells = covering_cells(&shape, center);
            let bounds = shape.bounds(center);
            let within = |(from, to): (f64, f64), fraction: f64| from + (to - from) * fraction;
            let (longitude, latitude) = (within(bounds.longitude, next()), within(bounds.latitude, next()));
            let Some(point) = Point::new(longitude, latitude) else { continue };
            if shape.distance_within(center, point).is_some() {
                let score = point.score();
                let found =
                    cells.iter().any(|cell| cell.score_range().0 <= score && score < cell.score_range().1);
                assert!(found, "{center:?} {radius_m} {point:?}");
            }
        }
    }
}
