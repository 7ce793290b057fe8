//! A short hash tag for every slot: a key with that tag hashes to the slot.

use std::sync::OnceLock;

use pycluster_resp::slot::{SLOT_COUNT, SlotIndex, key_slot};

const TAG_ALPHABET: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// Tags of up to this length cover every slot.
const TAG_LENGTH_MAX: usize = 3;

/// Returns the first of the shortest hash tags for `slot`. Valkey picks the same tag.
pub(super) fn slot_tag(slot: SlotIndex) -> &'static str {
    static TAGS: OnceLock<Vec<String>> = OnceLock::new();
    &TAGS.get_or_init(find_tags)[slot.index()]
}

fn find_tags() -> Vec<String> {
    let mut tags = vec![String::new(); usize::from(SLOT_COUNT)];
    let mut candidates = vec![String::new()];
    for _ in 0..TAG_LENGTH_MAX {
        let letters = || TAG_ALPHABET.iter().map(|letter| char::from(*letter));
        candidates =
            candidates.iter().flat_map(|tag| letters().map(move |letter| format!("{tag}{letter}"))).collect();
        for tag in &candidates {
            let slot_entry = &mut tags[key_slot(tag.as_bytes()).index()];
            if slot_entry.is_empty() {
                slot_entry.clone_from(tag);
            }
        }
    }
    tags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_tag_hashes_to_its_slot() {
        for slot in SlotIndex::all() {
            assert_eq!(key_slot(format!("x{{{}}}y", slot_tag(slot)).as_bytes()), slot);
        }
        // The values from Valkey 9.1.
        let tags = [0, 1, 80, 16_383].map(|slot| slot_tag(SlotIndex::new(slot).unwrap()));
        assert_eq!(tags, ["06S", "Qi", "avs", "6ZJ"]);
    }
}
