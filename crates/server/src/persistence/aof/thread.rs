//! The AOF writer thread, which keeps disk I/O off the data thread.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use pycluster_system::clock::monotonic_us;

use super::messages::{Event, Progress, WriterOptions, WriterRequest};
use super::writer::Writer;

/// The data thread's handle to the writer thread. Dropping it stops the thread after all data is written and
/// fsynced.
#[derive(Debug)]
pub(super) struct AofThread {
    requests: Option<Sender<WriterRequest>>,
    events: Receiver<Event>,
    thread: Option<JoinHandle<()>>,
    pub progress: Arc<Progress>,
    /// The path that a new base is written to until it is complete.
    pub(crate) temporary_base: PathBuf,
}

impl AofThread {
    /// Opens the files and starts the thread. `wake` becomes readable when the thread has something to
    /// report.
    ///
    /// # Errors
    /// Fails if the files cannot be opened or the thread cannot be spawned.
    pub(super) fn start(options: WriterOptions, wake: Arc<OwnedFd>) -> io::Result<Self> {
        let progress = Arc::new(Progress::default());
        let temporary_base = options.directory.temporary_base_path();
        let writer = Writer::open(options, progress.clone())?;
        let (requests, receiver) = mpsc::channel();
        let (sender, events) = mpsc::channel();
        let thread = thread::Builder::new()
            .name("aof".to_owned())
            .spawn(move || run(writer, &receiver, &sender, &wake))?;
        Ok(Self { requests: Some(requests), events, thread: Some(thread), progress, temporary_base })
    }

    /// Queues a request for the thread.
    pub(super) fn send(&self, request: WriterRequest) {
        if let Some(requests) = &self.requests {
            // The thread exits only after this sender is dropped.
            let _ = requests.send(request);
        }
    }

    /// Returns the events that the thread has reported since the last call.
    pub(super) fn take_events(&self) -> Vec<Event> {
        self.events.try_iter().collect()
    }
}

impl Drop for AofThread {
    fn drop(&mut self) {
        self.requests = None;
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, the panic has already been reported.
            let _ = thread.join();
        }
    }
}

fn run(mut writer: Writer, requests: &Receiver<WriterRequest>, events: &Sender<Event>, wake: &OwnedFd) {
    let mut last_state = writer.durable_offset_and_failed();
    loop {
        let first = match writer.us_until_next_timer(monotonic_us()) {
            Some(idle_us) => requests.recv_timeout(Duration::from_micros(idle_us)),
            None => requests.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        match first {
            Ok(request) => writer.enqueue(request),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return writer.finish(),
        }
        // Group commit: all queued requests share one fsync.
        requests.try_iter().for_each(|request| writer.enqueue(request));
        let reports = writer.process(monotonic_us());
        let state = writer.durable_offset_and_failed();
        if reports.is_empty() && state == last_state {
            // No wakeup is needed: a caller that waits only for writes blocks on the condvar, not in epoll.
            continue;
        }
        last_state = state;
        reports.into_iter().for_each(|event| {
            let _ = events.send(event);
        });
        let _ = rustix::io::write(wake, &1u64.to_ne_bytes());
    }
}
