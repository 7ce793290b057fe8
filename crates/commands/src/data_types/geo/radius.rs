//! The GEORADIUS commands: radius searches that predate GEOSEARCH.

use pycluster_protocol::{
    BeginSearch, CommandError, FindKeys, Flags, Group, InvalidKeysError, KeyFlags, KeySpec,
};
use pycluster_resp::Args;
use pycluster_store::collections::sorted_set::ScoredMember;

use super::parse_point;
use super::search::{Query, reply_matches};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::data_types::sorted_set::store::store;
use crate::data_types::sorted_set::value::ZsetRef;

/// The index of the first option in each form of the command: with coordinates as the centre, and with a
/// member as the centre.
const POINT_OPTIONS_INDEX: usize = 6;
const MEMBER_OPTIONS_INDEX: usize = 5;

/// GEORADIUS key longitude latitude radius M | KM | FT | MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count
/// [ANY]] [ASC | DESC] [STORE key | STOREDIST key]
fn georadius(call: &mut Call<'_>) -> CommandResult {
    search(call, POINT_OPTIONS_INDEX, true)
}

/// GEORADIUS_RO key longitude latitude radius M | KM | FT | MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count
/// [ANY]] [ASC | DESC]
fn georadius_ro(call: &mut Call<'_>) -> CommandResult {
    search(call, POINT_OPTIONS_INDEX, false)
}

/// GEORADIUSBYMEMBER key member radius M | KM | FT | MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]]
/// [ASC | DESC] [STORE key | STOREDIST key]
fn georadiusbymember(call: &mut Call<'_>) -> CommandResult {
    search(call, MEMBER_OPTIONS_INDEX, true)
}

/// GEORADIUSBYMEMBER_RO key member radius M | KM | FT | MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count
/// [ANY]] [ASC | DESC]
fn georadiusbymember_ro(call: &mut Call<'_>) -> CommandResult {
    search(call, MEMBER_OPTIONS_INDEX, false)
}

/// Replies with the members inside the circle, or stores them. `options` is the index of the first option.
fn search(call: &mut Call<'_>, options: usize, may_store: bool) -> CommandResult {
    let key = call.key(1);
    let exists = ZsetRef::read(&mut call.keys, &key)?.is_some();
    let entry = if exists { call.keys.database().find(&key) } else { None };
    let set = entry.and_then(|entry| ZsetRef::from_collection(entry.collection()));
    let mut query = Query::default();
    if options == POINT_OPTIONS_INDEX {
        query.center = Some(parse_point(call, 2)?);
        query.parse_radius(call, 4)?;
    } else if let Some(set) = set {
        // If the key is missing, Redis does not validate the member, radius or unit.
        query.center_on_member(call, 2, set)?;
        query.parse_radius(call, 3)?;
    }
    let destination = parse_options(call, &mut query, options, may_store)?;
    let found = set.map_or(Vec::new(), |set| query.search(set));
    match destination {
        Some(destination) => {
            let members = query.members_to_store(&found);
            let members = members.iter().map(|(member, score)| ScoredMember { score: *score, member });
            store(call, destination, members, "georadiusstore")
        }
        None => {
            reply_matches(call.reply, &query, found);
            Ok(())
        }
    }
}

/// Parses the options into `query` and returns the index of the destination key, if any.
fn parse_options(
    call: &Call<'_>,
    query: &mut Query,
    first: usize,
    may_store: bool,
) -> Result<Option<usize>, CommandError> {
    let mut destination = None;
    let mut index = first;
    while index < call.args.len() {
        index += if let Some(consumed) = query.parse_option(call, index)? {
            consumed
        } else if let Some(distance) = parse_store_option(call.args, index).filter(|_| may_store) {
            query.store_distance = distance;
            destination = Some(index + 1);
            2
        } else {
            return Err(CommandError::SYNTAX);
        };
    }
    if destination.is_some() && query.wants_details() {
        return Err(CommandError::from_static(
            "ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
        ));
    }
    query.check_any_option()?;
    Ok(destination)
}

/// Returns `Some(false)` if argument `index` is STORE and `Some(true)` if it is STOREDIST, provided that a
/// destination follows.
fn parse_store_option(args: Args<'_>, index: usize) -> Option<bool> {
    if index + 1 >= args.len() {
        return None;
    }
    match args.get(index) {
        keyword if keyword.eq_ignore_ascii_case(b"STORE") => Some(false),
        keyword if keyword.eq_ignore_ascii_case(b"STOREDIST") => Some(true),
        _ => None,
    }
}

/// Returns the source key and the destination of the last STORE or STOREDIST option.
fn find_radius_keys(args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    let mut found = vec![(1, KeyFlags::RO.union(KeyFlags::ACCESS))];
    let mut destination = None;
    let mut index = MEMBER_OPTIONS_INDEX;
    while index < args.len() {
        if parse_store_option(args, index).is_some() {
            index += 1;
            destination = Some(index);
        }
        index += 1;
    }
    found.extend(destination.map(|index| (index, KeyFlags::OW.union(KeyFlags::UPDATE))));
    Ok(found)
}

const READ_KEY: KeySpec = KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS));
const DESTINATION_FLAGS: KeyFlags = KeyFlags::OW.union(KeyFlags::UPDATE).union(KeyFlags::VARIABLE_FLAGS);

const fn destination_key_spec(keyword: &'static str, first: usize) -> KeySpec {
    KeySpec {
        flags: DESTINATION_FLAGS,
        begin: BeginSearch::Keyword(keyword, first as i32),
        find: FindKeys::Range { last: 0, step: 1, limit: 0 },
        notes: None,
    }
}
const POINT_KEYS: &[KeySpec] = &[
    READ_KEY,
    destination_key_spec("STORE", POINT_OPTIONS_INDEX),
    destination_key_spec("STOREDIST", POINT_OPTIONS_INDEX),
];
const MEMBER_KEYS: &[KeySpec] = &[
    READ_KEY,
    destination_key_spec("STORE", MEMBER_OPTIONS_INDEX),
    destination_key_spec("STOREDIST", MEMBER_OPTIONS_INDEX),
];

pub(super) const TABLE: &[Command] = &[
    Command::new("georadius", -6, Group::Geo, georadius)
        .usage("key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]")
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(POINT_KEYS)
        .with_key_finder(find_radius_keys)
        .with_docs("3.2.0", "Return or store the members within a radius of a point."),
    Command::new("georadius_ro", -6, Group::Geo, georadius_ro)
        .usage("key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]")
        .flags(Flags::READONLY)
        .keys(&[READ_KEY])
        .with_docs("3.2.10", "Return the members within a radius of a point (read-only)."),
    Command::new("georadiusbymember", -5, Group::Geo, georadiusbymember)
        .usage("key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]")
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(MEMBER_KEYS)
        .with_key_finder(find_radius_keys)
        .with_docs("3.2.0", "Return or store the members within a radius of a member."),
    Command::new("georadiusbymember_ro", -5, Group::Geo, georadiusbymember_ro)
        .usage("key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]")
        .flags(Flags::READONLY)
        .keys(&[READ_KEY])
        .with_docs("3.2.10", "Return the members within a radius of a member (read-only)."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn only_the_last_store_destination_counts_as_a_key() {
        let both = "STOREDIST b STORE c";
        let keys = "*2\r\n$1\r\na\r\n$1\r\nc\r\n";
        Node::standalone().expect(&[
            (&format!("COMMAND GETKEYS GEORADIUS a 1 1 1 km {both}"), keys),
            (&format!("COMMAND GETKEYS GEORADIUSBYMEMBER a m 1 km {both}"), keys),
            ("COMMAND GETKEYS GEORADIUSBYMEMBER a m 1 km STORE STORE c", "*2\r\n$1\r\na\r\n$5\r\nSTORE\r\n"),
            ("COMMAND GETKEYS GEORADIUS a 1 1 1 km STORE", "*1\r\n$1\r\na\r\n"),
        ]);
        // An overridden destination may be in another slot.
        let mut member = Node::cluster_member();
        let stored = "GEORADIUS {a}k 1 1 1 km STORE b STORE {a}c";
        assert_eq!(member.run(stored).get(..6), member.run("GEORADIUS {a}k 1 1 1 km STORE {a}c").get(..6));
    }
}
