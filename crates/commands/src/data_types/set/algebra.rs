//! SINTER, SUNION, SDIFF and their variants.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::parse_i64;
use pycluster_store::collections::{BuiltSet, SetEncoding, SetView};
use pycluster_store::keyspace::NewExpiry;

use super::combine::{build_set, difference, intersect, lookup_sources, sets_by_size, union};
use super::reply_member;
use crate::Command;
use crate::call::{Call, CommandResult};

/// SINTER key [key ...]
fn sinter(call: &mut Call<'_>) -> CommandResult {
    let sources = lookup_sources(call, 1, call.args.len() - 1)?;
    let Some(sets) = sets_by_size(call.keys.database(), &sources) else {
        call.reply.set(0);
        return Ok(());
    };
    let set_start = call.reply.begin_aggregate();
    let mut count = 0;
    intersect(&sets, |member| {
        reply_member(call.reply, member);
        count += 1;
        true
    });
    call.reply.end_set(set_start, count);
    Ok(())
}

/// SINTERCARD numkeys key [key ...] [LIMIT limit]
fn sintercard(call: &mut Call<'_>) -> CommandResult {
    let count = parse_i64(call.args.get(1))
        .filter(|count| *count > 0)
        .ok_or(CommandError::from_static("ERR numkeys should be greater than 0"))?;
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    if count > call.args.len() - 2 {
        return Err(CommandError::from_static("ERR Number of keys can't be greater than number of args"));
    }
    let mut limit = 0;
    let mut index = 2 + count;
    while index < call.args.len() {
        if !call.is_keyword(index, "LIMIT") || index + 1 == call.args.len() {
            return Err(CommandError::SYNTAX);
        }
        limit = parse_i64(call.args.get(index + 1))
            .filter(|limit| *limit >= 0)
            .ok_or(CommandError::from_static("ERR LIMIT can't be negative"))?;
        index += 2;
    }
    let sources = lookup_sources(call, 2, count)?;
    let mut found = 0;
    if let Some(sets) = sets_by_size(call.keys.database(), &sources) {
        intersect(&sets, |_| {
            found += 1;
            found != limit
        });
    }
    call.reply.integer(found);
    Ok(())
}

/// SINTERSTORE destination key [key ...]
fn sinterstore(call: &mut Call<'_>) -> CommandResult {
    let sources = lookup_sources(call, 2, call.args.len() - 2)?;
    let built = build_set(call, |database, slabs, mut builder| {
        let sets = sets_by_size(database, &sources)?;
        // If the smallest set is an intset, so is the intersection. Otherwise, try converting to an intset
        // once the members are known.
        let encoding = match sets.first()? {
            SetView::Ints(_) => SetEncoding::IntSet,
            SetView::Object(set) if set.encoding() == SetEncoding::IntSet => SetEncoding::IntSet,
            SetView::Object(_) | SetView::Members(_) => SetEncoding::ListPack,
        };
        builder.set_initial_encoding(encoding);
        intersect(&sets, |member| {
            builder.add(slabs, member);
            true
        });
        builder.try_convert_to_intset(slabs);
        Some(builder)
    });
    store(call, built, "sinterstore")
}

/// SUNION key [key ...]
fn sunion(call: &mut Call<'_>) -> CommandResult {
    let sources = lookup_sources(call, 1, call.args.len() - 1)?;
    let built = build_set(call, |database, slabs, builder| Some(union(database, &sources, slabs, builder)));
    reply_set(call, built)
}

/// SUNIONSTORE destination key [key ...]
fn sunionstore(call: &mut Call<'_>) -> CommandResult {
    let sources = lookup_sources(call, 2, call.args.len() - 2)?;
    let built = build_set(call, |database, slabs, builder| Some(union(database, &sources, slabs, builder)));
    store(call, built, "sunionstore")
}

/// SDIFF key [key ...]
fn sdiff(call: &mut Call<'_>) -> CommandResult {
    let sources = lookup_sources(call, 1, call.args.len() - 1)?;
    let built = build_set(call, |database, slabs, builder| difference(database, &sources, slabs, builder));
    reply_set(call, built)
}

/// SDIFFSTORE destination key [key ...]
fn sdiffstore(call: &mut Call<'_>) -> CommandResult {
    let sources = lookup_sources(call, 2, call.args.len() - 2)?;
    let built = build_set(call, |database, slabs, builder| difference(database, &sources, slabs, builder));
    store(call, built, "sdiffstore")
}

/// Replies with a temporary set, then frees it.
fn reply_set(call: &mut Call<'_>, built: Option<BuiltSet>) -> CommandResult {
    let Some(built) = built else {
        call.reply.set(0);
        return Ok(());
    };
    let view = built.view();
    call.reply.set(view.len());
    view.members().for_each(|member| reply_member(call.reply, member));
    if let Some(object) = built.into_object() {
        call.keys.dispose(object);
    }
    Ok(())
}

/// Stores the set at the key in argument 1, or deletes the key if the set is empty. Replies with the set's
/// size.
fn store(call: &mut Call<'_>, built: Option<BuiltSet>, event: &'static str) -> CommandResult {
    let key = call.key(1);
    let count = built.as_ref().map_or(0, |built| built.view().len());
    if let Some(built) = built.filter(|_| count > 0) {
        built.store(|value| call.keys.set(&key, value, NewExpiry::None));
        call.record_change(EventClass::SET, event, &key);
    } else if call.keys.remove(&key) {
        call.record_change(EventClass::GENERIC, "del", &key);
    }
    call.reply.integer(count as i64);
    Ok(())
}

const STORE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);
const READ_KEY_FLAGS: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const READ_KEYS: &[KeySpec] = &[KeySpec::range(1, -1, 1, READ_KEY_FLAGS)];
const STORE_KEYS: &[KeySpec] =
    &[KeySpec::one(1, KeyFlags::OW.union(KeyFlags::UPDATE)), KeySpec::range(2, -1, 1, READ_KEY_FLAGS)];
const UNORDERED_TIPS: &[&str] = &["nondeterministic_output_order"];

pub(super) const TABLE: &[Command] = &[
    Command::new("sinter", -2, Group::Set, sinter)
        .flags(Flags::READONLY)
        .keys(READ_KEYS)
        .tips(UNORDERED_TIPS)
        .usage("key [key ...]")
        .with_docs("1.0.0", "Return the intersection of the given sets."),
    Command::new("sintercard", -3, Group::Set, sintercard)
        .flags(Flags::READONLY)
        .keys(&[KeySpec::with_numkeys(1, 1, READ_KEY_FLAGS)])
        .usage("numkeys key [key ...] [LIMIT limit]")
        .with_docs("7.0.0", "Count the members in the intersection of the given sets."),
    Command::new("sinterstore", -3, Group::Set, sinterstore)
        .flags(STORE_FLAGS)
        .keys(STORE_KEYS)
        .usage("destination key [key ...]")
        .with_docs("1.0.0", "Store the intersection of the given sets."),
    Command::new("sunion", -2, Group::Set, sunion)
        .flags(Flags::READONLY)
        .keys(READ_KEYS)
        .tips(UNORDERED_TIPS)
        .usage("key [key ...]")
        .with_docs("1.0.0", "Return the union of the given sets."),
    Command::new("sunionstore", -3, Group::Set, sunionstore)
        .flags(STORE_FLAGS)
        .keys(STORE_KEYS)
        .usage("destination key [key ...]")
        .with_docs("1.0.0", "Store the union of the given sets."),
    Command::new("sdiff", -2, Group::Set, sdiff)
        .flags(Flags::READONLY)
        .keys(READ_KEYS)
        .tips(UNORDERED_TIPS)
        .usage("key [key ...]")
        .with_docs("1.0.0", "Return the members of the first set that are in none of the others."),
    Command::new("sdiffstore", -3, Group::Set, sdiffstore)
        .flags(STORE_FLAGS)
        .keys(STORE_KEYS)
        .usage("destination key [key ...]")
        .with_docs("1.0.0", "Store the members of the first set that are in none of the others."),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::testing::Node;

    fn members(reply: &str) -> BTreeSet<String> {
        reply.lines().filter(|line| line.starts_with("m:")).map(str::to_owned).collect()
    }

    fn numbers(range: impl Iterator<Item = u32>) -> BTreeSet<String> {
        range.map(|number| format!("m:{number}")).collect()
    }

    #[test]
    fn set_operations_work_on_small_and_large_sets() {
        for scale in [1, 40] {
            let mut node = Node::standalone();
            for number in 0..20 * scale {
                node.run(&format!("SADD a m:{number}"));
                node.run(&format!("SADD b m:{}", number + 10 * scale));
            }
            node.run("SADD few m:11 m:3 m:99999");
            assert_eq!(members(&node.run("SINTER a b")), numbers(10 * scale..20 * scale));
            assert_eq!(members(&node.run("SUNION a b none")), numbers(0..30 * scale));
            assert_eq!(members(&node.run("SDIFF a b none")), numbers(0..10 * scale));
            assert_eq!(members(&node.run("SDIFF few b a")), numbers(99_999..100_000));
            assert_eq!(node.run("SINTERCARD 2 a b LIMIT 3"), ":3\r\n");
            assert_eq!(node.run("SINTERCARD 3 a b none"), ":0\r\n");
            assert_eq!(node.run("SUNIONSTORE a a b"), format!(":{}\r\n", 30 * scale));
            assert_eq!(members(&node.run("SMEMBERS a")), numbers(0..30 * scale));
            assert_eq!(node.run("SDIFFSTORE a a a"), ":0\r\n");
            assert_eq!(node.run("EXISTS a"), ":0\r\n");
        }
    }

    #[test]
    fn integer_only_results_use_the_intset_encoding() {
        Node::standalone().expect(&[
            ("SADD a x 3 2 1", ":4\r\n"),
            ("SADD b 1 2 3 y", ":4\r\n"),
            ("SINTERSTORE c a b", ":3\r\n"),
            ("OBJECT ENCODING c", "$6\r\nintset\r\n"),
            ("SMEMBERS c", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n"),
            ("SDIFFSTORE c a b", ":1\r\n"),
            ("OBJECT ENCODING c", "$8\r\nlistpack\r\n"),
            ("SUNIONSTORE c none", ":0\r\n"),
            ("EXISTS c", ":0\r\n"),
            ("SET t 1", "+OK\r\n"),
            ("SINTER none t", "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
            ("SUNIONSTORE t a b", ":5\r\n"),
            ("TYPE t", "+set\r\n"),
        ]);
    }
}
