//! Serializes a stream as commands, including its consumer groups and their pending entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use pycluster_store::collections::stream::{Entry, Group, Producers, Retention, Stream, StreamId};

use super::value_commands::{BATCH_BYTES, MEMBERS_PER_STEP, append_command};
use crate::replication::{write_array_header, write_bulk};

/// Writes the commands for a stream incrementally.
///
/// A deleted entry can still be pending, but `XCLAIM` only claims entries that exist. Such entries are
/// therefore added as placeholders, and deleted again after they have been claimed.
#[derive(Debug, Default)]
pub(super) struct StreamWriter {
    next: Phase,
    has_deleted: bool,
    for_import: bool,
}

/// The next phase to write, with its cursor.
#[derive(Debug)]
enum Phase {
    /// The entries, starting at this ID.
    Entries(StreamId),
    /// The stream's metadata (`XSETID`).
    Metadata,
    /// A consumer group, starting at consumer `consumer` and at that consumer's pending entry `from`.
    Group {
        group: usize,
        consumer: usize,
        from: StreamId,
    },
    /// The deletion of placeholder entries, starting at this ID.
    Deleted(StreamId),
    /// The idempotent-producer records, starting after this one.
    Producers(Option<(StreamId, Arc<[u8]>)>),
    End,
}

impl Default for Phase {
    fn default() -> Self {
        Self::Entries(StreamId::MIN)
    }
}

const FIRST_GROUP_PHASE: Phase = Phase::Group { group: 0, consumer: 0, from: StreamId::MIN };

impl StreamWriter {
    /// Creates a writer for slot migration, which also transfers the consumers' seen and active times.
    pub(crate) fn for_import() -> Self {
        Self { for_import: true, ..Self::default() }
    }

    /// Resets the writer for the next stream.
    pub(super) fn reset(&mut self) {
        (self.next, self.has_deleted) = (Phase::default(), false);
    }

    /// Writes the next batch of commands. Returns true when the stream is complete.
    pub(super) fn step(&mut self, out: &mut Vec<u8>, key: &[u8], stream: &Stream) -> bool {
        self.next = match std::mem::replace(&mut self.next, Phase::End) {
            Phase::Entries(from) => match self.write_entries(out, key, stream, from) {
                Some(next) => Phase::Entries(next),
                // Deleting placeholders changes the metadata, so the metadata is written afterwards.
                None if self.has_deleted => FIRST_GROUP_PHASE,
                None => Phase::Metadata,
            },
            Phase::Metadata => {
                write_metadata(out, key, stream, self.has_deleted);
                if self.has_deleted { Phase::Producers(None) } else { FIRST_GROUP_PHASE }
            }
            Phase::Group { group, consumer, from } => match stream.groups.iter().nth(group) {
                Some((name, found)) => self.write_group(out, &[key, name], found, (group, consumer, from)),
                None if self.has_deleted => Phase::Deleted(StreamId::MIN),
                None => Phase::Producers(None),
            },
            Phase::Deleted(from) => match write_deletions(out, key, stream, from) {
                Some(next) => Phase::Deleted(next),
                None => Phase::Metadata,
            },
            Phase::Producers(after) => match stream.producers.as_deref() {
                Some(producers) => {
                    write_idempotent_producers(out, key, (stream, producers), after, self.for_import)
                }
                None => Phase::End,
            },
            Phase::End => Phase::End,
        };
        matches!(self.next, Phase::End)
    }

    /// Writes a batch of entries starting at `from`. Returns the ID to resume from, if any.
    fn write_entries(
        &mut self,
        out: &mut Vec<u8>,
        key: &[u8],
        stream: &Stream,
        from: StreamId,
    ) -> Option<StreamId> {
        visit_entries(out, stream, from, |out, id, entry| {
            let id = id.to_string();
            let Some(entry) = entry else {
                self.has_deleted = true;
                return append_command(out, &[b"XADD", key, id.as_bytes(), b"x", b"y"]);
            };
            let args: Vec<Vec<u8>> =
                entry.fields.flat_map(|(name, value)| [name.to_vec(), value.to_vec()]).collect();
            write_array_header(out, 3 + args.len());
            [b"XADD", key, id.as_bytes()].into_iter().for_each(|arg| write_bulk(out, arg));
            args.iter().for_each(|arg| write_bulk(out, arg));
        })
    }

    /// Writes a batch of a group, starting at consumer `consumer` and its pending entry `from`. `names` holds
    /// the key and the group name.
    fn write_group(
        &self,
        out: &mut Vec<u8>,
        names: &[&[u8]],
        group: &Group,
        (index, consumer, from): (usize, usize, StreamId),
    ) -> Phase {
        if consumer == 0 && from == StreamId::MIN {
            let last = group.last_id.to_string();
            let read = group.entries_read.map_or("-1".to_owned(), |count| count.to_string());
            let position: [&[u8]; 3] = [last.as_bytes(), b"ENTRIESREAD", read.as_bytes()];
            append_command(out, &build_args(names, &[b"XGROUP", b"CREATE"], &position));
        }
        let Some(found) = group.consumers().nth(consumer) else {
            write_nacked_entries(out, names, group);
            return Phase::Group { group: index + 1, consumer: 0, from: StreamId::MIN };
        };
        if from == StreamId::MIN {
            append_command(out, &build_args(names, &[b"XGROUP", b"CREATECONSUMER"], &[found.name()]));
        }
        let mut ids = found.pending(from..);
        for id in ids.by_ref().take(MEMBERS_PER_STEP) {
            let Some(pending) = group.pending(id) else { continue };
            let (id, time) = (id.to_string(), pending.delivered_ms().to_string());
            let count = pending.deliveries.to_string();
            let claim_args: [&[u8]; 3] = [found.name(), b"0", id.as_bytes()];
            let claim_options: [&[u8]; 6] =
                [b"TIME", time.as_bytes(), b"RETRYCOUNT", count.as_bytes(), b"JUSTID", b"FORCE"];
            append_command(
                out,
                &build_args(names, &[b"XCLAIM"], &[claim_args.as_slice(), &claim_options].concat()),
            );
        }
        match ids.next() {
            Some(next) => Phase::Group { group: index, consumer, from: next },
            None => {
                if self.for_import {
                    // `XCLAIM` overwrote the consumer's seen and active times, so restore them.
                    let (seen, active) =
                        (found.seen_ms.to_string(), found.active_ms.unwrap_or(-1).to_string());
                    let times: [&[u8]; 3] = [found.name(), seen.as_bytes(), active.as_bytes()];
                    append_command(out, &build_args(names, &[b"CLUSTER", b"IMPORTLINK", b"SEEN"], &times));
                }
                Phase::Group { group: index, consumer: consumer + 1, from: StreamId::MIN }
            }
        }
    }
}

/// Writes the entries that consumers have released (`XNACK`), in the order of their release.
fn write_nacked_entries(out: &mut Vec<u8>, names: &[&[u8]], group: &Group) {
    let released = group.released();
    let same_count = released.chunk_by(|(_, one), (_, other)| one == other);
    for released in same_count.flat_map(|same_count| same_count.chunks(MEMBERS_PER_STEP)) {
        let ids: Vec<String> = released.iter().map(|(id, _)| id.to_string()).collect();
        let (count, deliveries) = (ids.len().to_string(), released[0].1.to_string());
        let mut args: Vec<&[u8]> = vec![b"FAIL", b"IDS", count.as_bytes()];
        args.extend(ids.iter().map(String::as_bytes));
        args.extend([b"RETRYCOUNT" as &[u8], deliveries.as_bytes(), b"FORCE"]);
        append_command(out, &build_args(names, &[b"XNACK"], &args));
    }
}

/// Visits a batch of entries in ID order, starting at `from`. Deleted entries that are still pending are
/// visited as `None`. Returns the ID to resume from, if any.
fn visit_entries(
    out: &mut Vec<u8>,
    stream: &Stream,
    from: StreamId,
    mut visit: impl FnMut(&mut Vec<u8>, StreamId, Option<Entry<'_>>),
) -> Option<StreamId> {
    let pending = stream.groups.iter().flat_map(|(_, group)| {
        // Take one extra ID, which becomes the resume cursor.
        group.pending_range(from..).take(MEMBERS_PER_STEP + 1).map(|(id, _)| id)
    });
    let mut pending: BTreeSet<StreamId> = pending.collect();
    let mut entries = stream.log.range(from, StreamId::MAX).peekable();
    let end = out.len() + BATCH_BYTES;
    for _ in 0..MEMBERS_PER_STEP {
        let id = entries.peek().map(|entry| entry.id).into_iter().chain(pending.first().copied()).min()?;
        pending.remove(&id);
        visit(out, id, entries.next_if(|entry| entry.id == id));
        if out.len() >= end {
            break;
        }
    }
    entries.peek().map(|entry| entry.id).into_iter().chain(pending.first().copied()).min()
}

/// Deletes a batch of placeholder entries starting at `from`. Returns the ID to resume from, if any.
fn write_deletions(out: &mut Vec<u8>, key: &[u8], stream: &Stream, from: StreamId) -> Option<StreamId> {
    if from == StreamId::MIN {
        // Placeholders before the first entry may have been trimmed. Use `XTRIM`, because `XDEL` would raise
        // the max deleted ID.
        if stream.log.is_empty() {
            append_command(out, &[b"XTRIM", key, b"MAXLEN", b"0"]);
            return None;
        }
        let first = stream.log.first_id();
        append_command(out, &[b"XTRIM", key, b"MINID", first.to_string().as_bytes()]);
        return Some(first);
    }
    visit_entries(out, stream, from, |out, id, entry| {
        if entry.is_none() {
            append_command(out, &[b"XDEL", key, id.to_string().as_bytes()]);
        }
    })
}

fn write_metadata(out: &mut Vec<u8>, key: &[u8], stream: &Stream, key_exists: bool) {
    let log = &stream.log;
    if log.is_empty() && !key_exists {
        // Create an empty stream by adding an entry that is trimmed immediately.
        append_command(out, &[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]);
    }
    let (last, deleted) = (log.last_id.to_string(), log.max_deleted_id.to_string());
    let added = log.entries_added.to_string();
    let metadata = [b"ENTRIESADDED".as_slice(), added.as_bytes(), b"MAXDELETEDID", deleted.as_bytes()];
    append_command(out, &[&[b"XSETID", key, last.as_bytes()], metadata.as_slice()].concat());
}

/// Builds a command's arguments: `first`, then `names` (key and group), then `last`.
fn build_args<'a>(names: &[&'a [u8]], first: &[&'a [u8]], last: &[&'a [u8]]) -> Vec<&'a [u8]> {
    [first, names, last].concat()
}

/// Writes a batch of idempotent-producer records, starting after `after`.
fn write_idempotent_producers(
    out: &mut Vec<u8>,
    key: &[u8],
    (stream, producers): (&Stream, &Producers),
    after: Option<(StreamId, Arc<[u8]>)>,
    include_deleted: bool,
) -> Phase {
    if after.is_none() && producers.retention != Retention::default() {
        let Retention { duration_s, ids_max } = producers.retention;
        let (duration, count) = (duration_s.to_string(), ids_max.to_string());
        let settings: [&[u8]; 4] = [b"IDMP-DURATION", duration.as_bytes(), b"IDMP-MAXSIZE", count.as_bytes()];
        append_command(out, &[&[b"XCFGSET", key], settings.as_slice()].concat());
    }
    let mut last = None;
    for (id, producer, idempotent_id) in producers.tracked_after(after.as_ref()).take(MEMBERS_PER_STEP) {
        // Redis rejects records for entries that no longer exist.
        if include_deleted || stream.log.contains(id) {
            append_command(out, &[b"XIDMPRECORD", key, producer, idempotent_id, id.to_string().as_bytes()]);
        }
        last = Some((id, Arc::clone(producer)));
    }
    last.map_or(Phase::End, |last| Phase::Producers(Some(last)))
}
