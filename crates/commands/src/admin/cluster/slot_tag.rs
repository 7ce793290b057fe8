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
    let mut buffer = [0; TAG_LENGTH_MAX];
    for length in 1..=TAG_LENGTH_MAX {
        let tag = &mut buffer[..length];
        for mut number in 0..TAG_ALPHABET.len().pow(length as u32) {
            for letter in tag.iter_mut().rev() {
                *letter = TAG_ALPHABET[number % TAG_ALPHABET.len()];
                number /= TAG_ALPHABET.len();
            }
            let slot_entry = &mut tags[key_slot(tag).index()];
            if slot_entry.is_empty() {
                slot_entry.extend(tag.iter().copied().map(char::from));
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
