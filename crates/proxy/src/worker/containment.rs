//! Confines a panic to the connections whose state is in doubt.
//!
//! A panic in the code of one client closes that client, its own links, and a shared link that holds a part of its
//! request or segment. A panic in the code of a link closes that link and its owner. The other clients of a closed shared link retry
//! their operations, as after a network failure. Any other panic stops the process, which the supervisor restarts.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;

use pycluster_system::log_lines;

use super::links::LinkFailure;
use super::{Worker, enqueue};
use crate::backend::Backend;
use crate::client::Client;
use crate::table::Key;

impl Worker {
    /// Runs `step` for a client if it exists, and schedules the client to be advanced and flushed.
    #[inline(always)]
    pub(super) fn with_client(&mut self, key: Key, step: impl FnOnce(&mut Client, &mut Backend)) {
        self.contain_client(key, |worker| {
            if let Some(client) = worker.clients.get_mut(key) {
                step(client, &mut worker.backend);
                enqueue(&mut worker.queued, client);
            }
        });
    }

    /// Runs a `step` that changes no other client than this one.
    #[inline(always)]
    pub(super) fn contain_client(&mut self, key: Key, step: impl FnOnce(&mut Self)) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| step(self))) {
            self.recover(key, &*panic);
        }
    }

    /// Runs a `step` that changes a link and its owner, and other clients only through [`Self::with_client`].
    #[inline(always)]
    pub(super) fn contain_link(
        &mut self,
        key: Key,
        step: impl FnOnce(&mut Self) -> Result<(), LinkFailure>,
    ) -> Result<(), LinkFailure> {
        let Some(owner) = self.backend.links.get(key).map(|link| link.owner) else { return Ok(()) };
        catch_unwind(AssertUnwindSafe(|| step(self))).unwrap_or_else(|panic| {
            self.recover(owner, &*panic);
            Err(internal_error())
        })
    }

    #[cold]
    fn recover(&mut self, key: Key, panic: &(dyn Any + Send)) {
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
        let closed = match self.clients.get(key) {
            Some(client) => format!("client {}", client.peer_address()),
            None => "a connection to a node".to_owned(),
        };
        let (port, message) = (self.backend.options.port, message.unwrap_or("no message"));
        log_lines::add(&format!("port {port}: closing {closed} after an internal error (panic): {message}"));
        self.backend.shared.panics.fetch_add(1, Ordering::Relaxed);
        if self.clients.get(key).is_some() {
            // The client's own list of links may be incomplete.
            let own = self.backend.links.values_mut().filter(|link| link.owner == key).map(|link| link.key);
            own.collect::<Vec<_>>().into_iter().for_each(|link| drop(self.backend.links.remove(link)));
            self.remove_client(key);
        }
        let half_written = std::mem::take(&mut self.backend.link_being_written);
        for link in std::mem::take(&mut self.backend.links_in_segment).into_iter().chain([half_written]) {
            self.close_link(link, &internal_error());
        }
    }
}

fn internal_error() -> LinkFailure {
    LinkFailure::Lost("the proxy had an internal error".to_owned())
}
