//! Copies one direction of a connection from one socket to another, with backpressure.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, Shutdown, recv, send, shutdown};

/// Maximum number of reads in one direction before other connections are served.
const READS_PER_PUMP_MAX: usize = 8;

/// A socket and its readiness. Polling is edge-triggered, so the readiness has to be remembered.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub socket: OwnedFd,
    /// True if a read may return data.
    pub is_readable: bool,
    /// True if the peer has closed its write half. Reading must then continue until it returns EOF.
    pub has_hung_up: bool,
}

impl Endpoint {
    pub(crate) fn new(socket: OwnedFd) -> Self {
        Self { socket, is_readable: true, has_hung_up: false }
    }
}

/// The side whose failure has stopped a direction permanently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlowError {
    /// Reading from the source failed before EOF.
    Source,
    /// Writing to the target failed.
    Target,
}

/// One direction of a connection. It buffers at most one read, and does not read while the buffer is
/// non-empty, which applies backpressure to the sender.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    pending: Vec<u8>,
    source_eof: bool,
    /// True once EOF has been forwarded to the target.
    pub eof_forwarded: bool,
    /// Total number of bytes read.
    pub read_bytes: u64,
}

impl Flow {
    /// Returns true if everything that was read has been written to the target.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Queues `bytes` to be sent to the target before any further data.
    pub(crate) fn enqueue(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
    }

    /// Copies the available data. Returns true if more work is ready immediately. A missing source is at
    /// EOF, and a missing target discards the data.
    ///
    /// # Errors
    ///
    /// Returns the side that failed.
    pub(crate) fn pump(
        &mut self,
        mut source: Option<&mut Endpoint>,
        target: Option<&Endpoint>,
        buffer: &mut [u8],
    ) -> Result<bool, FlowError> {
        for _ in 0..READS_PER_PUMP_MAX {
            if !self.pending.is_empty() {
                let count = try_send(target, &self.pending).map_err(|_| FlowError::Target)?;
                self.pending.drain(..count);
                if !self.pending.is_empty() {
                    return Ok(false);
                }
                // Free the buffer, so that an idle connection holds no memory.
                self.pending = Vec::new();
            }
            let Some(source) = source.as_deref_mut().filter(|_| !self.source_eof) else {
                if !std::mem::replace(&mut self.eof_forwarded, true)
                    && let Some(target) = target
                {
                    // This fails only if the target is already closed, which ends the other direction too.
                    let _ = shutdown(&target.socket, Shutdown::Write);
                }
                return Ok(false);
            };
            if !source.is_readable {
                return Ok(false);
            }
            match recv(&source.socket, &mut *buffer, RecvFlags::empty()) {
                Ok((0, _)) => self.source_eof = true,
                Ok((length, _)) => {
                    self.read_bytes += length as u64;
                    // A short read has drained the socket, and new data triggers a new event.
                    source.is_readable = length == buffer.len() || source.has_hung_up;
                    let count = try_send(target, &buffer[..length]).map_err(|_| FlowError::Target)?;
                    self.pending.extend_from_slice(&buffer[count..length]);
                }
                Err(Errno::AGAIN) => source.is_readable = false,
                Err(Errno::INTR) => {}
                Err(_) => return Err(FlowError::Source),
            }
        }
        Ok(true)
    }
}

/// Sends as much as the socket accepts without blocking, and returns the count.
fn try_send(target: Option<&Endpoint>, bytes: &[u8]) -> io::Result<usize> {
    let Some(target) = target else { return Ok(bytes.len()) };
    loop {
        match send(&target.socket, bytes, SendFlags::NOSIGNAL) {
            Ok(count) => return Ok(count),
            Err(Errno::AGAIN) => return Ok(0),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
