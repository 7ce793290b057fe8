//! A proxy port whose workers the test runs one iteration at a time, in virtual time.

use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{Receiver, channel};

use pycluster_system::clock::Now;
use rustix::event::Timespec;

use crate::acceptor::TICK_US;
use crate::budget::Claim;
use crate::handoff::Parcel;
use crate::shared::{Shared, lock};
use crate::worker::Worker;
use crate::{NodeRoute, PortOptions};

pub(super) struct Port {
    pub shared: Arc<Shared>,
    pub workers: Vec<Worker>,
    next_tick_us: u64,
    /// The clients that leave for the successor.
    parcels: Option<Receiver<Parcel>>,
}

impl Port {
    pub(super) fn new(options: PortOptions, routes: Vec<NodeRoute>, now_us: u64) -> Self {
        let shared = Arc::new(Shared::new(options).unwrap());
        let workers =
            (0..options.workers).map(|index| Worker::new(Arc::clone(&shared), index).unwrap()).collect();
        let port = Self { shared, workers, next_tick_us: 0, parcels: None };
        port.set_routes(routes, now_us);
        port
    }

    pub(super) fn set_routes(&self, nodes: Vec<NodeRoute>, now_us: u64) {
        self.shared.set_routes(nodes, now_us);
    }

    pub(super) fn connect(&self) -> UnixStream {
        let (ours, theirs) = UnixStream::pair().unwrap();
        theirs.set_nonblocking(true).unwrap();
        let (_, worker) = self.shared.least_busy_worker();
        worker.clients.fetch_add(1, SeqCst);
        lock(&worker.accepted).push((theirs.into(), Claim::for_passed_client()));
        worker.waker.wake();
        ours
    }

    /// Runs one iteration of each worker that has not been drained.
    pub(super) fn step(&mut self, now_us: u64) {
        if now_us >= self.next_tick_us {
            self.next_tick_us = now_us + TICK_US;
            self.shared.wake_workers();
        }
        let now = Now { unix_us: now_us as i64, monotonic_us: now_us };
        for worker in &mut self.workers {
            worker.iterate(worker.latest_round(), Some(Timespec::default()), || now).unwrap();
        }
        self.workers.retain(|worker| !worker.is_drained());
    }

    /// Begins a drain, in which the clients may leave if there is a successor.
    pub(super) fn stop(&mut self, has_successor: bool) {
        if has_successor {
            let (outbox, parcels) = channel();
            self.shared
                .workers
                .iter()
                .for_each(|worker| *lock(&worker.handoff.outbox) = Some(outbox.clone()));
            self.parcels = Some(parcels);
        }
        self.shared.stop_accepting();
    }

    pub(super) fn pass_clients(&self, successor: &Self) {
        for parcel in self.parcels.iter().flat_map(Receiver::try_iter) {
            self.shared.workers[parcel.worker].clients.fetch_sub(1, SeqCst);
            let (index, worker) = successor.shared.least_busy_worker();
            worker.clients.fetch_add(1, SeqCst);
            lock(&worker.handoff.inbox).push(Parcel { worker: index, ..parcel });
            worker.waker.wake();
        }
    }
}
