//! SRANDMEMBER and SPOP.

use pycluster_config::EventClass;
use pycluster_hashing::Rng;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::{Reply, parse_i64};
use pycluster_store::collections::{Member, SetBuilder, SetEncoding, SetView, encoding_of};
use pycluster_store::keyspace::{HashedKey, NewExpiry, Representation};

use super::edit::{SetEdit, limits, read_set};
use super::reply_member;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::edit_outcome::{EditOutcome, finish_edit};
use crate::shared::sampling::{checked_sample_count, parse_sample_count, sample};

/// If the ratio of members that SPOP removes to members that remain is at least this value, the set is
/// rebuilt from the remaining members, as in Valkey. That can change its encoding.
const SPOP_REBUILD_RATIO: usize = 5;
/// Maximum number of members per replicated SREM.
const MEMBERS_PER_COMMAND_MAX: usize = 1_024;

/// SRANDMEMBER key [count]
fn srandmember(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    if call.args.len() == 2 {
        let set = read_set(&mut call.keys, &key)?;
        match set.and_then(|set| set.nth(call.server.rng.next_below(set.len() as u64) as usize)) {
            Some(member) => reply_member(call.reply, member),
            None => call.reply.null(),
        }
        return Ok(());
    }
    if call.args.len() > 3 {
        return Err(CommandError::SYNTAX);
    }
    let count = parse_sample_count(call, 2)?;
    let Some(set) = read_set(&mut call.keys, &key)? else {
        call.reply.array(0);
        return Ok(());
    };
    if count < 0 {
        let repeats = checked_sample_count(count)?;
        call.reply.array(repeats);
        reply_with_replacement(call.reply, &set, repeats, &mut call.server.rng);
    } else {
        let count = set.len().min(count as usize);
        call.reply.array(count);
        reply_distinct(call.reply, &set, count, &mut call.server.rng);
    }
    Ok(())
}

/// Writes `repeats` random members, sampled with replacement.
fn reply_with_replacement(reply: &mut Reply, set: &SetView<'_>, repeats: usize, rng: &mut Rng) {
    let length = set.len();
    let mut random_rank = || rng.next_below(length as u64) as usize;
    if let SetView::Members(_) = set {
        // Indexing into a packed set is linear, so collect the members once.
        let members: Vec<Member<'_>> = set.members().collect();
        (0..repeats).for_each(|_| reply_member(reply, members[random_rank()]));
    } else {
        (0..repeats).filter_map(|_| set.nth(random_rank())).for_each(|member| reply_member(reply, member));
    }
}

/// Writes `count` distinct random members. The set must have at least that many.
fn reply_distinct(reply: &mut Reply, set: &SetView<'_>, count: usize, rng: &mut Rng) {
    let length = set.len();
    if count == length {
        set.members().for_each(|member| reply_member(reply, member));
        return;
    }
    let ranks = sample(rng, length, count);
    if let SetView::Members(_) = set {
        let mut ranks = ranks.into_iter().peekable();
        for (rank, member) in set.members().enumerate() {
            if ranks.next_if_eq(&rank).is_some() {
                reply_member(reply, member);
            }
        }
    } else {
        ranks.into_iter().filter_map(|rank| set.nth(rank)).for_each(|member| reply_member(reply, member));
    }
}

/// SPOP key [count]
fn spop(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    if call.args.len() > 3 {
        return Err(CommandError::SYNTAX);
    }
    let requested = match call.args.len() {
        2 => None,
        _ => Some(
            parse_i64(call.args.get(2))
                .and_then(|count| usize::try_from(count).ok())
                .ok_or(CommandError::from_static("ERR value is out of range, must be positive"))?,
        ),
    };
    let mut set = SetEdit::begin(&mut call.keys, key, &call.server.config)?;
    let length = set.len();
    let count = length.min(requested.unwrap_or(1));
    match requested {
        None if length == 0 => call.reply.null(),
        None => {}
        Some(_) => call.reply.set(count),
    }
    if count == 0 {
        return Ok(());
    }
    // Replicas would pick different members, so replicate the result. If SPOP with a count empties the set,
    // deleting the key is enough.
    let deletes_key = count == length && requested.is_some();
    let mut popped =
        PoppedMembers { is_replicated: call.is_replicated && !deletes_key, ..PoppedMembers::default() };
    let edited = if count == length {
        // The edit made no changes; the entire key is deleted instead.
        drop(set);
        pop_all(call, &key, &mut popped);
        EditOutcome::Emptied
    } else if (length - count) * SPOP_REBUILD_RATIO <= count {
        drop(set);
        pop_by_rebuilding(call, &key, count, &mut popped);
        EditOutcome::NonEmpty
    } else {
        pop_in_place(&mut set, count, call.reply, &mut call.server.rng, &mut popped);
        set.finish()
    };
    call.record_change(EventClass::SET, "spop", &key);
    finish_edit(call, &key, edited);
    if deletes_key {
        let removal = call.server.server_delete_command();
        call.replicate(&[removal, key.bytes]);
    } else {
        popped.replicate(call, &key);
    }
    Ok(())
}

/// The popped members, collected for replication.
#[derive(Default)]
struct PoppedMembers {
    is_replicated: bool,
    bytes: Vec<u8>,
    /// The end offset of each member in `bytes`.
    ends: Vec<usize>,
}

impl PoppedMembers {
    /// Writes a popped member to the reply and records it for replication.
    fn reply(&mut self, reply: &mut Reply, member: Member<'_>) {
        if self.is_replicated {
            self.bytes.extend_from_slice(member.text(&mut itoa::Buffer::new()));
            self.ends.push(self.bytes.len());
        }
        reply_member(reply, member);
    }

    /// Replicates the removal of the recorded members as SREM.
    fn replicate(&self, call: &mut Call<'_>, key: &HashedKey<'_>) {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        let members: Vec<&[u8]> =
            starts.zip(&self.ends).map(|(start, end)| &self.bytes[start..*end]).collect();
        call.suppress_verbatim_replication();
        for members in members.chunks(MEMBERS_PER_COMMAND_MAX) {
            call.replicate(&[&[b"SREM", key.bytes], members].concat());
        }
    }
}

/// Replies with all members of an existing set.
fn pop_all(call: &mut Call<'_>, key: &HashedKey<'_>, popped: &mut PoppedMembers) {
    if let Some(entry) = call.keys.database().find(key) {
        SetView::new(entry.collection()).members().for_each(|member| popped.reply(call.reply, member));
    }
}

/// Replies with `count` random members and replaces the set with a new one built from the remaining members.
fn pop_by_rebuilding(call: &mut Call<'_>, key: &HashedKey<'_>, count: usize, popped: &mut PoppedMembers) {
    let limits = limits(&call.server.config);
    let mut database = call.keys.database_mut();
    let (database, slabs, hasher) = database.read_with_allocator();
    let Some(entry) = database.find(key) else { return };
    let encoding = match encoding_of(entry.collection()) {
        SetEncoding::IntSet => SetEncoding::IntSet,
        SetEncoding::ListPack | SetEncoding::HashTable => SetEncoding::ListPack,
    };
    let set = SetView::new(entry.collection());
    let length = set.len();
    let mut remaining = SetBuilder::new(encoding, hasher, limits);
    let mut retained_ranks = sample(&mut call.server.rng, length, length - count).into_iter().peekable();
    for (rank, member) in set.members().enumerate() {
        if retained_ranks.next_if_eq(&rank).is_some() {
            remaining.add(slabs, member);
        } else {
            popped.reply(call.reply, member);
        }
    }
    remaining.build().store(|value| call.keys.set(key, value, NewExpiry::Keep));
}

/// Removes `count` random members and replies with them. `count` must be less than the set's size.
fn pop_in_place(
    set: &mut SetEdit<'_, '_>,
    count: usize,
    reply: &mut Reply,
    rng: &mut Rng,
    popped: &mut PoppedMembers,
) {
    match set.representation() {
        Representation::Packed(set) => {
            let ranks = sample(rng, set.view().len(), count);
            set.remove_at_ranks(&ranks, |member| popped.reply(reply, member));
        }
        Representation::Object(object) => {
            let (set, slabs) = object.expect_set();
            for _ in 0..count {
                let Some(member) = set.random(rng).map(<[u8]>::to_vec) else { return };
                popped.reply(reply, Member::Text(&member));
                set.remove(slabs, &member);
            }
        }
    }
}

pub(super) const TABLE: &[Command] = &[
    Command::new("spop", -2, Group::Set, spop)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE))])
        .tips(&["nondeterministic_output"])
        .usage("key [count]")
        .with_docs("1.0.0", "Remove and return randomly chosen members of a set."),
    Command::new("srandmember", -2, Group::Set, srandmember)
        .flags(Flags::READONLY)
        .keys(&[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))])
        .tips(&["nondeterministic_output"])
        .usage("key [count]")
        .with_docs("1.0.0", "Return randomly chosen members of a set."),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::testing::Node;

    /// Returns the members in a reply.
    fn members(reply: &str) -> Vec<String> {
        reply.lines().filter(|line| !line.starts_with(['*', '$', '~'])).map(str::to_owned).collect()
    }

    #[test]
    fn srandmember_and_spop_return_distinct_members() {
        for (prefix, size) in [("", 10), ("", 400), ("m:", 10), ("m:", 100), ("m:", 2_000)] {
            for count in [1, 2, size / 2, size - 1, size, size + 1] {
                let mut node = Node::standalone();
                for number in 0..size {
                    node.run(&format!("SADD s {prefix}{number}"));
                }
                let all: BTreeSet<String> = members(&node.run("SMEMBERS s")).into_iter().collect();
                let drawn = members(&node.run(&format!("SRANDMEMBER s {count}")));
                assert_eq!(drawn.len(), count.min(size));
                assert_eq!(drawn.iter().collect::<BTreeSet<_>>().len(), count.min(size));
                let popped: BTreeSet<String> =
                    members(&node.run(&format!("SPOP s {count}"))).into_iter().collect();
                assert_eq!(popped.len(), count.min(size));
                let remaining: BTreeSet<String> = members(&node.run("SMEMBERS s")).into_iter().collect();
                assert_eq!(popped.union(&remaining).cloned().collect::<BTreeSet<_>>(), all);
                assert_eq!(remaining.len(), size.saturating_sub(count));
                assert_eq!(node.run("EXISTS s"), format!(":{}\r\n", u8::from(!remaining.is_empty())));
            }
        }
    }

    #[test]
    fn srandmember_with_a_negative_count_returns_exactly_that_many() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SADD s a", ":1\r\n"),
            ("SRANDMEMBER s -3", "*3\r\n$1\r\na\r\n$1\r\na\r\n$1\r\na\r\n"),
            ("SRANDMEMBER s", "$1\r\na\r\n"),
            ("SRANDMEMBER none -3", "*0\r\n"),
            ("SRANDMEMBER s -9223372036854775807", "-ERR value is out of range\r\n"),
            ("SPOP s", "$1\r\na\r\n"),
            ("SPOP s", "$-1\r\n"),
            ("SPOP s -1", "-ERR value is out of range, must be positive\r\n"),
        ]);
    }
}
