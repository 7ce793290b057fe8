//! XTRIM, and the trimming options that it shares with XADD.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::parse_i64;
use pycluster_store::collections::Object;
use pycluster_store::collections::stream::{
    ID_TEXT_BYTES_MAX, Log, ReferencePolicy, Stream, StreamId, TrimRequest, TrimThreshold,
};
use pycluster_store::keyspace::Keys;

use super::access::{lookup_stream_mut, parse_strict_id};
use crate::Command;
use crate::call::{Call, CommandResult};

/// Without LIMIT, approximate trimming removes at most this many full blocks per call.
const DEFAULT_LIMIT_BLOCKS: i64 = 100;
/// The default LIMIT, in entries, if the number of entries per block is unlimited.
const DEFAULT_LIMIT_ENTRIES: i64 = 10_000;
/// The upper bound on the default LIMIT, in entries.
const DEFAULT_LIMIT_MAX: i64 = 1_000_000;

/// Maximum number of IDs per replicated command.
pub(super) const IDS_PER_COMMAND_MAX: usize = 1_024;

/// The trimming options parsed so far.
#[derive(Debug, Default)]
pub(super) struct TrimOptions {
    bound: Option<TrimThreshold>,
    approximate: bool,
    limit: Option<i64>,
    /// KEEPREF, DELREF or ACKED.
    pub(crate) references: Option<ReferencePolicy>,
}

/// Parses KEEPREF, DELREF or ACKED, which control what happens to consumer groups' references to a deleted
/// entry.
pub(super) fn parse_reference_policy(arg: &[u8]) -> Option<ReferencePolicy> {
    let keywords = [
        (b"KEEPREF" as &[u8], ReferencePolicy::KeepRef),
        (b"DELREF", ReferencePolicy::DelRef),
        (b"ACKED", ReferencePolicy::Acked),
    ];
    keywords.into_iter().find(|(name, _)| arg.eq_ignore_ascii_case(name)).map(|(_, references)| references)
}

impl TrimOptions {
    /// Parses the option at argument `index`. Returns the index of the next argument, or `None` if it is not
    /// a trimming option.
    ///
    /// # Errors
    /// Returns Redis's errors for invalid or negative numbers, and for a second MAXLEN or MINID.
    pub(crate) fn parse_option(
        &mut self,
        call: &Call<'_>,
        index: usize,
    ) -> Result<Option<usize>, CommandError> {
        if self.references.is_none()
            && let Some(references) = parse_reference_policy(call.args.get(index))
        {
            self.references = Some(references);
            return Ok(Some(index + 1));
        }
        if index + 1 >= call.args.len() {
            return Ok(None);
        }
        if call.is_keyword(index, "maxlen") {
            let value = self.parse_exactness(call, index)?;
            let length = call.parse_integer(value)?;
            let length = u64::try_from(length)
                .map_err(|_| CommandError::from_static("ERR The MAXLEN argument must be >= 0."))?;
            self.bound = Some(TrimThreshold::MaxLen(length));
            return Ok(Some(value + 1));
        }
        if call.is_keyword(index, "minid") {
            let value = self.parse_exactness(call, index)?;
            self.bound = Some(TrimThreshold::MinId(parse_strict_id(call.args.get(value), 0)?));
            return Ok(Some(value + 1));
        }
        if call.is_keyword(index, "limit") {
            let limit = parse_i64(call.args.get(index + 1)).ok_or(CommandError::NOT_AN_INTEGER)?;
            if limit < 0 {
                return Err(CommandError::from_static("ERR The LIMIT argument must be >= 0."));
            }
            self.limit = Some(limit);
            return Ok(Some(index + 2));
        }
        Ok(None)
    }

    /// Parses the optional `~` or `=` after MAXLEN or MINID. Returns the index of the threshold.
    fn parse_exactness(&mut self, call: &Call<'_>, index: usize) -> Result<usize, CommandError> {
        if self.bound.is_some() {
            return Err(CommandError::from_static(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let has_more = index + 2 < call.args.len();
        self.approximate = has_more && call.args.get(index + 1) == b"~";
        let is_exact = has_more && call.args.get(index + 1) == b"=";
        Ok(index + 1 + usize::from(self.approximate || is_exact))
    }

    /// Validates the options and combines them. Returns `None` if no trimming was requested.
    ///
    /// # Errors
    /// Returns Redis's errors for LIMIT without approximate trimming, and for a missing MAXLEN or MINID if
    /// one is `required`.
    pub(super) fn finish(
        mut self,
        call: &Call<'_>,
        required: bool,
    ) -> Result<Option<TrimRequest>, CommandError> {
        let block_entries = call.server.config.packed.stream_node_max_entries;
        if !self.approximate && !call.keys.expires_by_own_clock() {
            // Valkey replicates a limited trim with an exact threshold but keeps the LIMIT. Ignore it on
            // replay.
            self.limit = None;
        }
        let Some(bound) = self.bound else {
            if self.limit.is_some_and(|limit| limit > 0) {
                return Err(CommandError::from_static(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
                ));
            }
            if required {
                return Err(CommandError::from_static(
                    "ERR syntax error, XTRIM must be called with a trimming strategy",
                ));
            }
            self.check_limit()?;
            return Ok(None);
        };
        self.check_limit()?;
        let limit = match self.limit {
            Some(0) => None,
            Some(limit) => Some(limit),
            None if !self.approximate => None,
            None => Some(match block_entries.saturating_mul(DEFAULT_LIMIT_BLOCKS) {
                0 => DEFAULT_LIMIT_ENTRIES,
                limit => limit.min(DEFAULT_LIMIT_MAX),
            }),
        };
        Ok(Some(TrimRequest { bound, approximate: self.approximate, limit: limit.map(|limit| limit as u64) }))
    }

    fn check_limit(&self) -> CommandResult {
        if self.limit.is_some() && !self.approximate {
            return Err(CommandError::from_static(
                "ERR syntax error, LIMIT cannot be used without the special ~ option",
            ));
        }
        Ok(())
    }
}

/// The result of trimming a stream.
#[derive(Default)]
pub(super) struct TrimResult {
    /// Number of entries that were removed.
    pub removed: u64,
    /// The detached entries, to be freed with [`dispose`].
    pub(crate) detached: Option<Log>,
    /// Entries removed from pending entries lists, each with its group's name.
    acknowledged: Vec<(Vec<u8>, StreamId)>,
    /// Entries deleted individually because they follow an entry that a group still needs.
    deleted: Vec<StreamId>,
    by_length: bool,
    length: u64,
    first_id: StreamId,
    last_id: StreamId,
    max_deleted_id: StreamId,
    entries_added: u64,
}

impl TrimResult {
    /// Returns the option and threshold of an equivalent exact trim, not counting the entries in `deleted`.
    /// Approximate trimming cannot be replicated, because block boundaries differ between nodes.
    pub(crate) fn exact_bound(&self) -> (&'static [u8], Vec<u8>) {
        if self.by_length || self.length == 0 {
            (b"MAXLEN", self.length.to_string().into_bytes())
        } else {
            (b"MINID", self.first_id.write(&mut [0; ID_TEXT_BYTES_MAX]).to_vec())
        }
    }

    /// Replicates the effects that the exact threshold does not cover, using commands that every server with
    /// streams supports.
    pub(crate) fn replicate_references(&self, call: &mut Call<'_>, key: &[u8]) {
        replicate_acks(call, key, &self.acknowledged);
        if self.deleted.is_empty() {
            return;
        }
        replicate_ids(call, &[b"XDEL", key], &self.deleted);
        // XDEL advances the max deleted ID, but trimming must not advance it, so restore that ID.
        let [last_id, max_deleted_id] = [self.last_id, self.max_deleted_id].map(|id| id.to_string());
        let added = self.entries_added.to_string();
        let counters = [b"ENTRIESADDED", added.as_bytes(), b"MAXDELETEDID", max_deleted_id.as_bytes()];
        call.replicate(&[&[b"XSETID", key, last_id.as_bytes()], counters.as_slice()].concat());
    }
}

/// Replicates removals from pending entries lists as XACK. `acknowledged` must be sorted by group name.
pub(super) fn replicate_acks(call: &mut Call<'_>, key: &[u8], acknowledged: &[(Vec<u8>, StreamId)]) {
    for of_group in acknowledged.chunk_by(|(one, _), (other, _)| one == other) {
        let ids: Vec<StreamId> = of_group.iter().map(|(_, id)| *id).collect();
        replicate_ids(call, &[b"XACK", key, &of_group[0].0], &ids);
    }
}

/// Replicates the command `prefix` followed by `ids`, in batches. Does nothing if `ids` is empty.
pub(super) fn replicate_ids(call: &mut Call<'_>, prefix: &[&[u8]], ids: &[StreamId]) {
    if !call.is_replicated {
        return;
    }
    for ids in ids.chunks(IDS_PER_COMMAND_MAX) {
        let ids: Vec<Vec<u8>> = ids.iter().map(|id| id.write(&mut [0; ID_TEXT_BYTES_MAX]).to_vec()).collect();
        let ids: Vec<&[u8]> = ids.iter().map(Vec::as_slice).collect();
        call.replicate(&[prefix, &ids].concat());
    }
}

/// Trims a stream and collects the data needed to replicate the result.
pub(super) fn trim(
    stream: &mut Stream,
    trim: &TrimRequest,
    references: Option<ReferencePolicy>,
) -> TrimResult {
    let references = references.unwrap_or_default();
    let result = stream.trim(trim, references);
    TrimResult {
        removed: result.trimmed.removed + result.deleted.len() as u64,
        detached: result.trimmed.detached_blocks,
        acknowledged: result.acknowledged,
        deleted: result.deleted,
        by_length: references != ReferencePolicy::Acked && matches!(trim.bound, TrimThreshold::MaxLen(_)),
        length: stream.log.len(),
        first_id: stream.log.first_id(),
        last_id: stream.log.last_id,
        max_deleted_id: stream.log.max_deleted_id,
        entries_added: stream.log.entries_added,
    }
}

/// Frees the trimmed entries incrementally.
pub(super) fn free_trimmed_entries(keys: &mut Keys<'_>, detached: Option<Log>) {
    if let Some(log) = detached {
        keys.dispose(Object::Stream(Box::new(Stream::from_log(log))));
    }
}

/// XTRIM key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]
fn xtrim(call: &mut Call<'_>) -> CommandResult {
    let mut options = TrimOptions::default();
    let mut index = 2;
    while index < call.args.len() {
        index = options.parse_option(call, index)?.ok_or(CommandError::SYNTAX)?;
    }
    let references = options.references;
    let requested = options.finish(call, true)?;
    let key = call.key(1);
    let trimmed = match (lookup_stream_mut(&mut call.keys, &key)?, requested) {
        (Some(stream), Some(requested)) => trim(stream, &requested, references),
        _ => TrimResult::default(),
    };
    let removed = trimmed.removed;
    if removed > 0 && (references.is_some() || requested.is_some_and(|requested| requested.approximate)) {
        let (name, bound) = trimmed.exact_bound();
        call.replicate(&[b"XTRIM", key.bytes, name, b"=", &bound]);
        trimmed.replicate_references(call, key.bytes);
    }
    free_trimmed_entries(&mut call.keys, trimmed.detached);
    if removed > 0 {
        call.record_change(EventClass::STREAM, "xtrim", &key);
        call.dirty += removed - 1;
    }
    call.reply.integer(removed as i64);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("xtrim", -4, Group::Stream, xtrim)
    .flags(Flags::WRITE)
    .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
    .tips(&["nondeterministic_output"])
    .usage("key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]")
    .with_docs("5.0.0", "Remove the oldest entries of a stream.")];
