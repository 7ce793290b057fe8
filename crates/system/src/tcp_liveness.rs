//! Detects TCP connections that a network partition has stalled. The relay compiles this file too.
//!
//! TCP doubles its retransmission timeout for as long as a partition lasts, so a connection would stay silent
//! for about as long again after the network is back. A link between hosts is therefore reset and reopened
//! once its backoff could exceed two seconds. The decision uses only the acknowledgements of the peer's kernel,
//! which continue while the peer's process is slow, suspended or not reading. `TCP_USER_TIMEOUT` cannot do
//! this, because it also ends a connection whose receive window stays closed.

use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use rustix::net::sockopt;

/// How often the owner of a link calls [`is_stalled`].
pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// On a LAN, TCP retransmits after 0.2, 0.6, 1.4, 3.0 and 6.2 s. A link must be reset before the last of these
/// gaps begins.
const SILENCE_MAX: Duration = Duration::from_millis(2_500);
/// A single unanswered segment may still be in flight.
const UNANSWERED_SEGMENTS_MIN: u8 = 2;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The kernel closes an idle link after this many unanswered probes.
const PROBE_COUNT: u32 = 5;
/// The socket option for the longest retransmission timeout, which `libc` lacks. Linux 6.15 added it.
const TCP_RTO_MAX_MS: libc::c_int = 44;
const LIMITED_RTO_MAX_MS: libc::c_int = 1_000;
const DEFAULT_RTO_MAX_MS: libc::c_int = 120_000;

/// Makes the kernel probe an idle link every second. If the peer has reset its end during a partition, the
/// first probe after the partition detects that.
pub fn enable_probes(socket: impl AsFd) {
    // These calls fail only on a Unix socket, which cannot be partitioned.
    let _ = sockopt::set_tcp_keepidle(&socket, PROBE_INTERVAL);
    let _ = sockopt::set_tcp_keepintvl(&socket, PROBE_INTERVAL);
    let _ = sockopt::set_tcp_keepcnt(&socket, PROBE_COUNT);
    let _ = sockopt::set_socket_keepalive(&socket, true);
}

/// Sets whether the kernel retransmits at least once per second, so that a transfer resumes promptly after a
/// partition. The kernel then closes the link after about 15 s of silence. Older kernels keep their backoff.
pub fn limit_backoff(socket: impl AsFd, is_limited: bool) {
    let rto_max_ms = if is_limited { LIMITED_RTO_MAX_MS } else { DEFAULT_RTO_MAX_MS };
    let (fd, length) = (socket.as_fd().as_raw_fd(), size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the descriptor is borrowed for the call, and the kernel reads `length` bytes from `rto_max_ms`.
    // The call fails only on a Unix socket, and on a kernel without the option.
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
        info.tcpi_retransmits.max(window_probes) >= UNANSWERED_SEGMENTS_MIN
            && silence_of(&info) >= SILENCE_MAX.max(age / 2)
    })
}

/// Returns the time since the peer's kernel last sent data or an acknowledgement. Zero for a Unix socket.
pub fn silence(socket: impl AsFd) -> Duration {
    tcp_info(socket).map_or(Duration::ZERO, |info| silence_of(&info))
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
