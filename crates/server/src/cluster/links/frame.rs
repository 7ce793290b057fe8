//! The wire format of pub/sub links. A frame is a kind byte, two lengths and two strings of those lengths.

use std::fmt;

use pycluster_protocol::SubscriptionKind;

/// The kind byte and two little-endian 32-bit lengths.
const HEADER_BYTES: usize = 9;
/// Maximum combined size of a frame's two strings. Larger messages are only delivered locally.
pub const FRAME_BYTES_MAX: usize = 32 << 20;
/// Maximum size of the first frame on a link.
pub(crate) const HELLO_BYTES_MAX: usize = 256;
/// Maximum size of a batch's list of node ids. It exceeds what the largest cluster needs.
const NODE_IDS_BYTES_MAX: usize = 1 << 20;

const KIND_HELLO: u8 = 1;
const KIND_CHANNEL_MESSAGE: u8 = 2;
const KIND_SHARD_MESSAGE: u8 = 3;
const KIND_BATCH: u8 = 4;
/// The protocol name and version, sent in the first frame.
const PROTOCOL: &[u8] = b"pycluster-link 1";

/// The shard channel that carries gap notices. No client can subscribe to it, so an earlier release discards them.
pub const GAP_CHANNEL: &[u8] = b"\0subscribers:gap";
/// An empty batch for no node. It ends a link whose sender has sent all its messages.
pub(super) const END_FRAME: [u8; HEADER_BYTES] = [KIND_BATCH, 0, 0, 0, 0, 0, 0, 0, 0];

/// A parsed frame that borrows from the receive buffer.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame<'a> {
    /// The first frame on a link, which identifies the sender.
    Hello { node_id: &'a [u8] },
    /// A message published to a channel or shard channel.
    Message { topic: SubscriptionKind, channel: &'a [u8], message: &'a [u8] },
    /// The next `bytes` bytes are message frames, each for at least one of the nodes in the space-separated
    /// `node_ids`.
    Batch { node_ids: &'a [u8], bytes: usize },
    /// The receiver may have missed messages for this subscription, or for any if it is `None`.
    Gap { subscription: Option<(SubscriptionKind, &'a [u8])> },
    /// The sender has sent all its messages.
    End,
}

/// An error from parsing a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameError {
    UnknownKind(u8),
    TooLong { declared_bytes: u64 },
    ProtocolMismatch,
}

impl fmt::Display for FrameError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownKind(kind) => write!(formatter, "it sent a frame of unknown kind {kind}"),
            Self::TooLong { declared_bytes } => {
                write!(formatter, "it sent a frame of {declared_bytes} bytes, more than {FRAME_BYTES_MAX}")
            }
            Self::ProtocolMismatch => write!(formatter, "it speaks another protocol"),
        }
    }
}

fn encode_header(kind: u8, first: &[u8], second: &[u8]) -> [u8; HEADER_BYTES] {
    let mut header = [kind; HEADER_BYTES];
    header[1..5].copy_from_slice(&(first.len() as u32).to_le_bytes());
    header[5..].copy_from_slice(&(second.len() as u32).to_le_bytes());
    header
}

/// Encodes the first frame of a link.
pub fn encode_hello(node_id: &str) -> Vec<u8> {
    [&encode_header(KIND_HELLO, node_id.as_bytes(), PROTOCOL)[..], node_id.as_bytes(), PROTOCOL].concat()
}

/// Encodes the header of a batch. Its second length field is the total size of the messages.
pub(super) fn batch_header(node_ids: &str, bytes: usize) -> Vec<u8> {
    let mut start = encode_header(KIND_BATCH, node_ids.as_bytes(), &[]);
    start[5..].copy_from_slice(&(bytes as u32).to_le_bytes());
    [&start[..], node_ids.as_bytes()].concat()
}

/// Encodes the header that precedes a channel and message. Returns `None` if they are too large for a frame.
pub(super) fn message_header(
    topic: SubscriptionKind,
    channel: &[u8],
    message: &[u8],
) -> Option<[u8; HEADER_BYTES]> {
    let kind = if topic == SubscriptionKind::Shard { KIND_SHARD_MESSAGE } else { KIND_CHANNEL_MESSAGE };
    (channel.len() + message.len() <= FRAME_BYTES_MAX).then(|| encode_header(kind, channel, message))
}

/// Encodes the message of a gap notice for one subscription. An empty message stands for all subscriptions.
pub(super) fn encode_gap(topic: SubscriptionKind, name: &[u8]) -> Vec<u8> {
    [topic.name().as_bytes(), b" ", name].concat()
}

fn decode_gap(message: &[u8]) -> Option<(SubscriptionKind, &[u8])> {
    let (topic, name) = message.split_at(message.iter().position(|byte| *byte == b' ')?);
    Some((SubscriptionKind::from_name(str::from_utf8(topic).ok()?)?, &name[1..]))
}

/// Parses the frame at the start of `bytes`, and returns it with its length. Returns `None` if it is
/// incomplete.
///
/// # Errors
/// The bytes are not a valid frame, so the link must be closed.
#[inline]
pub fn parse(bytes: &[u8]) -> Result<Option<(Frame<'_>, usize)>, FrameError> {
    let Some((&[kind, a, b, c, d, e, f, g, h], rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        // Reject garbage on its first byte, without waiting for a complete header.
        return match bytes.first() {
            Some(&kind) if !(KIND_HELLO..=KIND_BATCH).contains(&kind) => Err(FrameError::UnknownKind(kind)),
            _ => Ok(None),
        };
    };
    let (first, second) = (u32::from_le_bytes([a, b, c, d]), u32::from_le_bytes([e, f, g, h]));
    let (declared_bytes, bytes_max) = match kind {
        KIND_HELLO => (u64::from(first) + u64::from(second), HELLO_BYTES_MAX),
        KIND_CHANNEL_MESSAGE | KIND_SHARD_MESSAGE => (u64::from(first) + u64::from(second), FRAME_BYTES_MAX),
        // The messages follow as separate frames.
        KIND_BATCH => (u64::from(first), NODE_IDS_BYTES_MAX),
        _ => return Err(FrameError::UnknownKind(kind)),
    };
    if declared_bytes > bytes_max as u64 {
        return Err(FrameError::TooLong { declared_bytes });
    }
    let Some(strings) = rest.get(..declared_bytes as usize) else { return Ok(None) };
    let (one, other) = strings.split_at(first as usize);
    let frame = match kind {
        KIND_BATCH if first == 0 && second == 0 => Frame::End,
        KIND_SHARD_MESSAGE if one == GAP_CHANNEL => Frame::Gap { subscription: decode_gap(other) },
        KIND_BATCH => Frame::Batch { node_ids: one, bytes: second as usize },
        KIND_CHANNEL_MESSAGE => {
            Frame::Message { topic: SubscriptionKind::Channel, channel: one, message: other }
        }
        KIND_SHARD_MESSAGE => Frame::Message { topic: SubscriptionKind::Shard, channel: one, message: other },
        _ if other == PROTOCOL => Frame::Hello { node_id: one },
        _ => return Err(FrameError::ProtocolMismatch),
    };
    Ok(Some((frame, HEADER_BYTES + strings.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(channel: &[u8], message: &[u8]) -> Vec<u8> {
        [&message_header(SubscriptionKind::Shard, channel, message).unwrap()[..], channel, message].concat()
    }

    #[test]
    fn frames_round_trip_and_partial_frames_are_incomplete() {
        let batch = batch_header("abc def", 1 << 30);
        let bytes = [encode_hello("abc"), batch, message(b"news", b"hello"), message(b"", b"")].concat();
        let mut at = 0;
        for expected in [
            Frame::Hello { node_id: b"abc" },
            Frame::Batch { node_ids: b"abc def", bytes: 1 << 30 },
            Frame::Message { topic: SubscriptionKind::Shard, channel: b"news", message: b"hello" },
            Frame::Message { topic: SubscriptionKind::Shard, channel: b"", message: b"" },
        ] {
            let (frame, length) = parse(&bytes[at..]).unwrap().unwrap();
            assert_eq!(frame, expected);
            for end in at..at + length {
                assert_eq!(parse(&bytes[at..end]), Ok(None));
            }
            at += length;
        }
        assert_eq!((at, parse(&[])), (bytes.len(), Ok(None)));
    }

    #[test]
    fn invalid_frames_are_rejected_early() {
        assert_eq!(parse(b"GET / HTTP/1.1\r\n"), Err(FrameError::UnknownKind(b'G')));
        assert_eq!(parse(b"G"), Err(FrameError::UnknownKind(b'G')));
        let too_long = Err(FrameError::TooLong { declared_bytes: u64::from(u32::MAX) * 2 });
        assert_eq!(parse(b"\x02\xff\xff\xff\xff\xff\xff\xff\xff"), too_long);
        assert_eq!(parse(b"\x01\0\0\0\0\0\x02\0\0"), Err(FrameError::TooLong { declared_bytes: 512 }));
        assert_eq!(parse(b"\x01\x01\0\0\0\x01\0\0\0ab"), Err(FrameError::ProtocolMismatch));
        assert_eq!(message_header(SubscriptionKind::Channel, b"x", &vec![0; FRAME_BYTES_MAX]), None);
    }
}
