//! GEOSEARCH and GEOSEARCHSTORE: find the members inside a circle, rectangle or polygon.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::{Reply, parse_score, truncate_at_nul};
use pycluster_store::collections::sorted_set::{Boundary, Direction, ScoredMember};

use super::polygon::parse_polygon;
use super::{Unit, parse_point, reply_distance, reply_point};
use crate::Command;
use crate::algorithms::geo::{Point, Shape, covering_cells};
use crate::call::{Call, CommandResult};
use crate::data_types::sorted_set::store::store;
use crate::data_types::sorted_set::value::ZsetRef;

/// A parsed geo search.
#[derive(Default)]
pub(super) struct Query {
    pub center: Option<Point>,
    /// True if FROMMEMBER was given, even if the key does not exist.
    from_member: bool,
    shape: Option<Shape>,
    unit_m: f64,
    with_distance: bool,
    with_hash: bool,
    with_coordinates: bool,
    order: Option<Direction>,
    /// Maximum number of results; 0 means unlimited.
    count: usize,
    any: bool,
    pub(crate) store_distance: bool,
}

impl Query {
    /// Parses the options that follow the key. `key` is the key's argument index and `set` is its value.
    fn parse(
        call: &Call<'_>,
        key: usize,
        set: Option<ZsetRef<'_>>,
        is_store: bool,
    ) -> Result<Self, CommandError> {
        let mut query = Self::default();
        let mut index = key + 1;
        while index < call.args.len() {
            index += if let Some(consumed) = query.parse_option(call, index)? {
                consumed
            } else if is_store && call.is_keyword(index, "STOREDIST") {
                query.store_distance = true;
                1
            } else {
                query.parse_area_option(call, index, set)?
            };
        }
        query.check(call, is_store)?;
        Ok(query)
    }

    /// Parses an option that orders or limits the results or adds details to them. Returns the number of
    /// arguments consumed, or `None` if argument `index` is not such an option.
    pub(crate) fn parse_option(
        &mut self,
        call: &Call<'_>,
        index: usize,
    ) -> Result<Option<usize>, CommandError> {
        let is = |word| call.is_keyword(index, word);
        if is("WITHDIST") {
            self.with_distance = true;
        } else if is("WITHHASH") {
            self.with_hash = true;
        } else if is("WITHCOORD") {
            self.with_coordinates = true;
        } else if is("ANY") {
            self.any = true;
        } else if is("ASC") {
            self.order = Some(Direction::Ascending);
        } else if is("DESC") {
            self.order = Some(Direction::Descending);
        } else if is("COUNT") && index + 1 < call.args.len() {
            let count = usize::try_from(call.parse_integer(index + 1)?).unwrap_or(0);
            self.count = Some(count).filter(|count| *count > 0).ok_or(COUNT_TOO_SMALL_ERROR)?;
            return Ok(Some(2));
        } else {
            return Ok(None);
        }
        Ok(Some(1))
    }

    /// Centres the search on the member named by argument `index`.
    ///
    /// # Errors
    /// Fails if the member is not in the set.
    pub(crate) fn center_on_member(
        &mut self,
        call: &Call<'_>,
        index: usize,
        set: ZsetRef<'_>,
    ) -> CommandResult {
        let member = call.args.get(index);
        let score = set.score(member).ok_or_else(|| {
            // As in Redis, the member name in the error is cut at the first NUL.
            CommandError::new([b"ERR member ", truncate_at_nul(member), b" does not exist"].concat())
        })?;
        self.center = Some(Point::from_score(score));
        Ok(())
    }

    /// Sets the shape to a circle, with the radius at argument `index` and the unit after it.
    ///
    /// # Errors
    /// Fails if the radius is not a number or is negative, or if the unit is unknown.
    pub(crate) fn parse_radius(&mut self, call: &Call<'_>, index: usize) -> CommandResult {
        let radius = parse_length(call, index, "ERR need numeric radius")?;
        if radius < 0.0 {
            return Err(CommandError::from_static("ERR radius cannot be negative"));
        }
        self.unit_m = Unit::parse(call, index + 1)?.0;
        self.shape = Some(Shape::Circle { radius_m: radius * self.unit_m });
        Ok(())
    }

    /// Returns whether WITHDIST, WITHHASH or WITHCOORD was given.
    pub(crate) fn wants_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_coordinates
    }

    /// Validates the ANY option.
    ///
    /// # Errors
    /// Fails if ANY was given without COUNT.
    pub(crate) fn check_any_option(&self) -> CommandResult {
        if self.any && self.count == 0 {
            return Err(CommandError::from_static("ERR the ANY argument requires COUNT argument"));
        }
        Ok(())
    }

    /// Parses an option that sets the centre or shape of the search. Returns the number of arguments
    /// consumed.
    fn parse_area_option(
        &mut self,
        call: &Call<'_>,
        index: usize,
        set: Option<ZsetRef<'_>>,
    ) -> Result<usize, CommandError> {
        let remaining = call.args.len() - index - 1;
        let from_point = self.center.is_some() && !self.from_member;
        let (by_circle, by_rectangle, by_polygon) = (
            matches!(self.shape, Some(Shape::Circle { .. })),
            matches!(self.shape, Some(Shape::Rectangle { .. })),
            matches!(self.shape, Some(Shape::Polygon(_))),
        );
        let is = |word| call.is_keyword(index, word);
        if is("FROMMEMBER") && remaining >= 1 && !from_point {
            self.from_member = true;
            if let Some(set) = set {
                self.center_on_member(call, index + 1, set)?;
            }
            return Ok(2);
        }
        if is("FROMLONLAT") && remaining >= 2 && !self.from_member && !by_polygon {
            self.center = Some(parse_point(call, index + 1)?);
            return Ok(3);
        }
        if is("BYRADIUS") && remaining >= 2 && !by_rectangle && !by_polygon {
            self.parse_radius(call, index + 1)?;
            return Ok(3);
        }
        if is("BYBOX") && remaining >= 3 && !by_circle && !by_polygon {
            let width = parse_length(call, index + 1, "ERR need numeric width")?;
            let height = parse_length(call, index + 2, "ERR need numeric height")?;
            if width < 0.0 || height < 0.0 {
                return Err(CommandError::from_static("ERR height or width cannot be negative"));
            }
            self.unit_m = Unit::parse(call, index + 3)?.0;
            self.shape =
                Some(Shape::Rectangle { width_m: width * self.unit_m, height_m: height * self.unit_m });
            return Ok(4);
        }
        // A polygon defines its own position, so it excludes FROMMEMBER and FROMLONLAT.
        let area_is_unset = self.center.is_none() && !self.from_member && self.shape.is_none();
        if is("BYPOLYGON") && remaining >= 2 && (area_is_unset || by_polygon) {
            let (polygon, consumed) = parse_polygon(call, index + 1)?;
            self.center = Some(polygon.center());
            self.unit_m = 1.0;
            self.shape = Some(Shape::Polygon(polygon));
            return Ok(1 + consumed);
        }
        Err(CommandError::SYNTAX)
    }

    fn check(&self, call: &Call<'_>, is_store: bool) -> CommandResult {
        if is_store && self.wants_details() {
            return Err(CommandError::from_static(
                "ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
            ));
        }
        let exactly_one = |of: &[u8]| {
            CommandError::new(
                [b"ERR exactly one of ", of, b" can be specified for ", call.args.get(0)].concat(),
            )
        };
        if self.center.is_none() && !self.from_member {
            return Err(exactly_one(b"FROMMEMBER or FROMLONLAT"));
        }
        if self.shape.is_none() {
            return Err(exactly_one(b"BYRADIUS, BYBOX and BYPOLYGON"));
        }
        self.check_any_option()
    }

    /// Returns the members inside the shape.
    pub(super) fn search<'s>(&self, set: ZsetRef<'s>) -> Vec<GeoMatch<'s>> {
        let (Some(center), Some(shape)) = (self.center, &self.shape) else { return Vec::new() };
        let limit = if self.any { self.count } else { usize::MAX };
        let mut found: Vec<GeoMatch<'s>> = Vec::new();
        for cell in covering_cells(shape, center) {
            if found.len() >= limit {
                break;
            }
            let (from, to) = cell.score_range();
            let first = set.rank(&Boundary::BeforeScore(from));
            for scored in set.iter(first, Direction::Ascending).take_while(|scored| scored.score < to) {
                let point = Point::from_score(scored.score);
                if let Some(distance_m) = shape.distance_within(center, point) {
                    found.push(GeoMatch { scored, point, distance_m });
                }
                if found.len() >= limit {
                    break;
                }
            }
        }
        // COUNT without ANY defaults to the nearest members.
        let order = self.order.or((self.count > 0 && !self.any).then_some(Direction::Ascending));
        match order {
            Some(Direction::Ascending) => {
                found.sort_by(|one, other| one.distance_m.total_cmp(&other.distance_m))
            }
            Some(Direction::Descending) => {
                found.sort_by(|one, other| other.distance_m.total_cmp(&one.distance_m))
            }
            None => {}
        }
        if self.count > 0 {
            found.truncate(self.count);
        }
        found
    }

    /// Copies the members to store, each with its score or, for STOREDIST, its distance.
    pub(crate) fn members_to_store(&self, found: &[GeoMatch<'_>]) -> Vec<(Vec<u8>, f64)> {
        let score = |found: &GeoMatch<'_>| {
            if self.store_distance { found.distance_m / self.unit_m } else { found.scored.score }
        };
        found.iter().map(|found| (found.scored.member.to_vec(), score(found))).collect()
    }
}

fn parse_length(call: &Call<'_>, index: usize, error: &'static str) -> Result<f64, CommandError> {
    parse_score(call.args.get(index)).ok_or(CommandError::from_static(error))
}

const COUNT_TOO_SMALL_ERROR: CommandError = CommandError::from_static("ERR COUNT must be > 0");

/// A member inside the search shape.
pub(super) struct GeoMatch<'s> {
    scored: ScoredMember<'s>,
    point: Point,
    distance_m: f64,
}

/// GEOSEARCH key FROMMEMBER member | FROMLONLAT longitude latitude
/// BYRADIUS radius unit | BYBOX width height unit | BYPOLYGON count longitude latitude ... [ASC | DESC]
/// [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]
fn geosearch(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    // Look up the key first, so that WRONGTYPE precedes option errors. The second lookup is a shared borrow,
    // which lets the parser borrow `call` too.
    let set = match ZsetRef::read(&mut call.keys, &key)? {
        Some(_) => {
            call.keys.database().find(&key).and_then(|entry| ZsetRef::from_collection(entry.collection()))
        }
        None => None,
    };
    let query = Query::parse(call, 1, set, false)?;
    let found = set.map_or(Vec::new(), |set| query.search(set));
    reply_matches(call.reply, &query, found);
    Ok(())
}

/// GEOSEARCHSTORE destination source FROMMEMBER member | FROMLONLAT longitude latitude
/// BYRADIUS radius unit | BYBOX width height unit | BYPOLYGON count longitude latitude ... [ASC | DESC]
/// [COUNT count [ANY]] [STOREDIST]
fn geosearchstore(call: &mut Call<'_>) -> CommandResult {
    let source = call.key(2);
    let exists = ZsetRef::read(&mut call.keys, &source)?.is_some();
    let entry = if exists { call.keys.database().find(&source) } else { None };
    let set = entry.and_then(|entry| ZsetRef::from_collection(entry.collection()));
    let query = Query::parse(call, 2, set, true)?;
    let found = set.map_or(Vec::new(), |set| query.search(set));
    let members = query.members_to_store(&found);
    let members = members.iter().map(|(member, score)| ScoredMember { score: *score, member });
    store(call, 1, members, "geosearchstore")
}

/// Replies with the members found and their requested details.
pub(super) fn reply_matches(reply: &mut Reply, query: &Query, found: Vec<GeoMatch<'_>>) {
    let details = [query.with_distance, query.with_hash, query.with_coordinates];
    let details = details.into_iter().filter(|given| *given).count();
    reply.array(found.len());
    for GeoMatch { scored, point, distance_m } in found {
        if details > 0 {
            reply.array(1 + details);
        }
        reply.bulk(scored.member);
        if query.with_distance {
            reply_distance(reply, distance_m / query.unit_m);
        }
        if query.with_hash {
            reply.integer(scored.score as i64);
        }
        if query.with_coordinates {
            reply_point(reply, point);
        }
    }
}

const READ_KEY: KeySpec = KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS));

pub(super) const TABLE: &[Command] = &[
    Command::new("geosearch", -7, Group::Geo, geosearch)
        .usage("key [FROMMEMBER member | FROMLONLAT longitude latitude] <BYRADIUS radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI> | BYPOLYGON num-vertices longitude latitude [longitude latitude ...]> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]")
        .flags(Flags::READONLY)
        .keys(&[READ_KEY])
        .with_docs("6.2.0", "Return the members inside a circle, rectangle or polygon."),
    Command::new("geosearchstore", -8, Group::Geo, geosearchstore)
        .usage("destination source [FROMMEMBER member | FROMLONLAT longitude latitude] <BYRADIUS radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI> | BYPOLYGON num-vertices longitude latitude [longitude latitude ...]> [ASC | DESC] [COUNT count [ANY]] [STOREDIST]")
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(&[
            KeySpec::one(1, KeyFlags::OW.union(KeyFlags::UPDATE)),
            KeySpec::one(2, KeyFlags::RO.union(KeyFlags::ACCESS)),
        ])
        .with_docs("6.2.0", "Store the members inside a circle, rectangle or polygon in a sorted set."),
];
