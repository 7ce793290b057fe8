//! Gives a worker's clients to the successor, and adopts those of the predecessor (`crate::handoff`).

use std::os::fd::AsFd;
use std::sync::atomic::Ordering;

use pycluster_protocol::proxy_link::REPLACE_COMMAND;
use pycluster_system::log_lines;
use pycluster_tls::Transport;
use rustix::io::Errno;

use super::links::LinkFailure;
use super::{Worker, enqueue};
use crate::client::Client;
use crate::handoff::{Parcel, SOCKETS_MAX};
use crate::shared::lock;
use crate::table::Key;

/// How long a node may take to confirm that it holds back the messages for a link.
const REPLACE_WAIT_US_MAX: u64 = 1_000_000;

impl Worker {
    /// Begins the drain. If there is a successor, all current clients may leave instead.
    pub(super) fn begin_drain(&mut self) {
        (self.backend.draining_since_us, self.next_tick_us) = (Some(self.backend.now_us()), 0);
        let outbox = lock(&self.handle().handoff.outbox).take();
        self.clients.values_mut().for_each(|client| client.may_leave = outbox.is_some());
        self.outbox = outbox;
    }

    /// Gives up those of these clients that are ready to leave.
    #[cold]
    pub(super) fn export_clients(&mut self, keys: &[Key]) {
        for key in keys {
            let Some(staying_links) = self.links_to_close(*key) else { continue };
            if !self.prepare_replacement(&staying_links) {
                continue;
            }
            for link in staying_links {
                self.close_link(link, &LinkFailure::Lost("the proxy was restarted".to_owned()));
            }
            if !self.clients.get(*key).is_some_and(Client::is_leaving) {
                continue;
            }
            let (Some(client), Some(outbox)) = (self.clients.remove(*key), &self.outbox) else { continue };
            let (record, connections) = (*client).export(&mut self.backend);
            if outbox.send(Parcel { record, connections, worker: self.index }).is_err() {
                self.handle().clients.fetch_sub(1, Ordering::Relaxed);
                log_lines::add("the handoff has timed out; closing a client");
            }
        }
    }

    /// Adopts the clients that the predecessor has passed, or that the successor has refused.
    pub(super) fn import_clients(&mut self) {
        let parcels = std::mem::take(&mut *lock(&self.handle().handoff.inbox));
        for parcel in parcels {
            if let Err(error) = self.import_client(parcel) {
                self.handle().clients.fetch_sub(1, Ordering::Relaxed);
                log_lines::add(&format!("cannot serve a client of the previous proxy: {error}"));
            }
        }
    }

    /// Makes the nodes hold back the messages for links that the successor must open again. Returns true once closing
    /// the links loses no message.
    fn prepare_replacement(&mut self, keys: &[Key]) -> bool {
        let (now_us, mut is_ready) = (self.backend.now_us(), true);
        for key in keys {
            let is_subscribed = self.backend.links.get(*key).is_some_and(|link| {
                self.carries_subscriptions(link) && !link.awaits_handshake && link.blocked_until_us == 0
            });
            if is_subscribed && let Some(link) = self.backend.link_for_writing(*key) {
                if !std::mem::replace(&mut link.is_being_replaced, true) {
                    link.write_unanswered(&[REPLACE_COMMAND], now_us);
                }
                is_ready &= link.pending.is_empty() || now_us > link.active_us + REPLACE_WAIT_US_MAX;
            }
        }
        is_ready
    }

    /// If a client is ready to leave, returns its links that cannot be passed. Only a blocked command may be in
    /// flight on those, because it is certain to be retried.
    fn links_to_close(&self, key: Key) -> Option<Vec<Key>> {
        let client = self.clients.get(key).filter(|client| {
            client.is_leaving() && client.is_exportable() && !client.has_retired_link(&self.backend)
        })?;
        let keys = client.state.iter().flat_map(|state| &state.links);
        let (mut staying, mut movable_count) = (Vec::new(), 0);
        for (position, link) in keys.filter_map(|key| self.backend.links.get(*key)).enumerate() {
            // The record has no field for the notice of a planned step.
            let is_passed =
                link.connection.transport.is_plaintext() && !link.is_departing && position + 1 < SOCKETS_MAX;
            let pending = link.pending.iter().filter(|pending| pending.client == key);
            let operations = pending.map(|pending| &client.batch.operations[pending.operation as usize]);
            movable_count +=
                operations.filter(|operation| is_passed || operation.blocking().is_some()).count();
            staying.extend((!is_passed).then_some(link.key));
        }
        (movable_count == client.schedule.in_flight).then_some(staying)
    }

    fn import_client(&mut self, Parcel { record, connections, .. }: Parcel) -> Result<(), Errno> {
        let mut connections = connections.into_iter();
        let mut connection = connections.next().ok_or(Errno::BADF)?;
        connection.transport = Transport::Plaintext;
        if record.is_transport_unknown {
            connection.transport = self.set_up_socket(&connection.socket)?;
        }
        let (backend, id) = (&mut self.backend, record.id);
        let key = self.clients.insert(|key| {
            let connection = connection.attach(backend.poll.as_fd(), key.to_bits())?;
            let mut client = Client::new(backend, key, id, connection);
            client
                .import(backend, record, connections)
                .inspect_err(|_| client.close_links(backend, |_| true))?;
            Ok::<_, Errno>(client)
        })?;
        let was_redirect_target = self.register_client(key);
        let Some(client) = self.clients.get_mut(key) else { return Ok(()) };
        enqueue(&mut self.queued, client);
        // After a failed handoff, every client that returns is still registered as a target.
        if was_redirect_target && client.expects_invalidations() {
            client.hold_invalidation(&mut self.backend, None, None);
        }
        let primaries = self.backend.routes.primaries();
        let is_current = |id| primaries.iter().any(|node| node.id == id && node.route.is_available);
        let mut obsolete = client.state.as_ref().map_or(Vec::new(), |state| state.links.clone());
        obsolete.retain(|key| self.backend.links.get(*key).is_some_and(|link| !is_current(link.node_id)));
        for key in obsolete {
            self.retire_link(key);
        }
        Ok(())
    }
}
