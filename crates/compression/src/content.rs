//! Selects the content of a dictionary from sample values.
//!
//! The content is a concatenation of whole samples. Selecting frequent substrings instead, as zstd's trainer does,
//! gains under 2 % with LZ4. Samples that repeat the content so far are skipped. Otherwise chance would decide
//! which kinds of values a dictionary covers, and two processes would need different memory for the same keys.

use crate::window::DICTIONARY_BYTES_MAX;

/// Samples are compared by their substrings of this length.
const GRAM_BYTES: usize = 8;
/// The grams of the content are recorded by hash, in a set of `1 << SET_BITS` bits.
const SET_BITS: u32 = 19;
/// A sample is added if at least one of its grams in this many is new.
const NEW_GRAM_DIVISOR: usize = 8;
/// Samples are visited in this many interleaved rounds, so that a full dictionary represents all of them.
const ROUNDS: usize = 16;

/// Returns the content for a dictionary. This takes about 0.3 ms for 400 KiB of samples.
pub fn select_content(samples: &[&[u8]]) -> Vec<u8> {
    let (mut selected, mut free_bytes) = (Vec::new(), DICTIONARY_BYTES_MAX);
    let mut known = vec![0u64; 1 << (SET_BITS - 6)];
    for sample in (0..ROUNDS).flat_map(|round| samples.iter().skip(round).step_by(ROUNDS)) {
        let probes = sample.chunks_exact(GRAM_BYTES).map(bit_of);
        let new_count = probes.filter(|(word, mask)| known[*word] & mask == 0).count();
        if new_count * NEW_GRAM_DIVISOR < sample.len() / GRAM_BYTES {
            continue;
        }
        selected.push(&sample[..sample.len().min(free_bytes)]);
        free_bytes = free_bytes.saturating_sub(sample.len());
        if free_bytes == 0 {
            break;
        }
        sample.windows(GRAM_BYTES).map(bit_of).for_each(|(word, mask)| known[word] |= mask);
    }
    // Frequent kinds of values tend to be selected first, and the index favours the end of a dictionary.
    selected.reverse();
    selected.concat()
}

/// Returns the word and the mask of a gram's bit in the set.
fn bit_of(gram: &[u8]) -> (usize, u64) {
    let gram = u64::from_le_bytes(gram.try_into().expect("a gram has eight bytes"));
    let bit = gram.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - SET_BITS);
    ((bit / 64) as usize, 1 << (bit % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_kind_of_value_does_not_displace_the_rare_kinds() {
        let template =
            |kind: usize| (0..300).flat_map(|field| format!("{kind}:{field:04},").into_bytes()).collect();
        let templates: Vec<Vec<u8>> = (0..10).map(template).collect();
        let kinds = (0..200).map(|index| if index % 20 == 7 { index / 20 } else { 0 });
        let content = select_content(&kinds.map(|kind| &templates[kind][..]).collect::<Vec<_>>());
        assert_eq!(content.len(), templates.concat().len());
    }
}
