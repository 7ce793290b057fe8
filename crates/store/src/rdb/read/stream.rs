//! Builds streams from RDB data.

use super::context::BuiltValue;
use super::cursor::{Cursor, Step};
use super::error::RdbErrorKind;
use super::stream_block::{BlockSummary, verify};
use super::string::{RdbString, StringBuffer};
use crate::collections::Object;
use crate::collections::stream::{Claim, ConsumerKey, Group, Producers, Retention, Stream, StreamId};
use crate::keyspace::NewValue;

/// The revisions of the stream format. Each adds fields to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StreamVersion {
    First,
    /// Adds the first ID, the max deleted ID, the entries-added counter and each group's entries-read
    /// counter.
    WithCounters,
    /// Adds each consumer's active time.
    WithActiveTimes,
    /// Redis 8.6: adds idempotent-producer state, which deduplicates repeated `XADD` calls.
    WithProducers,
    /// Redis 8.8: adds pending entries that consumers have released with `XNACK`.
    WithReleased,
}

/// The parser's state: the item that it expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Blocks {
        remaining: u64,
    },
    Counters,
    Group {
        remaining: u64,
    },
    Pending {
        remaining: u64,
    },
    ConsumerCount,
    Consumer {
        remaining: u64,
    },
    ConsumerPending {
        remaining: u64,
        consumer: ConsumerKey,
    },
    ReleasedCount,
    Released {
        remaining: u64,
    },
    ProducerCount,
    Producer {
        remaining: u64,
    },
    /// The producer's name is in `producer`.
    ProducerEntry {
        remaining: u64,
    },
    ProducerTotals,
    Done,
}

/// An entry of a group's pending entries list (PEL).
#[derive(Clone, Copy, Debug)]
struct PendingEntry {
    id: StreamId,
    delivered_ms: i64,
    deliveries: u64,
}

/// A stream that is being built.
#[derive(Debug)]
pub(super) struct StreamLoader {
    version: StreamVersion,
    state: State,
    stream: Box<Stream>,
    last_id: StreamId,
    groups_left: u64,
    consumers_left: u64,
    producers_left: u64,
    producer: Vec<u8>,
    /// The current group with its name, and its pending entries in ID order.
    group: Option<(Vec<u8>, Group)>,
    pending: Vec<PendingEntry>,
    /// The number of pending entries that have been assigned to a consumer or marked as released.
    claimed: usize,
}

impl Default for StreamLoader {
    fn default() -> Self {
        Self {
            version: StreamVersion::First,
            state: State::Done,
            stream: Box::default(),
            last_id: StreamId::MIN,
            groups_left: 0,
            consumers_left: 0,
            producers_left: 0,
            producer: Vec::new(),
            group: None,
            pending: Vec::new(),
            claimed: 0,
        }
    }
}

impl StreamLoader {
    /// Starts a new stream that has `blocks` listpack nodes.
    pub(super) fn start(&mut self, version: StreamVersion, blocks: u64) {
        *self = Self { version, state: State::Blocks { remaining: blocks }, ..Self::default() };
    }

    /// Reads the next item. Returns true when the stream is complete.
    pub(super) fn step(&mut self, cursor: &mut Cursor<'_>, buffers: &mut [StringBuffer; 2]) -> Step<bool> {
        let state = match self.state {
            State::Blocks { remaining: 0 } => State::Counters,
            State::Blocks { remaining } => {
                self.read_node(cursor, buffers)?;
                State::Blocks { remaining: remaining - 1 }
            }
            State::Counters => State::Group { remaining: self.read_metadata(cursor)? },
            State::Group { remaining: 0 } if self.version >= StreamVersion::WithProducers => {
                State::ProducerCount
            }
            State::Group { remaining: 0 } => State::Done,
            State::Group { remaining } => {
                let pending = self.read_group_header(cursor, &mut buffers[0])?;
                self.groups_left = remaining - 1;
                State::Pending { remaining: pending }
            }
            State::Pending { remaining: 0 } => State::ConsumerCount,
            State::Pending { remaining } => {
                self.read_pending_entry(cursor)?;
                State::Pending { remaining: remaining - 1 }
            }
            State::ConsumerCount => State::Consumer { remaining: cursor.read_length()? },
            State::Consumer { remaining: 0 } if self.version >= StreamVersion::WithReleased => {
                State::ReleasedCount
            }
            State::ReleasedCount => State::Released { remaining: cursor.read_length()? },
            State::Released { remaining } if remaining > 0 => {
                self.read_released_entry(cursor)?;
                State::Released { remaining: remaining - 1 }
            }
            State::Consumer { remaining: 0 } | State::Released { .. } => {
                self.finish_group()?;
                State::Group { remaining: self.groups_left }
            }
            State::Consumer { remaining } => {
                let (consumer, pending) = self.read_consumer(cursor, &mut buffers[0])?;
                self.consumers_left = remaining - 1;
                State::ConsumerPending { remaining: pending, consumer }
            }
            State::ConsumerPending { remaining: 0, .. } => State::Consumer { remaining: self.consumers_left },
            State::ConsumerPending { remaining, consumer } => {
                self.read_consumer_pending_id(cursor, consumer)?;
                State::ConsumerPending { remaining: remaining - 1, consumer }
            }
            State::ProducerCount => {
                let memory =
                    Retention { duration_s: cursor.read_length()?, ids_max: cursor.read_length()? as usize };
                let remaining = cursor.read_length()?;
                if remaining > 0 || memory != Retention::default() {
                    self.stream.producers = Some(Box::new(Producers::new(memory)));
                }
                State::Producer { remaining }
            }
            State::Producer { remaining: 0 } => State::ProducerTotals,
            State::Producer { remaining } => {
                let name = cursor.read_string(&mut buffers[0])?.bytes(&mut itoa::Buffer::new()).to_vec();
                let entries = cursor.read_length()?;
                (self.producer, self.producers_left) = (name, remaining - 1);
                State::ProducerEntry { remaining: entries }
            }
            State::ProducerEntry { remaining: 0 } => State::Producer { remaining: self.producers_left },
            State::ProducerEntry { remaining } => {
                let mut digits = itoa::Buffer::new();
                let idempotent_id = cursor.read_string(&mut buffers[0])?;
                let id = read_length_encoded_id(cursor)?;
                if let Some(producers) = &mut self.stream.producers {
                    producers.add(&self.producer, idempotent_id.bytes(&mut digits), id);
                }
                State::ProducerEntry { remaining: remaining - 1 }
            }
            State::ProducerTotals => {
                let (added, duplicates) = (cursor.read_length()?, cursor.read_length()?);
                if added > 0 || duplicates > 0 {
                    let producers = self.stream.producers.get_or_insert_default();
                    (producers.added, producers.duplicates) = (added, duplicates);
                }
                State::Done
            }
            State::Done => return Ok(true),
        };
        self.state = state;
        Ok(state == State::Done)
    }

    fn read_node(&mut self, cursor: &mut Cursor<'_>, buffers: &mut [StringBuffer; 2]) -> Step<()> {
        let [id_buffer, pack_buffer] = buffers;
        let RdbString::Bytes(id) = cursor.read_string(id_buffer)? else {
            return Err(RdbErrorKind::Malformed("stream node ID is encoded as an integer").into());
        };
        let Ok(&id) = <&[u8; 16]>::try_from(id) else {
            return Err(RdbErrorKind::Malformed("stream node ID is not 16 bytes long").into());
        };
        let bits = u128::from_be_bytes(id);
        let master_id = StreamId::new((bits >> 64) as u64, bits as u64);
        let RdbString::Bytes(pack) = cursor.read_string(pack_buffer)? else {
            return Err(RdbErrorKind::Malformed("stream node is encoded as an integer").into());
        };
        let BlockSummary { live, deleted: dead, last_id } = verify(pack, master_id)?;
        if !self.stream.log.is_empty() && master_id <= self.last_id {
            return Err(RdbErrorKind::Malformed("stream nodes are out of order").into());
        }
        self.stream.log.append_block(master_id, pack, live, dead);
        self.last_id = last_id;
        Ok(())
    }

    /// Reads the stream's metadata and returns the number of groups.
    fn read_metadata(&mut self, cursor: &mut Cursor<'_>) -> Step<u64> {
        let len = cursor.read_length()?;
        let last_id = read_length_encoded_id(cursor)?;
        let (mut max_deleted_id, mut entries_added) = (StreamId::MIN, len);
        if self.version >= StreamVersion::WithCounters {
            // Skip the first ID, which is derived from the entries.
            read_length_encoded_id(cursor)?;
            max_deleted_id = read_length_encoded_id(cursor)?;
            entries_added = cursor.read_length()?;
        }
        let groups = cursor.read_length()?;
        let log = &mut self.stream.log;
        if len != log.len() {
            return Err(RdbErrorKind::Malformed("stream length does not match its entries").into());
        }
        if !log.is_empty() && last_id < self.last_id {
            return Err(RdbErrorKind::Malformed("stream has an entry after its last ID").into());
        }
        (log.last_id, log.max_deleted_id, log.entries_added) = (last_id, max_deleted_id, entries_added);
        Ok(groups)
    }

    /// Reads a group's header and returns its number of pending entries.
    fn read_group_header(&mut self, cursor: &mut Cursor<'_>, buffer: &mut StringBuffer) -> Step<u64> {
        let name = cursor.read_string(buffer)?.bytes(&mut itoa::Buffer::new()).to_vec();
        let last_id = read_length_encoded_id(cursor)?;
        let log = &self.stream.log;
        let entries_read = if self.version >= StreamVersion::WithCounters {
            // -1 means unknown.
            Some(cursor.read_length()?).filter(|read| *read != u64::MAX)
        } else {
            log.position_of(last_id)
        };
        let pending = cursor.read_length()?;
        if self.stream.groups.get(&name).is_some() {
            return Err(RdbErrorKind::Malformed("duplicate consumer group name in stream").into());
        }
        self.group = Some((name, Group::new(last_id, entries_read)));
        self.pending.clear();
        self.claimed = 0;
        Ok(pending)
    }

    fn read_pending_entry(&mut self, cursor: &mut Cursor<'_>) -> Step<()> {
        let id = read_raw_id(cursor)?;
        let delivered_ms = cursor.read_i64()?;
        let deliveries = cursor.read_length()?;
        if self.pending.last().is_some_and(|last| last.id >= id) {
            return Err(
                RdbErrorKind::Malformed("pending entries of a consumer group are out of order").into()
            );
        }
        self.pending.push(PendingEntry { id, delivered_ms, deliveries });
        Ok(())
    }

    /// Reads a consumer's header. Returns the consumer and its number of pending entries.
    fn read_consumer(
        &mut self,
        cursor: &mut Cursor<'_>,
        buffer: &mut StringBuffer,
    ) -> Step<(ConsumerKey, u64)> {
        let mut digits = itoa::Buffer::new();
        let name = cursor.read_string(buffer)?;
        let name = name.bytes(&mut digits);
        let seen_ms = cursor.read_i64()?;
        let active_ms =
            if self.version >= StreamVersion::WithActiveTimes { cursor.read_i64()? } else { seen_ms };
        let pending = cursor.read_length()?;
        let group = current_group(&mut self.group);
        if group.find_consumer(name).is_some() {
            return Err(RdbErrorKind::Malformed("duplicate consumer name in consumer group").into());
        }
        let key = group.add_consumer(name, seen_ms);
        group.consumer_mut(key).active_ms = (active_ms != -1).then_some(active_ms);
        Ok((key, pending))
    }

    /// Reads a pending entry that was released with `XNACK`.
    fn read_released_entry(&mut self, cursor: &mut Cursor<'_>) -> Step<()> {
        let id = read_raw_id(cursor)?;
        let deliveries = self.unclaimed_entry(id)?.deliveries;
        current_group(&mut self.group).release(id, deliveries);
        self.claimed += 1;
        Ok(())
    }

    fn read_consumer_pending_id(&mut self, cursor: &mut Cursor<'_>, consumer: ConsumerKey) -> Step<()> {
        let id = read_raw_id(cursor)?;
        let PendingEntry { delivered_ms, deliveries, .. } = self.unclaimed_entry(id)?;
        let deliveries = Some(deliveries);
        current_group(&mut self.group)
            .claim(id, Claim { consumer, delivered_ms, deliveries, keep_delivery_count: true });
        self.claimed += 1;
        Ok(())
    }

    /// Returns the group's pending entry `id`, which must not have been assigned yet.
    fn unclaimed_entry(&mut self, id: StreamId) -> Result<PendingEntry, RdbErrorKind> {
        let group = current_group(&mut self.group);
        let Ok(index) = self.pending.binary_search_by_key(&id, |entry| entry.id) else {
            return Err(RdbErrorKind::Malformed(
                "consumer's pending entry is missing from its group's pending list",
            ));
        };
        if group.pending(id).is_some() {
            return Err(RdbErrorKind::Malformed("pending entry belongs to two consumers"));
        }
        Ok(self.pending[index])
    }

    fn finish_group(&mut self) -> Result<(), RdbErrorKind> {
        if self.claimed != self.pending.len() {
            return Err(RdbErrorKind::Malformed("pending entry belongs to no consumer"));
        }
        if let Some((name, group)) = self.group.take() {
            self.stream.groups.add(&name, group);
        }
        Ok(())
    }

    /// Returns the finished stream.
    pub(super) fn finish(&mut self) -> BuiltValue<'static> {
        self.pending = Vec::new();
        BuiltValue::Value(NewValue::Object(Box::new(Object::Stream(std::mem::take(&mut self.stream)))))
    }
}

fn current_group(group: &mut Option<(Vec<u8>, Group)>) -> &mut Group {
    &mut group.as_mut().expect("a group's header is read before its consumers").1
}

/// Reads an ID as two length-encoded numbers.
fn read_length_encoded_id(cursor: &mut Cursor<'_>) -> Step<StreamId> {
    Ok(StreamId::new(cursor.read_length()?, cursor.read_length()?))
}

/// Reads an ID as two big-endian 64-bit numbers.
fn read_raw_id(cursor: &mut Cursor<'_>) -> Step<StreamId> {
    Ok(StreamId::new(cursor.read_u64_be()?, cursor.read_u64_be()?))
}
