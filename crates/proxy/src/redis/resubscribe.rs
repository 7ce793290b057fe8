//! Repeats a client's subscriptions after a link has closed or a route has changed.
//!
//! The commands are not operations of the client's batch, so they neither wait for its blocked command nor delay its
//! other requests.

use pycluster_protocol::error_code;
use pycluster_protocol::proxy_link::{
    CONTINUE_BEGIN, CONTINUE_BEGIN_HOME, CONTINUE_COMMAND, CONTINUE_END, is_transient,
};

use super::Completion;
use super::pubsub::{KINDS, home_shard_id, place};
use crate::backend::{Backend, Lane, Pending};
use crate::client::{self, Client};
use crate::routes::{Destination, Route};

/// Repeats a client's subscriptions if necessary, and closes the links that no longer carry any.
#[inline]
pub(crate) fn restore_subscriptions(client: &mut Client, backend: &mut Backend) {
    if client.subscriptions_mut().is_some_and(|subscriptions| subscriptions.needs_restore)
        && !client.is_closing
        && !is_changing_subscriptions(client)
        && !client.has_retired_link(backend)
    {
        restore(client, backend);
    }
}

/// Returns whether a node has yet to confirm a client's repeated subscriptions.
pub(crate) fn is_restoring(client: &Client, backend: &Backend) -> bool {
    let Some(state) = &client.state else { return false };
    let Some(subscriptions) = &state.subscriptions else { return false };
    let mut links = state.links.iter().filter_map(|key| backend.links.get(*key));
    subscriptions.has_failed_restore
        || links.any(|link| link.lane == Lane::Subscription && !link.pending.is_empty())
}

/// Repeats a restore at the next tick.
pub(crate) fn retry_restore(client: &mut Client, backend: &mut Backend) {
    client.subscriptions_mut().into_iter().for_each(|subscriptions| subscriptions.has_failed_restore = true);
    backend.unlinked.push(client.key);
}

/// Handles the error with which a node has rejected a restore.
#[cold]
pub(crate) fn fail_restore(client: &mut Client, backend: &mut Backend, error: &[u8]) {
    if is_transient(error_code(error)) || error_code(error) == b"BUSY" {
        retry_restore(client, backend);
    } else {
        client.abort(&format!("its subscriptions cannot be restored: {}", String::from_utf8_lossy(error)));
    }
}

fn is_changing_subscriptions(client: &Client) -> bool {
    client.batch.groups.back().is_some_and(|group| {
        matches!(
            group.completion,
            client::Completion::Redis(Completion::Subscribed(..) | Completion::Unsubscribed(..))
        )
    })
}

#[cold]
fn restore(client: &mut Client, backend: &mut Backend) {
    let Some(mut subscriptions) = client.state_mut().subscriptions.take() else { return };
    subscriptions.needs_restore = false;
    // Retries must not delay the rounds for an entire outage.
    if !std::mem::take(&mut subscriptions.has_failed_restore) {
        backend.add_subscriber(client.key);
    }
    let (latest_link, now_us) = (client.state_mut().latest_link, backend.now_us());
    let home = home_shard_id(backend);
    let has_new_home =
        std::mem::replace(&mut subscriptions.home_shard_id, home).is_some_and(|id| Some(id) != home);
    let (mut used_links, mut has_failed) = (Vec::new(), false);
    for kind in KINDS {
        for (route, names) in place(backend, kind, subscriptions.names(kind)) {
            // `Route::Home` has these names too, and the node awaits each of them only once.
            if home.is_some_and(|id| route == Route::Shard(id)) {
                continue;
            }
            // A shard that is down is subscribed to when the routes change again.
            let Destination::Node(node) = backend.resolve(route) else { continue };
            let key = client.own_link(backend, None, node, Lane::Subscription).ok();
            let Some(link) = key.and_then(|key| backend.link_for_writing(key)) else {
                has_failed = true;
                continue;
            };
            let is_new_home = has_new_home && route == Route::Home;
            link.output.array(2);
            link.output.bulk(CONTINUE_COMMAND);
            link.output.bulk(if is_new_home { CONTINUE_BEGIN_HOME } else { CONTINUE_BEGIN });
            link.output.array(1 + names.len());
            link.output.bulk(kind.confirmation_types().0.as_bytes());
            names.iter().for_each(|name| link.output.bulk(name));
            // A subscription command has no reply, so the next command marks its end.
            link.output.array(2);
            link.output.bulk(CONTINUE_COMMAND);
            link.output.bulk(CONTINUE_END);
            link.push_pending(Pending { leading_replies: 1, ..Pending::default() }, now_us);
            if !used_links.contains(&link.key) {
                used_links.push(link.key);
            }
        }
    }
    let state = client.state_mut();
    (state.subscriptions, state.latest_link) = (Some(subscriptions), latest_link);
    for key in state.links.iter().filter(|key| !used_links.contains(key)) {
        if backend.links.get(*key).is_some_and(|link| link.lane == Lane::Subscription) {
            backend.links.remove(*key);
        }
    }
    if has_failed {
        retry_restore(client, backend);
    }
}
