//! Compressed values. A frame is a dictionary ID (1 byte), the value's length (3 bytes) and an LZ4 block.

use crate::dictionary::{Dictionary, DictionaryId};
use crate::encoder::Encoder;

/// Shorter values cannot save enough to be worth a frame.
pub const VALUE_BYTES_MIN: usize = 32;
/// A value is compressed in one piece, and this size takes up to about 1 ms.
pub const VALUE_BYTES_MAX: usize = 128 << 10;

const HEADER_BYTES: usize = 4;
/// A frame's length fits into 16 bits.
const FRAME_BYTES_MAX: usize = u16::MAX as usize;
/// A frame must be shorter than its value by `1 / SAVING_DIVISOR`, to justify decompressing it on every read.
const SAVING_DIVISOR: usize = 8;

/// A compressed value.
#[derive(Clone, Copy, Debug)]
pub struct Frame<'a>(&'a [u8]);

impl<'a> Frame<'a> {
    /// Wraps a result of [`as_bytes`](Self::as_bytes).
    #[inline]
    pub fn from_bytes(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Returns the frame for storing. It is shorter than 64 KiB.
    #[inline]
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    #[inline]
    pub fn dictionary_id(self) -> DictionaryId {
        DictionaryId(self.0[0])
    }

    /// Returns the length of the decompressed value.
    #[inline]
    pub fn value_len(self) -> usize {
        u32::from_le_bytes([self.0[1], self.0[2], self.0[3], 0]) as usize
    }

    /// Calls `read` with the decompressed value. The frame's dictionary must still exist.
    ///
    /// `read` borrows the dictionary's only output buffer, so it must not compress or decompress another value, or create a
    /// dictionary. Use [`to_vec`](Self::to_vec) to hold several values.
    #[inline(never)]
    pub fn with_value<R>(self, read: impl FnOnce(&[u8]) -> R) -> R {
        self.dictionary_id().decompress(&self.0[HEADER_BYTES..], |value| {
            let value = value.filter(|value| value.len() == self.value_len());
            read(value.expect("a frame is read only while its dictionary exists"))
        })
    }

    /// Returns the decompressed value. The frame's dictionary must still exist.
    pub fn to_vec(self) -> Vec<u8> {
        self.with_value(<[u8]>::to_vec)
    }
}

/// Compresses values into a reused buffer.
pub struct Compressor {
    encoder: Encoder,
    buffer: Box<[u8]>,
}

impl Default for Compressor {
    fn default() -> Self {
        Self { encoder: Encoder::new(), buffer: vec![0; FRAME_BYTES_MAX].into() }
    }
}

impl Compressor {
    /// The heap memory that a compressor uses.
    pub const MEMORY_BYTES: usize = Encoder::MEMORY_BYTES + FRAME_BYTES_MAX;

    /// Compresses a value. Returns `None` if its length is out of range or it does not shrink enough.
    pub fn compress(&mut self, dictionary: &Dictionary, value: &[u8]) -> Option<Frame<'_>> {
        if !(VALUE_BYTES_MIN..=VALUE_BYTES_MAX).contains(&value.len()) {
            return None;
        }
        let frame_bytes_max = (value.len() - value.len() / SAVING_DIVISOR).min(FRAME_BYTES_MAX);
        let (header, block) = self.buffer[..frame_bytes_max].split_at_mut(HEADER_BYTES);
        let block_bytes = dictionary.compress(&mut self.encoder, value, block)?;
        header[0] = dictionary.id().0;
        header[1..].copy_from_slice(&(value.len() as u32).to_le_bytes()[..3]);
        Some(Frame(&self.buffer[..HEADER_BYTES + block_bytes]))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn indexed(content: &[u8]) -> Dictionary {
        let mut dictionary = Dictionary::new(content).unwrap();
        while dictionary.index_step() {}
        dictionary
    }

    /// Generates text from a few words, so that values match each other and the dictionary.
    fn text(words_max: usize) -> impl Strategy<Value = Vec<u8>> {
        let word = prop_oneof![
            8 => (0..20u8).prop_map(|index| format!("\"field-{index}\":").into_bytes()),
            1 => prop::collection::vec(any::<u8>(), 0..200),
        ];
        prop::collection::vec(word, 0..words_max).prop_map(|words| words.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 16,
            rng_seed: prop::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn values_round_trip_when_one_compressor_alternates_between_dictionaries(
            contents in [text(50), text(6_000)],
            values in prop::collection::vec(text(500), 1..12),
        ) {
            let dictionaries = contents.map(|mut content| {
                content.truncate(crate::window::DICTIONARY_BYTES_MAX);
                indexed(&content)
            });
            let mut compressor = Compressor::default();
            for (value, dictionary) in values.iter().zip(dictionaries.iter().cycle()) {
                if let Some(frame) = compressor.compress(dictionary, value) {
                    prop_assert!(frame.as_bytes().len() < value.len());
                    prop_assert_eq!(frame.value_len(), value.len());
                    // In an allocation of its own size, a sanitizer detects a read beyond the frame.
                    let stored: Box<[u8]> = frame.as_bytes().into();
                    prop_assert_eq!(&Frame::from_bytes(&stored).to_vec(), value);
                }
            }
        }
    }

    #[test]
    fn values_of_few_symbols_round_trip_at_every_scale() {
        // Such values have overlapping matches, and matches beyond the reach of an offset.
        let mut state = 1u64;
        let mut random = move |limit: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % limit
        };
        let (mut compressor, mut compressed_count) = (Compressor::default(), 0);
        for (symbol_count, run_max) in [(2, 1), (2, 600), (3, 5), (40, 40)] {
            let mut generate = |length: usize| -> Vec<u8> {
                let runs = std::iter::repeat_with(|| vec![random(symbol_count) as u8; 1 + random(run_max)]);
                runs.flatten().take(length).collect()
            };
            let dictionary = indexed(&generate(crate::window::DICTIONARY_BYTES_MAX));
            for length in (VALUE_BYTES_MIN..300).chain([65_535, 65_536, 65_549, VALUE_BYTES_MAX]) {
                let value = generate(length);
                let Some(frame) = compressor.compress(&dictionary, &value) else { continue };
                assert!(frame.to_vec() == value, "{symbol_count} symbols, {length} bytes");
                compressed_count += 1;
            }
        }
        assert!(compressed_count > 1_000, "{compressed_count}");
    }

    #[test]
    fn record_that_differs_from_a_sample_in_one_byte_takes_two_sequences() {
        let record =
            |id: u8| [&b"the same beginning of each record, "[..], &[id], b" and the same end"].concat();
        let dictionary = indexed(&(b'a'..=b'z').flat_map(record).collect::<Vec<_>>());
        let frame_bytes =
            Compressor::default().compress(&dictionary, &record(b'!')).unwrap().as_bytes().len();
        // A match with a length byte, a literal and a match, and five literals.
        assert_eq!(frame_bytes, HEADER_BYTES + 4 + 4 + 6);
    }

    #[test]
    fn only_values_within_the_size_range_are_compressed() {
        let (mut compressor, dictionary) = (Compressor::default(), indexed(&[]));
        for length in [VALUE_BYTES_MIN, 5_000, VALUE_BYTES_MAX] {
            let value = vec![7; length];
            assert_eq!(compressor.compress(&dictionary, &value).unwrap().to_vec(), value);
        }
        for length in [0, VALUE_BYTES_MIN - 1, VALUE_BYTES_MAX + 1] {
            assert!(compressor.compress(&dictionary, &vec![7; length]).is_none());
        }
    }

    #[test]
    fn value_without_repetition_shrinks_only_with_a_dictionary_that_contains_it() {
        let value: Vec<u8> = (0..=u8::MAX).collect();
        let mut compressor = Compressor::default();
        assert!(compressor.compress(&indexed(&[]), &value).is_none());
        let dictionary = indexed(&value);
        assert!(compressor.compress(&dictionary, &value).unwrap().as_bytes().len() < 20);
    }
}
