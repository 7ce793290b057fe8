//! The event loop of the data path: one epoll instance for the listeners, clients and timers.

mod blocked;
mod closing;
mod connection;
mod cron;
mod deadline_timer;
mod handshake;
mod links;
mod listen;
mod lookahead;
mod pipeline;
mod plain_port;
mod poll;
mod post_batch;
mod protocol;
mod provisional;
mod receive;
mod replica;
mod send;
mod socket_file;
mod stalled_links;
mod upstream;

#[cfg(test)]
mod expiry_tests;
#[cfg(test)]
mod idle_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod turn_budget_tests;

use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::sync::Arc;

use pycluster_server::Core;
use pycluster_server::clients::{ClientKey, ReplyValue};
use pycluster_system::clock::{Now, monotonic_us};
use pycluster_system::descriptors::Acceptor;
use pycluster_system::log_lines;
use pycluster_system::waker::Waker;

use closing::LingeringSocket;
use cron::Ticker;
use deadline_timer::DeadlineTimer;
use handshake::PendingHandshakes;
use links::Links;
use listen::Listener;
use lookahead::Lookahead;
pub(crate) use plain_port::count_plain_clients;
use plain_port::{PlainPort, is_drained};
use poll::{Event, Poll, Source};
use socket_file::SocketFile;
pub(crate) use socket_file::SocketPermissions;

/// The time budget of an iteration while Python has notices to collect: subscription announcements for other
/// nodes, closed links or log lines.
const NOTICE_DELAY_US: u64 = 1_000;
/// The smallest time budget with which an idle iteration may sleep instead of returning to Python.
const SLEEPING_BUDGET_US_MIN: u64 = 100_000;
/// Maximum number of bytes per socket read.
const READ_BYTES_MAX: usize = 64 << 10;

/// The event loop: its sockets, its timers and the buffers that clients share.
#[derive(Debug)]
pub(crate) struct Reactor {
    poll: Poll,
    ticker: Ticker,
    deadline_timer: DeadlineTimer,
    waker: Arc<Waker>,
    listeners: Vec<Listener>,
    plain_port: PlainPort,
    socket_files: Vec<SocketFile>,
    acceptor: Acceptor,
    /// The indexes of the listeners that are not polled, because no further connection fits.
    paused_listeners: Vec<usize>,
    /// The provisional connections with their monotonic arrival times. Some may already be admitted or
    /// refused.
    provisional: Vec<(ClientKey, u64)>,
    /// Python's file descriptors. The iteration ends when one becomes readable.
    watched: Vec<RawFd>,
    events: Vec<Event>,
    /// The buffer for input until it is parsed. It is shared so that idle clients need no buffer of their
    /// own.
    read_buffer: Vec<u8>,
    /// An empty reply buffer that is lent to the client being served.
    spare_reply: Option<Vec<u8>>,
    lookahead: Lookahead,
    watches_aof: bool,
    links: Links,
    /// Clients whose pipelines were interrupted to let other clients run.
    yielded: Vec<ClientKey>,
    /// Clients with decrypted input that has not been read yet, because TLS delivers complete records.
    unread: Vec<ClientKey>,
    handshakes: PendingHandshakes,
    /// The cost of the clients closed in this batch.
    close_cost: usize,
    lingering: Vec<LingeringSocket>,
}

impl Reactor {
    /// Creates a reactor without listeners.
    ///
    /// # Errors
    /// Fails if the epoll instance, a timer or the waker cannot be created.
    pub(crate) fn new(hz: i64) -> io::Result<Self> {
        let poll = Poll::new()?;
        let ticker = Ticker::new(hz)?;
        poll.add(&ticker.timer, Source::Timer, true, false)?;
        let deadline_timer = DeadlineTimer::new()?;
        poll.add(&deadline_timer.timer, Source::Deadline, true, false)?;
        let waker = Arc::new(Waker::new()?);
        poll.add(&*waker, Source::Waker, true, false)?;
        Ok(Self {
            poll,
            ticker,
            deadline_timer,
            waker,
            listeners: Vec::new(),
            plain_port: PlainPort::default(),
            socket_files: Vec::new(),
            acceptor: Acceptor::default(),
            paused_listeners: Vec::new(),
            provisional: Vec::new(),
            watched: Vec::new(),
            events: Vec::new(),
            read_buffer: vec![0; READ_BYTES_MAX],
            spare_reply: None,
            lookahead: Lookahead::default(),
            yielded: Vec::new(),
            unread: Vec::new(),
            handshakes: PendingHandshakes::default(),
            close_cost: 0,
            lingering: Vec::new(),
            watches_aof: false,
            links: Links::default(),
        })
    }

    /// Returns a waker that triggers the next event-loop iteration.
    pub(crate) fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    /// Returns the epoll file descriptor.
    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.poll.fd()
    }

    /// Registers one of Python's file descriptors, so that an iteration ends early when it becomes readable.
    ///
    /// # Errors
    /// Fails if the descriptor cannot be added to epoll.
    pub(crate) fn watch(&mut self, fd: BorrowedFd<'_>) -> io::Result<()> {
        use std::os::fd::AsRawFd;
        self.poll.add(&fd, Source::Python, true, false)?;
        self.watched.push(fd.as_raw_fd());
        Ok(())
    }

    /// Removes a descriptor that was registered with [`Reactor::watch`].
    ///
    /// # Errors
    /// Fails if the descriptor is not registered.
    pub(crate) fn unwatch(&mut self, fd: BorrowedFd<'_>) -> io::Result<()> {
        use std::os::fd::AsRawFd;
        self.watched.retain(|watched| *watched != fd.as_raw_fd());
        self.poll.remove(&fd)
    }

    /// Runs one event-loop iteration, which serves ready sockets for about `budget_us` microseconds. It
    /// returns early if there is no traffic or Python has work to do.
    ///
    /// If Python has a long budget and can interrupt it through a watched descriptor, an iteration without
    /// traffic sleeps instead. Returning to Python after each tick would double the cost of an idle node.
    ///
    /// # Errors
    /// Fails if a system call on epoll or on a timer fails.
    pub(crate) fn turn(&mut self, core: &mut Core, budget_us: u64) -> io::Result<()> {
        let may_sleep = budget_us >= SLEEPING_BUDGET_US_MIN && !self.watched.is_empty();
        let mut sleeps = false;
        while self.serve_events(core, budget_us, sleeps)? && may_sleep {
            sleeps = true;
        }
        Ok(())
    }

    /// Serves events until the traffic or the budget ends, or Python has work to do. If `lingers` is true, it
    /// waits for the first event. Returns true if only background work ran last and Python is not needed.
    fn serve_events(&mut self, core: &mut Core, budget_us: u64, mut lingers: bool) -> io::Result<bool> {
        let mut first_batch_us = None;
        let config_changes = core.server.config.change_count;
        loop {
            let mut events = std::mem::take(&mut self.events);
            let count = self.poll.wait(&mut events, lingers)?;
            core.server.monitoring.heartbeat.begin_turn();
            core.set_now(Now::read());
            let batch_start_us = core.server.now.monotonic_us;
            let start_us = *first_batch_us.get_or_insert(batch_start_us);
            core.server.monitoring.stats.batches += 1;
            let stats = &mut core.server.monitoring.stats;
            stats.batch_times.begin(stats.commands_processed, batch_start_us);
            let now_us = core.server.now.monotonic_us;
            if core.server.waiting.pauses.client.is_some_and(|pause| pause.until_us <= now_us) {
                core.server.waiting.pauses.end_client_pause(&mut core.server.clients, &mut core.keyspace);
            }
            core.run_due_flushes();
            // Timer events do not count as traffic. Otherwise an idle node would linger after every tick and
            // wake twice.
            let deferred = std::mem::take(&mut self.yielded);
            let mut traffic = !deferred.is_empty() || !self.unread.is_empty() || self.links.has_unread();
            self.serve_unread_links(core);
            self.serve_buffered_tls_input(core);
            if core.server.memory.pressure.was_high() {
                // Start at a random event, so that clients skipped under memory pressure are not starved.
                let first = core.server.rng.next_below(count.max(1) as u64) as usize;
                events[..count].rotate_left(first);
            }
            let mut python_ready = false;
            for (index, event) in events[..count].iter().enumerate() {
                if let Some(Source::Client(next)) = events.get(index + 1).map(Event::source) {
                    core.server.clients.prefetch(next);
                }
                traffic |= !matches!(event.source(), Source::Timer | Source::Deadline | Source::Waker);
                match event.source() {
                    Source::Client(key) => self.handle_client_event(core, key, *event),
                    Source::Listener(index) => self.accept(core, index),
                    Source::Timer => self.tick(core)?,
                    Source::Deadline => {
                        self.deadline_timer.reset_after_firing();
                        if core.run_expire_slice() {
                            self.schedule_early_tick()?;
                        }
                    }
                    Source::Waker => {
                        self.waker.reset();
                        core.handle_disk_reports();
                        self.resume_full_sync(core);
                        self.serve_migrations(core);
                        self.serve_searches(core);
                    }
                    Source::Python => python_ready = true,
                    Source::Aof => core.handle_aof_events(),
                    Source::Link(number) => self.handle_link_event(core, number, *event),
                }
            }
            self.events = events;
            self.resume_yielded_clients(core, &deferred);
            core.start_full_sync_if_due();
            core.save_if_scheduled();
            let more_snapshot = core.advance_snapshot(traffic) | core.advance_export(traffic);
            self.run_script_slice(core);
            self.finish_batch(core)?;
            let batch_us = monotonic_us().saturating_sub(batch_start_us);
            core.server
                .monitoring
                .stats
                .batch_times
                .end(core.server.monitoring.stats.commands_processed, batch_us);
            core.server.monitoring.heartbeat.end_turn(core.server.stream.log.end());
            let more = more_snapshot || self.has_pending_work(core);
            // Python must apply some setting changes before the next command runs.
            let changed = core.server.config.change_count != config_changes;
            // Clients may be waiting for Python to handle a link event or a slot migration that has caught
            // up.
            let has_events = core.server.replication.has_events();
            let needs_python =
                python_ready || changed || has_events || core.server.waiting.control.has_unfetched_requests();
            let has_notices = core.server.pubsub.announcements.needs_wakeup()
                || core.server.peers.has_closed_links()
                || log_lines::has_pending();
            if needs_python || !(traffic || more) {
                core.server.flush_aof();
                self.wake_if_pending(more);
                // A load may have failed, and a signal ends the wait without any event.
                let is_loading = core.server.persistence.loading.is_active();
                return Ok(!needs_python && !has_notices && !is_loading && count > 0);
            }
            let elapsed_us = core.server.now.monotonic_us.saturating_sub(start_us);
            if elapsed_us >= if has_notices { NOTICE_DELAY_US.min(budget_us) } else { budget_us } {
                core.server.flush_aof();
                self.wake_if_pending(more);
                return Ok(false);
            }
            lingers = !has_notices && !more;
            if lingers {
                self.arm_turn_deadline(core, start_us.saturating_add(budget_us))?;
            }
        }
    }

    /// Arms the deadline timer so that the wait for more traffic ends by `end_us`.
    ///
    /// The epoll wait itself has no timeout. A timeout shorter than the kernel's tick would reprogram the CPU
    /// timer twice per request, which in a virtual machine costs as much as the request itself.
    #[inline]
    fn arm_turn_deadline(&mut self, core: &Core, end_us: u64) -> io::Result<()> {
        let hand_over_us = core.server.persistence.aof.flush_deadline_us(&core.server.stream.log);
        self.deadline_timer.arm(Some(hand_over_us.map_or(end_us, |due_us| due_us.min(end_us))))
    }

    /// Gives the suspended long-running script, if any, another time slice.
    #[inline]
    fn run_script_slice(&mut self, core: &mut Core) {
        if let Some(key) = core.server.scripting.scripts.busy_client() {
            blocked::resume_script(core, key);
        }
    }

    /// Aborts the long-running script, if any, because another operation needs the data.
    pub(crate) fn abort_script(&mut self, core: &mut Core, reason: &'static str) {
        while let Some(running) = &mut core.server.scripting.scripts.running {
            running.machine.abort(reason);
            core.server.scripting.scripts.deliver_control_reply(&ReplyValue::Error(reason.to_owned()));
            self.run_script_slice(core);
        }
    }

    /// Returns whether there is work that can run without waiting for an event.
    #[inline]
    pub(crate) fn has_pending_work(&self, core: &Core) -> bool {
        !self.yielded.is_empty()
            || !self.unread.is_empty()
            || core.server.scripting.scripts.is_busy()
            || core.server.clients.has_work()
            || core.server.has_pending_pushes()
            || self.links.has_unread()
    }

    /// Triggers the next iteration immediately if `more` work is pending.
    fn wake_if_pending(&self, more: bool) {
        if more {
            self.waker.wake();
        }
    }

    /// Resumes a client whose control request Python has answered.
    ///
    /// # Errors
    /// Fails if the deadline timer cannot be set.
    pub(crate) fn resume(&mut self, core: &mut Core, key: ClientKey) -> io::Result<()> {
        core.set_now(Now::read());
        self.resume_client(core, key);
        self.run_post_batch(core)
    }

    /// Applies a topology change to blocked clients and shard channel subscribers.
    ///
    /// # Errors
    /// Fails if the deadline timer cannot be set.
    pub(crate) fn on_topology_changed(&mut self, core: &mut Core) -> io::Result<()> {
        core.set_now(Now::read());
        if core.server.identity.cluster {
            self.redirect_blocked(core);
            core.server.unsubscribe_moved_channels();
        }
        self.run_post_batch(core)
    }
}
