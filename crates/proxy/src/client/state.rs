//! The state that few clients have, and the links that belong to one client.

use std::rc::Rc;

use pycluster_system::sockets::{format_address, unknown_address};
use pycluster_system::tcp_liveness::reset_on_close;
use rustix::io::Errno;

use super::Client;
use super::tracking::{HeldInvalidations, Tracking};
use crate::backend::{Backend, Lane, Pool, Profile, SharedLink, TokenSource};
use crate::budget::Claim;
use crate::redis::{Subscriptions, Transaction, Watch};
use crate::table::Key;

/// The state that is allocated on first use, so that an ordinary connection stays small.
#[derive(Default)]
pub(crate) struct ClientState {
    pub name: Vec<u8>,
    pub library_name: Vec<u8>,
    pub(crate) library_version: Vec<u8>,
    pub transaction: Option<Box<Transaction>>,
    pub watch: Option<Watch>,
    pub subscriptions: Option<Box<Subscriptions>>,
    pub tracking: Option<Box<Tracking>>,
    pub(crate) invalidations: HeldInvalidations,
    pub(crate) blocking_tokens: TokenSource,
    /// The links that only this client uses. Some may have been closed.
    pub links: Vec<Key>,
    /// The link that carried the latest operation that was not on a shared link.
    pub(crate) latest_link: Key,
}

impl ClientState {
    /// Returns the size of the queued commands.
    pub(crate) fn transaction_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.len_bytes())
    }
}

impl Client {
    pub(crate) fn state_mut(&mut self) -> &mut ClientState {
        self.state.get_or_insert_default()
    }

    /// Returns a number that survives a handoff, and that differs between clients of different ports and hosts.
    pub(crate) fn subscriber_id(&self) -> u64 {
        twox_hash::XxHash3_64::oneshot([self.id, self.created_us].map(u64::to_le_bytes).as_flattened()) >> 1
    }

    /// Returns whether one of the client's links still delivers the output of a former primary.
    pub(crate) fn has_retired_link(&self, backend: &Backend) -> bool {
        let mut keys = self.state.iter().flat_map(|state| &state.links);
        keys.any(|key| backend.links.get(*key).is_some_and(|link| link.retirement.is_some()))
    }

    pub(crate) fn peer_address(&self) -> String {
        let peer = rustix::net::getpeername(&self.connection.socket).ok().flatten();
        peer.map_or_else(unknown_address, format_address)
    }

    /// Changes the client's user, database or protocol version. No operation may be in flight.
    pub(crate) fn set_profile(&mut self, backend: &mut Backend, profile: Profile) {
        if profile == self.pool.profile {
            return;
        }
        // Subscriptions depend only on the user. Their restore reports the gap, which disconnects the client.
        let changes_user = profile.credentials != self.pool.profile.credentials;
        self.close_links(backend, |lane| lane == Lane::Private || changes_user);
        if let Some(subscriptions) = self.subscriptions_mut().filter(|_| changes_user) {
            subscriptions.needs_restore = true;
        }
        self.pool = backend.pool(profile);
    }

    pub(crate) fn subscriptions_mut(&mut self) -> Option<&mut Subscriptions> {
        self.state.as_mut()?.subscriptions.as_deref_mut()
    }

    /// Closes the client's links in the selected lanes. Their operations get no reply.
    pub(crate) fn close_links(&mut self, backend: &mut Backend, is_selected: impl Fn(Lane) -> bool) {
        for key in self.state.iter().flat_map(|state| &state.links) {
            if let Some(link) = backend.links.get(*key).filter(|link| is_selected(link.lane)) {
                // A graceful close would hold a local port in TIME_WAIT for a minute. If the reset is lost, the
                // node's next keepalive probe causes another one.
                if link.pending.iter().all(|pending| pending.client != self.key) {
                    reset_on_close(&link.connection.socket);
                }
                self.may_connect |= backend.links.remove(*key).is_some_and(|link| link.is_tracking);
            }
        }
    }

    /// Returns the client's own link to a node, and opens it if necessary.
    pub(crate) fn own_link(
        &mut self,
        backend: &mut Backend,
        pool: Option<Rc<Pool>>,
        node: usize,
        lane: Lane,
    ) -> Result<Key, Errno> {
        let pool = pool.unwrap_or_else(|| Rc::clone(&self.pool));
        let (state, node_id) = (self.state_mut(), backend.routes.nodes[node].id);
        state.links.retain(|key| backend.links.get(*key).is_some());
        let is_match = |key: &&Key| {
            backend.links.get(**key).is_some_and(|link| {
                link.node_id == node_id
                    && link.lane == lane
                    && (lane == Lane::Subscription || Rc::ptr_eq(&link.pool, &pool))
            })
        };
        if let Some(key) = state.links.iter().find(is_match) {
            state.latest_link = *key;
            return Ok(*key);
        }
        let claim = self.claim_link(backend)?;
        let key = backend.open_link(&pool, node, lane, SharedLink::default(), Some(self))?;
        if let Some(link) = backend.links.get_mut(key) {
            link.connection.claim = claim;
        }
        let state = self.state_mut();
        state.links.push(key);
        state.latest_link = key;
        if lane == Lane::Private {
            self.set_up_tracking_link(backend, key);
        }
        Ok(key)
    }

    /// Finds room for another link, if necessary by closing an idle one. The client's own claim covers one link.
    #[cold]
    fn claim_link(&mut self, backend: &mut Backend) -> Result<Option<Claim>, Errno> {
        let state = self.state_mut();
        let mut links = state.links.iter().filter_map(|key| backend.links.get(*key));
        if links.clone().all(|link| link.connection.claim.is_some()) {
            return Ok(None);
        }
        if let Some(claim) = Claim::for_further_link() {
            return Ok(Some(claim));
        }
        let idle = links.find(|link| {
            link.lane == Lane::Private
                && !link.is_tracking
                && link.pending.is_empty()
                && state.watch.is_none()
        });
        let key = idle.ok_or(Errno::MFILE)?.key;
        Ok(backend.links.remove(key).and_then(|mut link| link.connection.claim.take()))
    }
}
