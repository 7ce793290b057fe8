//! The AOF's two threads, which keep disk I/O off the data thread.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use pycluster_system::clock::monotonic_us;

use super::messages::{Event, Shared, WriterRequest};
use super::syncer::{Job, Syncer};
use super::writer::Writer;

/// The data thread's handle to the writer thread and the sync thread. They keep running when the AOF stops,
/// so that the data thread need not wait for them, and a restart follows the stop in order. Dropping the
/// handle blocks until all data is written and fsynced.
#[derive(Debug)]
pub(super) struct AofThreads {
    requests: Sender<WriterRequest>,
    events: Receiver<Event>,
    threads: Vec<JoinHandle<()>>,
    pub shared: Arc<Shared>,
}

impl AofThreads {
    /// Starts the threads.
    ///
    /// # Errors
    /// Fails if a thread or the eventfd cannot be created.
    pub(super) fn spawn() -> io::Result<Self> {
        let shared = Shared::new()?;
        let (requests, request_receiver) = mpsc::channel();
        let (event_sender, events) = mpsc::channel();
        let (jobs, job_receiver) = mpsc::channel();
        let (syncer, results) = (Syncer::new(Arc::clone(&shared)), requests.clone());
        let sync_thread = thread::Builder::new()
            .name("aof-sync".to_owned())
            .spawn(move || run_syncer(syncer, &job_receiver, &results))?;
        let writer_shared = Arc::clone(&shared);
        let writer_thread = thread::Builder::new()
            .name("aof".to_owned())
            .spawn(move || run_writer(&writer_shared, &request_receiver, &jobs, &event_sender))?;
        Ok(Self { requests, events, threads: vec![writer_thread, sync_thread], shared })
    }

    /// Queues a request for the writer thread.
    pub(super) fn send(&self, request: WriterRequest) {
        // The thread exits only when this handle is dropped.
        let _ = self.requests.send(request);
    }

    /// Blocks until all earlier requests are durable or have failed.
    pub(super) fn drain(&self) {
        let (sender, receiver) = mpsc::channel();
        self.send(WriterRequest::Drain(sender));
        receiver.iter().for_each(drop);
    }

    /// Returns the events that the threads have reported since the last call.
    pub(super) fn take_events(&self) -> Vec<Event> {
        self.shared.waker.reset();
        self.events.try_iter().collect()
    }
}

impl Drop for AofThreads {
    fn drop(&mut self) {
        self.send(WriterRequest::Stop);
        self.drain();
        self.send(WriterRequest::Exit);
        for thread in self.threads.drain(..) {
            // If the thread panicked, the panic has already been reported.
            let _ = thread.join();
        }
    }
}

fn run_writer(
    shared: &Arc<Shared>,
    requests: &Receiver<WriterRequest>,
    jobs: &Sender<Job>,
    events: &Sender<Event>,
) {
    let mut writer = Writer::new(Arc::clone(shared));
    loop {
        let first = match writer.us_until_next_timer(monotonic_us()) {
            Some(idle_us) => requests.recv_timeout(Duration::from_micros(idle_us)),
            None => requests.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        if matches!(first, Err(RecvTimeoutError::Disconnected)) {
            return;
        }
        // Group commit: all queued requests share one write and one fsync.
        for request in first.into_iter().chain(requests.try_iter()) {
            if matches!(request, WriterRequest::Exit) {
                return;
            }
            writer.handle(request, monotonic_us());
        }
        if let Some(job) = writer.process(monotonic_us()) {
            jobs.send(job).expect("the sync thread should outlive the writer thread");
        }
        for event in writer.take_events() {
            // The receiver is dropped only after this thread has exited.
            let _ = events.send(event);
            shared.waker.wake();
        }
    }
}

fn run_syncer(mut syncer: Syncer, jobs: &Receiver<Job>, results: &Sender<WriterRequest>) {
    for job in jobs {
        // The writer thread exits only when no job is running.
        let _ = results.send(WriterRequest::JobDone(syncer.run(job)));
    }
}
