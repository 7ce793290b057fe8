//! The data path's event loop: one epoll instance with the listeners, the clients and a timer in it.

mod blocked;
mod connection;
mod cron;
mod deadline_timer;
mod dialect;
mod links;
mod listen;
mod lookahead;
mod opening;
mod pipeline;
mod plain_port;
mod poll;
mod receive;
mod replica;
mod send;
mod settle;
mod socket_file;
mod upstream;

#[cfg(test)]
mod expiry_tests;
#[cfg(test)]
mod idle_tests;
#[cfg(test)]
mod lingering_tests;
#[cfg(test)]
mod tests;

use crate::clients::{ClientKey, ReplyValue};
use crate::descriptors::Reserve;
use crate::server::Core;
use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::sync::Arc;

use crate::clock::{Now, monotonic_us};
use crate::disk::Waker;
use cron::Ticker;
use deadline_timer::DeadlineTimer;
use links::Links;
use listen::Listener;
use lookahead::Lookahead;
use opening::Openings;
pub(crate) use plain_port::plain_clients_len;
use plain_port::{PlainPort, has_said_all};
use poll::{Event, Poll, Source};
pub use socket_file::Access;
use socket_file::SocketFile;

/// How long subscriptions that other nodes are to hear of are gathered while traffic flows.
const ANNOUNCE_DELAY_US: u64 = 1_000;
/// Bytes read from a socket at once.
const READ_BYTES: usize = 64 << 10;

/// Sockets and the timer, and the buffers they share.
#[derive(Debug)]
pub struct Reactor {
    poll: Poll,
    ticker: Ticker,
    deadline_timer: DeadlineTimer,
    waker: Arc<Waker>,
    listeners: Vec<Listener>,
    plain_port: PlainPort,
    socket_files: Vec<SocketFile>,
    reserve: Reserve,
    /// Descriptors of Python's whose readiness ends a turn.
    watched: Vec<RawFd>,
    events: Vec<Event>,
    /// What a client sent, until it is parsed: shared, so that an idle client costs no buffer.
    read_buffer: Vec<u8>,
    /// An empty reply buffer, lent to the client that is served.
    spare_reply: Option<Vec<u8>>,
    lookahead: Lookahead,
    watches_aof: bool,
    links: Links,
    /// Clients whose pipelines were interrupted for the others' sake.
    deferred: Vec<ClientKey>,
    /// Clients of which more was received than read, as TLS hands out whole records.
    unread: Vec<ClientKey>,
    openings: Openings,
    /// What clients that were closed in this batch have cost.
    closing_work: usize,
}

impl Reactor {
    /// A reactor without listeners.
    ///
    /// # Errors
    /// The system refused an epoll instance or a timer.
    pub fn new(hz: i64) -> io::Result<Self> {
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
            reserve: Reserve::default(),
            watched: Vec::new(),
            events: Vec::new(),
            read_buffer: vec![0; READ_BYTES],
            spare_reply: None,
            lookahead: Lookahead::default(),
            deferred: Vec::new(),
            unread: Vec::new(),
            openings: Openings::default(),
            closing_work: 0,
            watches_aof: false,
            links: Links::default(),
        })
    }

    /// What makes the next turn begin.
    pub fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    /// The epoll descriptor.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.poll.fd()
    }

    /// End turns early when this descriptor of Python's is readable.
    ///
    /// # Errors
    /// The descriptor can't be polled.
    pub fn watch(&mut self, fd: BorrowedFd<'_>) -> io::Result<()> {
        use std::os::fd::AsRawFd;
        self.poll.add(&fd, Source::Python, true, false)?;
        self.watched.push(fd.as_raw_fd());
        Ok(())
    }

    /// No longer look at a descriptor given to [`Reactor::watch`].
    ///
    /// # Errors
    /// The descriptor is not watched.
    pub fn unwatch(&mut self, fd: BorrowedFd<'_>) -> io::Result<()> {
        use std::os::fd::AsRawFd;
        self.watched.retain(|watched| *watched != fd.as_raw_fd());
        self.poll.remove(&fd)
    }

    /// Serve what is ready for about `budget_us` microseconds, as long as traffic flows and Python is not needed.
    ///
    /// # Errors
    /// The system refused to wait for events.
    pub fn turn(&mut self, core: &mut Core, budget_us: u64) -> io::Result<()> {
        let start_us = monotonic_us();
        let config_changes = core.server.config.changes;
        let mut lingers = false;
        loop {
            let mut events = std::mem::take(&mut self.events);
            let count = self.poll.wait(&mut events, lingers)?;
            core.server.life.begin_turn();
            core.set_now(Now::read());
            let batch_start_us = core.server.now.monotonic_us;
            core.server.stats.batches += 1;
            core.server.stats.batch_times.begin(core.server.stats.commands_processed);
            let now_us = core.server.now.monotonic_us;
            if core.server.pauses.client.is_some_and(|pause| pause.until_us <= now_us) {
                core.server.pauses.end_client_pause(&mut core.server.clients, &mut core.keyspace);
            }
            core.flush_due();
            // The timer alone is no traffic: an idle node would wake twice for every tick, to linger for no client.
            let deferred = std::mem::take(&mut self.deferred);
            let mut traffic = !deferred.is_empty() || !self.unread.is_empty() || self.links.have_unread();
            self.serve_unread_links(core);
            self.serve_unread_clients(core);
            if core.server.pressure.was_high() {
                // Whoever was passed over then may be the first now.
                let first = core.server.rng.below(count.max(1) as u64) as usize;
                events[..count].rotate_left(first);
            }
            let mut python_wanted = false;
            for event in &events[..count] {
                traffic |= !matches!(event.source(), Source::Timer | Source::Deadline | Source::Waker);
                match event.source() {
                    Source::Client(key) => self.client_ready(core, key, *event),
                    Source::Listener(index) => self.accept(core, index),
                    Source::Timer => self.tick(core)?,
                    Source::Deadline => {
                        self.deadline_timer.fired();
                        if core.expire_slice() {
                            self.hurry()?;
                        }
                    }
                    Source::Waker => {
                        self.waker.calm();
                        core.disk_reported();
                        self.serve_migrations(core);
                    }
                    Source::Python => python_wanted = true,
                    Source::Aof => core.aof_reported(),
                    Source::Link(number) => self.link_ready(core, number, *event),
                }
            }
            self.events = events;
            self.serve_deferred(core, &deferred);
            core.sync_if_due();
            core.save_if_asked();
            let more_image = core.image_turn(traffic) | core.export_turn(traffic);
            self.script_turn(core);
            self.settle_batch(core)?;
            let batch_us = monotonic_us().saturating_sub(batch_start_us);
            core.server.stats.batch_times.end(core.server.stats.commands_processed, batch_us);
            core.server.life.end_turn(core.server.stream.log.end());
            let more = more_image || self.has_more(core);
            // Python follows some settings, and has to before the next command is run.
            let changed = core.server.config.changes != config_changes;
            // Clients may wait for what Python does about a link, or about slots that are level.
            let has_events = core.server.replication.has_events();
            if python_wanted
                || changed
                || has_events
                || core.server.control.has_outgoing()
                || !(traffic || more)
            {
                core.server.append();
                self.go_on_soon(more);
                return Ok(());
            }
            let elapsed_us = core.server.now.monotonic_us.saturating_sub(start_us);
            let has_news = core.server.pubsub.announcements.has_news();
            if elapsed_us >= if has_news { ANNOUNCE_DELAY_US.min(budget_us) } else { budget_us } {
                core.server.append();
                self.go_on_soon(more);
                return Ok(());
            }
            lingers = !has_news && !more;
            if lingers {
                self.limit_lingering(core, start_us.saturating_add(budget_us))?;
            }
        }
    }

    /// See that the wait for more traffic ends, at the turn's end or before.
    ///
    /// The wait has no time limit of its own. One that ends before the kernel's next tick has the processor's timer set
    /// and set back for each request, which takes a virtual machine as long as the request.
    #[inline]
    fn limit_lingering(&mut self, core: &Core, end_us: u64) -> io::Result<()> {
        let hand_over_us = core.server.aof.hand_over_due_us(&core.server.stream.log);
        self.deadline_timer.arm(Some(hand_over_us.map_or(end_us, |due_us| due_us.min(end_us))))
    }

    /// Give the script that has run for too long some time.
    #[inline]
    fn script_turn(&mut self, core: &mut Core) {
        if let Some(key) = core.server.scripts.busy_client() {
            blocked::go_on_with_script(core, key);
        }
    }

    /// End the script that has run for too long, if there is one: something else has to happen to the data.
    pub fn end_script(&mut self, core: &mut Core, reason: &'static str) {
        while let Some(running) = &mut core.server.scripts.running {
            running.machine.end(reason);
            core.server.scripts.answer(&ReplyValue::Error(reason.to_owned()));
            self.script_turn(core);
        }
    }

    /// Whether clients wait for nothing but their turn.
    #[inline]
    pub(crate) fn has_more(&self, core: &Core) -> bool {
        !self.deferred.is_empty()
            || !self.unread.is_empty()
            || core.server.scripts.are_busy()
            || core.server.clients.has_work()
            || self.links.have_unread()
    }

    /// Have the next turn begin at once if there is more to do than to wait.
    fn go_on_soon(&self, more: bool) {
        if more {
            self.waker.wake();
        }
    }

    /// Go on with a client whose request Python has answered.
    ///
    /// # Errors
    /// The system refused to set a timer.
    pub fn resume(&mut self, core: &mut Core, key: ClientKey) -> io::Result<()> {
        core.set_now(Now::read());
        self.client_resumed(core, key);
        self.settle(core)
    }

    /// See to what a new topology means for clients that wait or have subscribed.
    ///
    /// # Errors
    /// The system refused to set a timer.
    pub fn topology_changed(&mut self, core: &mut Core) -> io::Result<()> {
        core.set_now(Now::read());
        if core.server.identity.cluster {
            self.redirect_waiting(core);
            core.server.unsubscribe_lost_shards();
        }
        self.settle(core)
    }
}
