//! Request headers: their fields, opcodes and validation.

use super::{HEADER_BYTES, REQUEST_MAGIC, RequestId};
use crate::memcached::KEY_BYTES_MAX;

/// The operation of an opcode; the quiet and the normal variant share the same operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Get,
    /// `Get` whose response includes the key.
    GetKey,
    GetAndTouch,
    /// `GetAndTouch` whose response includes the key.
    GetKeyAndTouch,
    Touch,
    Set,
    Add,
    Replace,
    Append,
    Prepend,
    Delete,
    Increment,
    Decrement,
    Flush,
    Stat,
    Noop,
    Version,
    Quit,
    SaslListMechanisms,
    SaslAuth,
    SaslStep,
}

/// A header error that closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderError {
    /// The first byte is not the request magic.
    Magic,
    /// The extras and the key are longer than the body.
    Lengths,
    /// The key is too long, or the extras, key or value do not fit the opcode.
    Arguments,
}

/// The header of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Header {
    magic: u8,
    pub id: RequestId,
    /// `None` for an unknown opcode.
    pub operation: Option<Operation>,
    /// Suppress the response for the usual outcome: a miss for a read, success for any other request.
    pub is_quiet: bool,
    pub(super) extras_bytes: usize,
    pub(super) key_bytes: usize,
    pub(super) body_bytes: u32,
    /// The CAS token that the item must have; 0 if the request is unconditional.
    pub cas: u64,
}

impl Header {
    /// Decodes the header at the start of `bytes`. Returns `None` if it is incomplete.
    #[inline]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let (operation, is_quiet) = decode_opcode(bytes[1]).unzip();
        Some(Self {
            magic: bytes[0],
            id: RequestId { opcode: bytes[1], opaque: *bytes[12..].first_chunk()? },
            operation,
            is_quiet: is_quiet.unwrap_or_default(),
            extras_bytes: bytes[4].into(),
            key_bytes: u16::from_be_bytes([bytes[2], bytes[3]]).into(),
            body_bytes: u32::from_be_bytes(*bytes[8..].first_chunk()?),
            cas: u64::from_be_bytes(*bytes.last_chunk()?),
        })
    }

    /// Validates the header as memcached does, and returns the error, if any.
    #[inline]
    pub fn validation_error(&self) -> Option<HeaderError> {
        use Operation as Op;
        if self.magic != REQUEST_MAGIC {
            return Some(HeaderError::Magic);
        }
        let Some(value_bytes) = (self.body_bytes as usize).checked_sub(self.extras_bytes + self.key_bytes)
        else {
            return Some(HeaderError::Lengths);
        };
        let (extras, has_key, has_value) = (self.extras_bytes, self.key_bytes > 0, value_bytes > 0);
        let is_valid = self.operation.is_none_or(|operation| match operation {
            Op::Get | Op::GetKey | Op::Delete => extras == 0 && has_key && !has_value,
            Op::GetAndTouch | Op::GetKeyAndTouch | Op::Touch => extras == 4 && has_key,
            Op::Set | Op::Add | Op::Replace => extras == 8 && has_key,
            Op::Append | Op::Prepend | Op::SaslAuth | Op::SaslStep => extras == 0 && has_key,
            Op::Increment | Op::Decrement => extras == 20 && has_key && !has_value,
            Op::Flush => matches!(extras, 0 | 4) && !has_key && !has_value,
            Op::Stat => extras == 0,
            Op::Noop | Op::Version | Op::Quit | Op::SaslListMechanisms => self.body_bytes == 0,
        });
        (!is_valid || self.key_bytes > KEY_BYTES_MAX).then_some(HeaderError::Arguments)
    }
}

/// Returns the operation of an opcode, and whether the opcode is its quiet variant.
#[inline]
fn decode_opcode(opcode: u8) -> Option<(Operation, bool)> {
    let operation = match opcode {
        0x00 | 0x09 => Operation::Get,
        0x01 | 0x11 => Operation::Set,
        0x02 | 0x12 => Operation::Add,
        0x03 | 0x13 => Operation::Replace,
        0x04 | 0x14 => Operation::Delete,
        0x05 | 0x15 => Operation::Increment,
        0x06 | 0x16 => Operation::Decrement,
        0x07 | 0x17 => Operation::Quit,
        0x08 | 0x18 => Operation::Flush,
        0x0a => Operation::Noop,
        0x0b => Operation::Version,
        0x0c | 0x0d => Operation::GetKey,
        0x0e | 0x19 => Operation::Append,
        0x0f | 0x1a => Operation::Prepend,
        0x10 => Operation::Stat,
        0x1c => Operation::Touch,
        0x1d | 0x1e => Operation::GetAndTouch,
        0x20 => Operation::SaslListMechanisms,
        0x21 => Operation::SaslAuth,
        0x22 => Operation::SaslStep,
        0x23 | 0x24 => Operation::GetKeyAndTouch,
        _ => return None,
    };
    Some((operation, matches!(opcode, 0x09 | 0x0d | 0x11..=0x1a | 0x1e | 0x24)))
}
