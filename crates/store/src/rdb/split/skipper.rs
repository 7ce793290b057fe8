//! Finds the end of a serialized value incrementally, without decoding it.

use super::error::SplitError;
use super::layout::LayoutItem;
use crate::rdb::opcode;

/// In the oldest sorted set format, a length byte of this value or more stands for NaN or an infinity, and no
/// digits follow.
const SPECIAL_SCORE_MARKER_MIN: u8 = 253;

/// A stack frame: a sequence of items, the index of the next one, and the number of remaining repetitions.
#[derive(Debug)]
struct Frame {
    items: &'static [LayoutItem],
    next: usize,
    repetitions: u64,
}

/// Skips over a value whose bytes arrive in chunks of any size.
#[derive(Debug, Default)]
pub(super) struct ValueSkipper {
    frames: Vec<Frame>,
    /// The number of bytes to skip before the next item.
    skip: u64,
}

/// The result of decoding a prefix: its size in bytes and its numeric value, or `None` if more input is
/// needed.
type Decoded = Result<Option<(usize, u64)>, SplitError>;

impl ValueSkipper {
    /// Starts skipping a value that consists of `items`.
    pub(super) fn start(&mut self, items: &'static [LayoutItem]) {
        self.start_repeated(items, 1);
    }

    /// Starts skipping `repetitions` repetitions of `items`. There must be at least one.
    pub(crate) fn start_repeated(&mut self, items: &'static [LayoutItem], repetitions: u64) {
        self.frames.clear();
        self.frames.push(Frame { items, next: 0, repetitions });
        self.skip = 0;
    }

    /// Continues at the start of `bytes`. Returns the number of bytes consumed, and whether the value has
    /// ended. If it has not, fewer than 20 bytes remain unconsumed, and they must be passed again with the
    /// next chunk.
    ///
    /// # Errors
    /// Fails if the data is malformed.
    pub(super) fn advance(&mut self, bytes: &[u8]) -> Result<(usize, bool), SplitError> {
        let mut at = 0;
        loop {
            let skipped = usize::try_from(self.skip).unwrap_or(usize::MAX).min(bytes.len() - at);
            at += skipped;
            self.skip -= skipped as u64;
            if self.skip > 0 {
                return Ok((at, false));
            }
            let Some(frame) = self.frames.last_mut() else {
                return Ok((at, true));
            };
            let Some(item) = frame.items.get(frame.next) else {
                frame.repetitions -= 1;
                frame.next = 0;
                if frame.repetitions == 0 {
                    self.frames.pop();
                }
                continue;
            };
            let rest = &bytes[at..];
            let found = match item {
                LayoutItem::Text => decode_string_header(rest)?,
                LayoutItem::Length | LayoutItem::Counted(_) | LayoutItem::ModuleParts => decode_length(rest)?,
                LayoutItem::Bytes(count) => Some((0, *count)),
                LayoutItem::Sequence(_) => Some((0, 1)),
                LayoutItem::ScoreText => rest
                    .first()
                    .map(|&count| (1, if count >= SPECIAL_SCORE_MARKER_MIN { 0 } else { u64::from(count) })),
            };
            let Some((head, number)) = found else {
                return Ok((at, false));
            };
            at += head;
            frame.next += 1;
            match item {
                LayoutItem::Length => {}
                LayoutItem::Counted(items) | LayoutItem::Sequence(items) => {
                    if number > 0 {
                        self.frames.push(Frame { items, next: 0, repetitions: number });
                    }
                }
                LayoutItem::ModuleParts => {
                    if let Some(part) = module_opcode_layout(number)? {
                        // Repeat this item: the next module opcode, or the end marker, follows.
                        frame.next -= 1;
                        self.frames.push(Frame { items: part, next: 0, repetitions: 1 });
                    }
                }
                LayoutItem::Text | LayoutItem::Bytes(_) | LayoutItem::ScoreText => self.skip = number,
            }
        }
    }
}

fn module_opcode_layout(kind: u64) -> Result<Option<&'static [LayoutItem]>, SplitError> {
    Ok(Some(match kind {
        opcode::MODULE_OP_EOF => return Ok(None),
        opcode::MODULE_OP_SIGNED | opcode::MODULE_OP_UNSIGNED => &[LayoutItem::Length],
        opcode::MODULE_OP_FLOAT => &[LayoutItem::Bytes(4)],
        opcode::MODULE_OP_DOUBLE => &[LayoutItem::Bytes(8)],
        opcode::MODULE_OP_STRING => &[LayoutItem::Text],
        _ => return Err(SplitError::Malformed("unknown opcode in module data")),
    }))
}

/// Decodes a number in the RDB length encoding.
///
/// # Errors
/// Fails if the encoding is invalid.
pub(crate) fn decode_length(bytes: &[u8]) -> Decoded {
    let Some(&first) = bytes.first() else {
        return Ok(None);
    };
    match first >> 6 {
        0 => Ok(Some((1, u64::from(first)))),
        1 => Ok(bytes.get(1).map(|&second| (2, u64::from(first & 0x3f) << 8 | u64::from(second)))),
        2 => match first {
            opcode::LENGTH_32_BITS => Ok(bytes.get(1..5).map(|bytes| (5, decode_big_endian(bytes)))),
            opcode::LENGTH_64_BITS => Ok(bytes.get(1..9).map(|bytes| (9, decode_big_endian(bytes)))),
            _ => Err(SplitError::Malformed("unknown length encoding")),
        },
        _ => Err(SplitError::Malformed("expected a length but found an encoded string")),
    }
}

/// Decodes a string's header. Returns the size of the header and of the data that follows it.
///
/// # Errors
/// Fails if the encoding is invalid.
pub(crate) fn decode_string_header(bytes: &[u8]) -> Decoded {
    match bytes.first() {
        Some(&opcode::STRING_INT8) => Ok(Some((1, 1))),
        Some(&opcode::STRING_INT16) => Ok(Some((1, 2))),
        Some(&opcode::STRING_INT32) => Ok(Some((1, 4))),
        Some(&opcode::STRING_LZF) => {
            let Some((first, compressed_bytes)) = decode_length(&bytes[1..])? else {
                return Ok(None);
            };
            Ok(decode_length(&bytes[1 + first..])?.map(|(second, _)| (1 + first + second, compressed_bytes)))
        }
        _ => decode_length(bytes),
    }
}

fn decode_big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, &byte| number << 8 | u64::from(byte))
}
