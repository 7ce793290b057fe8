//! Idempotent producers: the IDMP and IDMPAUTO options of XADD, XCFGSET and XIDMPRECORD. A retried entry is
//! added only once.

use std::ops::Range;

use pycluster_protocol::{CommandError, Flags, Group, KeySpec};
use pycluster_store::collections::stream::{Producers, Retention, StreamId};
use twox_hash::XxHash3_128;

use super::access::{lookup_stream, lookup_stream_mut, parse_strict_id};
use super::{STORE_FLAGS, UPDATE_KEY_FLAGS};
use crate::Command;
use crate::call::{Call, CommandResult};

const DURATION_MAX_S: i64 = 86_400;
const IDEMPOTENT_IDS_MAX: i64 = 10_000;

const INVALID_DURATION_ERROR: CommandError =
    CommandError::from_static("ERR IDMP-DURATION must be between 1 and 86400 seconds");
const INVALID_MAXSIZE_ERROR: CommandError =
    CommandError::from_static("ERR IDMP-MAXSIZE must be between 1 and 10000 entries");
pub(super) const AUTO_ID_REQUIRED_ERROR: CommandError =
    CommandError::from_static("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
pub(super) const DUPLICATE_IDMP_OPTION_ERROR: CommandError =
    CommandError::from_static("ERR syntax error, IDMP/IDMPAUTO specified multiple times");
const IID_CONFLICT_ERROR: CommandError =
    CommandError::from_static("ERR IID already exists for this producer with a different stream ID");

/// The producer ID and idempotent ID that identify an entry for deduplication.
pub(super) struct IdempotencyKey<'a> {
    pub producer: &'a [u8],
    /// `None` for IDMPAUTO, which derives the ID from the entry's contents.
    idempotent_id: Option<&'a [u8]>,
    /// The argument range of the option.
    pub args: Range<usize>,
}

impl<'a> IdempotencyKey<'a> {
    /// Parses the IDMP or IDMPAUTO option at argument `index`, if present.
    pub(super) fn parse(call: &Call<'a>, index: usize) -> Result<Option<Self>, CommandError> {
        let (name, count) = if call.is_keyword(index, "idmp") {
            ("IDMP", 2)
        } else if call.is_keyword(index, "idmpauto") {
            ("IDMPAUTO", 1)
        } else {
            return Ok(None);
        };
        let args = index..index + 1 + count;
        if args.end > call.args.len() {
            return Ok(None);
        }
        let idempotent_id = (count == 2).then(|| call.args.get(index + 2));
        let idempotency_key = Self { producer: call.args.get(index + 1), idempotent_id, args };
        let empty_part = match idempotency_key {
            Self { producer: [], .. } => "producer ID",
            Self { idempotent_id: Some([]), .. } => "idempotent ID",
            _ => return Ok(Some(idempotency_key)),
        };
        Err(CommandError::new(format!("ERR syntax error, {name} requires a non-empty {empty_part}")))
    }

    /// Returns the idempotent ID: the explicit one, or a hash of the entry's field-value pairs.
    pub(crate) fn idempotent_id<'w>(&self, mut args: impl Iterator<Item = &'w [u8]>) -> Vec<u8> {
        if let Some(idempotent_id) = self.idempotent_id {
            return idempotent_id.to_vec();
        }
        // Sum the hashes of the pairs, so that field order does not matter.
        let (mut sum, mut pair) = (0u128, Vec::new());
        while let (Some(name), Some(value)) = (args.next(), args.next()) {
            pair.clear();
            pair.extend_from_slice(&(name.len() as u64).to_le_bytes());
            pair.extend_from_slice(name);
            pair.extend_from_slice(value);
            sum = sum.wrapping_add(XxHash3_128::oneshot(&pair));
        }
        sum.to_le_bytes().to_vec()
    }

    /// For IDMPAUTO, returns the idempotent ID that Redis derives from the same pairs. A stream that was loaded from
    /// Redis has such IDs. New entries do not use them, because nodes of earlier releases would not find them.
    pub(crate) fn redis_idempotent_id<'w>(
        &self,
        mut args: impl Iterator<Item = &'w [u8]>,
    ) -> Option<[u8; 16]> {
        if self.idempotent_id.is_some() {
            return None;
        }
        let (mut sums, mut xors, mut pair) = ([0u64; 2], [0u64; 2], Vec::new());
        while let (Some(name), Some(value)) = (args.next(), args.next()) {
            pair.clear();
            pair.extend_from_slice(name);
            pair.extend_from_slice(&(name.len() as u64).to_le_bytes());
            pair.extend_from_slice(value);
            let hash = XxHash3_128::oneshot(&pair);
            for (index, half) in [hash as u64, (hash >> 64) as u64].into_iter().enumerate() {
                sums[index] = sums[index].wrapping_add(half);
                xors[index] ^= half;
            }
        }
        let half = |index: usize| u128::from(sums[index] ^ xors[1 - index].rotate_left(1));
        Some((half(1) << 64 | half(0)).to_le_bytes())
    }
}

/// XCFGSET key [IDMP-DURATION duration] [IDMP-MAXSIZE maxsize]
fn xcfgset(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    lookup_stream(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    let (mut duration_s, mut ids_max) = (None, None);
    for index in (2..call.args.len()).step_by(2) {
        let has_value = index + 1 < call.args.len();
        if has_value && call.is_keyword(index, "idmp-duration") {
            let value = call.parse_integer(index + 1)?;
            if !(1..=DURATION_MAX_S).contains(&value) {
                return Err(INVALID_DURATION_ERROR);
            }
            if duration_s.replace(value as u64).is_some() {
                return Err(CommandError::from_static("ERR IDMP-DURATION specified multiple times"));
            }
        } else if has_value && call.is_keyword(index, "idmp-maxsize") {
            let value = call.parse_integer(index + 1)?;
            if !(1..=IDEMPOTENT_IDS_MAX).contains(&value) {
                return Err(INVALID_MAXSIZE_ERROR);
            }
            if ids_max.replace(value as usize).is_some() {
                return Err(CommandError::from_static("ERR IDMP-MAXSIZE specified multiple times"));
            }
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    if duration_s.is_none() && ids_max.is_none() {
        return Err(CommandError::from_static("ERR At least one parameter must be specified"));
    }
    let stream = lookup_stream_mut(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    let producers = stream.producers.get_or_insert_default();
    let Retention { duration_s: old_duration_s, ids_max: old_ids_max } = producers.retention;
    producers.set_retention(Retention {
        duration_s: duration_s.unwrap_or(old_duration_s),
        ids_max: ids_max.unwrap_or(old_ids_max),
    });
    call.dirty += 1;
    replicate_by_name(call, b"XCFGSET");
    call.reply.ok();
    Ok(())
}

/// XIDMPRECORD key producer-id idempotent-id stream-id: sent to replicas after an XADD with IDMP.
fn xidmprecord(call: &mut Call<'_>) -> CommandResult {
    let (key, is_replay) = (call.key(1), call.keys.is_replaying());
    let (producer, idempotent_id) = (call.args.get(2), call.args.get(3));
    let id = parse_strict_id(call.args.get(4), 0)?;
    if producer.is_empty() {
        return Err(CommandError::from_static("ERR producer ID must be non-empty"));
    }
    if idempotent_id.is_empty() {
        return Err(CommandError::from_static("ERR idempotent ID must be non-empty"));
    }
    let stream = lookup_stream_mut(&mut call.keys, &key)?.ok_or(CommandError::NO_SUCH_KEY)?;
    // If the command is replayed from the AOF or another node, the entry may already have been deleted.
    if !stream.log.contains(id) && !is_replay {
        return Err(CommandError::from_static("ERR No such message in stream"));
    }
    let producers: &mut Producers = stream.producers.get_or_insert_default();
    match producers.find(producer, idempotent_id, id.ms) {
        Some(existing) if existing != id => return Err(IID_CONFLICT_ERROR),
        Some(StreamId { .. }) => {}
        None => {
            producers.add(producer, idempotent_id, id);
            call.dirty += 1;
            replicate_by_name(call, b"XIDMPRECORD");
        }
    }
    call.reply.ok();
    Ok(())
}

/// Replicates the command under its canonical `name`, so that replication can detect commands that some
/// replicas do not support.
pub(super) fn replicate_by_name(call: &mut Call<'_>, name: &[u8]) {
    let args: Vec<&[u8]> = std::iter::once(name).chain(call.args.iter_from(1)).collect();
    call.replicate(&args);
}

pub(super) const TABLE: &[Command] = &[
    Command::new("xcfgset", -2, Group::Stream, xcfgset)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, UPDATE_KEY_FLAGS)])
        .usage("key [IDMP-DURATION idmp-duration] [IDMP-MAXSIZE idmp-maxsize]")
        .with_docs(
            "8.6.0",
            "Set how long a stream remembers its producers' idempotent IDs, and how many it keeps.",
        ),
    Command::new("xidmprecord", 5, Group::Stream, xidmprecord)
        .flags(STORE_FLAGS)
        .keys(&[KeySpec::one(1, UPDATE_KEY_FLAGS)])
        .usage("key pid iid stream-id")
        .with_docs("8.6.2", "Record an entry's producer ID and idempotent ID; used for replication."),
];

#[cfg(test)]
mod tests {
    use crate::testing::{Node, START_MS};

    #[test]
    fn retried_idempotent_xadd_does_not_add_a_duplicate() {
        let mut node = Node::standalone();
        let first = format!("${}\r\n{START_MS}-0\r\n", format!("{START_MS}-0").len());
        assert_eq!(node.run("XADD s IDMP me 1 * a b"), first);
        node.advance_ms(5);
        assert_eq!(node.run("XADD s IDMP me 1 * other words"), first);
        assert_ne!(node.run("XADD s IDMP you 1 * a b"), first);
        let automatic = node.run("XADD s MAXLEN 10 IDMPAUTO me * a b");
        assert_eq!(node.run("XADD s IDMPAUTO me * a b"), automatic);
        assert_ne!(node.run("XADD s IDMPAUTO me * ab ''"), automatic);
        node.expect(&[("XLEN s", ":4\r\n"), ("XCFGSET s IDMP-DURATION 1", "+OK\r\n")]);
        let again = node.run("XADD s IDMP me 1 * a b");
        assert_ne!(again, first);
        node.advance_ms(900);
        assert_eq!(node.run("XADD s IDMP me 1 * a b"), again);
        node.advance_ms(200);
        assert_ne!(node.run("XADD s IDMP me 1 * a b"), again);
    }

    #[test]
    fn invalid_idempotency_arguments_are_rejected() {
        let syntax = "-ERR syntax error\r\n";
        Node::standalone().expect(&[
            (
                "XADD s IDMP me 1 5-5 a b",
                "-ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs\r\n",
            ),
            ("XCFGSET s IDMP-DURATION 5", "-ERR no such key\r\n"),
            ("XADD s 1-1 a b", "$3\r\n1-1\r\n"),
            ("XCFGSET s", "-ERR At least one parameter must be specified\r\n"),
            ("XCFGSET s IDMP-DURATION", syntax),
            ("XCFGSET s SIZE 5", syntax),
            ("XCFGSET s IDMP-DURATION 0", "-ERR IDMP-DURATION must be between 1 and 86400 seconds\r\n"),
            ("XCFGSET s IDMP-MAXSIZE 10001", "-ERR IDMP-MAXSIZE must be between 1 and 10000 entries\r\n"),
            ("XIDMPRECORD s me 1 1-1", "+OK\r\n"),
            ("XIDMPRECORD s me 1 1-1", "+OK\r\n"),
            ("XIDMPRECORD s me 2 2-1", "-ERR No such message in stream\r\n"),
        ]);
    }
}
