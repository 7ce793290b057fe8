//! The host's write lease: the time until which its primaries may accept writes. The bus publishes it in
//! memory shared by all nodes of the host.
//!
//! The writer is `shared_state/lease_page.py`. The lease stops a partitioned primary in time, and shared
//! memory avoids waking idle nodes four times a second to renew it.

use std::io;
use std::os::fd::AsFd;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};

use pycluster_protocol::CommandError;
use pycluster_system::clock::boottime_ms;
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};

pub const PAGE_BYTES: usize = 4_096;
pub const ERROR_TEXT_BYTES: usize = 1_024;
/// The lease never expires, because no other host can take a decision.
pub const NEVER_EXPIRES: u64 = u64::MAX;

/// The layout of the page that the bus writes.
#[repr(C)]
struct LeasePage {
    /// The expiry time in milliseconds on CLOCK_BOOTTIME, or [`NEVER_EXPIRES`].
    until_ms: AtomicU64,
    /// Selects the entry of `texts` that is completely written.
    text_index: AtomicU64,
    /// How long after the expiry requests wait for a renewal.
    wait_ms: AtomicU64,
    _statistics: [AtomicU64; 6],
    /// Not 0 if reads need the lease once it is lost.
    covers_reads: AtomicU64,
    /// Not 0 if pub/sub needs the lease once it is lost.
    covers_messages: AtomicU64,
    _unused: [AtomicU8; ERROR_TEXT_BYTES - 88],
    /// The NUL-terminated error text that clients get while the lease is expired, double-buffered.
    texts: [[AtomicU8; ERROR_TEXT_BYTES]; 2],
}

const _: () = assert!(size_of::<LeasePage>() <= PAGE_BYTES);

/// The lease of this node's host.
#[derive(Debug, Default)]
pub struct Lease {
    /// `None` if the cluster runs on this host only.
    page: Option<NonNull<LeasePage>>,
    is_expired: bool,
    is_awaited: bool,
    /// A request or a reply may be waiting for a renewal.
    pub(crate) has_waiters: bool,
    /// Whether the node refused reads at the last tick.
    pub(crate) refused_reads: bool,
}

// SAFETY: only the page's atomics are accessed, which any thread may read, and this value owns the mapping.
unsafe impl Send for Lease {}

impl Lease {
    /// Maps the lease page in `file`, replacing any previous one.
    ///
    /// # Errors
    /// The file is too short or can't be mapped.
    pub fn attach(&mut self, file: impl AsFd) -> io::Result<()> {
        if rustix::fs::fstat(&file)?.st_size < PAGE_BYTES as i64 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // SAFETY: the kernel chooses the address of the new mapping, so it cannot overlap existing memory.
        let mapped =
            unsafe { mmap(std::ptr::null_mut(), PAGE_BYTES, ProtFlags::READ, MapFlags::SHARED, &file, 0) }?;
        self.detach();
        self.page = NonNull::new(mapped.cast());
        self.refresh();
        Ok(())
    }

    /// Unmaps the page, so that writes no longer depend on a lease.
    pub fn detach(&mut self) {
        (self.is_expired, self.is_awaited) = (false, false);
        if let Some(page) = self.page.take() {
            // SAFETY: `page` came from `mmap` with this size, and `&mut self` guarantees that no references
            // to it remain.
            let _ = unsafe { munmap(page.as_ptr().cast(), PAGE_BYTES) };
        }
    }

    /// Re-reads the lease before the next requests are served.
    #[inline]
    pub fn refresh(&mut self) {
        let Some(page) = self.page() else { return };
        let (until_ms, wait_ms) = (page.until_ms.load(Relaxed), page.wait_ms.load(Relaxed));
        let overdue_ms = if until_ms == NEVER_EXPIRES { None } else { boottime_ms().checked_sub(until_ms) };
        self.is_expired = overdue_ms.is_some();
        // An expiry of 0 means that the host has had no lease, or that the bus withholds it.
        self.is_awaited = overdue_ms.is_some_and(|overdue_ms| until_ms > 0 && overdue_ms < wait_ms);
    }

    /// Returns whether the lease expired so recently that requests wait for its renewal instead of failing.
    #[inline]
    pub fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    /// Returns whether the lease has expired and requests no longer wait for it.
    pub fn is_lost(&self) -> bool {
        self.is_expired && !self.is_awaited
    }

    /// Returns whether the lease is lost in a cluster whose other hosts may serve this host's shards by now.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_lost() && self.page().is_some_and(|page| page.covers_reads.load(Relaxed) != 0)
    }

    /// Returns whether the lease is lost in a cluster whose other hosts may have subscribers.
    pub(crate) fn is_cut_off_from_subscribers(&self) -> bool {
        self.is_lost() && self.page().is_some_and(|page| page.covers_messages.load(Relaxed) != 0)
    }

    /// Returns whether the lease had expired at the last [`Lease::refresh`]. If so, this host's primaries
    /// must execute no writes.
    #[inline]
    pub fn is_expired(&self) -> bool {
        self.is_expired
    }

    /// Returns whether the lease has expired since the last [`Lease::refresh`]. If so, writes made since then
    /// must not be acknowledged before a renewal.
    #[inline]
    pub fn expired_since_refresh(&self) -> bool {
        self.page.is_some() && !self.is_expired && self.is_expired_now()
    }

    /// Returns the error that clients get while the lease is expired.
    #[cold]
    pub fn error(&self) -> CommandError {
        let mut text = b"CLUSTERDOWN ".to_vec();
        if let Some(page) = self.page() {
            let current = &page.texts[(page.text_index.load(Relaxed) % 2) as usize];
            text.extend(current.iter().map(|byte| byte.load(Relaxed)).take_while(|byte| *byte != 0));
        }
        CommandError::new(text)
    }

    #[inline]
    fn is_expired_now(&self) -> bool {
        let until_ms = self.page().map_or(NEVER_EXPIRES, |page| page.until_ms.load(Relaxed));
        until_ms != NEVER_EXPIRES && boottime_ms() >= until_ms
    }

    #[inline]
    fn page(&self) -> Option<&LeasePage> {
        // SAFETY: the mapping lives as long as it is in `self.page`, and is page-aligned and large enough.
        // Every bit pattern is valid for `LeasePage`, and the bus never truncates the file.
        self.page.map(|page| unsafe { page.as_ref() })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.detach();
    }
}
