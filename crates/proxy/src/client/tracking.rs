//! Client-side caching at a cache port. A tracking client uses a tracking link to each shard instead of the shared
//! links. The proxy merges their invalidations, and invalidates all keys whenever some may have been lost.

use std::collections::{HashMap, VecDeque};

use pycluster_protocol::proxy_link::{READY_COMMAND, TRACKING_COMMAND};
use pycluster_resp::frames::{elements, is_null, string};
use pycluster_resp::{Push, parse_i64};

use super::Client;
use super::operation::State;
use super::session_state::Command;
use super::session_state::INVALIDATION_CHANNEL;
use crate::backend::{Backend, Lane};
use crate::shared::lock;
use crate::table::Key;

/// The options of CLIENT TRACKING ON.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrackingOptions {
    pub redirect: Option<u64>,
    pub is_broadcast: bool,
    pub is_opt_in: bool,
    pub is_opt_out: bool,
    pub is_no_loop: bool,
    /// The prefixes for BCAST. An empty prefix is the only one.
    pub prefixes: Vec<Vec<u8>>,
}

impl TrackingOptions {
    /// Applies a CLIENT TRACKING ON that a node has accepted. The prefixes accumulate.
    pub(crate) fn update(&mut self, command: &[Vec<u8>]) {
        let earlier = std::mem::take(self).prefixes;
        let mut args = command.iter().skip(3);
        while let Some(option) = args.next() {
            match option.to_ascii_lowercase().as_slice() {
                b"redirect" => {
                    self.redirect = args.next().and_then(|id| parse_i64(id)).map(i64::unsigned_abs)
                }
                b"prefix" => self.prefixes.extend(args.next().cloned()),
                b"bcast" => self.is_broadcast = true,
                b"optin" => self.is_opt_in = true,
                b"optout" => self.is_opt_out = true,
                _ => self.is_no_loop = true,
            }
        }
        if self.is_broadcast && self.prefixes.is_empty() {
            self.prefixes.push(Vec::new());
        } else {
            self.prefixes.extend(earlier);
            self.prefixes.sort_unstable();
        }
    }

    /// Returns the command that enables tracking with these options, but with the given `redirect`.
    pub(crate) fn command(&self, redirect: Option<u64>) -> Command {
        let flags = [
            (self.is_broadcast, "BCAST"),
            (self.is_opt_in, "OPTIN"),
            (self.is_opt_out, "OPTOUT"),
            (self.is_no_loop, "NOLOOP"),
        ];
        let set_flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name);
        let mut command: Command =
            ["CLIENT", "TRACKING", "ON"].into_iter().chain(set_flags).map(Vec::from).collect();
        command
            .extend(redirect.into_iter().flat_map(|id| [b"REDIRECT".to_vec(), id.to_string().into_bytes()]));
        command.extend(self.prefixes.iter().flat_map(|prefix| [b"PREFIX".to_vec(), prefix.clone()]));
        command
    }
}

/// The state of a client that has enabled tracking.
#[derive(Default)]
pub(crate) struct Tracking {
    pub options: TrackingOptions,
    /// CLIENT CACHING applies to the next command or transaction.
    pub has_caching: bool,
    /// The client has yet to receive the reply to CLIENT TRACKING ON, so it has missed nothing.
    pub is_enabling: bool,
    pub is_redirect_broken: bool,
    /// The tracking links. Some may have been closed since the last check.
    pub links: Vec<Key>,
    /// The routing epoch at the last check.
    pub epoch: u64,
}

/// The invalidated keys, or `None` for all keys.
pub(crate) type InvalidatedKeys = Option<Vec<Vec<u8>>>;

/// The invalidations that wait for replies, which may have the invalidated values.
#[derive(Default)]
pub(crate) struct HeldInvalidations {
    queue: VecDeque<Invalidation>,
    bytes: usize,
}

impl HeldInvalidations {
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    #[inline]
    pub(super) fn len_bytes(&self) -> usize {
        self.bytes
    }
}

struct Invalidation {
    keys: InvalidatedKeys,
    /// The operations before this index must be passed on first.
    operations_end: usize,
    /// The ID of the client that gets the invalidation instead.
    redirect: Option<u64>,
}

/// The clients of a cache port by ID, and the invalidations that are redirected to them.
#[derive(Default)]
pub(crate) struct Redirects {
    /// The index of each client's worker, and its key there.
    pub clients: HashMap<u64, (usize, Key)>,
    /// The undelivered invalidations, by the index of the worker.
    pub mailboxes: HashMap<usize, Vec<(Key, InvalidatedKeys)>>,
}

impl Client {
    #[inline]
    pub(crate) fn tracking(&self) -> Option<&Tracking> {
        self.state.as_ref()?.tracking.as_deref()
    }

    pub(crate) fn tracking_mut(&mut self) -> Option<&mut Tracking> {
        self.state.as_mut()?.tracking.as_deref_mut()
    }

    /// Returns whether the client can distinguish an invalidation from its replies and its own channels' messages.
    pub(crate) fn expects_invalidations(&mut self) -> bool {
        self.output.is_resp3()
            || self
                .subscriptions_mut()
                .is_some_and(|it| it.names.iter().any(|names| names.contains(INVALIDATION_CHANNEL)))
    }

    /// Turns a new private link into a tracking link, if the client has enabled tracking.
    pub(super) fn set_up_tracking_link(&mut self, backend: &mut Backend, key: Key) {
        if let (Some(tracking), Some(link)) = (self.tracking_mut(), backend.links.get_mut(key)) {
            link.is_tracking = true;
            link.write_setup(&[TRACKING_COMMAND]);
            link.write_setup(&tracking.options.command(None));
            link.write_setup(&[READY_COMMAND]);
            tracking.links.push(key);
        }
    }

    /// Invalidates all keys if a link has closed or a slot has moved, and keeps a link to each shard for BCAST.
    #[inline]
    pub(super) fn maintain_tracking(&mut self, backend: &mut Backend) {
        let Some(tracking) = self.tracking_mut() else { return };
        let (count, is_broadcast) = (tracking.links.len(), tracking.options.is_broadcast);
        tracking.links.retain(|key| backend.links.get(*key).is_some());
        let epoch = std::mem::replace(&mut tracking.epoch, backend.routes.epoch);
        if tracking.links.len() < count || epoch != backend.routes.epoch {
            self.invalidate(backend, None);
        }
        if is_broadcast && !self.is_closing && std::mem::take(&mut self.may_connect) {
            let latest_link = self.state_mut().latest_link;
            for node in 0..backend.routes.primaries().len() {
                if backend.routes.nodes[node].route.is_available
                    && self.own_link(backend, None, node, Lane::Private).is_err()
                {
                    backend.unlinked.push(self.key);
                }
            }
            self.state_mut().latest_link = latest_link;
        }
    }

    /// Handles the end of a tracking link's setup. BCAST has missed the shard's changes until now.
    pub(crate) fn receive_tracking_ready(&mut self, backend: &mut Backend) {
        if self.tracking().is_some_and(|tracking| tracking.options.is_broadcast && !tracking.is_enabling) {
            self.invalidate(backend, None);
        }
    }

    /// Handles a push from a tracking link.
    pub(crate) fn receive_invalidation(&mut self, backend: &mut Backend, frame: &[u8]) {
        let keys = elements(frame).nth(1).filter(|keys| !is_null(keys));
        self.invalidate(
            backend,
            keys.map(|keys| elements(keys).filter_map(string).map(<[u8]>::to_vec).collect()),
        );
    }

    fn invalidate(&mut self, backend: &mut Backend, keys: InvalidatedKeys) {
        let Some(redirect) = self.tracking().map(|tracking| tracking.options.redirect) else { return };
        if redirect.is_some() || self.output.is_resp3() {
            self.hold_invalidation(backend, keys, redirect);
        }
    }

    /// Passes on an invalidation, to this client or to `redirect`, after the replies that have already arrived.
    pub(crate) fn hold_invalidation(
        &mut self,
        backend: &mut Backend,
        keys: InvalidatedKeys,
        redirect: Option<u64>,
    ) {
        let (head, operations) = (self.batch.head, &self.batch.operations);
        let last_done = operations[head..].iter().rposition(|operation| operation.state == State::Done);
        let operations_end = last_done.map_or(0, |offset| head + offset + 1);
        let held = &mut self.state_mut().invalidations;
        held.bytes += size_of_keys(&keys);
        held.queue.push_back(Invalidation { keys, operations_end, redirect });
        self.release_invalidations(backend);
        let unread_bytes = self.state_mut().invalidations.bytes + self.output.queue.len();
        let limit_bytes = backend.settings.config.output_limits.pubsub.hard_bytes;
        if limit_bytes > 0 && unread_bytes as u64 > limit_bytes {
            self.abort_at_output_limit(backend);
        }
    }

    /// Passes on the held invalidations whose preceding replies have been passed on.
    #[inline]
    pub(super) fn release_invalidations(&mut self, backend: &mut Backend) {
        let end = if self.batch.is_empty() { usize::MAX } else { self.batch.head };
        while let Some(held) = self.state.as_mut().map(|state| &mut state.invalidations)
            && held.queue.front().is_some_and(|first| first.operations_end <= end)
            && let Some(Invalidation { keys, redirect, .. }) = held.queue.pop_front()
        {
            held.bytes -= size_of_keys(&keys);
            match redirect {
                Some(id) => self.redirect_invalidation(backend, id, keys),
                None if self.output.is_resp3() || self.subscriptions_mut().is_some() => {
                    let keys: Option<Vec<&[u8]>> =
                        keys.as_ref().map(|keys| keys.iter().map(Vec::as_slice).collect());
                    Push::invalidation(keys.as_deref(), self.output.protocol).write(&mut self.output);
                }
                None => {}
            }
        }
    }

    fn redirect_invalidation(&mut self, backend: &mut Backend, id: u64, keys: InvalidatedKeys) {
        let target = lock(&backend.shared.redirects).clients.get(&id).copied();
        if let Some((worker, key)) = target {
            return backend.redirected.push((worker, key, keys));
        }
        self.tracking_mut().into_iter().for_each(|tracking| tracking.is_redirect_broken = true);
        if self.output.is_resp3() {
            Push::broken_redirection(id).write(&mut self.output);
        }
    }
}

fn size_of_keys(keys: &InvalidatedKeys) -> usize {
    size_of::<Invalidation>() + keys.iter().flatten().map(Vec::len).sum::<usize>()
}
