//! Parsing of the BYPOLYGON option.

use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;

use super::parse_point;
use crate::algorithms::geo::Polygon;
use crate::call::Call;

const TOO_FEW_VERTICES_ERROR: CommandError =
    CommandError::from_static("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");

/// Parses a vertex count at argument `index`, followed by the longitude and latitude of each vertex. Returns
/// the polygon and the number of arguments consumed.
///
/// # Errors
/// Fails if there are fewer vertices than declared or fewer than three, or if a vertex is invalid.
pub(super) fn parse_polygon(call: &Call<'_>, index: usize) -> Result<(Polygon, usize), CommandError> {
    let count = parse_i64(call.args.get(index)).and_then(|count| i32::try_from(count).ok());
    let count = count.ok_or(CommandError::from_static("ERR invalid number of vertices"))?;
    let available = (call.args.len() - index - 1) / 2;
    // Check the count against the arguments before allocating.
    let count =
        usize::try_from(count).ok().filter(|count| *count <= available).ok_or(TOO_FEW_VERTICES_ERROR)?;
    if count < Polygon::VERTICES_MIN {
        return Err(TOO_FEW_VERTICES_ERROR);
    }
    let vertices = (0..count).map(|vertex| parse_point(call, index + 1 + 2 * vertex));
    let polygon = Polygon::new(vertices.collect::<Result<_, _>>()?).ok_or(TOO_FEW_VERTICES_ERROR)?;
    Ok((polygon, 1 + 2 * count))
}
