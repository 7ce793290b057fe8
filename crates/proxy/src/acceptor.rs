//! The thread that accepts connections and gives each to the least busy worker. It also wakes the workers for
//! their periodic tasks, and reloads changed certificates.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_resp::Protocol;
use pycluster_system::clock::monotonic_us;
use pycluster_system::descriptors::SpareFd;
use pycluster_system::sockets::{MAX_CLIENTS_ERROR, send_rejection};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{self, SocketFlags};

use super::handoff::{self, Channel};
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
    match predecessor {
        Some(channel) => {
            let until_us = monotonic_us() + HANDOFF_US_MAX;
            handoff::while_receiving(shared, channel, || listen(shared, &listeners, until_us))?
        }
        None => listen(shared, &listeners, 0)?,
    }
    drop(listeners);
    let successor = lock(&shared.successor).take();
    match successor {
        Some(channel) => handoff::pass_clients(shared, &channel),
        None => shared.stop_accepting(),
    }
    Ok(())
}

fn listen(shared: &Shared, listeners: &[OwnedFd], handoff_until_us: u64) -> io::Result<()> {
    let mut spare = SpareFd::default();
    spare.reserve();
    let mut polled = vec![PollFd::new(&shared.acceptor_waker, PollFlags::IN)];
    for listener in listeners {
        rustix::io::ioctl_fionbio(listener, true)?;
        polled.push(PollFd::new(listener, PollFlags::IN));
    }
    let mut tick_us = 0;
    loop {
        let now_us = monotonic_us();
        // A client that arrives in a handoff does not wake this thread.
        let is_used = shared.workers.iter().any(WorkerHandle::is_used) || now_us < handoff_until_us;
        let interval_us = if is_used { TICK_US } else { UNUSED_TICK_US };
        if now_us >= tick_us + interval_us {
            tick_us = now_us;
            reload_certificates(shared, now_us);
            for worker in &shared.workers {
                if worker.is_used() {
                    worker.waker.wake();
                } else {
                    worker.heartbeat_us.store(now_us, Ordering::Relaxed);
                }
            }
        }
        let timeout = Timespec { tv_sec: 0, tv_nsec: 1_000 * (tick_us + interval_us - now_us) as i64 };
        match poll(&mut polled, Some(&timeout)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        if !polled[0].revents().is_empty() {
            return Ok(());
        }
        for (listener, _) in listeners.iter().zip(&polled[1..]).filter(|(_, fd)| !fd.revents().is_empty()) {
            accept(shared, listener, &mut spare);
        }
    }
}

fn accept(shared: &Shared, listener: &OwnedFd, spare: &mut SpareFd) {
    let clients_max = lock(&shared.settings).config.maxclients as u64;
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    for _ in 0..ACCEPTS_PER_EVENT_MAX {
        match net::accept_with(listener, flags) {
            Ok(socket) if shared.connected_clients() >= clients_max => reject(shared, &socket),
            Ok(socket) => {
                let (_, worker) = shared.least_busy_worker();
                shared.connections_received.fetch_add(1, Ordering::Relaxed);
                worker.clients.fetch_add(1, Ordering::Relaxed);
                lock(&worker.accepted).push(socket);
                worker.waker.wake();
            }
            // Without a free descriptor, the connection would stay in the backlog and be reported again.
            Err(Errno::MFILE | Errno::NFILE) if spare.release() => {
                if let Ok(socket) = net::accept_with(listener, flags) {
                    reject(shared, &socket);
                }
                spare.reserve();
            }
            // The backlog is empty, or the connection was aborted.
            Err(_) => return,
        }
    }
}

fn reject(shared: &Shared, socket: &OwnedFd) {
    shared.connections_rejected.fetch_add(1, Ordering::Relaxed);
    let protocol = if shared.options.is_memcached { Protocol::Memcached } else { Protocol::Resp2 };
    send_rejection(socket, MAX_CLIENTS_ERROR, Some(protocol));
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
