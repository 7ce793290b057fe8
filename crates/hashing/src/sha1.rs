//! SHA-1, which identifies scripts.

use sha1::{Digest, Sha1};

/// Returns the SHA-1 digest of `text` as 40 lowercase hex digits.
pub fn sha1_hex(text: &[u8]) -> [u8; 40] {
    const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut hex = [0; 40];
    for (pair, byte) in hex.as_chunks_mut().0.iter_mut().zip(Sha1::digest(text)) {
        *pair = [HEX_DIGITS[usize::from(byte >> 4)], HEX_DIGITS[usize::from(byte & 15)]];
    }
    hex
}
