//! Sends the parcels of all workers to the successor.

use std::collections::HashSet;
use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

use pycluster_system::clock::monotonic_us;
use pycluster_system::log_lines;

use super::Parcel;
use super::channel::{BODY_BYTES_MAX, Channel, Verdict};
use super::record::PortRecord;
use crate::backend::Digest;
use crate::shared::{Shared, lock};

/// The largest state of a client that is passed. The rest of a message is for the script cache.
const CLIENT_BYTES_MAX: usize = BODY_BYTES_MAX / 2;
/// No further client is added to a message of this size.
const BATCH_BYTES: usize = 1 << 20;
/// A successor in the same process holds duplicates of a message's sockets, which must fit into the reserve.
const BATCH_SOCKETS: usize = 32;

/// Makes the workers give up their clients, and passes those on until all workers have stopped.
pub(crate) fn pass_clients(shared: &Shared, channel: &Channel) {
    let mut handoff = Handoff { shared, channel, sent_scripts: HashSet::new() };
    let (outbox, parcels) = mpsc::channel();
    // No client is paused until the successor has accepted an empty message.
    let mut failure = handoff.send(&[]).err().map(|error| error.to_string());
    for worker in shared.workers.iter().filter(|_| failure.is_none()) {
        *lock(&worker.handoff.outbox) = Some(outbox.clone());
    }
    drop(outbox);
    shared.stop_accepting();
    let remaining = || {
        Duration::from_micros(shared.drain_deadline_us.load(Ordering::SeqCst).saturating_sub(monotonic_us()))
    };
    let (mut passed_count, mut returned_count, mut refusal, mut next) = (0, 0, None, None);
    while let Some(first) = next.take().or_else(|| parcels.recv_timeout(remaining()).ok()) {
        let (mut bytes, mut sockets, mut batch) =
            (encoded_bytes(&first), first.connections.len(), vec![first]);
        while bytes < BATCH_BYTES
            && let Ok(parcel) = parcels.try_recv()
        {
            let parcel_bytes = encoded_bytes(&parcel);
            if sockets + parcel.connections.len() > BATCH_SOCKETS || parcel_bytes > BATCH_BYTES {
                next = Some(parcel);
                break;
            }
            (bytes, sockets) = (bytes + parcel_bytes, sockets + parcel.connections.len());
            batch.push(parcel);
        }
        let mut is_passed = false;
        if bytes > CLIENT_BYTES_MAX {
            refusal = Some("a client's buffers are too large".to_owned());
        } else if failure.is_none() {
            match handoff.send(&batch) {
                Ok(Verdict::Accepted) => is_passed = true,
                Ok(Verdict::OutOfDescriptors) => {
                    refusal = Some("the new proxy is out of file descriptors".to_owned())
                }
                Err(error) => failure = Some(error.to_string()),
            }
        }
        *(if is_passed { &mut passed_count } else { &mut returned_count }) += batch.len();
        for parcel in batch {
            let worker = &shared.workers[parcel.worker];
            if is_passed {
                worker.clients.fetch_sub(1, Ordering::SeqCst);
            } else {
                lock(&worker.handoff.inbox).push(parcel);
            }
        }
        shared.wake_workers();
    }
    channel.close();
    shared.passed_clients.store(passed_count as u64, Ordering::SeqCst);
    let port = shared.options.port;
    match (failure, refusal) {
        (Some(cause), _) => log_lines::add(&format!("port {port}: draining the remaining clients: {cause}")),
        (None, Some(cause)) => {
            log_lines::add(&format!("port {port}: draining {returned_count} clients: {cause}"))
        }
        (None, None) => {}
    }
}

struct Handoff<'a> {
    shared: &'a Shared,
    channel: &'a Channel,
    sent_scripts: HashSet<(Digest, Option<u64>)>,
}

impl Handoff<'_> {
    fn send(&mut self, batch: &[Parcel]) -> io::Result<Verdict> {
        let shared = self.shared;
        let scripts = lock(&shared.scripts)
            .iter()
            .filter(|(digest, _, node_id)| self.sent_scripts.insert((**digest, *node_id)))
            .map(|(_, source, node_id)| (source.to_vec(), node_id))
            .collect();
        // Accepted clients that no worker has seen yet will get IDs too.
        let last_client_id = shared.connected_clients() + shared.last_client_id.load(Ordering::SeqCst);
        let records: Vec<_> = batch.iter().map(|parcel| &parcel.record).collect();
        let connections = batch.iter().flat_map(|parcel| &parcel.connections);
        let sockets: Vec<_> = connections.map(|connection| connection.socket.as_fd()).collect();
        let body = borsh::to_vec(&(PortRecord { last_client_id, scripts }, records))?;
        self.channel.send(&body, &sockets).inspect_err(|_| self.channel.close())
    }
}

fn encoded_bytes(parcel: &Parcel) -> usize {
    borsh::object_length(&parcel.record).unwrap_or(2 * BODY_BYTES_MAX)
}
