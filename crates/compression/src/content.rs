//! Selects the content of a dictionary from sample values.
//!
//! The content is a concatenation of whole samples. Selecting frequent substrings instead, as zstd's trainer does,
//! gains under 2 % with LZ4. Samples that repeat the content so far are skipped. Otherwise chance would decide
//! which kinds of values a dictionary covers, and two processes would need different memory for the same keys.
//! Samples that resemble another one come first, so that random values do not displace them.

use crate::window::DICTIONARY_BYTES_MAX;

/// Samples are compared by their substrings of this length.
const GRAM_BYTES: usize = 8;
/// The grams of the content are recorded by hash, in a set of `1 << SET_BITS` bits.
const SET_BITS: u32 = 19;
const SET_WORDS: usize = (1 << SET_BITS) / 64;
/// A sample is added if at least one of its grams in this many is new.
const NEW_GRAM_DIVISOR: usize = 8;
/// Samples are visited in this many interleaved rounds, so that a full dictionary represents all of them.
const ROUNDS: usize = 16;
/// The start of a sample by which its resemblance to others is judged.
const SIGNATURE_BYTES: usize = 64;

/// Returns the content for a dictionary. This takes about 0.5 ms for 400 KiB of samples.
pub fn select_content(samples: &[&[u8]]) -> Vec<u8> {
    let (mut selected, mut free_bytes) = (Vec::new(), DICTIONARY_BYTES_MAX);
    let mut known = vec![0u64; SET_WORDS];
    for sample in in_order_of_preference(samples) {
        let probes = sample.as_chunks().0.iter().map(bit_of);
        let new_count = probes.filter(|(word, mask)| known[*word] & mask == 0).count();
        if new_count * NEW_GRAM_DIVISOR < sample.len() / GRAM_BYTES {
            continue;
        }
        selected.push(&sample[..sample.len().min(free_bytes)]);
        free_bytes = free_bytes.saturating_sub(sample.len());
        if free_bytes == 0 {
            break;
        }
        sample.array_windows().map(bit_of).for_each(|(word, mask)| known[word] |= mask);
    }
    // Frequent kinds of values tend to be selected first, and the index favours the end of a dictionary.
    selected.reverse();
    selected.concat()
}

/// Returns the samples whose signature occurs more than once, and then the others.
fn in_order_of_preference<'a>(samples: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let interleaved = (0..ROUNDS).flat_map(|round| samples.iter().skip(round).step_by(ROUNDS));
    let signed: Vec<_> =
        interleaved.map(|sample| (bit_of(&signature_of(sample).to_be_bytes()), *sample)).collect();
    let (mut seen, mut repeated) = (vec![0u64; SET_WORDS], vec![0u64; SET_WORDS]);
    for &((word, mask), _) in &signed {
        repeated[word] |= seen[word] & mask;
        seen[word] |= mask;
    }
    let (common, unique): (Vec<_>, Vec<_>) =
        signed.into_iter().partition(|((word, mask), _)| repeated[*word] & mask != 0);
    common.into_iter().chain(unique).map(|(_, sample)| sample).collect()
}

/// Returns a sample's MinHash. The more grams two samples share, the more likely it is the same.
fn signature_of(sample: &[u8]) -> u64 {
    sample.array_windows().take(SIGNATURE_BYTES).map(hash_of).min().unwrap_or_default()
}

/// Returns the word and the mask of a gram's bit in the set.
fn bit_of(gram: &[u8; GRAM_BYTES]) -> (usize, u64) {
    let bit = hash_of(gram) >> (u64::BITS - SET_BITS);
    ((bit / 64) as usize, 1 << (bit % 64))
}

fn hash_of(gram: &[u8; GRAM_BYTES]) -> u64 {
    u64::from_le_bytes(*gram).wrapping_mul(0x9e37_79b9_7f4a_7c15)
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
