//! The logic of the AOF writer thread, which only appends. It passes every other step to the sync thread, so
//! that a slow fsync never keeps a write out of the file.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::Sender;

use super::messages::{Event, Shared, WriterRequest};
use super::open_files::OpenFiles;
use super::syncer::{Job, JobResult, SyncError, log_last_writes_error};

/// Routes requests to the open files and schedules the jobs of the sync thread. It is independent of threads
/// and clocks: the caller supplies the requests and the time, and runs the jobs.
pub(super) struct Writer {
    /// Present while the AOF is enabled.
    files: Option<Box<OpenFiles>>,
    /// The jobs that precede the next fsync.
    jobs: VecDeque<Job>,
    /// When the running job started.
    busy_since_us: Option<u64>,
    drains: Vec<Sender<()>>,
    events: Vec<Event>,
    shared: Arc<Shared>,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let (jobs, drains, events) = Default::default();
        Self { files: None, jobs, busy_since_us: None, drains, events, shared }
    }

    /// Applies a request. [`Writer::process`] must follow.
    pub(super) fn handle(&mut self, request: WriterRequest, now_us: u64) {
        match (request, &mut self.files) {
            (WriterRequest::Start(files, directory), _) => {
                self.stop();
                self.files = Some(files);
                self.jobs.extend(directory.map(Job::Adopt));
            }
            (WriterRequest::Stop | WriterRequest::Exit, _) => self.stop(),
            (WriterRequest::JobDone(result), _) => self.finish_job(result, now_us),
            (WriterRequest::Drain(sender), files) => {
                self.drains.push(sender);
                files.iter_mut().for_each(|files| files.force_sync());
            }
            (WriterRequest::PrepareRewrite(id, paths, need), files) => {
                self.jobs.push_back(Job::Prepare { id, paths, need, has_incremental: files.is_some() });
            }
            (WriterRequest::AbortRewrite(task), files) => {
                self.jobs.push_back(Job::Discard(task));
                if let Some(files) = files {
                    self.jobs.extend(files.abort_rewrite().map(Job::Close));
                    self.events.extend(files.is_damaged().then_some(Event::RewriteNeeded));
                }
            }
            (WriterRequest::Install(id, format), None) => {
                self.jobs.push_back(Job::Install { id, format, incremental: None });
            }
            (WriterRequest::Install(id, format), Some(files)) => files.request_install(id, format),
            (WriterRequest::Append(chunk), Some(files)) => files.push(chunk, &self.shared),
            (WriterRequest::SetFsync(fsync), Some(files)) => files.set_fsync(fsync),
            (WriterRequest::SuspendFsync(suspend), Some(files)) => files.suspend_fsync(suspend),
            (WriterRequest::MeasureSpace, Some(files)) => files.request_measurement(),
            (WriterRequest::MarkExclusive, Some(files)) => files.mark_exclusive(),
            (WriterRequest::BeginRewrite(file), Some(files)) => {
                files.begin_rewrite(Arc::new(file), &self.shared)
            }
            // The remaining requests apply only to an enabled AOF.
            (_, None) => {}
        }
    }

    /// Writes the queued chunks, and returns the next job if the sync thread is idle. The job's result must
    /// be passed to [`Writer::handle`].
    pub(super) fn process(&mut self, now_us: u64) -> Option<Job> {
        if let Some(files) = &mut self.files {
            files.write(now_us, &self.shared);
            files.schedule_sync(now_us, self.busy_since_us);
        }
        if self.busy_since_us.is_some() {
            return None;
        }
        let job = self.jobs.pop_front().or_else(|| self.files.as_mut()?.next_job(now_us, &mut self.events));
        if job.is_some() {
            self.busy_since_us = Some(now_us);
        } else {
            self.drains.clear();
        }
        job
    }

    /// Returns the events for the data thread since the last call.
    pub(super) fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Returns the microseconds until the next periodic fsync or retry, if one is pending.
    pub(super) fn us_until_next_timer(&self, now_us: u64) -> Option<u64> {
        Some(self.files.as_ref()?.next_timer_us()?.saturating_sub(now_us))
    }

    fn stop(&mut self) {
        if let Some(files) = self.files.take() {
            self.jobs.extend(files.close(&self.shared).map(Job::SyncAndClose));
        }
    }

    fn finish_job(&mut self, result: JobResult, now_us: u64) {
        self.busy_since_us = None;
        // The job may belong to files that have been closed since it started.
        let files = self.files.as_mut().filter(|files| files.awaits_job());
        match (result, files) {
            (JobResult::Synced(result), Some(files)) => {
                files.finish_sync(result, now_us, &mut self.events);
            }
            (JobResult::Synced(Err(SyncError::File(error) | SyncError::Manifest(error))), None) => {
                log_last_writes_error(&error);
            }
            (JobResult::Synced(Ok(())), None) | (JobResult::Done, _) => {}
            (JobResult::Prepared(id, result), _) => self.events.push(Event::Prepared(id, result)),
            (JobResult::Postponed(id), _) => self.events.push(Event::Postponed(id)),
            (JobResult::Measured(free_bytes), _) => {
                self.files.iter_mut().for_each(|files| files.finish_measurement(free_bytes));
                self.events.push(Event::Measured(free_bytes));
            }
            (JobResult::Installed { id, base_bytes, result }, files) => {
                let unused = files.and_then(|files| files.finish_install(base_bytes));
                self.jobs.extend(unused.map(Job::Close));
                self.events.push(Event::Installed(id, result));
            }
        }
    }
}
