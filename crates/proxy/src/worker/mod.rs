//! A worker thread: one epoll loop that serves its clients and its links.
//!
//! Each iteration first reads all ready sockets, and then writes once to each link and client. The requests of
//! many clients therefore reach a node in one system call.

mod containment;
mod continuity;
mod handoff;
mod housekeeping;
mod links;
mod memory;
#[cfg(test)]
mod model_tests;
mod own_links;
mod retirement;
mod rounds;

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;

use pycluster_system::clock::Now;
use pycluster_system::log_lines;
use pycluster_system::sockets::{is_from_this_machine, set_tcp_options};
use pycluster_tls::{PlaintextPolicy, Transport};
use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{self, AddressFamily};

use super::acceptor::TICK_US;
use super::backend::{Backend, LINK_TOKEN_BIT};
use super::budget::Claim;
use super::client::Client;
use super::connection::Connection;
use super::handoff::Parcel;
use super::shared::{Purpose, Shared, WorkerHandle, lock};
use super::table::{Key, Table};

const EVENTS_MAX: usize = 256;
const WAKER_TOKEN: u64 = u64::MAX;

/// The state of a worker thread.
pub(crate) struct Worker {
    index: usize,
    backend: Backend,
    clients: Table<Client>,
    /// The clients to advance and flush at the end of the iteration.
    queued: Vec<Key>,
    /// The allocation that replaces `queued` while its clients are served.
    spare_queue: Vec<Key>,
    /// The clients whose schedule is paused, and the earliest end of a pause.
    paused: Vec<Key>,
    next_timer_us: u64,
    /// The retired links. Some may have been closed.
    retired: Vec<Key>,
    next_tick_us: u64,
    next_sweep_us: u64,
    /// The incarnation that served pub/sub at the last check.
    home: Option<u64>,
    rounds: rounds::Rounds,
    /// Receives the clients that leave for the successor.
    outbox: Option<Sender<Parcel>>,
    /// The input buffer that a connection borrows for a read.
    spare: Vec<u8>,
}

impl Worker {
    pub(crate) fn new(shared: Arc<Shared>, index: usize) -> io::Result<Self> {
        let backend = Backend::new(shared)?;
        let waker = &backend.shared.workers[index].waker;
        epoll::add(&backend.poll, waker, EventData::new_u64(WAKER_TOKEN), EventFlags::IN)?;
        Ok(Self {
            index,
            backend,
            clients: Table::default(),
            queued: Vec::new(),
            spare_queue: Vec::new(),
            paused: Vec::new(),
            next_timer_us: u64::MAX,
            retired: Vec::new(),
            next_tick_us: 0,
            next_sweep_us: 0,
            home: None,
            rounds: rounds::Rounds::default(),
            outbox: None,
            spare: Vec::new(),
        })
    }

    /// Serves clients until they have been drained.
    pub(crate) fn run(&mut self) -> io::Result<()> {
        while !self.is_drained() {
            let round = self.latest_round();
            self.iterate(round, self.timeout(round), Now::read)?;
        }
        if self.clients.len() > 0 {
            let count = self.clients.len();
            log_lines::add(&format!(
                "the drain has timed out; closing {count} clients that may not have all their replies"
            ));
        }
        Ok(())
    }

    /// Waits for events and serves them. `round` was the latest round before the wait.
    #[inline]
    fn iterate(
        &mut self,
        round: u64,
        timeout: Option<Timespec>,
        clock: impl FnOnce() -> Now,
    ) -> io::Result<()> {
        let mut events = [const { MaybeUninit::uninit() }; EVENTS_MAX];
        let ready: &[epoll::Event] = match epoll::wait(&self.backend.poll, &mut events[..], timeout.as_ref())
        {
            Ok((ready, _)) => ready,
            Err(Errno::INTR) => &[],
            Err(error) => return Err(error.into()),
        };
        self.backend.now = clock();
        for event in ready {
            let (token, flags) = (event.data.u64(), event.flags);
            let is_readable = flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR);
            match token {
                WAKER_TOKEN => self.apply_updates(),
                _ if token & LINK_TOKEN_BIT != 0 => {
                    self.serve_link(Key::from_bits(token ^ LINK_TOKEN_BIT), flags)
                }
                _ => self.serve_client(Key::from_bits(token), is_readable),
            }
        }
        if self.backend.now_us() >= self.next_timer_us.min(self.next_tick_us) {
            self.run_timers();
        }
        if self.is_behind(round) {
            // The round also waits for the subscriptions that new routes displace.
            self.follow_routes();
        }
        let mut serving = std::mem::replace(&mut self.queued, std::mem::take(&mut self.spare_queue));
        self.finish_iteration(&serving);
        serving.clear();
        self.spare_queue = serving;
        self.advance_rounds(round);
        Ok(())
    }

    fn handle(&self) -> &WorkerHandle {
        &self.backend.shared.workers[self.index]
    }

    fn is_draining(&self) -> bool {
        self.backend.draining_since_us.is_some()
    }

    fn is_drained(&self) -> bool {
        let deadline_us = || self.backend.shared.drain_deadline_us.load(Ordering::SeqCst);
        // The count includes the clients that the successor may still refuse.
        self.is_draining()
            && (self.handle().clients.load(Ordering::SeqCst) == 0 || self.backend.now_us() >= deadline_us())
    }

    /// Returns how long to wait for events. The acceptor wakes the worker for its periodic tasks, because a
    /// timeout makes each wait more expensive.
    fn timeout(&self, round: u64) -> Option<Timespec> {
        let wait_us =
            if !self.queued.is_empty() || !self.backend.unflushed.is_empty() || self.is_behind(round) {
                0
            } else if self.next_timer_us != u64::MAX || self.is_draining() {
                self.next_timer_us.saturating_sub(self.backend.now_us()).min(TICK_US)
            } else {
                return None;
            };
        Some(Timespec { tv_sec: 0, tv_nsec: 1_000 * wait_us as i64 })
    }

    /// Adopts new settings, routes and connections.
    #[inline(never)]
    fn apply_updates(&mut self) {
        self.handle().waker.reset();
        self.handle().heartbeat_us.store(self.backend.now_us(), Ordering::Relaxed);
        let shared = Arc::clone(&self.backend.shared);
        // The acceptor hands over its last connection before it sets this flag.
        let is_draining = shared.is_draining.load(Ordering::SeqCst);
        self.backend.settings = Arc::clone(&lock(&shared.settings));
        self.follow_routes();
        self.close_evicted_clients();
        self.deliver_invalidations();
        let accepted = std::mem::take(&mut *lock(&self.handle().accepted));
        for (socket, claim) in accepted {
            if let Err(error) = self.add_client(socket, claim) {
                self.handle().clients.fetch_sub(1, Ordering::Relaxed);
                log_lines::add(&format!("cannot serve a new client: {error}"));
            }
        }
        self.import_clients();
        if is_draining && !self.is_draining() {
            self.begin_drain();
        }
    }

    /// Sets the options of a socket that has received nothing yet, and returns its transport.
    fn set_up_socket(&self, socket: &OwnedFd) -> Result<Transport, Errno> {
        let backend = &self.backend;
        let mut transport = Transport::Plaintext;
        if net::getsockname(socket)?.address_family() != AddressFamily::UNIX {
            let config = &backend.settings.config;
            set_tcp_options(socket, config.tcp_keepalive);
            if let Some(acceptor) = backend.settings.tls.acceptor.clone() {
                let allows_plaintext = !config.tls.requires_tls() || is_from_this_machine(socket);
                let plaintext =
                    if allows_plaintext { PlaintextPolicy::Allowed } else { PlaintextPolicy::Rejected };
                transport = Transport::Unknown { acceptor, plaintext };
            }
        }
        Ok(transport)
    }

    fn add_client(&mut self, socket: OwnedFd, claim: Claim) -> Result<(), Errno> {
        let transport = self.set_up_socket(&socket)?;
        let backend = &mut self.backend;
        if backend.options.purpose == Purpose::Cache {
            // REDIRECT must not mistake the ID of a client on another host for that of a local client.
            backend.shared.last_client_id.fetch_max(backend.now.unix_us.unsigned_abs(), Ordering::Relaxed);
        }
        let id = backend.shared.last_client_id.fetch_add(1, Ordering::Relaxed) + 1;
        let key = self.clients.insert(|key| {
            let mut connection = Connection::new(backend.poll.as_fd(), key.to_bits(), socket, transport)?;
            connection.claim = Some(claim);
            Ok::<_, Errno>(Client::new(backend, key, id, connection))
        })?;
        self.register_client(key);
        // The first request has usually arrived, and can then reach the node together with a link's handshake.
        self.serve_client(key, true);
        Ok(())
    }

    /// Makes a client that has been added known to its node, or as a target for REDIRECT. Returns whether its ID
    /// was a target already, which happens only in a handoff.
    fn register_client(&mut self, key: Key) -> bool {
        let Some(client) = self.clients.get_mut(key) else { return false };
        match self.backend.options.purpose {
            Purpose::Redis => enqueue(&mut self.queued, client),
            Purpose::Cache => {
                return lock(&self.backend.shared.redirects)
                    .clients
                    .insert(client.id, (self.index, key))
                    .is_some();
            }
            Purpose::General => {}
        }
        false
    }

    /// Closes a client's connection and its own links at once.
    #[inline(never)]
    fn remove_client(&mut self, key: Key) {
        let Some(mut client) = self.clients.remove(key) else { return };
        client.close_links(&mut self.backend, |_| true);
        if self.backend.options.purpose == Purpose::Cache {
            lock(&self.backend.shared.redirects).clients.remove(&client.id);
        }
        drop(client);
        self.handle().clients.fetch_sub(1, Ordering::Relaxed);
    }

    #[inline]
    fn serve_client(&mut self, key: Key, is_readable: bool) {
        self.contain_client(key, |worker| {
            let Some(client) = worker.clients.get_mut(key) else { return };
            if is_readable {
                client.receive(&mut worker.backend, &mut worker.spare);
                // Parsing now frees the input buffer for the next client.
                client.advance(&mut worker.backend);
                client.connection.release_input(&mut worker.spare);
            }
            enqueue(&mut worker.queued, client);
        });
        self.check_buffers(key);
    }

    /// Advances the queued clients, and sends the output of all links and clients.
    #[inline]
    fn finish_iteration(&mut self, keys: &[Key]) {
        for key in keys {
            self.contain_client(*key, |worker| worker.advance_client(*key));
            self.check_buffers(*key);
        }
        self.flush_links();
        for key in keys {
            self.contain_client(*key, |worker| worker.flush_client(*key));
        }
        if self.outbox.is_some() {
            self.export_clients(keys);
        }
        if !self.backend.redirected.is_empty() {
            self.post_invalidations();
        }
        let (handle, counters) = (self.handle(), self.backend.counters);
        handle.links.store(self.backend.links.len() as u64, Ordering::Relaxed);
        handle.requests.store(counters.requests, Ordering::Relaxed);
        handle.retries.store(counters.retries, Ordering::Relaxed);
        handle.timeouts.store(counters.timeouts, Ordering::Relaxed);
    }

    #[inline]
    fn advance_client(&mut self, key: Key) {
        let Some(client) = self.clients.get_mut(key) else { return };
        client.is_queued = false;
        client.advance(&mut self.backend);
        client.connection.release_input(&mut self.spare);
        if client.schedule.paused_until_us > self.backend.now_us() {
            self.next_timer_us = self.next_timer_us.min(client.schedule.paused_until_us);
            if !std::mem::replace(&mut client.has_timer, true) {
                self.paused.push(key);
            }
        }
    }

    #[inline]
    fn flush_client(&mut self, key: Key) {
        let Some(client) = self.clients.get_mut(key) else { return };
        if let Some(since_us) = self.backend.draining_since_us.filter(|_| !client.is_leaving()) {
            client.drain(&mut self.backend, since_us);
        }
        if client.flush(&self.backend) {
            enqueue(&mut self.queued, client);
        }
        client.throttle_dedicated_link(&mut self.backend);
        if client.poll_close(&mut self.backend) {
            self.remove_client(key);
        } else if client.has_large_buffers() {
            self.check_buffers(key);
        }
    }
}

/// Schedules a client to be advanced and flushed.
#[inline]
fn enqueue(queued: &mut Vec<Key>, client: &mut Client) {
    if !std::mem::replace(&mut client.is_queued, true) {
        queued.push(client.key);
    }
}
