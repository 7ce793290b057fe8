//! Handles what only dedicated links and tracking links receive: the replies to their setup, pushes, and replication
//! streams. Also passes redirected invalidations between the workers.

use pycluster_protocol::error_code;
use pycluster_protocol::proxy_link::{DISCONNECTED_REPLY, PUSH_PREFIX, UNBLOCKED_NOTICE, is_transient};
use pycluster_resp::HALT_BYTE;
use pycluster_resp::frames::integer;

use super::links::LinkFailure;
use super::{Worker, enqueue};
use crate::backend::Lane;
use crate::shared::lock;
use crate::table::Key;

impl Worker {
    /// Handles a frame of a dedicated link or a tracking link if it answers no operation, and returns whether so.
    #[inline]
    pub(super) fn handle_own_frame(&mut self, key: Key, frame: &[u8]) -> Result<bool, LinkFailure> {
        let Some(link) = self.backend.links.get_mut(key) else { return Ok(true) };
        let push = frame.strip_prefix(PUSH_PREFIX);
        if push.is_none() && link.setup_replies == 0 && frame != UNBLOCKED_NOTICE {
            return Ok(false);
        }
        let Some(client) = self.clients.get_mut(link.owner) else { return Ok(true) };
        enqueue(&mut self.queued, client);
        match push {
            Some(push) if link.lane == Lane::Dedicated => {
                client.receive_dedicated_push(&mut self.backend, push)
            }
            Some(push) => client.receive_invalidation(&mut self.backend, push),
            None if frame == UNBLOCKED_NOTICE => {
                if let Some(pending) = link.pending.front().filter(|pending| pending.client == client.key) {
                    client.receive_unblock_notice(pending.operation as usize);
                }
            }
            None if frame == DISCONNECTED_REPLY => return Err(LinkFailure::Disconnected(Vec::new())),
            None if frame[0] == HALT_BYTE => {
                let error = frame[1..].trim_ascii_end();
                let text = String::from_utf8_lossy(error).into_owned();
                if !is_transient(error_code(error)) && error_code(error) != b"BUSY" {
                    client.abort(&format!("its state cannot be restored: {text}"));
                }
                return Err(LinkFailure::Halted(text));
            }
            None => {
                link.setup_replies -= 1;
                let is_ready = link.setup_replies == 0;
                if let Some(dedicated) = client.dedicated.as_deref_mut() {
                    dedicated.state.id = integer(frame).map_or(dedicated.state.id, i64::unsigned_abs);
                    dedicated.is_ready = is_ready;
                } else if is_ready {
                    client.receive_tracking_ready(&mut self.backend);
                }
            }
        }
        Ok(true)
    }

    /// Forwards the input of a link that expects a replication stream. Returns false if the input is a reply.
    #[cold]
    pub(super) fn forward_stream(&mut self, key: Key) -> bool {
        let Some(link) = self.backend.links.get_mut(key) else { return true };
        let Some(client) = self.clients.get_mut(link.owner) else { return true };
        let is_reply = |byte: &u8| matches!(*byte, b'-' | b'!' | b'|' | HALT_BYTE);
        if link.connection.input.is_empty() {
            return true;
        }
        if !link.pending.is_empty()
            && (link.setup_replies > 0 || link.connection.input.first().is_some_and(is_reply))
        {
            link.expects_stream = false;
            return false;
        }
        let mut input = std::mem::take(&mut link.connection.input);
        if let Some(pending) = link.pending.pop_front() {
            client.begin_tunnel(&mut self.backend, pending.operation as usize);
        }
        client.output.raw(&input);
        enqueue(&mut self.queued, client);
        input.clear();
        self.spare = input;
        true
    }

    /// Posts the iteration's redirected invalidations, after the replies that preceded them have been sent.
    #[cold]
    pub(super) fn post_invalidations(&mut self) {
        let shared = &self.backend.shared;
        let mut redirects = lock(&shared.redirects);
        for (worker, key, keys) in self.backend.redirected.drain(..) {
            let mailbox = redirects.mailboxes.entry(worker).or_default();
            if mailbox.is_empty() {
                shared.workers[worker].waker.wake();
            }
            mailbox.push((key, keys));
        }
    }

    /// Delivers the invalidations that have been redirected to this worker's clients.
    pub(super) fn deliver_invalidations(&mut self) {
        let mailbox = lock(&self.backend.shared.redirects).mailboxes.remove(&self.index);
        for (key, keys) in mailbox.unwrap_or_default() {
            self.with_client(key, |client, backend| client.hold_invalidation(backend, keys, None));
        }
    }
}
