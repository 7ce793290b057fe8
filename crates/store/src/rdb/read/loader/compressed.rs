//! Loads RDB files that are compressed in their entirety. The LZ4 frame contains an ordinary snapshot.

use super::{Loader, State};
use crate::rdb::crc64::Crc64;
use crate::rdb::lz4::{CorruptFrame, FrameReader};
use crate::rdb::read::error::{RdbError, RdbErrorKind};
use crate::rdb::read::records::LoadTarget;

/// The LZ4 frame around a compressed snapshot, and the number of input bytes consumed.
#[derive(Debug, Default)]
pub(super) struct Envelope {
    pub(super) frame: FrameReader,
    pub(super) offset: u64,
}

impl Loader {
    /// Consumes input, whether or not the snapshot is compressed.
    pub(super) fn consume_maybe_compressed<T: LoadTarget>(
        &mut self,
        input: &[u8],
        target: &mut T,
    ) -> Result<usize, RdbError> {
        let mut at = 0;
        if self.envelope.is_none() {
            at = self.consume(input, target)?;
            if self.state != State::Compressed {
                return Ok(at);
            }
            self.envelope = Some(Box::new(Envelope { offset: self.offset, ..Envelope::default() }));
            // The inner snapshot has its own offsets and checksum.
            (self.state, self.offset, self.checksum) = (State::Header, 0, Crc64::new());
        }
        let mut envelope = self.envelope.take().expect("the envelope exists or was just created");
        let result = self.consume_compressed(&mut envelope, &input[at..], target);
        self.envelope = Some(envelope);
        Ok(at + result?)
    }

    /// Consumes compressed input. Errors report the offset of the enclosing LZ4 block.
    fn consume_compressed<T: LoadTarget>(
        &mut self,
        envelope: &mut Envelope,
        input: &[u8],
        target: &mut T,
    ) -> Result<usize, RdbError> {
        let mut at = 0;
        while at < input.len() && !envelope.frame.is_done() {
            let offset = envelope.offset - envelope.frame.pending_bytes() as u64;
            let error_here = |reason| RdbError { offset, reason };
            let (taken, decompressed) = envelope
                .frame
                .feed(&input[at..])
                .map_err(|CorruptFrame(description)| error_here(RdbErrorKind::Malformed(description)))?;
            let parsed = self.consume(decompressed, target).map_err(|error| error_here(error.reason))?;
            if parsed < decompressed.len() || self.state == State::Compressed {
                return Err(error_here(RdbErrorKind::Malformed(
                    "LZ4 frame contains data other than one RDB snapshot",
                )));
            }
            at += taken;
            envelope.offset += taken as u64;
        }
        if envelope.frame.is_done() && self.state != State::Done {
            return Err(RdbError { offset: envelope.offset, reason: RdbErrorKind::Truncated });
        }
        Ok(at)
    }
}
