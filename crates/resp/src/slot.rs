//! Hash slots: maps each key to one of 16,384 slots.

/// Number of hash slots in a cluster.
pub const SLOT_COUNT: u16 = 16_384;

/// Index of a hash slot, always below [`SLOT_COUNT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotIndex(u16);

impl SlotIndex {
    /// The highest slot.
    pub const LAST: Self = Self(SLOT_COUNT - 1);

    /// Returns the slot with this index, or `None` if the index is out of range.
    pub fn new(index: u16) -> Option<Self> {
        (index < SLOT_COUNT).then_some(Self(index))
    }

    /// Returns the slot number.
    #[inline]
    pub fn get(self) -> u16 {
        self.0
    }

    /// Returns the slot number as an index into arrays of [`SLOT_COUNT`] elements.
    #[inline]
    pub fn index(self) -> usize {
        usize::from(self.0)
    }

    /// Iterates over all slots in ascending order.
    pub fn all() -> impl DoubleEndedIterator<Item = SlotIndex> {
        (0..SLOT_COUNT).map(SlotIndex)
    }

    /// Returns the slot that a scan cursor is in.
    pub fn of_cursor(cursor: u64) -> Self {
        Self((cursor % u64::from(SLOT_COUNT)) as u16)
    }
}

/// A set of slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotSet(Box<[u64; SLOT_SET_WORDS]>);

const SLOT_SET_WORDS: usize = SLOT_COUNT as usize / u64::BITS as usize;

/// Size of a slot bitmap in bytes.
pub const SLOT_BITMAP_BYTES: usize = SLOT_COUNT as usize / 8;

impl Default for SlotSet {
    fn default() -> Self {
        Self(Box::new([0; SLOT_SET_WORDS]))
    }
}

impl SlotSet {
    /// Builds a set from a bitmap in which slot 0 is the least significant bit of the first byte. Returns
    /// `None` unless the length is [`SLOT_BITMAP_BYTES`].
    pub fn from_bitmap(bytes: &[u8]) -> Option<Self> {
        let mut set = Self::default();
        let (words, rest) = bytes.as_chunks();
        if words.len() != SLOT_SET_WORDS || !rest.is_empty() {
            return None;
        }
        set.0.iter_mut().zip(words).for_each(|(word, bytes)| *word = u64::from_le_bytes(*bytes));
        Some(set)
    }

    /// The inverse of [`SlotSet::from_bitmap`].
    pub fn to_bitmap(&self) -> Vec<u8> {
        self.0.iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    /// Returns true if the set contains `slot`.
    #[inline]
    pub fn contains(&self, slot: SlotIndex) -> bool {
        self.0[slot.index() / 64] >> (slot.index() % 64) & 1 != 0
    }

    /// Adds a slot to the set.
    pub fn insert(&mut self, slot: SlotIndex) {
        self.0[slot.index() / 64] |= 1 << (slot.index() % 64);
    }

    /// Adds the slots of `other` to the set.
    pub fn insert_all(&mut self, other: &Self) {
        self.0.iter_mut().zip(&*other.0).for_each(|(mine, others)| *mine |= others);
    }

    /// Returns true if the set contains every slot.
    pub fn is_full(&self) -> bool {
        self.0.iter().all(|word| *word == u64::MAX)
    }

    /// Removes a slot from the set.
    pub fn remove(&mut self, slot: SlotIndex) {
        self.0[slot.index() / 64] &= !(1 << (slot.index() % 64));
    }

    /// Returns true if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// Returns the lowest slot in the set.
    pub fn first(&self) -> Option<SlotIndex> {
        let word = self.0.iter().position(|word| *word != 0)?;
        SlotIndex::new((64 * word) as u16 + self.0[word].trailing_zeros() as u16)
    }

    /// Iterates over the slots of the set in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = SlotIndex> {
        SlotIndex::all().filter(|slot| self.contains(*slot))
    }

    /// Returns true if every slot of this set is in `other`.
    pub fn is_subset_of(&self, other: &Self) -> bool {
        self.0.iter().zip(&*other.0).all(|(mine, others)| mine & !others == 0)
    }

    /// Returns true if the sets have a slot in common.
    pub fn intersects(&self, other: &Self) -> bool {
        self.0.iter().zip(&*other.0).any(|(mine, others)| mine & others != 0)
    }
}

impl FromIterator<SlotIndex> for SlotSet {
    fn from_iter<I: IntoIterator<Item = SlotIndex>>(slots: I) -> Self {
        let mut set = Self::default();
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

/// Returns the part of a key that determines its slot: the bytes between the first `{` and the next `}`. If
/// that tag is missing or empty, returns the entire key.
#[inline]
pub fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = memchr::memchr(b'{', key) else {
        return key;
    };
    let rest = &key[open + 1..];
    match memchr::memchr(b'}', rest) {
        Some(0) | None => key,
        Some(close) => &rest[..close],
    }
}

/// Maps a key to its hash slot (CRC16-XMODEM of the hash tag, modulo 16,384).
///
/// Source: Redis cluster specification, "Key distribution model" and "Hash tags".
#[inline]
pub fn key_slot(key: &[u8]) -> SlotIndex {
    let hashed = if may_have_hash_tag(key) { hash_tag(key) } else { key };
    SlotIndex(crc16(hashed) & (SLOT_COUNT - 1))
}

/// Returns false if `key` certainly contains no `{`. For keys of 8 to 32 bytes, two overlapping vector
/// comparisons take a fifth of the instructions of a call to `memchr`.
#[inline(always)]
fn may_have_hash_tag(key: &[u8]) -> bool {
    #[inline(always)]
    fn at_either_end<const N: usize>(key: &[u8]) -> bool {
        let has_brace = |chunk: &[u8; N]| chunk.iter().fold(false, |found, byte| found | (*byte == b'{'));
        key.first_chunk().is_none_or(has_brace) | key.last_chunk().is_none_or(has_brace)
    }
    match key.len() {
        8..=16 => at_either_end::<8>(key),
        17..=32 => at_either_end::<16>(key),
        _ => true,
    }
}

/// Returns the single slot that contains all keys matching a glob pattern, if that can be determined. This is
/// the case if the pattern has no special characters, or has a complete hash tag before the first special
/// character.
pub fn pattern_slot(pattern: &[u8]) -> Option<SlotIndex> {
    let special = pattern.iter().position(|byte| matches!(byte, b'*' | b'?' | b'[' | b'\\'));
    let Some(special) = special else {
        return Some(key_slot(pattern));
    };
    let literal = &pattern[..special];
    let open = literal.iter().position(|byte| *byte == b'{')?;
    let close = literal[open..].iter().position(|byte| *byte == b'}')?;
    (close > 1).then(|| key_slot(literal))
}

const CRC16_POLYNOMIAL: u16 = 0x1021;

/// `TABLES[k][b]`: the CRC of byte `b` followed by `k` zero bytes.
const CRC16_TABLES: [[u16; 256]; 8] = make_crc16_tables();

const fn make_crc16_tables() -> [[u16; 256]; 8] {
    let mut tables = [[0u16; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 != 0 { (crc << 1) ^ CRC16_POLYNOMIAL } else { crc << 1 };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut zeros = 1;
    while zeros < 8 {
        let mut byte = 0;
        while byte < 256 {
            let crc = tables[zeros - 1][byte];
            tables[zeros][byte] = (crc << 8) ^ tables[0][(crc >> 8) as usize];
            byte += 1;
        }
        zeros += 1;
    }
    tables
}

/// CRC16-XMODEM using slicing-by-8. The bytewise algorithm waits for one table lookup per byte, which took a
/// tenth of the time of a GET with 50-byte keys.
fn crc16(bytes: &[u8]) -> u16 {
    let mut crc = 0u16;
    let (chunks, remainder) = bytes.as_chunks::<8>();
    for chunk in chunks {
        crc = CRC16_TABLES[7][usize::from(chunk[0] ^ (crc >> 8) as u8)]
            ^ CRC16_TABLES[6][usize::from(chunk[1] ^ crc as u8)]
            ^ CRC16_TABLES[5][usize::from(chunk[2])]
            ^ CRC16_TABLES[4][usize::from(chunk[3])]
            ^ CRC16_TABLES[3][usize::from(chunk[4])]
            ^ CRC16_TABLES[2][usize::from(chunk[5])]
            ^ CRC16_TABLES[1][usize::from(chunk[6])]
            ^ CRC16_TABLES[0][usize::from(chunk[7])];
    }
    for &byte in remainder {
        crc = (crc << 8) ^ CRC16_TABLES[0][usize::from((crc >> 8) as u8 ^ byte)];
    }
    crc
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crc16_bit_by_bit(bytes: &[u8]) -> u16 {
        let mut crc = 0u16;
        for &byte in bytes {
            crc ^= u16::from(byte) << 8;
            for _ in 0..8 {
                crc = if crc & 0x8000 != 0 { (crc << 1) ^ CRC16_POLYNOMIAL } else { crc << 1 };
            }
        }
        crc
    }

    #[test]
    fn crc16_matches_the_specification_test_vector() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
    }

    #[test]
    fn crc16_slicing_by_8_matches_bitwise_crc16_at_every_length() {
        let bytes: Vec<u8> = (0..100u32).map(|i| (i.wrapping_mul(151) >> 2) as u8).collect();
        for length in 0..bytes.len() {
            assert_eq!(crc16(&bytes[..length]), crc16_bit_by_bit(&bytes[..length]), "length {length}");
        }
    }

    #[test]
    fn hash_tag_is_found_at_every_position_in_keys_of_every_length() {
        for length in 3..40 {
            for open in 0..length - 2 {
                let mut key = vec![b'k'; length];
                key[open..open + 3].copy_from_slice(b"{t}");
                assert_eq!(key_slot(&key), key_slot(b"t"), "length {length}, position {open}");
            }
        }
    }

    #[test]
    fn slot_set_round_trips_through_its_bitmap() {
        let slots = [0, 9, 63, 64, 16_383].map(|index| SlotIndex::new(index).unwrap());
        let mut set: SlotSet = slots.into_iter().collect();
        let bitmap = set.to_bitmap();
        assert_eq!((bitmap[0], bitmap[1], bitmap[7], bitmap[8], bitmap[2_047]), (1, 2, 128, 1, 128));
        assert_eq!(SlotSet::from_bitmap(&bitmap), Some(set.clone()));
        assert_eq!(SlotSet::from_bitmap(&bitmap[1..]), None);
        assert!(set.iter().eq(slots));
        for slot in slots {
            assert_eq!(set.first(), Some(slot));
            set.remove(slot);
        }
        assert!(set.is_empty() && set.first().is_none());
    }

    #[test]
    fn slot_sets_detect_subsets_and_intersections() {
        let set = |slots: &[u16]| slots.iter().filter_map(|slot| SlotIndex::new(*slot)).collect::<SlotSet>();
        assert!(set(&[1, 70]).is_subset_of(&set(&[1, 2, 70])));
        assert!(!set(&[1, 70]).is_subset_of(&set(&[1, 2])));
        assert!(set(&[1, 70]).intersects(&set(&[70])) && !set(&[1, 70]).intersects(&set(&[2])));
    }

    #[test]
    fn keys_with_the_same_hash_tag_share_a_slot() {
        assert_eq!(key_slot(b"{user1000}.following"), key_slot(b"{user1000}.followers"));
        assert_eq!(hash_tag(b"foo{}{bar}"), b"foo{}{bar}");
        assert_eq!(hash_tag(b"foo{{bar}}zap"), b"{bar");
        assert_eq!(hash_tag(b"foo{bar}{zap}"), b"bar");
        assert_eq!(hash_tag(b"foo{bar"), b"foo{bar");
    }
}
