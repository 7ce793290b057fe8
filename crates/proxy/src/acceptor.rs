//! The thread that accepts connections and gives each to the least busy worker. It also wakes the workers for
//! their periodic tasks, and reloads changed certificates.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_system::clock::monotonic_us;
use pycluster_system::descriptors::{Accepted, Acceptor};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use super::budget::Claim;
use super::handoff::{self, Channel};
use super::ledger;
use super::refusal::{Refusal, refuse_at_once};
use super::shared::{Settings, Shared, WorkerHandle, lock};

/// The interval of the workers' periodic tasks.
pub(crate) const TICK_US: u64 = 100_000;
/// The interval while no worker has a client or a link. Only the heartbeats need it.
const UNUSED_TICK_US: u64 = 500_000;
/// A predecessor passes its clients within this time.
const HANDOFF_US_MAX: u64 = 15_000_000;
const ACCEPTS_PER_EVENT_MAX: usize = 128;

/// Accepts connections, and the predecessor's clients, until the proxy drains. Then passes the clients to the
/// successor, if there is one.
pub(crate) fn run(shared: &Shared, listeners: Vec<OwnedFd>, predecessor: Option<&Channel>) -> io::Result<()> {
    let mut refusals = Vec::new();
    match predecessor {
        Some(channel) => {
            let until_us = monotonic_us() + HANDOFF_US_MAX;
            handoff::while_receiving(shared, channel, || listen(shared, &listeners, &mut refusals, until_us))?
        }
        None => listen(shared, &listeners, &mut refusals, 0)?,
    }
    drop(listeners);
    let successor = lock(&shared.successor).take();
    match successor {
        Some(channel) => handoff::pass_clients(shared, &channel),
        None => shared.stop_accepting(),
    }
    complete_refusals(shared, refusals)
}

fn listen(
    shared: &Shared,
    listeners: &[OwnedFd],
    refusals: &mut Vec<Refusal>,
    handoff_until_us: u64,
) -> io::Result<()> {
    let (mut acceptor, mut is_paused) = (Acceptor::default(), false);
    acceptor.reserve();
    for listener in listeners {
        rustix::io::ioctl_fionbio(listener, true)?;
    }
    let mut tick_us = 0;
    loop {
        let now_us = monotonic_us();
        // A client that arrives in a handoff does not wake this thread.
        let is_used = shared.workers.iter().any(WorkerHandle::is_used) || now_us < handoff_until_us;
        let interval_us = if is_used { TICK_US } else { UNUSED_TICK_US };
        if now_us >= tick_us + interval_us {
            (tick_us, is_paused) = (now_us, false);
            reload_certificates(shared, now_us);
            ledger::check_periodically(now_us);
            for worker in &shared.workers {
                if worker.is_used() {
                    worker.waker.wake();
                } else {
                    worker.heartbeat_us.store(now_us, Ordering::Relaxed);
                }
            }
        }
        // Without a descriptor, a connection stays in the backlog, and `poll` would report it again at once.
        let listening = if is_paused { &[] } else { listeners };
        let sockets = listening.iter().chain(refusals.iter().map(|refusal| &refusal.socket));
        let mut polled = vec![PollFd::new(&shared.acceptor_waker, PollFlags::IN)];
        polled.extend(sockets.map(|socket| PollFd::new(socket, PollFlags::IN)));
        let ready = wait_for_input(&mut polled, tick_us + interval_us - now_us)?;
        if ready[0] {
            return Ok(());
        }
        let (ready_listeners, ready_refusals) = ready[1..].split_at(listening.len());
        let mut is_readable = ready_refusals.iter().copied();
        refusals.retain_mut(|refusal| refusal.advance(shared, is_readable.next() == Some(true), now_us));
        for (listener, _) in listening.iter().zip(ready_listeners).filter(|(_, is_ready)| **is_ready) {
            is_paused |= !accept(shared, listener, &mut acceptor, refusals);
        }
    }
}

/// Admits or refuses the connections in a listener's backlog. Returns false if none can be accepted.
fn accept(shared: &Shared, listener: &OwnedFd, acceptor: &mut Acceptor, refusals: &mut Vec<Refusal>) -> bool {
    let maxclients = lock(&shared.settings).config.maxclients as u64;
    for _ in 0..ACCEPTS_PER_EVENT_MAX {
        let is_admitting = lock(&shared.is_admitting);
        if !*is_admitting {
            return false;
        }
        let socket = match acceptor.accept(listener, |socket| refuse_at_once(shared, socket)) {
            Accepted::Socket(socket) => socket,
            Accepted::Nothing => break,
            Accepted::Exhausted => return false,
        };
        let expected = lock(&shared.expected_clients).len() as u64;
        let is_below_maxclients = expected + shared.connected_clients() < maxclients;
        let Some(claim) = is_below_maxclients.then(Claim::for_new_client).flatten() else {
            refusals.extend(Refusal::begin(shared, socket, monotonic_us()));
            continue;
        };
        let (_, worker) = shared.least_busy_worker();
        shared.connections_received.fetch_add(1, Ordering::Relaxed);
        worker.clients.fetch_add(1, Ordering::Relaxed);
        lock(&worker.accepted).push((socket, claim));
        worker.waker.wake();
    }
    true
}

/// Waits until each refused client has received its error, or has reached its deadline.
fn complete_refusals(shared: &Shared, mut refusals: Vec<Refusal>) -> io::Result<()> {
    while !refusals.is_empty() {
        let mut polled: Vec<_> =
            refusals.iter().map(|each| PollFd::new(&each.socket, PollFlags::IN)).collect();
        let mut is_readable = wait_for_input(&mut polled, TICK_US)?.into_iter();
        refusals.retain_mut(|each| each.advance(shared, is_readable.next() == Some(true), monotonic_us()));
    }
    Ok(())
}

/// Returns for each descriptor whether it is ready. The timeout must be less than a second.
fn wait_for_input(polled: &mut [PollFd<'_>], timeout_us: u64) -> io::Result<Vec<bool>> {
    match poll(polled, Some(&Timespec { tv_sec: 0, tv_nsec: 1_000 * timeout_us as i64 })) {
        Ok(_) | Err(Errno::INTR) => Ok(polled.iter().map(|fd| !fd.revents().is_empty()).collect()),
        Err(error) => Err(error.into()),
    }
}

fn reload_certificates(shared: &Shared, now_us: u64) {
    let mut settings = lock(&shared.settings);
    if settings.tls.is_reload_due(&settings.config.tls, now_us) {
        let (config, secret, mut tls) =
            (settings.config.clone(), settings.secret.clone(), settings.tls.clone());
        tls.reload_if_changed(&config.tls, now_us);
        *settings = Arc::new(Settings { config, tls, secret });
    }
}
