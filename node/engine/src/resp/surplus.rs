//! Passing over the rest of a command that is too long to be kept, in memory that does not grow with it.

use super::protocol_error::{INVALID_CRLF, ProtocolError};

/// Bytes behind a bulk string.
const LINE_BREAK: &[u8] = b"\r\n";

/// What is still to come of the command.
#[derive(Debug)]
pub(super) struct Surplus {
    /// Of the present bulk string.
    bytes: u64,
    /// Bulk strings, the present one included.
    strings: u32,
    /// What has come between that string and the next.
    line: Vec<u8>,
}

impl Surplus {
    /// So many bulk strings are to come, the first of `bytes`.
    pub fn new(bytes: u64, strings: u32) -> Self {
        Self { bytes, strings, line: Vec::new() }
    }

    /// Pass over what has come of the present string. Returns where the line break behind it ends, and whether it is one;
    /// `None` if that is still to come.
    pub fn pass_block(&mut self, bytes: &[u8]) -> Option<(usize, bool)> {
        let mut at = self.bytes.min(bytes.len() as u64) as usize;
        self.bytes -= at as u64;
        while self.line.len() < LINE_BREAK.len() {
            self.line.push(*bytes.get(at)?);
            at += 1;
        }
        Some((at, self.line.starts_with(LINE_BREAK)))
    }

    /// Skip the received part of a value that has no terminator. Returns where it ends; `None` if more is to come.
    pub fn pass_value(&mut self, bytes: &[u8]) -> Option<usize> {
        let skipped = self.bytes.min(bytes.len() as u64);
        self.bytes -= skipped;
        (self.bytes == 0).then_some(skipped as usize)
    }

    /// Pass over what has come of all of them. Returns where the command ends, or `None` if that is still to come. `header`
    /// reads the line before a bulk string, if it is whole: the string's length comes first.
    pub fn pass(
        &mut self,
        bytes: &[u8],
        header: impl Fn(&[u8]) -> Result<Option<(u64, usize)>, ProtocolError>,
    ) -> Result<Option<usize>, ProtocolError> {
        let mut at = 0;
        loop {
            let Some((behind, is_ended)) = self.pass_block(&bytes[at..]) else { return Ok(None) };
            at += behind;
            if !is_ended {
                return Err(INVALID_CRLF);
            }
            if self.strings == 1 {
                return Ok(Some(at));
            }
            let Some(byte) = bytes.get(at) else { return Ok(None) };
            self.line.push(*byte);
            at += 1;
            if (*byte == b'\n' || self.line.len().is_power_of_two())
                && let Some((length, _)) = header(&self.line[LINE_BREAK.len()..])?
            {
                (self.bytes, self.strings) = (length, self.strings - 1);
                self.line.clear();
            }
        }
    }
}
