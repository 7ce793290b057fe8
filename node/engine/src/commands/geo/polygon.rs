//! Parsing of the BYPOLYGON option.

use super::point_at;
use crate::command_table::CommandError;
use crate::commands::call::Call;
use crate::geo::Polygon;
use crate::resp::parse_i64;

const TOO_FEW_CORNERS: CommandError =
    CommandError::text("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");

/// Parses a vertex count at argument `index`, followed by the longitude and latitude of each vertex. Returns
/// the polygon and the number of arguments consumed.
///
/// # Errors
/// Fails if there are fewer vertices than declared or fewer than three, or if a vertex is invalid.
pub(super) fn polygon_at(call: &Call<'_>, index: usize) -> Result<(Polygon, usize), CommandError> {
    let count = parse_i64(call.args.get(index)).and_then(|count| i32::try_from(count).ok());
    let count = count.ok_or(CommandError::text("ERR invalid number of vertices"))?;
    let there = (call.args.len() - index - 1) / 2;
    // Check the count against the arguments before allocating.
    let count = usize::try_from(count).ok().filter(|count| *count <= there).ok_or(TOO_FEW_CORNERS)?;
    if count < Polygon::CORNERS_MIN {
        return Err(TOO_FEW_CORNERS);
    }
    let corners = (0..count).map(|corner| point_at(call, index + 1 + 2 * corner));
    let polygon = Polygon::new(corners.collect::<Result<_, _>>()?).ok_or(TOO_FEW_CORNERS)?;
    Ok((polygon, 1 + 2 * count))
}
