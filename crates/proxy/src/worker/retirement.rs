//! Closes the links to a former primary without losing messages.
//!
//! A link that carries subscriptions, or a command that may publish, is *retired*: the proxy half-closes it and reads
//! it until EOF. The node sends its remaining messages and rejects its paused commands, which makes their retry safe.
//! The subscriptions are restored only after the EOF, so messages are neither repeated nor reordered.

use pycluster_protocol::SubscriptionKind;
use pycluster_protocol::proxy_link::{is_event_channel, receives_events};
use rustix::io::ioctl_fionread;

use super::links::LinkFailure;
use super::{Worker, enqueue};
use crate::backend::{Lane, Link, Retirement};
use crate::table::Key;

/// How long a retired link may be silent. The new primary waits longer than this for the subscriptions.
const SILENCE_US_MAX: u64 = 1_000_000;
/// Enough reads to empty a socket's receive buffer.
const FINAL_READS_MAX: usize = 1_024;

impl Worker {
    /// Retires or closes a link whose node has left, failed or stopped being a primary.
    pub(super) fn retire_link(&mut self, key: Key) {
        let Some(link) = self.backend.links.get(key) else { return };
        if link.connection.transport.is_handshake_pending()
            || !(self.carries_subscriptions(link) || self.may_publish(link))
        {
            return self.close_link(key, &replaced());
        }
        let (routes, now_us) = (&self.backend.routes, self.backend.now_us());
        if !routes.index_of(link.node_id).is_some_and(|index| routes.nodes[index].route.is_available) {
            let failure = self.read_received(key).err();
            return self.close_link(key, &failure.unwrap_or_else(replaced));
        }
        if let Some(link) = self.backend.link_for_writing(key).filter(|link| link.retirement.is_none()) {
            link.retirement = Some(Retirement { was_home: self.home == Some(link.node_id) });
            (link.active_us, link.is_paused) = (now_us, false);
            link.connection.half_close();
            self.retired.push(key);
        }
    }

    /// Closes the retired links whose node does not respond.
    pub(super) fn close_silent_retired_links(&mut self) {
        for key in std::mem::take(&mut self.retired) {
            match self.backend.links.get(key) {
                Some(link) if self.backend.now_us() < link.active_us + SILENCE_US_MAX => {
                    self.retired.push(key)
                }
                _ => self.close_link(key, &replaced()),
            }
        }
    }

    /// Disconnects the subscribers to keyspace events, as a restart of Redis does. Keys that expire while their node
    /// is down produce no event, and an open connection would hide that gap.
    pub(super) fn disconnect_event_subscribers(&mut self) {
        let has_events = !self.backend.settings.config.notify_keyspace_events.is_empty();
        for client in self.clients.values_mut() {
            let names = match &client.dedicated {
                Some(dedicated) => Some(&dedicated.state.subscriptions),
                None => {
                    client.state.as_ref().and_then(|state| state.subscriptions.as_ref()).map(|it| &it.names)
                }
            };
            let Some(names) = names else { continue };
            let is_affected =
                [SubscriptionKind::Channel, SubscriptionKind::Pattern].into_iter().any(|kind| {
                    names[kind as usize]
                        .iter()
                        .any(|name| is_event_channel(name) || (has_events && receives_events(kind, name)))
                });
            if is_affected {
                client.abort("it may have missed keyspace events while a primary restarted");
                enqueue(&mut self.queued, client);
            }
        }
    }

    /// Delivers the messages that have arrived, before other routes change which links are used.
    pub(super) fn read_subscription_links(&mut self) {
        let links = self.backend.links.values_mut().filter(|link| link.lane == Lane::Subscription);
        for key in links.map(|link| link.key).collect::<Vec<_>>() {
            if let Err(failure) = self.read_received(key) {
                self.close_link(key, &failure);
            }
        }
    }

    /// Handles all input that a link's socket has received, including an EOF.
    pub(super) fn read_received(&mut self, key: Key) -> Result<(), LinkFailure> {
        let has_input = |link: &Link| ioctl_fionread(&link.connection.socket).is_ok_and(|count| count > 0);
        for _ in 0..FINAL_READS_MAX {
            let is_last = !self.backend.links.get(key).is_some_and(has_input);
            self.read_link(key)?;
            if is_last {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn carries_subscriptions(&self, link: &Link) -> bool {
        let is_subscriber = self.clients.get(link.owner).is_some_and(|client| {
            client.dedicated.as_ref().is_some_and(|dedicated| {
                dedicated.state.has_subscriptions() || client.awaits_dedicated_subscriptions()
            })
        });
        link.lane == Lane::Subscription || is_subscriber
    }

    fn may_publish(&self, link: &Link) -> bool {
        link.pending.iter().any(|pending| {
            self.clients.get(pending.client).is_some_and(|client| {
                let operation = client.batch.operations.get(pending.operation as usize);
                operation.is_some_and(|operation| operation.needs_round || operation.runs_script)
            })
        })
    }
}

fn replaced() -> LinkFailure {
    LinkFailure::Lost("its primary has been replaced".to_owned())
}
