//! Commands that list or sample hash fields: HGETALL, HKEYS, HVALS, HSCAN and HRANDFIELD.

use pycluster_hashing::Rng;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::Reply;
use pycluster_store::collections::{Field, HashView};

use super::edit::read_hash;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::sampling::{checked_sample_count, parse_sample_count, sample};
use crate::shared::scan_cursor::CollectionCursor;
use crate::shared::scan_options::{ScanOptions, ScanTarget};

/// HGETALL key
fn hgetall(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let Some(hash) = read_hash(&mut call.keys, &key)? else {
        call.reply.map(0);
        return Ok(());
    };
    call.reply.map(live_len(&hash));
    for Field { name, value, .. } in hash.fields() {
        call.reply.bulk(name);
        call.reply.bulk(value);
    }
    Ok(())
}

/// HKEYS key
fn hkeys(call: &mut Call<'_>) -> CommandResult {
    reply_all_fields(call, |field| field.name)
}

/// HVALS key
fn hvals(call: &mut Call<'_>) -> CommandResult {
    reply_all_fields(call, |field| field.value)
}

fn reply_all_fields(call: &mut Call<'_>, select: fn(Field<'_>) -> &[u8]) -> CommandResult {
    let key = call.key(1);
    let Some(hash) = read_hash(&mut call.keys, &key)? else {
        call.reply.array(0);
        return Ok(());
    };
    call.reply.array(live_len(&hash));
    hash.fields().for_each(|field| call.reply.bulk(select(field)));
    Ok(())
}

/// Returns the number of unexpired fields.
fn live_len(hash: &HashView<'_>) -> usize {
    if hash.may_have_expired_fields() { hash.fields().count() } else { hash.len() }
}

/// HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]
fn hscan(call: &mut Call<'_>) -> CommandResult {
    let cursor = CollectionCursor::parse(call)?;
    let key = call.key(1);
    let Some(hash) = read_hash(&mut call.keys, &key)? else {
        call.reply.array(2);
        call.reply.bulk(b"0");
        call.reply.array(0);
        return Ok(());
    };
    let options = ScanOptions::parse(call.args, 3, ScanTarget::Hash)?;
    let mut found = Vec::new();
    let next = cursor.scan(hash.len(), options.count, |position, count| {
        hash.scan(position, count, |field| {
            if options.matches(field.name) {
                found.push(field);
            }
        })
    })?;
    call.reply.array(2);
    call.reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    call.reply.array(if options.names_only { found.len() } else { 2 * found.len() });
    for Field { name, value, .. } in found {
        call.reply.bulk(name);
        if !options.names_only {
            call.reply.bulk(value);
        }
    }
    Ok(())
}

/// HRANDFIELD key [count [WITHVALUES]]
fn hrandfield(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    if call.args.len() == 2 {
        let hash = read_hash(&mut call.keys, &key)?;
        match hash.and_then(|hash| FieldSampler::new(&hash).random_field(&mut call.server.rng)) {
            Some(field) => call.reply.bulk(field.name),
            None => call.reply.null(),
        }
        return Ok(());
    }
    let count = parse_sample_count(call, 2)?;
    let with_values = call.args.len() > 3;
    if call.args.len() > 4 || with_values && !call.is_keyword(3, "WITHVALUES") {
        return Err(CommandError::SYNTAX);
    }
    if with_values && count.unsigned_abs() > i64::MAX as u64 / 2 {
        return Err(CommandError::VALUE_OUT_OF_RANGE);
    }
    let Some(hash) = read_hash(&mut call.keys, &key)? else {
        call.reply.array(0);
        return Ok(());
    };
    let sampler = FieldSampler::new(&hash);
    let rng = &mut call.server.rng;
    if count < 0 {
        let repeats = checked_sample_count(count)?;
        // If all fields have expired, there is nothing to sample.
        let repeats = if sampler.len() == 0 { 0 } else { repeats };
        write_fields_header(call.reply, repeats, with_values);
        (0..repeats)
            .filter_map(|_| sampler.random_field(rng))
            .for_each(|field| reply_field(call.reply, field, with_values));
    } else {
        let count = sampler.len().min(count as usize);
        write_fields_header(call.reply, count, with_values);
        if count == sampler.len() {
            hash.fields().for_each(|field| reply_field(call.reply, field, with_values));
        } else {
            let ranks = sample(rng, sampler.len(), count);
            ranks.into_iter().filter_map(|rank| sampler.nth(rank)).for_each(|field| {
                reply_field(call.reply, field, with_values);
            });
        }
    }
    Ok(())
}

/// Writes the array header for `count` fields. With values, RESP3 uses nested pairs and RESP2 a flat list.
fn write_fields_header(reply: &mut Reply, count: usize, with_values: bool) {
    reply.array(if with_values && !reply.is_resp3() { 2 * count } else { count });
}

fn reply_field(reply: &mut Reply, field: Field<'_>, with_value: bool) {
    if with_value && reply.is_resp3() {
        reply.array(2);
    }
    reply.bulk(field.name);
    if with_value {
        reply.bulk(field.value);
    }
}

/// The fields to sample from, indexed by rank.
enum FieldSampler<'h, 'a> {
    /// A large hash without expired fields. Its lookup by rank is fast enough to use directly.
    Large(&'h HashView<'a>),
    Collected(Vec<Field<'a>>),
}

impl<'h, 'a> FieldSampler<'h, 'a> {
    fn new(hash: &'h HashView<'a>) -> Self {
        // Ranks include expired fields. Collecting the live fields avoids the expired fields. Collecting is
        // slower but rarely needed.
        if hash.is_large() && !hash.may_have_expired_fields() {
            Self::Large(hash)
        } else {
            Self::Collected(hash.fields().collect())
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Large(hash) => hash.len(),
            Self::Collected(fields) => fields.len(),
        }
    }

    fn nth(&self, rank: usize) -> Option<Field<'a>> {
        match self {
            Self::Large(hash) => hash.nth(rank),
            Self::Collected(fields) => fields.get(rank).copied(),
        }
    }

    fn random_field(&self, rng: &mut Rng) -> Option<Field<'a>> {
        self.nth(rng.next_below(self.len() as u64) as usize)
    }
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];
const UNORDERED_TIPS: &[&str] = &["nondeterministic_output_order"];
const NONDETERMINISTIC_TIPS: &[&str] = &["nondeterministic_output"];

pub(super) const TABLE: &[Command] = &[
    Command::new("hgetall", 2, Group::Hash, hgetall)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(UNORDERED_TIPS)
        .usage("key")
        .with_docs("2.0.0", "Return every field and value in a hash."),
    Command::new("hkeys", 2, Group::Hash, hkeys)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(UNORDERED_TIPS)
        .usage("key")
        .with_docs("2.0.0", "Return every field name in a hash."),
    Command::new("hvals", 2, Group::Hash, hvals)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(UNORDERED_TIPS)
        .usage("key")
        .with_docs("2.0.0", "Return every value in a hash."),
    Command::new("hscan", -3, Group::Hash, hscan)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(NONDETERMINISTIC_TIPS)
        .usage("key cursor [MATCH pattern] [COUNT count] [NOVALUES]")
        .with_docs("2.8.0", "Return the next batch of hash fields and a cursor to continue from."),
    Command::new("hrandfield", -2, Group::Hash, hrandfield)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .tips(NONDETERMINISTIC_TIPS)
        .usage("key [count [WITHVALUES]]")
        .with_docs("6.2.0", "Return randomly chosen fields of a hash."),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::testing::Node;

    /// Returns a node whose hash `h` has `count` fields named `f:N`, each with the value `v`.
    fn node_with_hash(count: usize) -> Node {
        let mut node = Node::standalone();
        for field in 0..count {
            node.run(&format!("HSET h f:{field} v"));
        }
        node
    }

    /// Returns the field names in a reply.
    fn fields(reply: &str) -> Vec<&str> {
        reply.lines().filter(|line| line.starts_with("f:")).collect()
    }

    #[test]
    fn small_hash_is_listed_in_insertion_order() {
        let mut node = Node::standalone();
        node.expect(&[
            ("HSET h z 1 a 2 m 3", ":3\r\n"),
            ("HGETALL h", "*6\r\n$1\r\nz\r\n$1\r\n1\r\n$1\r\na\r\n$1\r\n2\r\n$1\r\nm\r\n$1\r\n3\r\n"),
            ("HKEYS h", "*3\r\n$1\r\nz\r\n$1\r\na\r\n$1\r\nm\r\n"),
            ("HVALS h", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n"),
            (
                "HSCAN h 0 MATCH ? NOVALUES COUNT 1",
                "*2\r\n$1\r\n0\r\n*3\r\n$1\r\nz\r\n$1\r\na\r\n$1\r\nm\r\n",
            ),
            ("HGETALL none", "*0\r\n"),
        ]);
    }

    #[test]
    fn hscan_returns_every_field_of_a_large_hash() {
        let mut node = node_with_hash(1_000);
        let mut seen = BTreeSet::new();
        let mut cursor = "0".to_owned();
        loop {
            let reply = node.run(&format!("HSCAN h {cursor} COUNT 7 NOVALUES"));
            seen.extend(fields(&reply).into_iter().map(str::to_owned));
            cursor = reply.lines().nth(2).unwrap().to_owned();
            if cursor == "0" {
                break;
            }
        }
        assert_eq!(seen.len(), 1_000);
    }

    #[test]
    fn hrandfield_returns_distinct_fields_unless_count_is_negative() {
        for count in [3, 100, 1_000] {
            let mut node = node_with_hash(count);
            for drawn in [1, 2, count / 2 + 1, count, count + 5] {
                let reply = node.run(&format!("HRANDFIELD h {drawn} WITHVALUES"));
                let drawn_fields = fields(&reply);
                assert_eq!(drawn_fields.len(), drawn.min(count));
                assert_eq!(drawn_fields.iter().collect::<BTreeSet<_>>().len(), drawn.min(count));
            }
            assert_eq!(fields(&node.run("HRANDFIELD h -2000")).len(), 2_000);
            assert_eq!(fields(&node.run("HRANDFIELD h")).len(), 1);
        }
    }
}
