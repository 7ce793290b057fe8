//! The connection to the target of a slot migration. A background thread sends the queued data and reads the
//! target's progress.
//!
//! The data thread therefore only copies bytes. The target sends only two kinds of reply: a mark's number,
//! echoed in response to that mark, and errors.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use pycluster_resp::frames::split_header;
use pycluster_system::tcp_liveness::{CHECK_INTERVAL, configure_link, is_transfer_stalled, reset_on_close};
use pycluster_system::waker::Waker;
use pycluster_tls::TlsStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{self, RecvFlags, SendAncillaryBuffer, SendFlags};

use super::queued_chunk::QueuedChunk;
use crate::replication::{Chunk, ZERO_COPY_BYTES_MIN};

/// Maximum number of pieces per `sendmsg` call.
const PIECES_PER_SEND_MAX: usize = 64;
/// The size of each read, which is also the maximum length of a reply.
const REPLY_BYTES_MAX: usize = 4 << 10;
/// A data thread that paused for backpressure is woken when the send queue drops to this size.
const LOW_WATER_BYTES: u64 = 2 << 20;

/// State shared by the data thread and the link thread.
#[derive(Debug)]
struct SharedLinkState {
    /// Wakes the link thread.
    waker: Waker,
    /// True while the link thread is blocked in `poll`.
    is_sleeping: AtomicBool,
    /// Total bytes written to the socket.
    written: AtomicU64,
    /// The number of the last mark that the target acknowledged.
    acked_mark: AtomicU64,
    /// The target replied `NOACK` to the last mark, which only means that its replicas are lagging.
    is_unconfirmed: AtomicBool,
    /// The data thread wants a wakeup when the send queue has drained.
    wants_drain_wakeup: AtomicBool,
    /// The error that ended the link.
    error: Mutex<Option<String>>,
}

/// The data thread's handle to the connection. Dropping it closes the connection.
#[derive(Debug)]
pub struct Link {
    pieces: Option<Sender<QueuedChunk>>,
    shared: Arc<SharedLinkState>,
    queued_bytes: u64,
    /// The length and end offset of each large piece that is not completely sent yet.
    large_pieces: VecDeque<(u64, u64)>,
}

impl Link {
    /// Starts the link thread on a connected socket. `received` holds bytes that were already read from it.
    /// `waker` is signalled on progress or failure.
    ///
    /// # Errors
    /// Fails if the socket cannot be configured, or an eventfd or thread cannot be created.
    pub fn open(
        socket: OwnedFd,
        tls: Option<TlsStream>,
        received: &[u8],
        waker: Option<Arc<Waker>>,
    ) -> io::Result<Self> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        // Ignore errors: Unix sockets neither support nor need this option.
        let _ = net::sockopt::set_tcp_nodelay(&socket, true);
        configure_link(&socket);
        let shared = Arc::new(SharedLinkState {
            waker: Waker::new()?,
            is_sleeping: AtomicBool::new(false),
            written: AtomicU64::new(0),
            acked_mark: AtomicU64::new(0),
            is_unconfirmed: AtomicBool::new(false),
            wants_drain_wakeup: AtomicBool::new(false),
            error: Mutex::new(None),
        });
        let (sender, pieces) = channel();
        let mut thread = LinkThread {
            socket,
            tls,
            pieces,
            queue: VecDeque::new(),
            front_sent_bytes: 0,
            unsent_bytes: 0,
            input: received.to_vec(),
            shared: Arc::clone(&shared),
            waker,
        };
        std::thread::Builder::new().name("pycluster-export".to_owned()).spawn(move || thread.run())?;
        Ok(Self { pieces: Some(sender), shared, queued_bytes: 0, large_pieces: VecDeque::new() })
    }

    /// Queues a piece for sending.
    pub fn send(&mut self, piece: Chunk) {
        let length = piece.as_ref().len();
        self.queued_bytes += length as u64;
        if length >= ZERO_COPY_BYTES_MIN {
            self.large_pieces.push_back((length as u64, self.queued_bytes));
        }
        // If the thread has exited, it has already recorded the error.
        let _ = self.pieces.as_ref().map(|pieces| pieces.send(QueuedChunk::new(piece)));
        if self.shared.is_sleeping.swap(false, Ordering::SeqCst) {
            self.shared.waker.wake();
        }
    }

    /// Returns the number of queued bytes not yet written to the socket.
    pub fn unsent_bytes(&self) -> u64 {
        self.queued_bytes - self.shared.written.load(Ordering::SeqCst)
    }

    /// Returns the number of queued bytes, excluding the largest piece, which cannot be split.
    pub(crate) fn unsent_bytes_except_largest(&mut self) -> u64 {
        let written = self.shared.written.load(Ordering::SeqCst);
        while self.large_pieces.front().is_some_and(|(_, end)| *end <= written) {
            self.large_pieces.pop_front();
        }
        let longest = self.large_pieces.iter().map(|(length, _)| *length).max();
        (self.queued_bytes - written).saturating_sub(longest.unwrap_or(0))
    }

    /// Requests a wakeup of the data thread when most of the queue has been sent.
    pub(crate) fn request_drain_wakeup(&self) {
        self.shared.wants_drain_wakeup.store(true, Ordering::SeqCst);
    }

    /// Returns the number of the last mark that the target acknowledged.
    pub(crate) fn acked_mark(&self) -> u64 {
        self.shared.acked_mark.load(Ordering::Acquire)
    }

    /// Returns true if the last mark must be resent because the target's replicas were lagging, and clears
    /// the flag.
    pub(crate) fn take_mark_resend_flag(&self) -> bool {
        self.shared.is_unconfirmed.swap(false, Ordering::AcqRel)
    }

    /// Returns the error that ended the link, if any.
    pub fn error(&self) -> Option<String> {
        self.shared.error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.pieces = None;
        self.shared.waker.wake();
    }
}

struct LinkThread {
    socket: OwnedFd,
    tls: Option<TlsStream>,
    pieces: Receiver<QueuedChunk>,
    queue: VecDeque<QueuedChunk>,
    /// The number of bytes of the first piece that have been sent, and the total unsent bytes of all pieces.
    front_sent_bytes: usize,
    unsent_bytes: u64,
    /// Buffered bytes of an incomplete reply.
    input: Vec<u8>,
    shared: Arc<SharedLinkState>,
    waker: Option<Arc<Waker>>,
}

impl LinkThread {
    fn run(&mut self) {
        if let Err(error) = self.serve() {
            *self.shared.error.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
            self.notify();
        }
    }

    fn notify(&self) {
        if let Some(waker) = &self.waker {
            waker.wake();
        }
    }

    /// Sends data and reads replies until the data thread drops its handle.
    fn serve(&mut self) -> Result<(), String> {
        let timeout = Timespec::try_from(CHECK_INTERVAL).ok();
        let started = Instant::now();
        let mut checked = started;
        loop {
            if checked.elapsed() >= CHECK_INTERVAL {
                checked = Instant::now();
                if is_transfer_stalled(&self.socket, checked - started) {
                    reset_on_close(&self.socket);
                    return Err("the target's host does not respond".to_owned());
                }
            }
            self.read_replies()?;
            if !self.receive_pieces() {
                return Ok(());
            }
            let is_drained = self.write().or_else(|error| {
                // The target may have replied with an error before it closed the connection.
                self.read_replies()?;
                Err(format!("cannot write to the target: {error}"))
            })?;
            if is_drained {
                self.shared.is_sleeping.store(true, Ordering::SeqCst);
                // Check again: a piece queued just before `is_sleeping` was set did not trigger a wakeup.
                if !self.receive_pieces() {
                    return Ok(());
                }
                if !self.queue.is_empty() {
                    continue;
                }
            }
            let wanted = if is_drained { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
            let mut ready =
                [PollFd::new(&self.socket, wanted), PollFd::new(&self.shared.waker, PollFlags::IN)];
            match poll(&mut ready, timeout.as_ref()) {
                Ok(_) | Err(Errno::INTR) => self.shared.waker.reset(),
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    /// Moves pieces from the channel to the send queue. Returns false if the channel is closed.
    fn receive_pieces(&mut self) -> bool {
        loop {
            match self.pieces.try_recv() {
                Ok(piece) => {
                    self.unsent_bytes += piece.as_ref().len() as u64;
                    self.queue.push_back(piece);
                }
                Err(TryRecvError::Empty) => return true,
                Err(TryRecvError::Disconnected) => return false,
            }
        }
    }

    /// Writes as much as the socket accepts. Returns true if everything was sent.
    fn write(&mut self) -> io::Result<bool> {
        if let Some(tls) = &mut self.tls {
            match tls.flush(&self.socket) {
                Err(Errno::AGAIN) => return Ok(false),
                result => result?,
            }
        }
        while !self.queue.is_empty() {
            let pieces = self.queue.iter().take(PIECES_PER_SEND_MAX).enumerate();
            let slices: Vec<IoSlice<'_>> = pieces
                .map(|(index, piece)| {
                    let skipped = if index == 0 { self.front_sent_bytes } else { 0 };
                    IoSlice::new(&piece.as_ref()[skipped..])
                })
                .collect();
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            let result = match &mut self.tls {
                Some(tls) => tls.send(&self.socket, &slices),
                None => net::sendmsg(&self.socket, &slices, &mut SendAncillaryBuffer::default(), flags),
            };
            match result {
                Ok(count) => self.record_sent(count),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(!self.tls.as_ref().is_some_and(TlsStream::has_unsent))
    }

    fn record_sent(&mut self, count: usize) {
        self.front_sent_bytes += count;
        while let Some(piece) = self.queue.front()
            && self.front_sent_bytes >= piece.as_ref().len()
        {
            self.front_sent_bytes -= piece.as_ref().len();
            self.queue.pop_front();
        }
        self.shared.written.fetch_add(count as u64, Ordering::SeqCst);
        self.unsent_bytes -= count as u64;
        if self.unsent_bytes <= LOW_WATER_BYTES
            && self.shared.wants_drain_wakeup.swap(false, Ordering::SeqCst)
        {
            self.notify();
        }
    }

    fn read_replies(&mut self) -> Result<(), String> {
        let mut buffer = [0; REPLY_BYTES_MAX];
        loop {
            self.parse_replies()?;
            let input = &mut self.input;
            let result = match &mut self.tls {
                Some(tls) => {
                    tls.receive(&self.socket, REPLY_BYTES_MAX, &mut |piece| input.extend_from_slice(piece))
                }
                None => net::recv(&self.socket, &mut buffer[..], RecvFlags::DONTWAIT).map(|(count, _)| {
                    input.extend_from_slice(&buffer[..count]);
                    count
                }),
            };
            match result {
                Ok(0) => return Err("the target has closed the connection".to_owned()),
                Ok(_) => {}
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return Ok(()),
                Err(error) => return Err(format!("cannot read from the target: {error}")),
            }
        }
    }

    fn parse_replies(&mut self) -> Result<(), String> {
        while let Some((kind, line, header_bytes)) = split_header(&self.input) {
            let text = String::from_utf8_lossy(line).into_owned();
            self.input.drain(..header_bytes);
            if let (b':', Ok(mark)) = (kind, text.parse()) {
                self.shared.acked_mark.store(mark, Ordering::Release);
            } else if kind == b'-' && text.starts_with("NOACK") {
                self.shared.is_unconfirmed.store(true, Ordering::Release);
            } else if kind == b'-' && text.starts_with("ERR DB index is out of range") {
                return Err(
                    "the slots have keys in a database that the target lacks: start every host with the \
                            same cluster-databases"
                        .to_owned(),
                );
            } else {
                return Err(format!("the target replied with an error: {text}"));
            }
            self.notify();
        }
        if self.input.len() > REPLY_BYTES_MAX {
            return Err("the target sent an invalid reply".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;

    use super::*;

    /// Blocks until the link thread signals the waker.
    fn wait_for_wakeup(waker: &Waker) {
        poll(&mut [PollFd::new(waker, PollFlags::IN)], None).unwrap();
        waker.reset();
    }

    fn open_test_link(received: &[u8]) -> (Link, UnixStream, Arc<Waker>) {
        let (local, peer) = UnixStream::pair().unwrap();
        let waker = Arc::new(Waker::new().unwrap());
        (Link::open(local.into(), None, received, Some(Arc::clone(&waker))).unwrap(), peer, waker)
    }

    #[test]
    fn queued_chunks_are_sent_in_order_to_a_slow_reader() {
        let (mut link, mut peer, waker) = open_test_link(b"");
        let mut expected: Vec<u8> = Vec::new();
        for size in [1, 3_000_000, 70, 200_000] {
            let bytes = vec![size as u8; size];
            expected.extend(&bytes);
            link.send(if size % 2 == 0 { Chunk::Shared(Arc::new(bytes)) } else { Chunk::Bytes(bytes) });
        }
        link.request_drain_wakeup();
        let mut received = vec![0; expected.len()];
        peer.read_exact(&mut received).unwrap();
        assert!(received == expected);
        wait_for_wakeup(&waker);
        while link.unsent_bytes() > 0 {
            // The thread may update its counter after the test has already read the bytes.
            std::thread::yield_now();
        }
        drop(link);
        assert_eq!(peer.read(&mut received).unwrap(), 0);
    }

    #[test]
    fn target_replies_advance_the_acked_offset_or_fail_the_link() {
        let (link, mut peer, waker) = open_test_link(b":3");
        peer.write_all(b"2\r\n").unwrap();
        wait_for_wakeup(&waker);
        assert_eq!((link.acked_mark(), link.take_mark_resend_flag()), (32, false));
        peer.write_all(b"-NOACK the write is confirmed by 0 of 1 replicas\r\n").unwrap();
        wait_for_wakeup(&waker);
        assert_eq!((link.acked_mark(), link.take_mark_resend_flag(), link.error()), (32, true, None));
        peer.write_all(b"-OOM command not allowed\r\n").unwrap();
        wait_for_wakeup(&waker);
        assert_eq!(link.error().unwrap(), "the target replied with an error: OOM command not allowed");
    }

    #[test]
    fn closed_connection_is_reported_as_an_error() {
        let (link, peer, waker) = open_test_link(b"");
        drop(peer);
        wait_for_wakeup(&waker);
        assert_eq!(link.error().unwrap(), "the target has closed the connection");
    }
}
