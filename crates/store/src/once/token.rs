//! Tokens and session IDs.

use twox_hash::{XxHash3_64, XxHash3_128};

/// The number of arguments before the wrapped command: `ONCE session sequence acknowledged`.
pub const TOKEN_ARGS: usize = 4;

/// Identifies a session: the two halves of its UUID, and a hash of its user's name. Sessions sort by creation
/// time. Users who send the same UUID get separate sessions, so nobody can read another user's replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey(pub(super) [u64; 3]);

impl SessionKey {
    /// Parses a version 7 UUID, given as 16 bytes or as hexadecimal text with or without hyphens.
    #[inline]
    pub fn parse(id: &[u8], user: &[u8]) -> Option<Self> {
        let uuid = match id.try_into() {
            Ok(bytes) => u128::from_be_bytes(bytes),
            Err(_) => parse_uuid_text(id)?,
        };
        let (high, low) = ((uuid >> 64) as u64, uuid as u64);
        ((high >> 12) & 0xf == 7).then(|| Self([high, low, XxHash3_64::oneshot(user)]))
    }

    /// Returns the Unix time in milliseconds at which the client created the session.
    #[inline]
    pub fn created_ms(self) -> i64 {
        (self.0[0] >> 16) as i64
    }
}

fn parse_uuid_text(text: &[u8]) -> Option<u128> {
    let digits = || text.iter().filter(|byte| **byte != b'-');
    if text.len() > 36 || digits().count() != 32 {
        return None;
    }
    digits().try_fold(0, |uuid, digit| Some(uuid << 4 | u128::from(char::from(*digit).to_digit(16)?)))
}

/// Identifies one command of one client, across all attempts to send it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token {
    pub session: SessionKey,
    pub sequence: u64,
}

impl Token {
    /// Returns the ID of a session that belongs to this token alone, for a command that a node sends to
    /// another node on the client's behalf.
    pub fn derive_session_id(self) -> [u8; 16] {
        let [high, low, user] = self.session.0;
        let parts = [high, low, user, self.sequence].map(u64::to_le_bytes);
        session_id(self.session.created_ms(), XxHash3_128::oneshot(parts.as_flattened()))
    }
}

/// Returns a version 7 UUID with this creation time and the low 76 bits of `unique`.
pub fn session_id(created_ms: i64, unique: u128) -> [u8; 16] {
    ((created_ms as u128) << 80 | 7 << 76 | unique & ((1 << 76) - 1)).to_be_bytes()
}
