//! LZF, the compression used for strings in RDB files.
//!
//! Compressed data is a sequence of literal runs and back-references. A control byte `n` below 32 is followed
//! by `n + 1` literal bytes. Any other control byte starts a back-reference. Its upper three bits hold the
//! match length minus two, where 7 means that the next byte is added to the length. Its lower five bits,
//! together with one final byte, hold the distance minus one.

/// Maximum length of a literal run.
const LITERALS_MAX: usize = 32;
/// The minimum and maximum match length, and the maximum match distance.
const MATCH_MIN: usize = 3;
const MATCH_MAX: usize = 2 + 7 + 255;
const DISTANCE_MAX: usize = 1 << 13;
/// The search step grows by one after every `1 << SKIP_SHIFT` bytes without a match.
const SKIP_SHIFT: u32 = 6;
/// A length field of 7 in a control byte: the next byte is added to the length.
const LONG_MATCH_MARKER: u8 = 7 << 5;

/// The log2 of the size of the hash table, which maps 3-byte sequences to positions.
const HASH_BITS: u32 = 14;

/// The maximum compression ratio that the format can achieve.
pub(crate) const RATIO_MAX: usize = MATCH_MAX / 3;

/// The compressed data is invalid or does not decompress to the declared length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CorruptLzf;

/// An LZF compressor that reuses its hash table across strings.
pub(crate) struct Compressor {
    /// The last position of each 3-byte hash, offset by the `base` of its string. Allocated lazily, because
    /// `DUMP` payloads are often too short to compress.
    table: Box<[u32]>,
    /// Table entries below this value belong to earlier strings.
    base: u32,
}

impl Default for Compressor {
    fn default() -> Self {
        Self::new()
    }
}

impl Compressor {
    pub(crate) fn new() -> Self {
        Self { table: Box::default(), base: 1 }
    }

    /// Appends the compressed `input` to `out`. Returns false, leaving `out` unchanged, if the result would
    /// exceed `bytes_max` bytes.
    pub(crate) fn compress(&mut self, input: &[u8], bytes_max: usize, out: &mut Vec<u8>) -> bool {
        let start = out.len();
        let Some(base) = self.begin_input(input.len()) else { return false };
        let mut literals_from = 0;
        let mut at = 0;
        while at + MATCH_MIN <= input.len() {
            let candidate = self.lookup_and_insert(input, at, base);
            let length = candidate.map_or(0, |candidate| match_length(input, candidate, at));
            if length < MATCH_MIN {
                // Skip ahead faster the longer no match has been found.
                at += 1 + ((at - literals_from) >> SKIP_SHIFT);
                // Give up as soon as the output cannot fit.
                if out.len() - start + (at - literals_from) > bytes_max {
                    break;
                }
                continue;
            }
            push_literals(out, &input[literals_from..at]);
            push_match(out, length, at - candidate.unwrap_or_default());
            // Index the last positions of the match, because the next match is likely to start there.
            for position in (at + length).saturating_sub(MATCH_MIN - 1)..at + length {
                if position + MATCH_MIN <= input.len() {
                    self.lookup_and_insert(input, position, base);
                }
            }
            at += length;
            literals_from = at;
        }
        let fits = out.len() - start + (input.len() - literals_from) <= bytes_max;
        if fits {
            push_literals(out, &input[literals_from..]);
        }
        let fits = fits && out.len() - start <= bytes_max;
        if !fits {
            out.truncate(start);
        }
        fits
    }

    /// Invalidates the table entries of earlier strings and returns the base for this one. Returns `None` if
    /// the string is too long.
    fn begin_input(&mut self, length: usize) -> Option<u32> {
        let length = u32::try_from(length).ok().filter(|length| *length < u32::MAX / 2)?;
        if self.table.is_empty() || self.base > u32::MAX - length {
            self.table = vec![0; 1 << HASH_BITS].into_boxed_slice();
            self.base = 1;
        }
        let base = self.base;
        self.base += length;
        Some(base)
    }

    /// Records position `at` in the hash table. Returns the previous position with the same hash if it is
    /// within `DISTANCE_MAX`.
    #[inline]
    fn lookup_and_insert(&mut self, input: &[u8], at: usize, base: u32) -> Option<usize> {
        let bytes = match input[at..].first_chunk::<4>() {
            Some(four) => u32::from_le_bytes(*four) & 0xff_ffff,
            None => u32::from_le_bytes([input[at], input[at + 1], input[at + 2], 0]),
        };
        let hash = bytes.wrapping_mul(0x9e37_79b1) >> (32 - HASH_BITS);
        let slot = &mut self.table[hash as usize];
        let candidate = slot.checked_sub(base).map(|candidate| candidate as usize);
        *slot = base + at as u32;
        candidate.filter(|candidate| at - candidate <= DISTANCE_MAX)
    }
}

/// Returns the length of the common prefix at `earlier` and `at`, up to `MATCH_MAX`.
#[inline]
fn match_length(input: &[u8], earlier: usize, at: usize) -> usize {
    let here = &input[at..input.len().min(at + MATCH_MAX)];
    let there = &input[earlier..earlier + here.len()];
    let (here_words, here_rest) = here.as_chunks::<8>();
    let (there_words, there_rest) = there.as_chunks::<8>();
    for (index, (one, other)) in here_words.iter().zip(there_words).enumerate() {
        let difference = u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other);
        if difference != 0 {
            return 8 * index + difference.trailing_zeros() as usize / 8;
        }
    }
    let pairs = here_rest.iter().zip(there_rest);
    8 * here_words.len() + pairs.take_while(|(one, other)| one == other).count()
}

fn push_literals(out: &mut Vec<u8>, literals: &[u8]) {
    for run in literals.chunks(LITERALS_MAX) {
        out.push(run.len() as u8 - 1);
        out.extend_from_slice(run);
    }
}

fn push_match(out: &mut Vec<u8>, length: usize, distance: usize) {
    let (length, distance) = (length - 2, distance - 1);
    let distance_high = (distance >> 8) as u8;
    if length < 7 {
        out.push((length as u8) << 5 | distance_high);
    } else {
        out.extend_from_slice(&[LONG_MATCH_MARKER | distance_high, (length - 7) as u8]);
    }
    out.push(distance as u8);
}

/// Decompresses `input` to exactly `length` bytes. Never allocates more than [`RATIO_MAX`] times the input
/// size.
///
/// # Errors
/// Fails if the input is corrupt or decompresses to a different length.
pub(crate) fn decompress(input: &[u8], length: usize) -> Result<Vec<u8>, CorruptLzf> {
    let mut out = Vec::new();
    decompress_into(input, length, &mut out)?;
    Ok(out)
}

/// Like [`decompress`], but replaces the contents of `out`.
///
/// # Errors
/// Fails like [`decompress`], leaving partial output in `out`.
pub(crate) fn decompress_into(input: &[u8], length: usize, out: &mut Vec<u8>) -> Result<(), CorruptLzf> {
    if length / RATIO_MAX > input.len() {
        return Err(CorruptLzf);
    }
    out.clear();
    out.reserve(length);
    let mut rest = input.iter();
    while let Some(&control) = rest.next() {
        if usize::from(control) < LITERALS_MAX {
            let count = usize::from(control) + 1;
            let (literals, after) = rest.as_slice().split_at_checked(count).ok_or(CorruptLzf)?;
            if count > length - out.len() {
                return Err(CorruptLzf);
            }
            out.extend_from_slice(literals);
            rest = after.iter();
            continue;
        }
        let extra_length = if control >= LONG_MATCH_MARKER { *rest.next().ok_or(CorruptLzf)? } else { 0 };
        let count = usize::from(control >> 5) + usize::from(extra_length) + 2;
        let distance_low = *rest.next().ok_or(CorruptLzf)?;
        let distance = (usize::from(control & 0x1f) << 8 | usize::from(distance_low)) + 1;
        let from = out.len().checked_sub(distance).ok_or(CorruptLzf)?;
        if count > length - out.len() {
            return Err(CorruptLzf);
        }
        if distance >= count {
            out.extend_from_within(from..from + count);
        } else {
            // The match overlaps its own output, so copy byte by byte.
            for index in from..from + count {
                let byte = out[index];
                out.push(byte);
            }
        }
    }
    if out.len() == length { Ok(()) } else { Err(CorruptLzf) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn compress_to_vec(input: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        assert!(Compressor::new().compress(input, 2 * input.len() + 1, &mut out));
        out
    }

    #[test]
    fn decompresses_liblzf_output() {
        // Output of Valkey 9.1 for "a" repeated 50 times and for "hello world " repeated 3 times.
        assert_eq!(decompress(b"\x01aa\xe0\x25\x00\x01aa", 50), Ok(vec![b'a'; 50]));
        let text = b"\x0chello world h\xe0\x0c\x0b\x01d ";
        assert_eq!(decompress(text, 36), Ok(b"hello world ".repeat(3)));
    }

    #[test]
    fn repetitive_input_compresses_and_random_input_does_not() {
        let zeros = vec![0; 100_000];
        let short = compress_to_vec(&zeros);
        assert!(short.len() < zeros.len() / RATIO_MAX + 10);
        assert_eq!(decompress(&short, zeros.len()), Ok(zeros));
        let mut out = b"in front".to_vec();
        let mut state = 1u64;
        let mut noise = vec![0u8; 1_000];
        noise.fill_with(|| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 56) as u8
        });
        assert!(!Compressor::new().compress(&noise, noise.len() - 4, &mut out));
        assert_eq!(out, b"in front");
    }

    #[test]
    fn corrupt_input_is_rejected_without_large_allocations() {
        for input in [&b"\x05ab"[..], b"\x20\x00", b"\xe0\x05", b"\xe0", b"\x00a\x20", b"\x00a\x20\x01"] {
            assert_eq!(decompress(input, 10), Err(CorruptLzf), "{input:?}");
        }
        assert_eq!(decompress(b"\x00a", 2), Err(CorruptLzf));
        assert_eq!(decompress(b"\x01ab", 1), Err(CorruptLzf));
        assert_eq!(decompress(b"\x00a\xe0\xff\x00", 100), Err(CorruptLzf));
        assert_eq!(decompress(b"\x00a", usize::MAX), Err(CorruptLzf));
        assert_eq!(decompress(b"", 0), Ok(Vec::new()));
    }

    fn input_strategy() -> impl Strategy<Value = Vec<u8>> {
        let words = prop::collection::vec(prop::collection::vec(0..4u8, 1..9), 1..9);
        (words, prop::collection::vec(any::<prop::sample::Index>(), 0..600))
            .prop_map(|(words, order)| order.iter().flat_map(|index| index.get(&words).clone()).collect())
    }

    proptest! {
        #[test]
        fn compressed_data_round_trips(inputs in prop::collection::vec(input_strategy(), 1..4)) {
            let mut compressor = Compressor::new();
            for input in &inputs {
                let mut out = Vec::new();
                if compressor.compress(input, input.len(), &mut out) {
                    prop_assert!(out.len() <= input.len());
                    prop_assert_eq!(&decompress(&out, input.len()).unwrap(), input);
                }
                prop_assert!(input.len() < 200 || !out.is_empty());
            }
        }

        #[test]
        fn decompressing_arbitrary_bytes_never_panics(input in prop::collection::vec(any::<u8>(), 0..100), length in 0..2_000usize) {
            if let Ok(out) = decompress(&input, length) {
                prop_assert_eq!(out.len(), length);
            }
        }
    }
}
