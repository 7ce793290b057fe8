//! Receives the predecessor's clients, and gives each to the least busy worker.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;

use pycluster_system::descriptors::depletes_reserve;
use pycluster_system::log_lines;

use super::Parcel;
use super::channel::{Channel, TIMEOUT, Verdict};
use super::record::{ClientRecord, PortRecord};
use crate::budget::Claim;
use crate::connection::Connection;
use crate::shared::{Shared, lock};

/// Receives clients in another thread while `accept` runs. `accept` starts after the first message, which
/// reserves the IDs of the predecessor's clients.
pub(crate) fn while_receiving(
    shared: &Shared,
    channel: &Channel,
    accept: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let log = |cause: &str| {
        let port = shared.options.port;
        log_lines::add(&format!("port {port}: cannot receive the previous proxy's clients: {cause}"));
    };
    thread::scope(|scope| {
        let (first_message, started) = mpsc::channel::<()>();
        thread::Builder::new().name("proxy-handoff".to_owned()).spawn_scoped(scope, move || {
            let mut result = receive(shared, channel);
            drop(first_message);
            while let Ok(true) = result {
                result = receive(shared, channel);
            }
            channel.close();
            lock(&shared.expected_clients).clear();
            result.map(drop).unwrap_or_else(|error| log(&error.to_string()));
        })?;
        if started.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            log("it does not reply");
            channel.close();
        }
        let result = accept();
        channel.close();
        result
    })
}

/// Handles one message. Returns false if there is none.
fn receive(shared: &Shared, channel: &Channel) -> io::Result<bool> {
    let Some((body, sockets)) = channel.receive()? else { return Ok(false) };
    let (port, records): (PortRecord, Vec<ClientRecord>) = borsh::from_slice(&body)?;
    shared.last_client_id.fetch_max(port.last_client_id, Ordering::SeqCst);
    for (script, node_id) in &port.scripts {
        let mut scripts = lock(&shared.scripts);
        if let (Some(digest), Some(node_id)) = (scripts.remember(script), node_id) {
            scripts.accept(&digest, *node_id);
        }
    }
    if sockets.len() != records.iter().map(ClientRecord::socket_count).sum::<usize>()
        || sockets.iter().any(depletes_reserve)
    {
        drop(sockets);
        return channel.reply(Verdict::OutOfDescriptors).map(|()| true);
    }
    channel.reply(Verdict::Accepted)?;
    let mut connections = sockets.into_iter().map(Connection::detached);
    for record in records {
        let (worker, handle) = shared.least_busy_worker();
        let mut connections: Vec<_> = connections.by_ref().take(record.socket_count()).collect();
        // The client's claim also covers its first link.
        connections[0].claim = Some(Claim::for_passed_client());
        connections.iter_mut().skip(2).for_each(|link| link.claim = Some(Claim::for_passed_link()));
        handle.clients.fetch_add(1, Ordering::SeqCst);
        lock(&shared.expected_clients).pop();
        lock(&handle.handoff.inbox).push(Parcel { record, connections, worker });
    }
    shared.wake_workers();
    Ok(true)
}
