//! Replicates group reads and claims by their effects on the consumer group, not as the original commands.

use crate::collections::stream::{Group, ID_TEXT_BYTES_MAX, Pending, StreamId};
use crate::commands::call::Call;

use super::trim::IDS_PER_COMMAND_MAX;

/// The names of a stream key, a consumer group and a consumer.
#[derive(Clone, Copy)]
pub(super) struct Names<'a> {
    pub key: &'a [u8],
    pub group: &'a [u8],
    pub consumer: &'a [u8],
}

/// A command's changes to a consumer group. They are collected while the command runs and replicated at the
/// end.
pub(super) struct GroupChanges {
    is_replicated: bool,
    claimed: Vec<(StreamId, Pending)>,
    forgotten: Vec<StreamId>,
    consumer_is_new: bool,
    /// The group's last delivered ID and entries-read counter after the command.
    last_id: StreamId,
    entries_read: Option<u64>,
    was_last_id: StreamId,
    had_read: Option<u64>,
}

impl GroupChanges {
    /// Starts recording changes to `group`. Records no entries unless `is_replicated` is true.
    pub fn begin(is_replicated: bool, group: &Group, consumer_is_new: bool) -> Self {
        Self {
            is_replicated,
            claimed: Vec::new(),
            forgotten: Vec::new(),
            consumer_is_new,
            last_id: group.last_id,
            entries_read: group.entries_read,
            was_last_id: group.last_id,
            had_read: group.entries_read,
        }
    }

    /// Records that the entry was delivered to, or claimed by, the consumer.
    pub fn note_claimed(&mut self, group: &Group, id: StreamId) {
        if self.is_replicated
            && let Some(pending) = group.pending(id)
        {
            self.claimed.push((id, pending));
        }
    }

    /// Records that the entry was removed from the pending entries list.
    pub fn note_forgotten(&mut self, id: StreamId) {
        if self.is_replicated {
            self.forgotten.push(id);
        }
    }

    /// Records the group's final position.
    pub fn end(&mut self, group: &Group) {
        (self.last_id, self.entries_read) = (group.last_id, group.entries_read);
    }

    /// Replicates the recorded changes instead of the command.
    pub fn replicate(&self, call: &mut Call<'_>, names: Names<'_>) {
        call.replicate_nothing();
        if !self.is_replicated {
            return;
        }
        let Names { key, group, consumer } = names;
        if self.consumer_is_new && self.claimed.is_empty() {
            call.replicate(&[b"XGROUP", b"CREATECONSUMER", key, group, consumer]);
        }
        let same = |(_, one): &(StreamId, Pending), (_, other): &(StreamId, Pending)| {
            (one.delivered_ms(), one.deliveries) == (other.delivered_ms(), other.deliveries)
        };
        for claimed in self.claimed.chunk_by(same).flat_map(|alike| alike.chunks(IDS_PER_COMMAND_MAX)) {
            self.replicate_claimed(call, names, claimed);
        }
        for forgotten in self.forgotten.chunks(IDS_PER_COMMAND_MAX) {
            let ids = texts(forgotten.iter().copied());
            let mut words: Vec<&[u8]> = vec![b"XACK", key, group];
            words.extend(ids.iter().map(Vec::as_slice));
            call.replicate(&words);
        }
        // XCLAIM carries the last delivered ID, but not the entries-read counter.
        let is_replicated_already = !self.claimed.is_empty() && self.entries_read == self.had_read;
        if self.last_id != self.was_last_id && !is_replicated_already {
            let read = self.entries_read.map_or_else(|| "-1".to_owned(), |read| read.to_string());
            let id = text(self.last_id);
            call.replicate(&[b"XGROUP", b"SETID", key, group, &id, b"ENTRIESREAD", read.as_bytes()]);
        }
    }

    /// Replicates entries that share a delivery time and delivery count as one XCLAIM.
    fn replicate_claimed(&self, call: &mut Call<'_>, names: Names<'_>, claimed: &[(StreamId, Pending)]) {
        let Some((_, pending)) = claimed.first() else { return };
        let ids = texts(claimed.iter().map(|(id, _)| *id));
        let (time, count) = (pending.delivered_ms().to_string(), pending.deliveries.to_string());
        let last_id = text(self.last_id);
        let mut words: Vec<&[u8]> = vec![b"XCLAIM", names.key, names.group, names.consumer, b"0"];
        words.extend(ids.iter().map(Vec::as_slice));
        words.extend([b"TIME" as &[u8], time.as_bytes(), b"RETRYCOUNT", count.as_bytes()]);
        words.extend([b"FORCE" as &[u8], b"JUSTID", b"LASTID", &last_id]);
        call.replicate(&words);
    }
}

fn text(id: StreamId) -> Vec<u8> {
    id.write(&mut [0; ID_TEXT_BYTES_MAX]).to_vec()
}

fn texts(ids: impl Iterator<Item = StreamId>) -> Vec<Vec<u8>> {
    ids.map(text).collect()
}
