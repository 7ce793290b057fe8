//! Stream state that the portable RDB format cannot hold: pending entries released with `XNACK`, and
//! idempotent-producer state.
//!
//! This state is stored in auxiliary fields after the value. Other servers ignore those fields and see a
//! released entry as pending for a consumer with an empty name.
//!
//! ```text
//! r, group, whether it has a consumer with an empty name, released IDs
//! m, retention seconds, max entries per producer, entries added, duplicates
//! p, for each entry: producer, idempotent ID, stream ID
//! ```
//! Numbers are 8 bytes, little-endian. Strings are length-prefixed.

use std::sync::Arc;

use crate::collections::stream::{Group, Producers, Retention, Stream, StreamId};

/// The name of these auxiliary fields.
pub(crate) const STREAM_AUX_FIELD: &str = "pycluster-stream";

/// Maximum number of producer entries per field.
const ENTRIES_PER_FIELD: usize = 1_024;

/// Encodes a group's released entries.
pub(crate) fn encode_released_entries(name: &[u8], group: &Group) -> Vec<u8> {
    let mut out = vec![b'r'];
    text(&mut out, name);
    out.push(u8::from(group.find_consumer(b"").is_some()));
    group.released().iter().for_each(|(id, _)| push_id(&mut out, *id));
    out
}

/// Encodes the producers' settings and counters, without their entries.
pub(crate) fn encode_producer_settings(producers: &Producers) -> Vec<u8> {
    let Retention { duration_s, ids_max } = producers.retention;
    let numbers = [duration_s, ids_max as u64, producers.added, producers.duplicates];
    std::iter::once(b'm').chain(numbers.into_iter().flat_map(u64::to_le_bytes)).collect()
}

/// A producer entry: its stream ID and its producer.
pub(super) type ProducerEntry = (StreamId, Arc<[u8]>);

/// Encodes a batch of producer entries that follow `after`. Returns the field and its last entry, or `None`
/// if there are no more.
pub(crate) fn encode_producer_entries(
    producers: &Producers,
    after: Option<&ProducerEntry>,
) -> Option<(Vec<u8>, ProducerEntry)> {
    let (mut out, mut last) = (vec![b'p'], None);
    for (id, producer, idempotent_id) in producers.tracked_after(after).take(ENTRIES_PER_FIELD) {
        text(&mut out, producer);
        text(&mut out, idempotent_id);
        push_id(&mut out, id);
        last = Some((id, Arc::clone(producer)));
    }
    Some((out, last?))
}

fn text(out: &mut Vec<u8>, text: &[u8]) {
    out.extend_from_slice(&(text.len() as u64).to_le_bytes());
    out.extend_from_slice(text);
}

fn push_id(out: &mut Vec<u8>, id: StreamId) {
    out.extend_from_slice(&id.ms.to_le_bytes());
    out.extend_from_slice(&id.seq.to_le_bytes());
}

/// Applies an auxiliary field to a stream. Returns `None` if the field is malformed.
pub(super) fn apply(stream: &mut Stream, field: &[u8]) -> Option<()> {
    let (kind, rest) = field.split_first()?;
    let mut rest = FieldReader(rest);
    match kind {
        b'r' => {
            let group = stream.groups.get_mut(rest.read_string()?)?;
            let is_consumer = rest.take(1)? != [0];
            while !rest.0.is_empty() {
                let id = rest.read_id()?;
                let deliveries = group.pending(id)?.deliveries;
                group.release(id, deliveries);
            }
            if !is_consumer && let Some(unnamed) = group.find_consumer(b"") {
                group.remove_consumer(unnamed);
            }
        }
        b'm' => {
            let settings = Retention {
                duration_s: rest.read_number()?,
                ids_max: usize::try_from(rest.read_number()?).ok()?,
            };
            let producers = stream.producers.insert(Box::new(Producers::new(settings)));
            (producers.added, producers.duplicates) = (rest.read_number()?, rest.read_number()?);
        }
        b'p' => {
            let producers = stream.producers.as_mut()?;
            let added = producers.added;
            while !rest.0.is_empty() {
                producers.add(rest.read_string()?, rest.read_string()?, rest.read_id()?);
            }
            // The `m` field has already counted these entries.
            producers.added = added;
        }
        _ => return None,
    }
    Some(())
}

/// The unread bytes of a field.
struct FieldReader<'a>(&'a [u8]);

impl<'a> FieldReader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn read_number(&mut self) -> Option<u64> {
        self.take(8)?.try_into().ok().map(u64::from_le_bytes)
    }

    fn read_string(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.read_number()?).ok()?;
        self.take(length)
    }

    fn read_id(&mut self) -> Option<StreamId> {
        Some(StreamId::new(self.read_number()?, self.read_number()?))
    }
}
