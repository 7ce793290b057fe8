//! The rule for a dead TCP link between hosts. `runtime/sockets/tcp_links.py` applies it to Python's links.
//!
//! A link is dead once it has undelivered data and the peer's kernel has been silent for the *link timeout*, which
//! derives from the node timeout. Failovers do not wait for it, because a new cluster map closes the old links. The
//! kernel's acknowledgements continue while the peer's process is slow, suspended or not reading.
//! `TCP_USER_TIMEOUT` is unsuitable, because it also ends a connection whose receive window stays closed.

use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use rustix::net::sockopt;

/// How often the owner of a link calls [`is_stalled`].
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Allows for a probe interval of silence before a fault, and for the retransmissions after it.
const TIMEOUT_MARGIN_MS: u64 = 3_000;
/// The kernel accepts at most 127 keepalive probes.
const TIMEOUT_MS_MAX: u64 = 60_000;
/// A single unanswered segment may still be in flight.
const UNANSWERED_SEGMENTS_MIN: u8 = 2;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The socket option for the longest retransmission timeout, which `libc` lacks. Linux 6.15 added it.
const TCP_RTO_MAX_MS: libc::c_int = 44;
const LOWEST_RTO_MAX_MS: libc::c_int = 1_000;
const DEFAULT_RTO_MAX_MS: libc::c_int = 120_000;
const STATE_SYN_SENT: u8 = 2;

static NODE_TIMEOUT_MS: AtomicU64 = AtomicU64::new(2_000);

/// Sets `cluster-node-timeout` for all links of this process.
pub fn set_node_timeout(timeout_ms: u64) {
    NODE_TIMEOUT_MS.store(timeout_ms, Relaxed);
}

/// Returns the silence after which a link with undelivered data is dead.
pub fn link_timeout() -> Duration {
    Duration::from_millis(NODE_TIMEOUT_MS.load(Relaxed).saturating_add(TIMEOUT_MARGIN_MS).min(TIMEOUT_MS_MAX))
}

/// Limits the link's backoff, and makes the kernel probe it every second while it is idle. Probes are rarer than
/// retransmissions, so the kernel closes an idle link only after twice the link timeout.
pub fn configure_link(socket: impl AsFd) {
    // These calls fail only on a Unix socket, which cannot be partitioned.
    let _ = sockopt::set_tcp_keepidle(&socket, PROBE_INTERVAL);
    let _ = sockopt::set_tcp_keepintvl(&socket, PROBE_INTERVAL);
    let _ =
        sockopt::set_tcp_keepcnt(&socket, (2 * link_timeout().as_secs() / PROBE_INTERVAL.as_secs()) as u32);
    let _ = sockopt::set_socket_keepalive(&socket, true);
    limit_backoff(socket, true);
}

/// Sets whether TCP's exponential backoff is limited, so that a link resumes promptly after a fault. The first six
/// retransmissions of a light stream then have no backoff, and Linux 6.15 or later caps the remaining ones.
pub fn limit_backoff(socket: impl AsFd, is_limited: bool) {
    // The kernel closes a link after about 12 of the longest intervals, which must exceed the link timeout.
    let limit_ms = (link_timeout().as_millis() as libc::c_int / 10).max(LOWEST_RTO_MAX_MS);
    let rto_max_ms = if is_limited { limit_ms } else { DEFAULT_RTO_MAX_MS };
    let (fd, length) = (socket.as_fd().as_raw_fd(), size_of::<libc::c_int>() as libc::socklen_t);
    // This call and the next fail only on a Unix socket, and on a kernel without the option.
    let _ = sockopt::set_tcp_thin_linear_timeouts(&socket, is_limited);
    // SAFETY: the descriptor is borrowed for the call, and the kernel reads `length` bytes from `rto_max_ms`.
    unsafe {
        libc::setsockopt(fd, libc::IPPROTO_TCP, TCP_RTO_MAX_MS, (&raw const rto_max_ms).cast(), length)
    };
}

/// Returns whether the link has data to deliver and the peer's kernel has stopped responding.
pub fn is_stalled(socket: impl AsFd) -> bool {
    is_transfer_stalled(socket, Duration::ZERO)
}

/// Like [`is_stalled`], for a transfer that began `age` ago and would have to start again on a new link. The
/// link is kept while waiting for TCP is faster than repeating the transfer.
pub fn is_transfer_stalled(socket: impl AsFd, age: Duration) -> bool {
    tcp_info(socket).is_some_and(|info| {
        // Window probes back off, and keepalive probes do not.
        let window_probes = if info.tcpi_backoff > 0 { info.tcpi_probes } else { 0 };
        // A connection attempt has no state to lose, and a new one avoids the SYN backoff.
        info.tcpi_retransmits.max(window_probes) >= UNANSWERED_SEGMENTS_MIN
            && (info.tcpi_state == STATE_SYN_SENT || silence_of(&info) >= link_timeout().max(age / 2))
    })
}

/// Returns the time since the peer's kernel last sent data or an acknowledgement. Zero for a Unix socket.
pub fn silence(socket: impl AsFd) -> Duration {
    tcp_info(socket).map_or(Duration::ZERO, |info| silence_of(&info))
}

/// Returns whether the peer of a [configured link](configure_link) is overdue with its reply to a probe.
pub fn has_missed_probe(socket: impl AsFd) -> bool {
    silence(socket) > PROBE_INTERVAL * 3 / 2
}

/// Returns whether a TCP socket holds output that the peer's kernel has not received. A reset would discard it.
pub fn has_undelivered_output(socket: impl AsFd) -> bool {
    if tcp_info(&socket).is_none() {
        return false;
    }
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is borrowed for the call, and `TIOCOUTQ` writes one `int` to `bytes`.
    let result = unsafe { libc::ioctl(socket.as_fd().as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    result == 0 && bytes > 0
}

/// Makes closing the socket discard its unsent data, which would otherwise still arrive after a partition.
pub fn reset_on_close(socket: impl AsFd) {
    // If this fails, the connection is closed gracefully instead.
    let _ = sockopt::set_socket_linger(socket, Some(Duration::ZERO));
}

fn silence_of(info: &libc::tcp_info) -> Duration {
    Duration::from_millis(info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv).into())
}

/// Returns the kernel's statistics for a TCP socket, which rustix does not expose.
fn tcp_info(socket: impl AsFd) -> Option<libc::tcp_info> {
    let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: `tcp_info` consists of integers, so any bytes are a valid value. The descriptor is borrowed for
    // the call, and the kernel writes at most `length` bytes to `info`.
    unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        let (fd, target) = (socket.as_fd().as_raw_fd(), (&raw mut info).cast());
        (libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, target, &raw mut length) == 0)
            .then_some(info)
    }
}
