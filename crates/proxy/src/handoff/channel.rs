//! The Unix socket between a predecessor and its successor.
//!
//! A message is a version, a length and a body, with the clients' sockets attached. The successor replies with one
//! byte before it uses those sockets, so exactly one of the two proxies serves each client.

use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::{
    self, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};

use super::record::VERSION;

/// The kernel's limit on the descriptors of one message.
pub(crate) const SOCKETS_MAX: usize = 253;
pub(super) const BODY_BYTES_MAX: usize = 512 << 20;
/// How long either proxy waits for the other.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(SOCKETS_MAX));

/// The successor's reply to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted = 1,
    OutOfDescriptors = 2,
}

/// One end of the socket.
pub(crate) struct Channel(UnixStream);

impl Channel {
    pub(crate) fn new(socket: OwnedFd) -> Self {
        Self(socket.into())
    }

    /// Sends a message, and waits for the verdict. After an error, the successor has none of the sockets.
    pub(super) fn send(&self, body: &[u8], sockets: &[BorrowedFd<'_>]) -> io::Result<Verdict> {
        self.0.set_write_timeout(Some(TIMEOUT))?;
        self.0.set_read_timeout(Some(TIMEOUT))?;
        let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !sockets.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(sockets)) {
            return Err(io::Error::other("a message has too many sockets"));
        }
        let header = [VERSION, body.len() as u32].map(u32::to_le_bytes).concat();
        let slices = [IoSlice::new(&header)];
        retry_on_intr(|| net::sendmsg(&self.0, &slices, &mut ancillary, SendFlags::NOSIGNAL))
            .map_err(io::Error::from)
            .and_then(|sent| (&self.0).write_all(&header[sent..]))
            .and_then(|()| (&self.0).write_all(body))
            .map_err(explain)?;
        self.read_verdict().or_else(|error| {
            // The successor's reply now fails, unless it has just arrived.
            self.close();
            self.read_verdict().map_err(|_| error)
        })
    }

    /// Returns the next message's body and those of its sockets that fit the descriptor limit, or `None` at the end.
    pub(super) fn receive(&self) -> io::Result<Option<(Vec<u8>, Vec<OwnedFd>)>> {
        let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        let mut header = [[0; 4]; 2];
        let received = retry_on_intr(|| {
            let slices = &mut [IoSliceMut::new(header.as_flattened_mut())];
            net::recvmsg(&self.0, slices, &mut ancillary, RecvFlags::CMSG_CLOEXEC)
        })?;
        if received.bytes == 0 {
            return Ok(None);
        }
        let mut sockets = Vec::new();
        for message in ancillary.drain() {
            if let RecvAncillaryMessage::ScmRights(rights) = message {
                sockets.extend(rights);
            }
        }
        (&self.0).read_exact(&mut header.as_flattened_mut()[received.bytes..])?;
        let [version, length] = header.map(u32::from_le_bytes);
        if version != VERSION {
            return Err(io::Error::other(format!("its state has version {version}, not {VERSION}")));
        }
        if length as usize > BODY_BYTES_MAX {
            return Err(io::Error::other(format!("its state of {length} bytes is too large")));
        }
        let mut body = vec![0; length as usize];
        (&self.0).read_exact(&mut body)?;
        Ok(Some((body, sockets)))
    }

    /// Replies to the latest message. After an error, the predecessor still serves its clients.
    pub(super) fn reply(&self, verdict: Verdict) -> io::Result<()> {
        (&self.0).write_all(&[verdict as u8])
    }

    /// Ends the handoff at both ends, even if other descriptors refer to the socket.
    pub(super) fn close(&self) {
        // This cannot fail for a socket pair.
        let _ = self.0.shutdown(Shutdown::Both);
    }

    fn read_verdict(&self) -> io::Result<Verdict> {
        let mut byte = [0];
        (&self.0).read_exact(&mut byte).map_err(explain)?;
        [Verdict::Accepted, Verdict::OutOfDescriptors]
            .into_iter()
            .find(|verdict| *verdict as u8 == byte[0])
            .ok_or_else(|| io::Error::other("the new proxy has sent an invalid reply"))
    }
}

/// Rewords the predecessor's I/O errors that describe the successor.
fn explain(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::WouldBlock => io::Error::other("the new proxy does not reply"),
        ErrorKind::BrokenPipe | ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof => {
            io::Error::other("the new proxy has ended the handoff")
        }
        _ => error,
    }
}
