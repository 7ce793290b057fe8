//! XDELEX and XACKDEL: delete entries, taking consumer groups' references to them into account.

use std::ops::Range;

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::collections::stream::{ReferencePolicy, Stream, StreamId};
use pycluster_store::keyspace::HashedKey;

use super::access::{lookup_stream, lookup_stream_mut, parse_strict_id};
use super::trim::{parse_reference_policy, replicate_acks, replicate_ids};
use crate::Command;
use crate::call::{Call, CommandResult};

const INVALID_NUMIDS_ERROR: CommandError =
    CommandError::from_static("ERR Number of IDs must be a positive integer");
const NUMIDS_MISMATCH_ERROR: CommandError =
    CommandError::from_static("ERR The `numids` parameter must match the number of arguments");

/// The reply code for one ID.
#[derive(Clone, Copy)]
enum Outcome {
    /// The entry does not exist or, for XACKDEL, is not pending in the group.
    Missing = -1,
    Deleted = 1,
    /// A consumer group still needs the entry.
    StillReferenced = 2,
}

/// The arguments that follow the key and the group.
struct Request {
    references: ReferencePolicy,
    /// The argument range of the IDs.
    ids: Range<usize>,
}

impl Request {
    /// Parses the options, but not the IDs themselves. If IDS is repeated, the last list wins.
    fn parse(call: &Call<'_>, first: usize) -> Result<Self, CommandError> {
        let (mut references, mut ids) = (None, None);
        let mut index = first;
        while index < call.args.len() {
            if call.is_keyword(index, "IDS") && index + 1 < call.args.len() {
                let count = call.parse_integer(index + 1).ok().and_then(|count| usize::try_from(count).ok());
                let count = count.filter(|count| *count > 0).ok_or(INVALID_NUMIDS_ERROR)?;
                let start = index + 2;
                let end = start
                    .checked_add(count)
                    .filter(|end| *end <= call.args.len())
                    .ok_or(NUMIDS_MISMATCH_ERROR)?;
                ids = Some(start..end);
                index = end;
                continue;
            }
            let policy = parse_reference_policy(call.args.get(index)).ok_or(CommandError::SYNTAX)?;
            if references.replace(policy).is_some() {
                return Err(CommandError::SYNTAX);
            }
            index += 1;
        }
        let ids = ids.ok_or(CommandError::SYNTAX)?;
        Ok(Self { references: references.unwrap_or(ReferencePolicy::KeepRef), ids })
    }
}

/// The command's changes, collected for replication.
#[derive(Default)]
struct Changes {
    deleted: Vec<StreamId>,
    /// Entries removed from pending entries lists, each with its group's name.
    acknowledged: Vec<(Vec<u8>, StreamId)>,
}

impl Changes {
    /// Deletes an entry if the reference policy allows it.
    fn delete(&mut self, stream: &mut Stream, id: StreamId, references: ReferencePolicy) -> Outcome {
        if references == ReferencePolicy::Acked && stream.is_needed(id) {
            return Outcome::StillReferenced;
        }
        if references == ReferencePolicy::DelRef {
            stream.remove_references(id, |name| self.acknowledged.push((name.to_vec(), id)));
        }
        if stream.log.delete(id) {
            self.deleted.push(id);
            return Outcome::Deleted;
        }
        Outcome::Missing
    }

    /// Updates the dirty counter and replicates the changes as XACK and XDEL, which every server with streams
    /// supports.
    fn record_and_replicate(mut self, call: &mut Call<'_>, key: &HashedKey<'_>) {
        call.suppress_verbatim_replication();
        let changes = self.deleted.len() + self.acknowledged.len();
        if !self.deleted.is_empty() {
            call.record_change(EventClass::STREAM, "xdel", key);
            call.dirty -= 1;
        }
        call.dirty += changes as u64;
        if !call.is_replicated {
            return;
        }
        self.acknowledged.sort();
        replicate_acks(call, key.bytes, &self.acknowledged);
        replicate_ids(call, &[b"XDEL", key.bytes], &self.deleted);
    }
}

/// XDELEX key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]
fn xdelex(call: &mut Call<'_>) -> CommandResult {
    for_each_id(call, None, Changes::delete)
}

/// XACKDEL key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]
fn xackdel(call: &mut Call<'_>) -> CommandResult {
    let name = call.args.get(2);
    for_each_id(call, Some(name), |recorded, stream, id, references| {
        if !stream.groups.get_mut(name).is_some_and(|group| group.acknowledge(id)) {
            return Outcome::Missing;
        }
        recorded.acknowledged.push((name.to_vec(), id));
        match recorded.delete(stream, id, references) {
            // The entry had already been deleted from the stream.
            Outcome::Missing => Outcome::Deleted,
            outcome => outcome,
        }
    })
}

/// Applies `apply` to each ID and replies with the outcomes. The IDs are only parsed if the stream and the
/// group exist.
fn for_each_id(
    call: &mut Call<'_>,
    group: Option<&[u8]>,
    mut apply: impl FnMut(&mut Changes, &mut Stream, StreamId, ReferencePolicy) -> Outcome,
) -> CommandResult {
    let key = call.key(1);
    let found = lookup_stream(&mut call.keys, &key)?;
    let exists = found.is_some_and(|found| group.is_none_or(|name| found.groups.get(name).is_some()));
    let request = Request::parse(call, if group.is_some() { 3 } else { 2 })?;
    let mut recorded = Changes::default();
    let outcomes = if exists && let Some(stream) = lookup_stream_mut(&mut call.keys, &key)? {
        let ids = request.ids.map(|index| parse_strict_id(call.args.get(index), 0));
        let ids = ids.collect::<Result<Vec<_>, _>>()?;
        ids.into_iter().map(|id| apply(&mut recorded, stream, id, request.references)).collect()
    } else {
        vec![Outcome::Missing; request.ids.len()]
    };
    call.reply.array(outcomes.len());
    outcomes.into_iter().for_each(|outcome| call.reply.integer(outcome as i64));
    recorded.record_and_replicate(call, &key);
    Ok(())
}

const FLAGS: Flags = Flags::WRITE.union(Flags::FAST);
const DELETE_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::DELETE);

pub(super) const TABLE: &[Command] = &[
    Command::new("xdelex", -5, Group::Stream, xdelex)
        .flags(FLAGS)
        .keys(&[KeySpec::one(1, DELETE_KEY_FLAGS)])
        .usage("key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]")
        .with_docs(
            "8.2.0",
            "Delete stream entries; optionally drop consumer groups' references, or keep entries \
                 that a group still needs.",
        ),
    Command::new("xackdel", -6, Group::Stream, xackdel)
        .flags(FLAGS)
        .keys(&[KeySpec::one(1, DELETE_KEY_FLAGS.union(KeyFlags::UPDATE))])
        .usage("key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]")
        .with_docs(
            "8.2.0",
            "Acknowledge entries for a group and delete them; optionally keep entries that another \
                 group still needs.",
        ),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    /// Returns a node whose stream has entries 1-0 to 4-0. Group `slow` has read two of them and group `fast`
    /// all four.
    fn node() -> Node {
        let mut node = Node::standalone();
        for id in 1..=4 {
            node.run(&format!("XADD s {id}-0 a b"));
        }
        for line in ["XGROUP CREATE s slow 0", "XGROUP CREATE s fast 0"] {
            node.run(line);
        }
        node.run("XREADGROUP GROUP slow c COUNT 2 STREAMS s >");
        node.run("XREADGROUP GROUP fast c STREAMS s >");
        node
    }

    #[test]
    fn xdelex_deletes_entries_that_are_still_pending() {
        let mut node = node();
        node.expect(&[
            ("XDELEX s IDS 2 1-0 9-0", "*2\r\n:1\r\n:-1\r\n"),
            ("XACK s fast 1-0", ":1\r\n"),
            ("XDELEX s DELREF IDS 2 1-0 2-0", "*2\r\n:-1\r\n:1\r\n"),
            ("XACK s slow 1-0 2-0", ":0\r\n"),
            ("XLEN s", ":2\r\n"),
        ]);
    }

    #[test]
    fn acked_option_keeps_entries_that_a_group_still_needs() {
        let mut node = node();
        node.expect(&[
            ("XACKDEL s fast ACKED IDS 2 1-0 4-0", "*2\r\n:2\r\n:2\r\n"),
            ("XACKDEL s slow IDS 2 1-0 4-0 ACKED", "*2\r\n:1\r\n:-1\r\n"),
            ("XDELEX s ACKED IDS 3 1-0 2-0 4-0", "*3\r\n:-1\r\n:2\r\n:2\r\n"),
            ("XACKDEL s fast DELREF IDS 1 2-0", "*1\r\n:1\r\n"),
            ("XACK s slow 2-0", ":0\r\n"),
            ("XGROUP DESTROY s slow", ":1\r\n"),
            ("XDELEX s ACKED IDS 2 3-0 4-0", "*2\r\n:2\r\n:1\r\n"),
        ]);
    }

    #[test]
    fn invalid_arguments_are_rejected_but_a_missing_key_is_not_an_error() {
        let syntax = "-ERR syntax error\r\n";
        let count = "-ERR The `numids` parameter must match the number of arguments\r\n";
        Node::standalone().expect(&[
            ("XDELEX no IDS 2 1-0 2-0", "*2\r\n:-1\r\n:-1\r\n"),
            ("XACKDEL no g IDS 1 1-0", "*1\r\n:-1\r\n"),
            ("XDELEX no IDS 2 1-0", count),
            ("XDELEX no IDS 1 1-0 2-0", syntax),
            ("XDELEX no IDS 0 1-0", "-ERR Number of IDs must be a positive integer\r\n"),
            ("XDELEX no KEEPREF ACKED IDS 1 1-0", syntax),
            ("XDELEX no KEEPREF 1 1-0", syntax),
            ("XDELEX no IDS 1 x", "*1\r\n:-1\r\n"),
            ("XADD s 1-0 a b", "$3\r\n1-0\r\n"),
            ("XDELEX s IDS 2 1-0 x", "-ERR Invalid stream ID specified as stream command argument\r\n"),
            ("XLEN s", ":1\r\n"),
            ("SET k v", "+OK\r\n"),
            ("XDELEX k IDS 2 1-0", "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"),
        ]);
    }
}
