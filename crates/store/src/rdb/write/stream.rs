//! Writes streams: the listpack nodes, the metadata and the consumer groups.
//!
//! ```text
//! node count, each: 16-byte ID as a string, listpack as a string
//! entry count, last ID, first ID, max deleted ID, entries added
//! group count, each:
//!     name, last delivered ID, entries read
//!     pending entry count, each: 16-byte ID, delivery time, delivery count
//!     consumer count, each:
//!         name, seen time, active time
//!         pending entry count, each: 16-byte ID
//! ```
//! Additional state follows the value: see [`stream_extras`].

use std::ops::Bound;
use std::sync::Arc;

use crate::collections::Object;
use crate::collections::stream::{Consumer, Group, Log, Stream, StreamId};
use crate::keyspace::Collection;
use crate::rdb::opcode::{TYPE_STREAM_2, TYPE_STREAM_3};
use crate::rdb::stream_extras::{self, STREAM_AUX_FIELD};
use crate::rdb::{Encoder, Format};

use super::file::write_aux;

/// The value of a group's entries-read counter if it is unknown.
const ENTRIES_READ_UNKNOWN: u64 = u64::MAX;
/// The active time of a consumer that has never been active.
const ACTIVE_TIME_NEVER: i64 = -1;

/// An incremental writer for a stream.
#[derive(Debug)]
pub(super) struct StreamWriter {
    /// True if the format includes consumer active times.
    active_times: bool,
    stage: Stage,
}

/// The next item to write. Groups and consumers are indexed in name order.
#[derive(Clone, Debug)]
enum Stage {
    /// The nodes after this ID, or all of them.
    Blocks(Option<StreamId>),
    /// The header of the group with this index, if it exists.
    Group(usize),
    /// A group's pending entries after this ID, or all of them.
    Pending(usize, Option<StreamId>),
    /// The header of a group's consumer, if it exists. Otherwise the next group follows.
    Consumer(usize, usize),
    /// A consumer's pending entries after this ID, or all of them.
    ConsumerPending(usize, usize, Option<StreamId>),
    /// A group's released entries, in an auxiliary field.
    Extras(usize),
    /// The idempotent-producer entries after this one, or all of them.
    Producers(Option<(StreamId, Arc<[u8]>)>),
    End,
}

impl StreamWriter {
    pub(super) fn new(format: Format) -> Self {
        Self { active_times: format.supports_version_11(), stage: Stage::Blocks(None) }
    }

    pub(super) fn type_code(&self) -> u8 {
        if self.active_times { TYPE_STREAM_3 } else { TYPE_STREAM_2 }
    }

    /// Writes until `out` holds `until` bytes. Returns true when the stream is complete.
    pub(super) fn step(&mut self, stream: Collection<'_>, out: &mut Encoder, until: usize) -> bool {
        let Collection::Object(Object::Stream(stream)) = stream else {
            panic!("StreamWriter was given a value that is not a stream");
        };
        loop {
            if matches!(self.stage, Stage::End) {
                return true;
            }
            if out.bytes_pending() >= until {
                return false;
            }
            let stage = std::mem::replace(&mut self.stage, Stage::End);
            self.stage = self.write_stage(stage, stream, out, until);
        }
    }

    /// Writes all or part of `stage`, and returns the next stage.
    fn write_stage(&self, stage: Stage, stream: &Stream, out: &mut Encoder, until: usize) -> Stage {
        match stage {
            Stage::Blocks(after) => match write_blocks(&stream.log, after, out, until) {
                Some(last) => Stage::Blocks(Some(last)),
                None => {
                    write_metadata(&stream.log, out);
                    out.write_length(stream.groups.len() as u64);
                    Stage::Group(0)
                }
            },
            Stage::Group(group) => match stream.groups.iter().nth(group) {
                Some((name, found)) => {
                    out.write_string(name);
                    write_id(found.last_id, out);
                    out.write_length(found.entries_read.unwrap_or(ENTRIES_READ_UNKNOWN));
                    out.write_length(found.pending_count() as u64);
                    Stage::Pending(group, None)
                }
                None => Stage::Extras(0),
            },
            Stage::Pending(group, after) => {
                let found = nth_group(stream, group);
                match write_pending_entries(found, after, out, until) {
                    Some(last) => Stage::Pending(group, Some(last)),
                    None => {
                        let unnamed = usize::from(found.find_consumer(b"").is_some());
                        if found.released_count() == 0 {
                            out.write_length(found.consumers().len() as u64);
                            return Stage::Consumer(group, 0);
                        }
                        out.write_length((found.consumers().len() + 1 - unnamed) as u64);
                        self.write_unnamed_consumer(found, out);
                        Stage::Consumer(group, unnamed)
                    }
                }
            }
            Stage::Consumer(group, consumer) => match nth_group(stream, group).consumers().nth(consumer) {
                Some(found) => {
                    self.write_consumer(found, out);
                    Stage::ConsumerPending(group, consumer, None)
                }
                None => Stage::Group(group + 1),
            },
            Stage::ConsumerPending(group, consumer, after) => {
                let found = nth_group(stream, group)
                    .consumers()
                    .nth(consumer)
                    .expect("the consumer existed in the previous step");
                match write_ids(found.pending(range_after(after)), out, until) {
                    Some(last) => Stage::ConsumerPending(group, consumer, Some(last)),
                    None => Stage::Consumer(group, consumer + 1),
                }
            }
            Stage::Extras(group) => match stream.groups.iter().nth(group) {
                Some((name, found)) => {
                    if found.released_count() > 0 {
                        write_aux(
                            STREAM_AUX_FIELD,
                            &stream_extras::encode_released_entries(name, found),
                            out,
                        );
                    }
                    Stage::Extras(group + 1)
                }
                None => {
                    if let Some(producers) = &stream.producers {
                        write_aux(STREAM_AUX_FIELD, &stream_extras::encode_producer_settings(producers), out);
                    }
                    Stage::Producers(None)
                }
            },
            Stage::Producers(after) => {
                let producers = stream.producers.as_ref();
                match producers
                    .and_then(|producers| stream_extras::encode_producer_entries(producers, after.as_ref()))
                {
                    Some((entries, last)) => {
                        write_aux(STREAM_AUX_FIELD, &entries, out);
                        Stage::Producers(Some(last))
                    }
                    None => Stage::End,
                }
            }
            Stage::End => Stage::End,
        }
    }

    /// Writes the consumer with an empty name, which is assigned the released entries. It sorts before all
    /// other consumers.
    fn write_unnamed_consumer(&self, group: &Group, out: &mut Encoder) {
        let existing = group.find_consumer(b"").map(|consumer| group.consumer(consumer));
        out.write_string(b"");
        out.write_i64(existing.map_or(0, |consumer| consumer.seen_ms));
        if self.active_times {
            out.write_i64(existing.and_then(|consumer| consumer.active_ms).unwrap_or(ACTIVE_TIME_NEVER));
        }
        let own = existing.into_iter().flat_map(|consumer| consumer.pending(..));
        let mut ids: Vec<StreamId> = own.chain(group.released().into_iter().map(|(id, _)| id)).collect();
        ids.sort_unstable();
        out.write_length(ids.len() as u64);
        ids.iter().for_each(|id| out.write_raw(&id.to_bytes()));
    }

    fn write_consumer(&self, consumer: &Consumer, out: &mut Encoder) {
        out.write_string(consumer.name());
        out.write_i64(consumer.seen_ms);
        if self.active_times {
            out.write_i64(consumer.active_ms.unwrap_or(ACTIVE_TIME_NEVER));
        }
        out.write_length(consumer.pending_count() as u64);
    }
}

fn nth_group(stream: &Stream, group: usize) -> &Group {
    stream.groups.iter().nth(group).expect("the group existed in the previous step").1
}

/// Returns the range of IDs after `after`, or of all IDs.
fn range_after(after: Option<StreamId>) -> (Bound<StreamId>, Bound<StreamId>) {
    (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}

/// Writes the nodes after `after`. Returns the last ID written if writing stopped at the byte limit.
fn write_blocks(log: &Log, after: Option<StreamId>, out: &mut Encoder, until: usize) -> Option<StreamId> {
    if after.is_none() {
        out.write_length(log.block_count() as u64);
    }
    for (id, listpack) in log.blocks(range_after(after)) {
        out.write_string(&id.to_bytes());
        out.write_string(listpack);
        if out.bytes_pending() >= until {
            return Some(id);
        }
    }
    None
}

fn write_metadata(log: &Log, out: &mut Encoder) {
    out.write_length(log.len());
    for id in [log.last_id, log.first_id(), log.max_deleted_id] {
        write_id(id, out);
    }
    out.write_length(log.entries_added);
}

fn write_id(id: StreamId, out: &mut Encoder) {
    out.write_length(id.ms);
    out.write_length(id.seq);
}

/// Writes a group's pending entries after `after`. Returns the last ID written if writing stopped at the byte
/// limit.
fn write_pending_entries(
    group: &Group,
    after: Option<StreamId>,
    out: &mut Encoder,
    until: usize,
) -> Option<StreamId> {
    for (id, pending) in group.pending_range(range_after(after)) {
        out.write_raw(&id.to_bytes());
        out.write_i64(pending.delivered_ms());
        out.write_length(pending.deliveries);
        if out.bytes_pending() >= until {
            return Some(id);
        }
    }
    None
}

/// Writes raw IDs. Returns the last ID written if writing stopped at the byte limit.
fn write_ids(ids: impl Iterator<Item = StreamId>, out: &mut Encoder, until: usize) -> Option<StreamId> {
    for id in ids {
        out.write_raw(&id.to_bytes());
        if out.bytes_pending() >= until {
            return Some(id);
        }
    }
    None
}
