//! A primary's reply to its part of a search command, and the check that the replies cover every slot once.

use pycluster_resp::slot::{SLOT_BITMAP_BYTES, SlotIndex, SlotSet};

const FORMAT_VERSION: u8 = 1;
const HEADER_BYTES: usize = 3 + size_of::<u64>() + SLOT_BITMAP_BYTES;

/// A result, with the state of the shard at the time when it was computed.
#[derive(Debug, PartialEq, Eq)]
pub struct ShardReply {
    pub catalog_digest: u64,
    pub slots: SlotSet,
    /// Some keys of the shard's slots may be on another shard, or on both.
    pub has_open_slots: bool,
    /// The payload, whose format depends on the command, or the text of an error reply.
    pub result: Result<Vec<u8>, Vec<u8>>,
}

impl ShardReply {
    pub fn encode(&self) -> Vec<u8> {
        let (Ok(payload) | Err(payload)) = &self.result;
        let flags = [FORMAT_VERSION, self.has_open_slots.into(), self.result.is_ok().into()];
        [&flags[..], &self.catalog_digest.to_le_bytes(), &self.slots.to_bitmap(), payload].concat()
    }

    pub(super) fn decode(mut bytes: Vec<u8>) -> Option<Self> {
        let (&[FORMAT_VERSION, has_open_slots, is_ok], rest) = bytes.split_first_chunk()? else {
            return None;
        };
        let (digest, rest) = rest.split_first_chunk()?;
        let catalog_digest = u64::from_le_bytes(*digest);
        let slots = SlotSet::from_bitmap(rest.get(..SLOT_BITMAP_BYTES)?)?;
        bytes.drain(..HEADER_BYTES);
        let result = if is_ok != 0 { Ok(bytes) } else { Err(bytes) };
        Some(Self { catalog_digest, slots, has_open_slots: has_open_slots != 0, result })
    }
}

/// Checks that every slot is in exactly one reply.
///
/// # Errors
/// The cause, for an error message.
pub(super) fn check_coverage(replies: &[ShardReply]) -> Result<(), String> {
    let mut covered = SlotSet::default();
    for reply in replies {
        if covered.intersects(&reply.slots) {
            return Err("two shards report the same slot".to_owned());
        }
        covered.insert_all(&reply.slots);
    }
    let missing = (!covered.is_full()).then(|| SlotIndex::all().find(|slot| !covered.contains(*slot)));
    missing.flatten().map_or(Ok(()), |slot| Err(format!("no shard serves slot {}", slot.get())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply_for(slots: std::ops::Range<u16>) -> ShardReply {
        let slots = slots.filter_map(SlotIndex::new).collect();
        ShardReply { catalog_digest: 7, slots, has_open_slots: false, result: Ok(b"rows".to_vec()) }
    }

    #[test]
    fn reply_round_trips_and_a_truncated_header_is_rejected() {
        let failed = ShardReply { has_open_slots: true, result: Err(b"ERR no".to_vec()), ..reply_for(3..9) };
        for reply in [reply_for(0..100), failed] {
            let bytes = reply.encode();
            assert!((0..HEADER_BYTES).all(|length| ShardReply::decode(bytes[..length].to_vec()).is_none()));
            assert_eq!(ShardReply::decode([&[FORMAT_VERSION + 1], &bytes[1..]].concat()), None);
            assert_eq!(ShardReply::decode(bytes), Some(reply));
        }
    }

    #[test]
    fn slot_that_moved_between_two_replies_is_detected() {
        let check = |end, start| check_coverage(&[reply_for(0..end), reply_for(start..16_384)]);
        assert_eq!(check(100, 100), Ok(()));
        assert_eq!(check(100, 101), Err("no shard serves slot 100".to_owned()));
        assert_eq!(check(101, 100), Err("two shards report the same slot".to_owned()));
    }
}
