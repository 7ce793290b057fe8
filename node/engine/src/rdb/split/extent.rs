//! Finds the end of a serialized value incrementally, without decoding it.

use super::error::SplitError;
use super::shape::Item;
use crate::rdb::opcode;

/// In the oldest sorted set format, a length byte of this value or more stands for NaN or an infinity, and no
/// digits follow.
const SCORE_WITHOUT_DIGITS: u8 = 253;

/// The opcodes within module data.
const PART_END: u64 = 0;
const PART_SIGNED: u64 = 1;
const PART_UNSIGNED: u64 = 2;
const PART_FLOAT: u64 = 3;
const PART_DOUBLE: u64 = 4;
const PART_TEXT: u64 = 5;

/// A stack frame: a sequence of items, the index of the next one, and the number of remaining repetitions.
#[derive(Debug)]
struct Frame {
    items: &'static [Item],
    next: usize,
    left: u64,
}

/// Skips over a value whose bytes arrive in chunks of any size.
#[derive(Debug, Default)]
pub struct Extent {
    frames: Vec<Frame>,
    /// The number of bytes to skip before the next item.
    skip: u64,
}

/// The result of decoding a prefix: its size in bytes and its numeric value, or `None` if more input is
/// needed.
type Found = Result<Option<(usize, u64)>, SplitError>;

impl Extent {
    /// Starts skipping a value that consists of `items`.
    pub fn start(&mut self, items: &'static [Item]) {
        self.start_many(items, 1);
    }

    /// Starts skipping `left` repetitions of `items`. There must be at least one.
    pub fn start_many(&mut self, items: &'static [Item], left: u64) {
        self.frames.clear();
        self.frames.push(Frame { items, next: 0, left });
        self.skip = 0;
    }

    /// Continues at the start of `bytes`. Returns the number of bytes consumed, and whether the value has
    /// ended. If it has not, fewer than 20 bytes remain unconsumed, and they must be passed again with the
    /// next chunk.
    ///
    /// # Errors
    /// Fails if the data is malformed.
    pub fn advance(&mut self, bytes: &[u8]) -> Result<(usize, bool), SplitError> {
        let mut at = 0;
        loop {
            let passed = usize::try_from(self.skip).unwrap_or(usize::MAX).min(bytes.len() - at);
            at += passed;
            self.skip -= passed as u64;
            if self.skip > 0 {
                return Ok((at, false));
            }
            let Some(frame) = self.frames.last_mut() else {
                return Ok((at, true));
            };
            let Some(item) = frame.items.get(frame.next) else {
                frame.left -= 1;
                frame.next = 0;
                if frame.left == 0 {
                    self.frames.pop();
                }
                continue;
            };
            let rest = &bytes[at..];
            let found = match item {
                Item::Text => text_head(rest)?,
                Item::Length | Item::Counted(_) | Item::ModuleParts => length(rest)?,
                Item::Bytes(count) => Some((0, *count)),
                Item::All(_) => Some((0, 1)),
                Item::ScoreText => rest
                    .first()
                    .map(|&count| (1, if count >= SCORE_WITHOUT_DIGITS { 0 } else { u64::from(count) })),
            };
            let Some((head, number)) = found else {
                return Ok((at, false));
            };
            at += head;
            frame.next += 1;
            match item {
                Item::Length => {}
                Item::Counted(items) | Item::All(items) => {
                    if number > 0 {
                        self.frames.push(Frame { items, next: 0, left: number });
                    }
                }
                Item::ModuleParts => {
                    if let Some(part) = module_part(number)? {
                        // Repeat this item: the next module opcode, or the end marker, follows.
                        frame.next -= 1;
                        self.frames.push(Frame { items: part, next: 0, left: 1 });
                    }
                }
                Item::Text | Item::Bytes(_) | Item::ScoreText => self.skip = number,
            }
        }
    }
}

fn module_part(kind: u64) -> Result<Option<&'static [Item]>, SplitError> {
    Ok(Some(match kind {
        PART_END => return Ok(None),
        PART_SIGNED | PART_UNSIGNED => &[Item::Length],
        PART_FLOAT => &[Item::Bytes(4)],
        PART_DOUBLE => &[Item::Bytes(8)],
        PART_TEXT => &[Item::Text],
        _ => return Err(SplitError::Malformed("unknown opcode in module data")),
    }))
}

/// Decodes a number in the RDB length encoding.
///
/// # Errors
/// Fails if the encoding is invalid.
pub fn length(bytes: &[u8]) -> Found {
    let Some(&first) = bytes.first() else {
        return Ok(None);
    };
    match first >> 6 {
        0 => Ok(Some((1, u64::from(first)))),
        1 => Ok(bytes.get(1).map(|&second| (2, u64::from(first & 0x3f) << 8 | u64::from(second)))),
        2 => match first {
            opcode::LENGTH_32_BITS => Ok(bytes.get(1..5).map(|bytes| (5, big_endian(bytes)))),
            opcode::LENGTH_64_BITS => Ok(bytes.get(1..9).map(|bytes| (9, big_endian(bytes)))),
            _ => Err(SplitError::Malformed("unknown length encoding")),
        },
        _ => Err(SplitError::Malformed("expected a length but found an encoded string")),
    }
}

/// Decodes a string's header. Returns the size of the header and of the data that follows it.
///
/// # Errors
/// Fails if the encoding is invalid.
pub fn text_head(bytes: &[u8]) -> Found {
    match bytes.first() {
        Some(&opcode::STRING_INT8) => Ok(Some((1, 1))),
        Some(&opcode::STRING_INT16) => Ok(Some((1, 2))),
        Some(&opcode::STRING_INT32) => Ok(Some((1, 4))),
        Some(&opcode::STRING_LZF) => {
            let Some((first, packed)) = length(&bytes[1..])? else {
                return Ok(None);
            };
            Ok(length(&bytes[1 + first..])?.map(|(second, _)| (1 + first + second, packed)))
        }
        _ => length(bytes),
    }
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, &byte| number << 8 | u64::from(byte))
}
