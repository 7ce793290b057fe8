//! A cursor that decodes RDB primitives from a possibly incomplete buffer.

use super::error::RdbErrorKind;
use super::string::{RdbString, StringBuffer};
use crate::rdb::{lzf, opcode};

/// The reason why a parsing step did not complete.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum StopReason {
    /// The step needs at least this many bytes, counted from its start. It had no effect and must be retried.
    Incomplete(usize),
    Invalid(RdbErrorKind),
}

impl From<RdbErrorKind> for StopReason {
    fn from(reason: RdbErrorKind) -> Self {
        Self::Invalid(reason)
    }
}

/// The result of a parsing step, or of part of one.
pub(super) type Step<T> = Result<T, StopReason>;

/// A read position in the available bytes.
#[derive(Clone, Debug)]
pub(super) struct Cursor<'a> {
    bytes: &'a [u8],
    position: usize,
    /// Maximum accepted string length, in bytes.
    string_bytes_max: u64,
}

/// A decoded length field.
enum Length {
    Bytes(u64),
    /// A string follows in the special encoding that this byte identifies.
    Encoded(u8),
}

impl<'a> Cursor<'a> {
    /// Creates a cursor at the start of `bytes`.
    pub(super) fn new(bytes: &'a [u8], string_bytes_max: u64) -> Self {
        Self { bytes, position: 0, string_bytes_max }
    }

    /// Returns the number of bytes read so far.
    #[inline]
    pub(super) fn position(&self) -> usize {
        self.position
    }

    /// Returns true if all available bytes have been read.
    #[inline]
    pub(crate) fn is_at_end(&self) -> bool {
        self.position == self.bytes.len()
    }

    /// Reads the next `count` bytes.
    #[inline]
    pub(super) fn take(&mut self, count: usize) -> Step<&'a [u8]> {
        match self.bytes[self.position..].get(..count) {
            Some(taken) => {
                self.position += count;
                Ok(taken)
            }
            None => Err(StopReason::Incomplete(self.position.saturating_add(count))),
        }
    }

    /// Reads the available bytes: at least one, and at most `count_max`.
    pub(crate) fn take_available(&mut self, count_max: u64) -> Step<&'a [u8]> {
        let available = (self.bytes.len() - self.position) as u64;
        self.take(available.min(count_max).max(1) as usize)
    }

    /// Rewinds to the start and reads `count` bytes.
    pub(crate) fn take_from_start(&mut self, count: usize) -> Step<&'a [u8]> {
        self.position = 0;
        self.take(count)
    }

    #[inline]
    fn read_array<const N: usize>(&mut self) -> Step<[u8; N]> {
        let taken = self.take(N)?;
        Ok(taken.try_into().expect("take returned exactly N bytes"))
    }

    #[inline]
    pub(crate) fn read_byte(&mut self) -> Step<u8> {
        Ok(self.take(1)?[0])
    }

    /// Reads a little-endian 64-bit integer, such as a time in milliseconds.
    pub(crate) fn read_i64(&mut self) -> Step<i64> {
        Ok(i64::from_le_bytes(self.read_array()?))
    }

    pub(crate) fn read_i32(&mut self) -> Step<i32> {
        Ok(i32::from_le_bytes(self.read_array()?))
    }

    pub(crate) fn read_f64(&mut self) -> Step<f64> {
        Ok(f64::from_le_bytes(self.read_array()?))
    }

    pub(crate) fn read_u64_be(&mut self) -> Step<u64> {
        Ok(u64::from_be_bytes(self.read_array()?))
    }

    #[inline]
    fn read_length_or_encoding(&mut self) -> Step<Length> {
        let first = self.read_byte()?;
        Ok(match first >> 6 {
            0 => Length::Bytes(u64::from(first)),
            1 => Length::Bytes(u64::from(first & 0x3f) << 8 | u64::from(self.read_byte()?)),
            2 => match first {
                opcode::LENGTH_32_BITS => Length::Bytes(u64::from(u32::from_be_bytes(self.read_array()?))),
                opcode::LENGTH_64_BITS => Length::Bytes(self.read_u64_be()?),
                _ => return Err(RdbErrorKind::Malformed("unknown length encoding").into()),
            },
            _ => Length::Encoded(first),
        })
    }

    /// Reads a number in the RDB length encoding.
    #[inline]
    pub(crate) fn read_length(&mut self) -> Step<u64> {
        match self.read_length_or_encoding()? {
            Length::Bytes(length) => Ok(length),
            Length::Encoded(_) => {
                Err(RdbErrorKind::Malformed("expected a length but found an encoded string").into())
            }
        }
    }

    /// Reads a string. A compressed string is decompressed into `buffer`.
    #[inline]
    pub(crate) fn read_string<'b>(&mut self, buffer: &'b mut StringBuffer) -> Step<RdbString<'b>>
    where
        'a: 'b,
    {
        match self.read_length_or_encoding()? {
            Length::Bytes(length) => {
                let length = self.checked_length(length)?;
                Ok(RdbString::Bytes(self.take(length)?))
            }
            Length::Encoded(opcode::STRING_INT8) => Ok(RdbString::Int(i64::from(self.read_byte()? as i8))),
            Length::Encoded(opcode::STRING_INT16) => {
                Ok(RdbString::Int(i64::from(i16::from_le_bytes(self.read_array()?))))
            }
            Length::Encoded(opcode::STRING_INT32) => Ok(RdbString::Int(i64::from(self.read_i32()?))),
            Length::Encoded(opcode::STRING_LZF) => self.read_compressed_string(buffer),
            Length::Encoded(_) => Err(RdbErrorKind::Malformed("unknown string encoding").into()),
        }
    }

    #[inline]
    fn checked_length(&self, bytes: u64) -> Result<usize, RdbErrorKind> {
        let bytes_max = self.string_bytes_max;
        if bytes > bytes_max {
            return Err(RdbErrorKind::StringTooLong { bytes, bytes_max });
        }
        usize::try_from(bytes).map_err(|_| RdbErrorKind::StringTooLong { bytes, bytes_max })
    }

    fn read_compressed_string<'b>(&mut self, buffer: &'b mut StringBuffer) -> Step<RdbString<'b>> {
        let compressed_bytes = self.read_length()?;
        let compressed_bytes = self.checked_length(compressed_bytes)?;
        let bytes = self.read_length()?;
        let bytes = self.checked_length(bytes)?;
        let compressed = self.take(compressed_bytes)?;
        lzf::decompress_into(compressed, bytes, &mut buffer.decompressed)
            .map_err(|lzf::CorruptLzf| RdbErrorKind::Malformed("corrupt LZF-compressed string"))?;
        Ok(RdbString::Bytes(&buffer.decompressed))
    }
}
