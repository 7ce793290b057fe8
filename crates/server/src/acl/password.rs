//! Password hashes. Plaintext passwords are not stored.

use sha2::{Digest, Sha256};

use super::error::RuleError;

const HASH_BYTES: usize = 32;
const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";

/// The SHA-256 of a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PasswordHash([u8; HASH_BYTES]);

impl PasswordHash {
    /// Hashes a plaintext password.
    pub(super) fn of(password: &[u8]) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// Parses the hexadecimal hash that follows `#` or `!` in a rule.
    ///
    /// # Errors
    /// Fails unless `digits` is exactly 64 lowercase hexadecimal digits.
    pub(super) fn parse(digits: &[u8]) -> Result<Self, RuleError> {
        let value = |digit: u8| HEX_DIGITS.iter().position(|known| *known == digit);
        let mut hash = [0; HASH_BYTES];
        if digits.len() != 2 * HASH_BYTES {
            return Err(RuleError::InvalidHash);
        }
        for (byte, &[high, low]) in hash.iter_mut().zip(digits.as_chunks().0) {
            let (high, low) = value(high).zip(value(low)).ok_or(RuleError::InvalidHash)?;
            *byte = (high << 4 | low) as u8;
        }
        Ok(Self(hash))
    }

    /// Compares two hashes in constant time.
    pub(super) fn constant_time_eq(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).fold(0, |bits, (a, b)| bits | (a ^ b)) == 0
    }

    /// Formats the hash as 64 hexadecimal digits.
    pub(super) fn to_hex(self) -> String {
        let digit = |value: u8| char::from(HEX_DIGITS[usize::from(value)]);
        self.0.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 0xF)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_round_trips_through_hex() {
        let hash = PasswordHash::of(b"foo");
        let digits = hash.to_hex();
        assert_eq!(digits, "2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae");
        assert!(PasswordHash::parse(digits.as_bytes()).unwrap().constant_time_eq(&hash));
        assert!(!PasswordHash::of(b"fop").constant_time_eq(&hash));
    }

    #[test]
    fn uppercase_digits_and_wrong_lengths_are_rejected() {
        let digits = PasswordHash::of(b"foo").to_hex();
        for wrong in [digits.to_uppercase(), digits[1..].to_owned(), format!("{digits}0"), String::new()] {
            assert_eq!(PasswordHash::parse(wrong.as_bytes()), Err(RuleError::InvalidHash), "{wrong}");
        }
    }
}
