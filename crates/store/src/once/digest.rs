//! The digest that a record holds in place of the reply to a read, so that no value enters a stream or a file.

use pycluster_resp::frames::elements;
use twox_hash::XxHash3_64;

use super::token::Token;

/// A digest is an error reply, so that it is never mistaken for a value.
const PREFIX: &[u8] = b"-NOACK #";
/// Each character holds six bits of the hash.
const HASH_CHARS: usize = 11;
const DIGEST_BYTES: usize = PREFIX.len() + HASH_CHARS + 2;
/// The size of a bulk string of eight digits.
const NUMBER_BYTES_MAX: usize = 14;

/// The order of a reply's elements. Hash tables are ordered differently on each node.
#[derive(Clone, Copy, Debug)]
pub enum ReplyOrder {
    Fixed,
    /// The reply is an aggregate whose groups of this many elements may come in any order.
    AnyOrder(usize),
}

/// A 64-bit hash of a reply, encoded as a `NOACK` error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest([u8; DIGEST_BYTES]);

impl Digest {
    /// Hashes a reply. The token is the seed, so equal values have unrelated digests.
    #[inline]
    pub fn new(token: Token, reply: &[u8], order: ReplyOrder) -> Self {
        let seed = token.session.0[1] ^ token.sequence;
        let hash = match order {
            ReplyOrder::Fixed => XxHash3_64::oneshot_with_seed(seed, reply),
            ReplyOrder::AnyOrder(group_len) => {
                let (mut rest, mut sum) = (elements(reply).peekable(), seed);
                while rest.peek().is_some() {
                    let group = rest.by_ref().take(group_len);
                    sum = sum.wrapping_add(group.fold(seed, XxHash3_64::oneshot_with_seed));
                }
                sum
            }
        };
        let mut line = [0; DIGEST_BYTES];
        let (prefix, rest) = line.split_at_mut(PREFIX.len());
        let (chars, end) = rest.split_at_mut(HASH_CHARS);
        prefix.copy_from_slice(PREFIX);
        for (index, char) in chars.iter_mut().enumerate() {
            *char = b'0' + ((hash >> (6 * index)) & 0x3f) as u8;
        }
        end.copy_from_slice(b"\r\n");
        Self(line)
    }

    /// Returns the digest that a stored reply consists of, if it is one.
    pub fn parse(stored: &[u8]) -> Option<Self> {
        stored.try_into().ok().filter(|_| stored.starts_with(PREFIX)).map(Self)
    }

    /// Returns whether a reply is recorded as a digest. An integer, a null, an empty aggregate and a short number are not. A digest
    /// would neither be smaller nor hide them, and the retry of `GET k`, `INCR k` would always fail.
    #[inline]
    pub fn replaces(reply: &[u8]) -> bool {
        let is_numeric = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'.' | b'$' | b'\r' | b'\n');
        let is_short_number = reply.len() <= NUMBER_BYTES_MAX && reply.iter().skip(1).all(is_numeric);
        !is_short_number && !reply.starts_with(b":")
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use pycluster_resp::frames::error_text;

    use super::*;

    fn digest(reply: &str, order: ReplyOrder) -> Digest {
        Digest::new(Token::default(), reply.as_bytes(), order)
    }

    #[test]
    fn digest_is_one_noack_line() {
        let digest = digest("$5\r\nvalue\r\n", ReplyOrder::Fixed);
        let text = error_text(digest.as_bytes()).unwrap();
        assert!(text.starts_with(b"NOACK ") && text[6..].iter().all(u8::is_ascii_graphic));
        assert_eq!(Digest::parse(digest.as_bytes()), Some(digest));
        assert_eq!(Digest::parse(&[b'x'; DIGEST_BYTES]), None);
    }

    #[test]
    fn unordered_digest_ignores_only_the_order_of_whole_groups() {
        let of =
            |order, [a, b, c, d]: [u8; 4]| digest(&format!("*4\r\n:{a}\r\n:{b}\r\n:{c}\r\n:{d}\r\n"), order);
        let (fixed, pairs) = (ReplyOrder::Fixed, ReplyOrder::AnyOrder(2));
        assert_ne!(of(fixed, [1, 2, 3, 4]), of(fixed, [3, 4, 1, 2]));
        assert_eq!(of(pairs, [1, 2, 3, 4]), of(pairs, [3, 4, 1, 2]));
        assert_ne!(of(pairs, [1, 2, 3, 4]), of(pairs, [1, 4, 3, 2]));
        assert_ne!(of(pairs, [1, 2, 3, 4]), of(pairs, [2, 1, 3, 4]));
    }

    #[test]
    fn only_integers_nulls_empty_aggregates_and_short_numbers_are_kept() {
        for kept in [
            "$-1\r\n",
            "_\r\n",
            "*0\r\n",
            ":1800000000000\r\n",
            ",1.5\r\n",
            "*1\r\n$1\r\n7\r\n",
            "$8\r\n12345678\r\n",
        ] {
            assert!(!Digest::replaces(kept.as_bytes()), "{kept}");
        }
        for replaced in ["$1\r\na\r\n", "$9\r\n123456789\r\n", "*2\r\n$1\r\n1\r\n$1\r\n2\r\n"] {
            assert!(Digest::replaces(replaced.as_bytes()), "{replaced}");
        }
    }
}
