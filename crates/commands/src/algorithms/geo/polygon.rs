//! Polygons for geo searches. Edges are straight lines in the longitude-latitude plane.

use super::Point;
use super::area::radians_to_degrees;
use super::hash::Bounds;

/// A polygon of at least three vertices, in boundary order. The last vertex connects to the first.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Polygon {
    vertices: Vec<Point>,
}

impl Polygon {
    /// The minimum number of vertices.
    pub(crate) const VERTICES_MIN: usize = 3;

    /// Returns `None` if there are fewer than three vertices.
    pub(crate) fn new(vertices: Vec<Point>) -> Option<Self> {
        (vertices.len() >= Self::VERTICES_MIN).then_some(Self { vertices })
    }

    /// Returns the centroid of the vertices on the sphere. Distances are measured from this point.
    pub(crate) fn center(&self) -> Point {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
        for vertex in &self.vertices {
            let (longitude, latitude) = (vertex.longitude.to_radians(), vertex.latitude.to_radians());
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        let count = self.vertices.len() as f64;
        let (x, y, z) = (x / count, y / count, z / count);
        Point {
            longitude: radians_to_degrees(y.atan2(x)),
            latitude: radians_to_degrees(z.atan2((x * x + y * y).sqrt())),
        }
    }

    /// Returns whether `point` is inside, by ray casting: a ray to the east must cross the boundary an odd
    /// number of times.
    pub(super) fn contains(&self, point: Point) -> bool {
        let previous = self.vertices.iter().cycle().skip(self.vertices.len() - 1);
        let crossed = self.vertices.iter().zip(previous).filter(|(one, other)| {
            let spans_latitude = (one.latitude > point.latitude) != (other.latitude > point.latitude);
            let interpolate =
                |of: f64| of * (point.latitude - one.latitude) / (other.latitude - one.latitude);
            spans_latitude && point.longitude < interpolate(other.longitude - one.longitude) + one.longitude
        });
        crossed.count() % 2 == 1
    }

    /// Returns the polygon's bounding box in degrees.
    pub(super) fn bounds(&self) -> Bounds {
        let range = |degrees: fn(&Point) -> f64| {
            let all = self.vertices.iter().map(degrees);
            (all.clone().fold(f64::INFINITY, f64::min), all.fold(f64::NEG_INFINITY, f64::max))
        };
        Bounds { longitude: range(|vertex| vertex.longitude), latitude: range(|vertex| vertex.latitude) }
    }

    /// Returns the distance from the center to the farthest corner of the bounding box.
    pub(super) fn radius_m(&self) -> f64 {
        let Bounds { longitude: (west, east), latitude: (south, north) } = self.bounds();
        let center = self.center();
        let edges = [(west, north), (east, north), (west, south), (east, south)];
        let distances = edges.map(|(longitude, latitude)| center.distance_m(Point { longitude, latitude }));
        distances.into_iter().fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn polygon(vertices: &[(f64, f64)]) -> Polygon {
        let vertices = vertices.iter().map(|&(longitude, latitude)| Point { longitude, latitude });
        Polygon::new(vertices.collect()).unwrap()
    }

    #[test]
    fn point_in_a_concave_notch_is_outside() {
        let arrow = polygon(&[(0.0, 0.0), (10.0, 10.0), (0.0, 20.0), (5.0, 10.0)]);
        let contains = |longitude, latitude| arrow.contains(Point { longitude, latitude });
        assert!(contains(6.0, 10.0) && contains(3.0, 5.0));
        assert!(!contains(4.0, 10.0) && !contains(11.0, 10.0) && !contains(3.0, -1.0));
    }

    #[test]
    fn centroid_of_a_square_on_the_equator_is_its_midpoint() {
        let center = polygon(&[(10.0, -1.0), (12.0, -1.0), (12.0, 1.0), (10.0, 1.0)]).center();
        assert!((center.longitude - 11.0).abs() < 1e-9 && center.latitude.abs() < 1e-9, "{center:?}");
    }

    #[test]
    fn polygon_with_two_vertices_is_rejected() {
        assert_eq!(Polygon::new(vec![Point { longitude: 0.0, latitude: 0.0 }; 2]), None);
    }
}
