//! Runs search commands on all shards of a cluster. `docs/internals/search.md` describes the protocol.
//!
//! The client's command blocks while a background thread runs its [`Job`]. The threads start on demand, and
//! each has its own connection to every primary.

mod connection;
mod job;
mod shard_reply;
mod shards;

use std::collections::{HashMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pycluster_protocol::CommandError;
use pycluster_system::waker::Waker;

use crate::clients::ClientKey;
use shards::Shards;

pub use connection::{Address, Credentials};
pub use job::{Job, Outcome, Task, join_list};
pub use shard_reply::ShardReply;

const THREADS_MAX: usize = 8;
/// A thread that has had no job for this long closes its connections and exits.
const THREAD_IDLE_MAX: Duration = Duration::from_secs(60);
const QUEUED_JOBS_MAX: usize = 4_096;
/// No further job is accepted once the arguments of the queued jobs have this size.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// The start of the error for a query on an index whose backfill is running. Coordinators of all releases
/// receive it, so it must not change.
pub const INCOMPLETE_INDEX_PREFIX: &str = "LOADING The search index is being";

const OVERLOADED_ERROR: CommandError =
    CommandError::from_static("TRYAGAIN Too many search commands are waiting for the shards on this node");
const THREAD_SPAWN_ERROR: CommandError =
    CommandError::from_static("ERR Cannot start a thread to query the other shards");
const PANIC_ERROR: CommandError =
    CommandError::from_static("ERR Internal error while merging the shards' results; see the node's log");

pub type JobResult = Result<Outcome, CommandError>;

/// The data thread's handle to the background threads.
#[derive(Debug, Default)]
pub struct SearchCoordinator {
    shared: Arc<Shared>,
    last_id: u64,
    /// The results that their clients have not taken yet, by job ID.
    finished: HashMap<u64, (ClientKey, JobResult)>,
}

#[derive(Debug, Default)]
struct Shared {
    waker: Option<Arc<Waker>>,
    /// The addresses of the primaries that own slots, ordered by their first slot.
    primaries: Mutex<Arc<[Address]>>,
    state: Mutex<State>,
    has_jobs: Condvar,
}

#[derive(Debug, Default)]
struct State {
    queue: VecDeque<(u64, ClientKey, Job)>,
    queued_bytes: usize,
    results: Vec<(u64, ClientKey, JobResult)>,
    threads: usize,
    busy_threads: usize,
    is_closed: bool,
}

impl SearchCoordinator {
    /// Creates a coordinator without threads. `waker` is signalled when a job ends.
    pub fn new(waker: Arc<Waker>) -> Self {
        let shared = Arc::new(Shared { waker: Some(waker), ..Shared::default() });
        Self { shared, last_id: 0, finished: HashMap::new() }
    }

    /// Sets the addresses of the primaries that own slots, ordered by their first slot. Running jobs use them
    /// for their next attempt.
    pub fn set_primaries(&mut self, primaries: Vec<Address>) {
        *lock(&self.shared.primaries) = primaries.into();
    }

    pub fn knows_primaries(&self) -> bool {
        !lock(&self.shared.primaries).is_empty()
    }

    /// Queues a job for `client`, and returns its ID, which is never 0.
    ///
    /// # Errors
    /// Fails if the queue is full, or if there is no thread and none can be started.
    pub fn start(&mut self, client: ClientKey, job: Job) -> Result<u64, CommandError> {
        let mut state = lock(&self.shared.state);
        if state.queue.len() >= QUEUED_JOBS_MAX || state.queued_bytes >= QUEUED_BYTES_MAX {
            return Err(OVERLOADED_ERROR);
        }
        if state.threads < THREADS_MAX.min(state.busy_threads + state.queue.len() + 1) {
            let shared = Arc::clone(&self.shared);
            let thread = std::thread::Builder::new().name("pycluster-search".to_owned());
            match thread.spawn(move || run_jobs(&shared)) {
                Ok(_) => state.threads += 1,
                Err(_) if state.threads == 0 => return Err(THREAD_SPAWN_ERROR),
                Err(_) => {}
            }
        }
        self.last_id += 1;
        state.queued_bytes += job.len_bytes();
        state.queue.push_back((self.last_id, client, job));
        drop(state);
        self.shared.has_jobs.notify_one();
        Ok(self.last_id)
    }

    /// Collects the jobs that have ended since the last call, and returns their clients.
    pub fn collect_finished(&mut self) -> Vec<ClientKey> {
        let results = std::mem::take(&mut lock(&self.shared.state).results);
        let clients = results.iter().map(|(_, client, _)| *client).collect();
        self.finished.extend(results.into_iter().map(|(id, client, result)| (id, (client, result))));
        clients
    }

    /// Removes and returns the result of a job. Returns `None` while the job is running.
    pub fn take_result(&mut self, id: u64) -> Option<JobResult> {
        self.finished.remove(&id).map(|(_, result)| result)
    }

    /// Drops the results for which `is_awaited(client, job ID)` is false.
    pub fn drop_abandoned(&mut self, mut is_awaited: impl FnMut(ClientKey, u64) -> bool) {
        self.finished.retain(|id, (client, _)| is_awaited(*client, *id));
    }
}

impl Drop for SearchCoordinator {
    fn drop(&mut self) {
        lock(&self.shared.state).is_closed = true;
        self.shared.has_jobs.notify_all();
    }
}

/// The main function of a background thread.
fn run_jobs(shared: &Shared) {
    let mut shards = Shards::new(&shared.primaries);
    let mut state = lock(&shared.state);
    loop {
        let is_idle = |state: &mut State| state.queue.is_empty() && !state.is_closed;
        let waited = shared.has_jobs.wait_timeout_while(state, THREAD_IDLE_MAX, is_idle);
        state = waited.unwrap_or_else(PoisonError::into_inner).0;
        let Some((id, client, job)) = state.queue.pop_front().filter(|_| !state.is_closed) else {
            state.threads -= 1;
            return;
        };
        state.queued_bytes -= job.len_bytes();
        state.busy_threads += 1;
        drop(state);
        // Without a result, the client would be blocked forever.
        let result = catch_unwind(AssertUnwindSafe(|| job.run(&mut shards))).unwrap_or_else(|_| {
            shards = Shards::new(&shared.primaries);
            Err(PANIC_ERROR)
        });
        state = lock(&shared.state);
        state.busy_threads -= 1;
        state.results.push((id, client, result));
        drop(state);
        shared.waker.iter().for_each(|waker| waker.wake());
        state = lock(&shared.state);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
