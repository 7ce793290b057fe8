//! GEOPOS, GEOHASH and GEODIST.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};

use super::{Unit, reply_distance, reply_point};
use crate::Command;
use crate::algorithms::geo::Point;
use crate::call::{Call, CommandResult};
use crate::data_types::sorted_set::value::ZsetRef;

/// GEOPOS key [member ...]
fn geopos(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let set = ZsetRef::read(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - 2);
    for member in call.args.iter_from(2) {
        match set.and_then(|set| set.score(member)) {
            Some(score) => reply_point(call.reply, Point::from_score(score)),
            None => call.reply.null_array(),
        }
    }
    Ok(())
}

/// GEOHASH key [member ...]
fn geohash(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let set = ZsetRef::read(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - 2);
    for member in call.args.iter_from(2) {
        match set.and_then(|set| set.score(member)) {
            Some(score) => call.reply.bulk(Point::from_score(score).geohash().as_bytes()),
            None => call.reply.null(),
        }
    }
    Ok(())
}

/// GEODIST key member1 member2 [M | KM | FT | MI]
fn geodist(call: &mut Call<'_>) -> CommandResult {
    let unit = match call.args.len() {
        4 => Unit(1.0),
        5 => Unit::parse(call, 4)?,
        _ => return Err(CommandError::SYNTAX),
    };
    let key = call.key(1);
    let set = ZsetRef::read(&mut call.keys, &key)?;
    let point = |index| set.and_then(|set| set.score(call.args.get(index))).map(Point::from_score);
    match (point(2), point(3)) {
        (Some(one), Some(other)) => reply_distance(call.reply, one.distance_m(other) / unit.0),
        _ => call.reply.null(),
    }
    Ok(())
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

pub(super) const TABLE: &[Command] = &[
    Command::new("geopos", -2, Group::Geo, geopos)
        .usage("key [member [member ...]]")
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .with_docs("3.2.0", "Return the coordinates of members."),
    Command::new("geohash", -2, Group::Geo, geohash)
        .usage("key [member [member ...]]")
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .with_docs("3.2.0", "Return the geohash strings of members."),
    Command::new("geodist", -4, Group::Geo, geodist)
        .usage("key member1 member2 [M | KM | FT | MI]")
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .with_docs("3.2.0", "Return how far apart two members are."),
];
