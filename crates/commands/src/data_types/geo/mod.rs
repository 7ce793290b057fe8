//! Geospatial commands. Locations are stored as members of a sorted set.

mod add;
mod polygon;
mod position;
mod radius;
mod search;

use pycluster_protocol::CommandError;
use pycluster_resp::{Protocol, Reply, parse_score};

use crate::Command;
use crate::algorithms::geo::Point;
use crate::call::Call;

/// A unit of length, as a number of metres.
#[derive(Clone, Copy)]
struct Unit(pub f64);

impl Unit {
    /// Parses argument `index` as a unit.
    ///
    /// # Errors
    /// Fails if the unit is unknown.
    pub(crate) fn parse(call: &Call<'_>, index: usize) -> Result<Self, CommandError> {
        let units = [("M", 1.0), ("KM", 1_000.0), ("FT", 0.3048), ("MI", 1_609.34)];
        let unit = units.into_iter().find(|(name, _)| call.is_keyword(index, name));
        unit.map(|(_, metres)| Self(metres))
            .ok_or(CommandError::from_static("ERR unsupported unit provided. please use M, KM, FT, MI"))
    }
}

/// Parses the longitude and latitude at arguments `index` and `index + 1`.
///
/// # Errors
/// Fails if a coordinate is not a number or is out of range.
fn parse_point(call: &Call<'_>, index: usize) -> Result<Point, CommandError> {
    let degrees = |index| parse_score(call.args.get(index)).ok_or(CommandError::NOT_A_FLOAT);
    let (longitude, latitude) = (degrees(index)?, degrees(index + 1)?);
    Point::new(longitude, latitude).ok_or_else(|| {
        CommandError::new(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"))
    })
}

/// Writes a coordinate with 17 decimal places, without trailing zeros.
fn reply_degrees(reply: &mut Reply, degrees: f64) {
    let text = format!("{degrees:.17}");
    let text = text.trim_end_matches('0').trim_end_matches('.');
    if reply.protocol == Protocol::Resp3 {
        reply.raw(format!(",{text}\r\n").as_bytes());
    } else {
        reply.bulk(text.as_bytes());
    }
}

/// Writes a point as a `[longitude, latitude]` array.
fn reply_point(reply: &mut Reply, point: Point) {
    reply.array(2);
    reply_degrees(reply, point.longitude);
    reply_degrees(reply, point.latitude);
}

/// Writes a distance with four decimal places.
fn reply_distance(reply: &mut Reply, distance: f64) {
    let scaled = (distance * 10_000.0).round_ties_even();
    let text = if scaled.abs() < 1e18 {
        let scaled = scaled as u64;
        format!("{}.{:04}", scaled / 10_000, scaled % 10_000)
    } else {
        format!("{distance:.4}")
    };
    reply.bulk(text.as_bytes());
}

/// The command tables of all submodules.
pub(crate) const TABLES: &[&[Command]] = &[add::TABLE, position::TABLE, radius::TABLE, search::TABLE];
