//! A worker's reactions to new routes, and its periodic tasks.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_system::tcp_liveness::{is_stalled, reset_on_close};

use super::links::LinkFailure;
use super::{Worker, enqueue};
use crate::acceptor::TICK_US;
use crate::backend::{Lane, Link, SharedLink};
use crate::ledger::LARGE_BUFFERS_BYTES;
use crate::routes::{Destination, Route};
use crate::shared::{Purpose, lock};

/// The interval between scans of all clients.
const SWEEP_US: u64 = 1_000_000;
/// A link that nobody has used for this long is closed.
const LINK_IDLE_US: u64 = 10_000_000;
/// With more pools than this, the links of a pool are closed as soon as its last client has left.
const RETAINED_POOLS_MAX: usize = 64;
/// A node is slow once a shared link has waited this long for a reply.
const SLOW_NODE_US: u64 = 250_000;
const TLS_HANDSHAKE_TIMEOUT_US: u64 = 10_000_000;

impl Worker {
    /// Switches to the latest routes and home shard. After a change, all waiting clients retry at once.
    pub(super) fn follow_routes(&mut self) {
        let routes = Arc::clone(&lock(&self.backend.shared.routes));
        if !Arc::ptr_eq(&routes, &self.backend.routes) {
            if routes.epoch != self.backend.routes.epoch {
                self.read_subscription_links();
            }
            if routes.restarts != self.backend.routes.restarts {
                self.disconnect_event_subscribers();
            }
            for key in self.backend.set_routes(routes) {
                self.retire_link(key);
            }
        } else if self.home == self.current_home() {
            return;
        }
        self.reroute_clients();
    }

    #[inline(never)]
    pub(super) fn run_timers(&mut self) {
        let now_us = self.backend.now_us();
        self.next_timer_us = u64::MAX;
        self.paused.retain(|key| {
            let Some(client) = self.clients.get_mut(*key) else { return false };
            client.has_timer = client.schedule.paused_until_us > now_us;
            if client.has_timer {
                self.next_timer_us = self.next_timer_us.min(client.schedule.paused_until_us);
            } else {
                enqueue(&mut self.queued, client);
            }
            client.has_timer
        });
        if now_us < self.next_tick_us {
            return;
        }
        self.next_tick_us = now_us + TICK_US / 2;
        self.follow_routes();
        self.close_silent_retired_links();
        self.reconnect_clients();
        // At a Redis port, a command may take any time, and the routes report a failed node.
        if self.backend.options.purpose != Purpose::Redis {
            self.close_stalled_links();
        }
        self.avoid_slow_nodes();
        self.maintain_pools();
        if now_us >= self.next_sweep_us || self.is_draining() {
            self.next_sweep_us = now_us + SWEEP_US;
            self.reset_dead_links();
            self.sweep_clients();
        }
    }

    fn current_home(&self) -> Option<u64> {
        let routes = &self.backend.routes;
        routes.home(self.backend.now_us()).map(|index| routes.nodes[index].id)
    }

    fn reroute_clients(&mut self) {
        self.home = self.current_home();
        self.backend.reroutes += 1;
        for client in self.clients.values_mut() {
            let has_subscriptions =
                client.subscriptions_mut().map(|subscriptions| subscriptions.needs_restore = true).is_some();
            let lacks_link = client.dedicated.as_ref().is_some_and(|dedicated| !dedicated.is_ready);
            client.may_connect = true;
            if has_subscriptions
                || client.has_retired_link(&self.backend)
                || (lacks_link && client.awaits_dedicated_subscriptions())
            {
                // A script that is retried before this client advances must already wait for the restore.
                self.backend.add_subscriber(client.key);
            }
            let needs_links = has_subscriptions || lacks_link || client.tracking().is_some();
            if std::mem::take(&mut client.schedule.paused_until_us) > 0 || needs_links {
                enqueue(&mut self.queued, client);
            }
        }
    }

    /// Lets the clients whose dedicated, tracking or subscription links have failed open them again.
    fn reconnect_clients(&mut self) {
        for key in self.backend.unlinked.drain(..) {
            if let Some(client) = self.clients.get_mut(key) {
                client.may_connect = true;
                client
                    .subscriptions_mut()
                    .into_iter()
                    .for_each(|it| it.needs_restore |= it.has_failed_restore);
                enqueue(&mut self.queued, client);
            }
        }
    }

    /// Resets the links whose host has been silent for the link timeout. The kernel closes the idle ones.
    fn reset_dead_links(&mut self) {
        let mut dead = Vec::new();
        for link in self.backend.links.values_mut() {
            let awaits_reply = !link.pending.is_empty() || link.awaits_handshake || link.setup_replies > 0;
            if awaits_reply && is_stalled(&link.connection.socket) {
                reset_on_close(&link.connection.socket);
                dead.push(link.key);
            }
        }
        for key in dead {
            self.close_link(key, &LinkFailure::Lost("its primary's host does not respond".to_owned()));
        }
    }

    /// Closes the links whose node does not reply, and the private links that are no longer used.
    fn close_stalled_links(&mut self) {
        let (now_us, timeout_us) = (self.backend.now_us(), self.backend.options.timeout_us);
        let mut stalled = Vec::new();
        for link in self.backend.links.values_mut() {
            let silent_us = now_us.saturating_sub(link.active_us.max(link.blocked_until_us));
            let is_watching = || {
                let state = self.clients.get(link.owner).and_then(|client| client.state.as_ref());
                state.is_some_and(|state| state.watch.is_some())
            };
            let is_stalled = if link.pending.is_empty() && !link.awaits_handshake {
                link.lane == Lane::Private && !link.is_tracking && silent_us > LINK_IDLE_US && !is_watching()
            } else {
                silent_us > timeout_us
            };
            if is_stalled {
                stalled.push(link.key);
            }
        }
        stalled.into_iter().for_each(|key| self.close_link(key, &LinkFailure::Stalled));
    }

    /// Finds the slow nodes, and takes from them the operations that any node can answer. A hung node then does not keep new clients from logging in and using the other shards.
    fn avoid_slow_nodes(&mut self) {
        let now_us = self.backend.now_us();
        let is_slow = |link: &&mut Link| {
            link.lane == Lane::Shared && !link.pending.is_empty() && now_us > link.active_us + SLOW_NODE_US
        };
        let (slow_links, slow_nodes): (Vec<_>, _) =
            self.backend.links.values_mut().filter(is_slow).map(|link| (link.key, link.node_id)).unzip();
        self.backend.slow_nodes = slow_nodes;
        if self.backend.responsive_primary().is_none() {
            return;
        }
        let mut taken = Vec::new();
        for key in slow_links {
            for pending in self.backend.links.get_mut(key).into_iter().flat_map(|link| &mut link.pending) {
                let client = self.clients.get(pending.client);
                if client.is_some_and(|client| {
                    client.batch.operations[pending.operation as usize].route == Route::Any
                }) {
                    // The node's reply is discarded if it still arrives.
                    taken.push((std::mem::take(&mut pending.client), pending.operation as usize));
                }
            }
        }
        for (key, index) in taken {
            self.with_client(key, |client, backend| {
                client.lose_link(backend, index, "its primary does not reply", None, false)
            });
        }
    }

    /// Drops the pools without clients, and keeps a link open for each remaining user. A node closes that link
    /// when the user is revoked, and the failure of the next handshake disconnects even idle clients.
    fn maintain_pools(&mut self) {
        let backend = &mut self.backend;
        let now_us = backend.now_us();
        // A revoked pool has left `pools`, and a node keeps its links open if only the password has changed.
        let is_abandoned = |link: &&mut Link| {
            link.lane == Lane::Shared && link.pool.is_revoked.get() && link.pending.is_empty()
        };
        let abandoned: Vec<_> =
            backend.links.values_mut().filter(is_abandoned).map(|link| link.key).collect();
        abandoned.into_iter().for_each(|key| drop(backend.links.remove(key)));
        let idle_us = if backend.pools.len() > RETAINED_POOLS_MAX { 0 } else { LINK_IDLE_US };
        for pool in std::mem::take(&mut backend.pools).into_values() {
            let links: Vec<_> =
                pool.links.borrow().iter().filter_map(|key| backend.links.get(*key)).collect();
            let has_clients = Rc::strong_count(&pool) > 1 + links.len();
            if !has_clients
                && links.iter().all(|link| link.pending.is_empty() && now_us >= link.active_us + idle_us)
            {
                pool.links.take().into_iter().for_each(|key| drop(backend.links.remove(key)));
                continue;
            }
            if links.is_empty()
                && pool.profile.is_authenticated()
                && backend.options.purpose != Purpose::Redis
                && let Destination::Node(node) = backend.resolve(Route::Any)
            {
                // If the node cannot be reached, the next tick tries again.
                let _ = backend.shared_link(&pool, node, SharedLink::Main);
            }
            backend.pools.insert(pool.profile.clone(), pool);
        }
    }

    /// Applies the idle, stall and handshake timeouts, and frees the buffers of idle clients.
    fn sweep_clients(&mut self) {
        let (now_us, timeout_us) =
            (self.backend.now_us(), self.backend.settings.config.timeout as u64 * 1_000_000);
        let stall_us = self.backend.settings.config.client_stall_timeout as u64 * 1_000_000;
        let mut tls_clients = 0;
        for client in self.clients.values_mut() {
            tls_clients += u64::from(client.connection.transport.is_tls());
            let idle_us = now_us.saturating_sub(client.active_us);
            if idle_us > SWEEP_US {
                client.shrink();
            }
            if stall_us > 0
                && idle_us > stall_us
                && (client.is_output_blocked() || client.batch.is_empty())
                && client.buffer_usage(&self.backend).used_bytes() > LARGE_BUFFERS_BYTES
            {
                client.abort("it holds large buffers and has made no progress (client-stall-timeout)");
            }
            // The node applies the idle timeout to a dedicated link.
            let is_waiting = client.dedicated.is_some()
                || client.subscriptions_mut().is_some()
                || (!client.batch.is_empty() && !client.is_output_blocked());
            let has_stalled_handshake = client.connection.transport.requires_handshake()
                && now_us > client.created_us + TLS_HANDSHAKE_TIMEOUT_US;
            client.is_aborted |=
                has_stalled_handshake || (timeout_us > 0 && idle_us > timeout_us && !is_waiting);
            if client.is_aborted
                || client.is_lingering()
                || client.has_large_buffers()
                || self.backend.draining_since_us.is_some()
            {
                enqueue(&mut self.queued, client);
            }
        }
        self.handle().tls_clients.store(tls_clients, Ordering::Relaxed);
    }
}
