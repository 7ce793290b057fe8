//! Replicates group reads and claims by their effects on the consumer group, not as the original commands.

use pycluster_store::collections::stream::{Group, ID_TEXT_BYTES_MAX, PendingEntry, StreamId};

use super::trim::IDS_PER_COMMAND_MAX;
use crate::call::Call;

/// The names of a stream key, a consumer group and a consumer.
#[derive(Clone, Copy)]
pub(super) struct ConsumerNames<'a> {
    pub key: &'a [u8],
    pub group: &'a [u8],
    pub consumer: &'a [u8],
}

/// A command's changes to a consumer group. They are collected while the command runs and replicated at the
/// end.
pub(super) struct GroupChanges {
    is_replicated: bool,
    claimed: Vec<(StreamId, PendingEntry)>,
    dropped: Vec<StreamId>,
    consumer_is_new: bool,
    /// The group's last delivered ID and entries-read counter after the command.
    last_id: StreamId,
    entries_read: Option<u64>,
    old_last_id: StreamId,
    old_entries_read: Option<u64>,
}

impl GroupChanges {
    /// Starts recording changes to `group`. Records no entries unless `is_replicated` is true.
    pub(super) fn begin(is_replicated: bool, group: &Group, consumer_is_new: bool) -> Self {
        Self {
            is_replicated,
            claimed: Vec::new(),
            dropped: Vec::new(),
            consumer_is_new,
            last_id: group.last_id,
            entries_read: group.entries_read,
            old_last_id: group.last_id,
            old_entries_read: group.entries_read,
        }
    }

    /// Records that the entry was delivered to, or claimed by, the consumer.
    pub(crate) fn record_claimed(&mut self, group: &Group, id: StreamId) {
        if self.is_replicated
            && let Some(pending) = group.pending(id)
        {
            self.claimed.push((id, pending));
        }
    }

    /// Records that the entry was removed from the pending entries list.
    pub(crate) fn record_dropped(&mut self, id: StreamId) {
        if self.is_replicated {
            self.dropped.push(id);
        }
    }

    /// Records the group's final position.
    pub(super) fn end(&mut self, group: &Group) {
        (self.last_id, self.entries_read) = (group.last_id, group.entries_read);
    }

    /// Replicates the recorded changes instead of the command.
    pub(crate) fn replicate(&self, call: &mut Call<'_>, names: ConsumerNames<'_>) {
        call.suppress_verbatim_replication();
        if !self.is_replicated {
            return;
        }
        let ConsumerNames { key, group, consumer } = names;
        if self.consumer_is_new && self.claimed.is_empty() {
            call.replicate(&[b"XGROUP", b"CREATECONSUMER", key, group, consumer]);
        }
        let same_delivery = |(_, one): &(StreamId, PendingEntry), (_, other): &(StreamId, PendingEntry)| {
            (one.delivered_ms(), one.deliveries) == (other.delivered_ms(), other.deliveries)
        };
        for claimed in
            self.claimed.chunk_by(same_delivery).flat_map(|batch| batch.chunks(IDS_PER_COMMAND_MAX))
        {
            self.replicate_claimed(call, names, claimed);
        }
        for dropped in self.dropped.chunks(IDS_PER_COMMAND_MAX) {
            let ids = format_ids(dropped.iter().copied());
            let mut args: Vec<&[u8]> = vec![b"XACK", key, group];
            args.extend(ids.iter().map(Vec::as_slice));
            call.replicate(&args);
        }
        // XCLAIM carries the last delivered ID, but not the entries-read counter.
        let is_replicated_already = !self.claimed.is_empty() && self.entries_read == self.old_entries_read;
        if self.last_id != self.old_last_id && !is_replicated_already {
            let read = self.entries_read.map_or_else(|| "-1".to_owned(), |read| read.to_string());
            let id = format_id(self.last_id);
            call.replicate(&[b"XGROUP", b"SETID", key, group, &id, b"ENTRIESREAD", read.as_bytes()]);
        }
    }

    /// Replicates entries that share a delivery time and delivery count as one XCLAIM.
    fn replicate_claimed(
        &self,
        call: &mut Call<'_>,
        names: ConsumerNames<'_>,
        claimed: &[(StreamId, PendingEntry)],
    ) {
        let Some((_, pending)) = claimed.first() else { return };
        let ids = format_ids(claimed.iter().map(|(id, _)| *id));
        let (time, count) = (pending.delivered_ms().to_string(), pending.deliveries.to_string());
        let last_id = format_id(self.last_id);
        let mut args: Vec<&[u8]> = vec![b"XCLAIM", names.key, names.group, names.consumer, b"0"];
        args.extend(ids.iter().map(Vec::as_slice));
        args.extend([b"TIME" as &[u8], time.as_bytes(), b"RETRYCOUNT", count.as_bytes()]);
        args.extend([b"FORCE" as &[u8], b"JUSTID", b"LASTID", &last_id]);
        call.replicate(&args);
    }
}

fn format_id(id: StreamId) -> Vec<u8> {
    id.write(&mut [0; ID_TEXT_BYTES_MAX]).to_vec()
}

fn format_ids(ids: impl Iterator<Item = StreamId>) -> Vec<Vec<u8>> {
    ids.map(format_id).collect()
}
