//! Discards the rest of an oversized command in constant memory.

use super::protocol_error::{INVALID_CRLF_ERROR, ProtocolError};

/// The terminator of a bulk string.
const CRLF: &[u8] = b"\r\n";

/// Tracks how much of an oversized command remains to be discarded.
#[derive(Debug)]
pub(super) struct Discarder {
    /// The remaining bytes of the current bulk string.
    bytes: u64,
    /// The remaining bulk strings, including the current one.
    strings: u32,
    /// The bytes received so far between the current bulk string and the next.
    line: Vec<u8>,
}

impl Discarder {
    /// Prepares to discard `strings` bulk strings, the first of which has `bytes` bytes.
    pub(crate) fn new(bytes: u64, strings: u32) -> Self {
        Self { bytes, strings, line: Vec::new() }
    }

    /// Skips the received part of the current string and its terminator. Returns the offset after the
    /// terminator and whether it is a CRLF, or `None` if more input is needed.
    pub(crate) fn skip_block(&mut self, bytes: &[u8]) -> Option<(usize, bool)> {
        let mut at = self.bytes.min(bytes.len() as u64) as usize;
        self.bytes -= at as u64;
        while self.line.len() < CRLF.len() {
            self.line.push(*bytes.get(at)?);
            at += 1;
        }
        Some((at, self.line.starts_with(CRLF)))
    }

    /// Skips the received part of a value that has no terminator. Returns its end offset, or `None` if more
    /// input is needed.
    pub(crate) fn skip_value(&mut self, bytes: &[u8]) -> Option<usize> {
        let skipped = self.bytes.min(bytes.len() as u64);
        self.bytes -= skipped;
        (self.bytes == 0).then_some(skipped as usize)
    }

    /// Skips the received part of the remaining bulk strings. Returns the command's end offset, or `None` if
    /// more input is needed. `header` parses a complete bulk string header, and returns the length as the
    /// first tuple element.
    pub(crate) fn skip_command(
        &mut self,
        bytes: &[u8],
        header: impl Fn(&[u8]) -> Result<Option<(u64, usize)>, ProtocolError>,
    ) -> Result<Option<usize>, ProtocolError> {
        let mut at = 0;
        loop {
            let Some((consumed, is_terminated)) = self.skip_block(&bytes[at..]) else { return Ok(None) };
            at += consumed;
            if !is_terminated {
                return Err(INVALID_CRLF_ERROR);
            }
            if self.strings == 1 {
                return Ok(Some(at));
            }
            let Some(byte) = bytes.get(at) else { return Ok(None) };
            self.line.push(*byte);
            at += 1;
            if (*byte == b'\n' || self.line.len().is_power_of_two())
                && let Some((length, _)) = header(&self.line[CRLF.len()..])?
            {
                (self.bytes, self.strings) = (length, self.strings - 1);
                self.line.clear();
            }
        }
    }
}
