//! Records the large buffers of all clients in the process, and selects the clients to evict when memory is short.
//!
//! A worker updates a client's entry whenever its buffers grow (`worker/memory.rs`). The kernel's count of the spare
//! memory is read again before the buffers have grown by a quarter of it, so they cannot outgrow it between two readings.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use pycluster_memory::trim_heap;
use pycluster_system::spare_memory::{BUFFER_BYTES_MIN, SpareMemory};

use crate::client::BufferUsage;
use crate::shared::{Shared, lock};
use crate::table::Key;

/// Only clients that buffer more than this count towards the limit of their port, or can be stalled.
pub(crate) const LARGE_BUFFERS_BYTES: usize = 1 << 20;
/// The bounds of the growth between two readings of the spare memory.
const ALLOWANCE_BYTES_MIN: usize = 256 << 10;
const ALLOWANCE_BYTES_MAX: usize = 32 << 20;
/// The free heap is returned to the kernel once the buffers have shrunk by this much, at most once per interval.
const TRIM_BYTES_MIN: usize = 4 << 20;
const TRIM_INTERVAL_US: u64 = 1_000_000;

const PORT_LIMIT_REASON: &str = "the buffers of all clients exceed twice client-query-buffer-limit";
const MEMORY_REASON: &str = "it holds large buffers, and the machine or cgroup is short of memory";

static LEDGER: Mutex<Ledger> = Mutex::new(Ledger {
    entries: BTreeMap::new(),
    evicted: BTreeMap::new(),
    latest_id: 0,
    total_bytes: 0,
    allowance_bytes: 0,
    untrimmed_peak_bytes: 0,
    next_trim_us: 0,
});
/// Signals a change of [`Ledger::evicted`].
static EVICTIONS_CHANGED: Condvar = Condvar::new();

/// A client's entry in the ledger, which is removed on drop.
pub(crate) struct Account {
    id: u64,
    pub usage: BufferUsage,
}

impl Account {
    pub(crate) fn open(port: &Arc<Shared>, worker: usize, client: Key) -> Self {
        let (mut ledger, usage) = (lock(&LEDGER), BufferUsage::default());
        ledger.latest_id += 1;
        let id = ledger.latest_id;
        ledger.entries.insert(id, Entry { port: Arc::clone(port), worker, client, client_id: 0, usage });
        Self { id, usage }
    }

    /// Records the client's usage, and applies the limits if it has grown. Returns whether evictions are pending.
    pub(crate) fn update(&mut self, client_id: u64, usage: BufferUsage, port_limit_bytes: usize) -> bool {
        let (mut ledger, previous) = (lock(&LEDGER), std::mem::replace(&mut self.usage, usage));
        let Some(entry) = ledger.entries.get_mut(&self.id) else { return false };
        (entry.client_id, entry.usage) = (client_id, usage);
        let port = Arc::as_ptr(&entry.port);
        ledger.total_bytes = ledger.total_bytes + usage.total_bytes() - previous.total_bytes();
        ledger.untrimmed_peak_bytes = ledger.untrimmed_peak_bytes.max(ledger.total_bytes);
        // Capacity can be resident when it is allocated, or only once it is used.
        let grown_bytes = (usage.total_bytes().saturating_sub(previous.total_bytes()))
            .max(usage.used_bytes().saturating_sub(previous.used_bytes()));
        if grown_bytes == 0 {
            return false;
        }
        if ledger.total_bytes > port_limit_bytes {
            ledger.limit_port(port, port_limit_bytes);
        }
        ledger.allowance_bytes = ledger.allowance_bytes.saturating_sub(grown_bytes);
        if ledger.allowance_bytes == 0 {
            ledger.limit_process();
        }
        !ledger.evicted.is_empty()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut ledger = lock(&LEDGER);
        ledger.entries.remove(&self.id);
        ledger.total_bytes -= self.usage.total_bytes();
        if ledger.evicted.remove(&self.id).is_some() {
            EVICTIONS_CHANGED.notify_all();
        }
    }
}

/// Returns the clients that a worker must close, each with the reason.
pub(crate) fn evictions(port: &Shared, worker: usize) -> Vec<(Key, &'static str)> {
    lock(&LEDGER).evictions(port, worker).collect()
}

/// Waits until the other workers have closed their evicted clients, or this worker has some to close. Returns true in the
/// latter case.
pub(crate) fn wait_for_evictions(port: &Shared, worker: usize, timeout: Duration) -> bool {
    let has_own = |ledger: &Ledger| ledger.evictions(port, worker).next().is_some();
    let must_wait = |ledger: &mut Ledger| !ledger.evicted.is_empty() && !has_own(ledger);
    let waited = EVICTIONS_CHANGED.wait_timeout_while(lock(&LEDGER), timeout, must_wait);
    has_own(&waited.unwrap_or_else(std::sync::PoisonError::into_inner).0)
}

/// Returns the ID and the usage of each of a port's clients that has an entry.
pub(crate) fn usages(port: &Shared) -> Vec<(u64, BufferUsage)> {
    let ledger = lock(&LEDGER);
    ledger
        .entries
        .values()
        .filter(|entry| std::ptr::eq(&*entry.port, port))
        .map(|entry| (entry.client_id, entry.usage))
        .collect()
}

/// Notices memory that other processes have taken, and returns freed buffers to the kernel.
pub(crate) fn check_periodically(now_us: u64) {
    let mut ledger = lock(&LEDGER);
    ledger.limit_process();
    if ledger.untrimmed_peak_bytes > ledger.total_bytes + TRIM_BYTES_MIN && now_us >= ledger.next_trim_us {
        (ledger.untrimmed_peak_bytes, ledger.next_trim_us) = (ledger.total_bytes, now_us + TRIM_INTERVAL_US);
        drop(ledger);
        trim_heap();
    }
}

struct Entry {
    port: Arc<Shared>,
    worker: usize,
    client: Key,
    /// The ID in CLIENT LIST. A node assigns it at a Redis port, possibly after the entry was opened.
    client_id: u64,
    usage: BufferUsage,
}

struct Ledger {
    entries: BTreeMap<u64, Entry>,
    /// The entries whose workers have yet to close their clients, each with the reason.
    evicted: BTreeMap<u64, &'static str>,
    latest_id: u64,
    total_bytes: usize,
    /// How much the buffers may grow before the spare memory is read again.
    allowance_bytes: usize,
    untrimmed_peak_bytes: usize,
    next_trim_us: u64,
}

impl Ledger {
    fn evictions(&self, port: &Shared, worker: usize) -> impl Iterator<Item = (Key, &'static str)> {
        let entries = self.evicted.iter().map(|(id, reason)| (&self.entries[id], *reason));
        let own =
            entries.filter(move |(entry, _)| std::ptr::eq(&*entry.port, port) && entry.worker == worker);
        own.map(|(entry, reason)| (entry.client, reason))
    }

    /// Limits the large buffers of a port. A single client is bounded by its own limits, so its reply may be larger.
    fn limit_port(&mut self, port: *const Shared, limit_bytes: usize) {
        let is_counted = |entry: &Entry| {
            Arc::as_ptr(&entry.port) == port && entry.usage.total_bytes() > LARGE_BUFFERS_BYTES
        };
        let sizes =
            || self.entries.values().filter(|entry| is_counted(entry)).map(|entry| entry.usage.total_bytes());
        let excess_bytes = sizes().sum::<usize>().saturating_sub(sizes().fold(limit_bytes, usize::max));
        self.evict_largest(is_counted, excess_bytes, PORT_LIMIT_REASON);
    }

    /// Limits all buffers to the memory that the machine or cgroup can spare.
    fn limit_process(&mut self) {
        let held_bytes = self.total_bytes;
        let read_limit = || SpareMemory::read().buffer_limit_bytes(held_bytes as u64) as usize;
        let mut limit_bytes = BUFFER_BYTES_MIN as usize;
        if held_bytes > limit_bytes {
            limit_bytes = read_limit();
        }
        if held_bytes > limit_bytes {
            // No client is evicted for memory that is already free.
            trim_heap();
            limit_bytes = read_limit();
            self.evict_largest(|_| true, held_bytes.saturating_sub(limit_bytes), MEMORY_REASON);
        }
        self.allowance_bytes =
            (limit_bytes.saturating_sub(held_bytes) / 4).clamp(ALLOWANCE_BYTES_MIN, ALLOWANCE_BYTES_MAX);
    }

    /// Evicts the largest candidates until the pending evictions free `excess_bytes`.
    fn evict_largest(
        &mut self,
        is_candidate: impl Fn(&Entry) -> bool,
        mut excess_bytes: usize,
        reason: &'static str,
    ) {
        if excess_bytes == 0 {
            return;
        }
        let mut candidates: Vec<_> = self.entries.iter().filter(|(_, entry)| is_candidate(entry)).collect();
        candidates
            .sort_unstable_by_key(|(id, entry)| (self.evicted.contains_key(id), entry.usage.total_bytes()));
        while excess_bytes > 0
            && let Some((id, entry)) = candidates.pop()
        {
            excess_bytes = excess_bytes.saturating_sub(entry.usage.total_bytes());
            self.evicted.entry(*id).or_insert(reason);
            entry.port.workers[entry.worker].waker.wake();
        }
        EVICTIONS_CHANGED.notify_all();
    }
}
