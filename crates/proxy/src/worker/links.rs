//! Reads the nodes' replies and gives each to its operation. A link that fails is closed, and its operations
//! are retried.

use std::os::fd::AsFd;
use std::rc::Rc;

use pycluster_protocol::proxy_link::{
    ALLOWED_NOTICE, DEPARTURE_NOTICE, DISK_READ_REPLY, GAP_NOTICE, LARGE_REPLY, PUBLISHED_NOTICE,
    SHARED_BYTES_MAX, SKIPPED_REPLY, USER_CHANGED_NOTICE, is_transient,
};
use pycluster_protocol::{CommandError, WITHDRAWAL_NOTICE, error_code};
use pycluster_resp::HALT_BYTE;
use pycluster_resp::frames::{elements, error_text, string};
use pycluster_system::sockets::MAX_CLIENTS_ERROR;
use pycluster_tls::Transport;
use rustix::event::epoll::EventFlags;
use rustix::io::Errno;

use super::{Worker, enqueue};
use crate::backend::{Lane, Link, Pending};
use crate::redis;
use crate::shared::Purpose;
use crate::table::Key;

/// The reason why a link is closed.
pub(super) enum LinkFailure {
    /// The node may have executed the requests that were sent, even if its reply to the handshake is missing.
    Lost(String),
    /// The node has executed none of the pending requests.
    Halted(String),
    /// The node has not replied within the timeout.
    Stalled,
    /// The node has rejected the handshake with an error that a retry would get too.
    Refused(Vec<u8>),
    /// The node will not serve the link's owner, which gets this error, if any, and is disconnected.
    Disconnected(Vec<u8>),
}

/// How long the clients of a Redis port avoid a shared link that a node has refused.
const UNSHARED_US: u64 = 1_000_000;

impl Worker {
    #[inline]
    pub(super) fn serve_link(&mut self, key: Key, events: EventFlags) {
        if events.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR)
            && let Err(failure) = self.read_link(key)
        {
            return self.close_link(key, &failure);
        }
        let has_output =
            |link: &Link| !link.output.queue.is_empty() || link.connection.transport.has_unsent();
        if events.contains(EventFlags::OUT) || self.backend.links.get(key).is_some_and(has_output) {
            self.backend.link_for_writing(key);
        }
    }

    /// Sends the output of all links that have been written to.
    #[inline]
    pub(super) fn flush_links(&mut self) {
        while let Some(key) = self.backend.unflushed.pop() {
            let Some(link) = self.backend.links.get_mut(key) else { continue };
            link.is_queued_for_flush = false;
            if link.retirement.is_some() {
                // These operations count as unsent, and are retried once the link has closed.
                link.output.queue.clear();
            }
            let result = link.connection.send(&mut link.output.queue).and_then(|count| {
                if count > 0 {
                    link.unsent = 0;
                    // A hung node's socket accepts data for a while, so only one large request counts as progress.
                    if link.lane != Lane::Shared {
                        link.active_us = self.backend.now.monotonic_us;
                    }
                }
                link.connection.set_interest(
                    self.backend.poll.as_fd(),
                    !link.is_paused,
                    !link.output.queue.is_empty(),
                )
            });
            if let Err(error) = result {
                // The node may have explained why it closed the link.
                let failure = self.read_received(key).err();
                self.close_link(key, &failure.unwrap_or_else(|| connection_failure(error)));
            }
        }
    }

    #[inline]
    pub(super) fn read_link(&mut self, key: Key) -> Result<(), LinkFailure> {
        self.contain_link(key, |worker| worker.read_frames(key))?;
        if let Some(link) = self.backend.links.get(key).filter(|link| link.lane != Lane::Shared) {
            self.check_buffers(link.owner);
        }
        Ok(())
    }

    #[inline]
    fn read_frames(&mut self, key: Key) -> Result<(), LinkFailure> {
        let Some(link) = self.backend.links.get_mut(key) else { return Ok(()) };
        match link.connection.receive(&mut self.spare) {
            Ok(0) | Err(Errno::CONNRESET) => {
                return Err(LinkFailure::Lost("its primary closed the connection".to_owned()));
            }
            Ok(_) => link.active_us = self.backend.now.monotonic_us,
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) => {
                let tls_error = if let Transport::Tls(stream) = &link.connection.transport {
                    stream.error()
                } else {
                    None
                };
                return Err(tls_error.map_or_else(|| connection_failure(error), LinkFailure::Lost));
            }
        }
        if link.expects_stream && !link.awaits_handshake && self.forward_stream(key) {
            return Ok(());
        }
        let Some(link) = self.backend.links.get_mut(key) else { return Ok(()) };
        let is_dedicated = link.lane == Lane::Dedicated;
        let (mut input, mut scanner) =
            (std::mem::take(&mut link.connection.input), std::mem::take(&mut link.scanner));
        let mut start = 0;
        let invalid = |_| LinkFailure::Lost("its primary sent an invalid reply".to_owned());
        while let Some(length) = scanner.advance(&input[start..]).map_err(invalid)? {
            let frame = &input[start..start + length];
            match self.handle_frame(key, frame)? {
                // The reply keeps the buffer. A reply that follows others in one read is moved to the front.
                Some(pending) if length > SHARED_BYTES_MAX && frame[0] != b'!' => {
                    let rest = input.split_off(start + length);
                    input.drain(..std::mem::take(&mut start));
                    let reply = std::mem::replace(&mut input, rest);
                    self.with_client(pending.client, |client, backend| {
                        client.receive_large_reply(backend, pending.operation as usize, reply)
                    });
                    continue;
                }
                Some(pending) if is_dedicated => self.with_client(pending.client, |client, backend| {
                    client.receive_dedicated_reply(backend, pending.operation as usize, frame)
                }),
                Some(pending) => self.deliver(key, pending, frame),
                None => {}
            }
            start += length;
        }
        input.drain(..start);
        if let Some(link) = self.backend.links.get_mut(key) {
            (link.connection.input, link.scanner) = (input, scanner);
            link.connection.release_input(&mut self.spare);
        }
        Ok(())
    }

    /// Returns the operation that a frame answers, or handles a frame that answers none.
    #[inline]
    fn handle_frame(&mut self, key: Key, frame: &[u8]) -> Result<Option<Pending>, LinkFailure> {
        let Some(link) = self.backend.links.get_mut(key) else { return Ok(None) };
        if link.awaits_handshake {
            return self.handle_handshake_reply(key, frame).map(|()| None);
        }
        if frame[0] == HALT_BYTE && handle_notice(link, frame) {
            return Ok(None);
        }
        if frame[0] == HALT_BYTE && frame == GAP_NOTICE {
            (link.is_departing, link.is_being_replaced) = (false, false);
            return Err(LinkFailure::Lost("its primary reports a gap".to_owned()));
        }
        if (link.lane == Lane::Dedicated || link.is_tracking) && self.handle_own_frame(key, frame)? {
            return Ok(None);
        }
        let Some(link) = self.backend.links.get_mut(key) else { return Ok(None) };
        if frame[0] == b'>' && link.lane == Lane::Subscription {
            let owner = link.owner;
            let is_home =
                link.retirement.map_or(self.home == Some(link.node_id), |retirement| retirement.was_home);
            let is_notice = elements(frame).next().and_then(string) == Some(PUBLISHED_NOTICE);
            let is_published = std::mem::replace(&mut link.has_published_notice, is_notice);
            if let Some(client) = self.clients.get_mut(owner) {
                redis::deliver_message(client, frame, is_home, is_published);
                enqueue(&mut self.queued, client);
            }
            return Ok(None);
        }
        let unexpected = || LinkFailure::Lost("its primary sent an unexpected reply".to_owned());
        let pending = link.pending.front_mut().ok_or_else(unexpected)?;
        if frame[0] == HALT_BYTE && ![LARGE_REPLY, DISK_READ_REPLY, SKIPPED_REPLY].contains(&frame) {
            let (pending, error) = (*pending, frame[1..].trim_ascii_end());
            link.pending.pop_front();
            if self.clients.get(pending.client).is_some() {
                self.with_client(pending.client, |client, backend| {
                    client.receive_rejection(backend, pending.operation as usize, error)
                });
            } else if link.lane == Lane::Subscription
                && !is_transient(error_code(error))
                && let Some(client) = self.clients.get_mut(link.owner)
            {
                redis::fail_restore(client, &mut self.backend, error);
            }
            return Err(LinkFailure::Halted(String::from_utf8_lossy(error).into_owned()));
        }
        // A subscription command is confirmed by pushes, and has a reply only if it fails.
        let is_subscription_error =
            frame[0] == b'-' && link.lane == Lane::Subscription && link.leading_error.is_none();
        if pending.leading_replies > 0 || is_subscription_error {
            pending.leading_replies = pending.leading_replies.saturating_sub(1);
            if frame[0] == b'-' && link.leading_error.is_none() {
                link.leading_error = Some(frame.to_vec());
            }
            return Ok(None);
        }
        link.blocked_until_us = 0;
        if link.is_being_replaced
            && let Some(client) = self.clients.get_mut(link.owner)
        {
            enqueue(&mut self.queued, client);
        }
        Ok(link.pending.pop_front())
    }

    #[inline]
    fn deliver(&mut self, key: Key, pending: Pending, frame: &[u8]) {
        let link = self.backend.links.get_mut(key);
        let replacement = link.and_then(|link| {
            link.is_confirmed |= link.lane == Lane::Subscription && link.leading_error.is_none();
            let error = link.leading_error.take()?;
            match error_text(&error) {
                _ if link.lane == Lane::Subscription => Some(error),
                // The client has seen QUEUED for the rejected command, so EXEC must name the cause.
                Some(text) if frame.starts_with(b"-EXECABORT") => {
                    Some([b"-", CommandError::new(text).into_execabort().as_bytes(), b"\r\n"].concat())
                }
                _ => None,
            }
        });
        if self.clients.get(pending.client).is_some() {
            let reply = replacement.as_deref().unwrap_or(frame);
            self.with_client(pending.client, |client, backend| {
                client.receive_reply(backend, pending.operation as usize, reply)
            });
        } else if let Some(link) = self.backend.links.get(key).filter(|link| link.lane == Lane::Subscription)
            && let Some(client) = self.clients.get_mut(link.owner)
        {
            if let Some(error) = replacement.as_deref().and_then(error_text) {
                redis::fail_restore(client, &mut self.backend, error);
            }
            enqueue(&mut self.queued, client);
        }
    }

    #[cold]
    fn handle_handshake_reply(&mut self, key: Key, frame: &[u8]) -> Result<(), LinkFailure> {
        let Some(link) = self.backend.links.get_mut(key) else { return Ok(()) };
        link.awaits_handshake = false;
        let pool = Rc::clone(&link.pool);
        let error = error_text(frame).unwrap_or_else(|| frame[1..].trim_ascii_end());
        match string(frame) {
            // A certificate whose user has been deleted now stands for another user.
            Some(user) if pool.user.borrow_mut().get_or_insert_with(|| user.to_vec()) == user => {
                return Ok(());
            }
            // A client stays logged in on its dedicated link, even if its password is no longer valid.
            None if self.backend.options.purpose == Purpose::Redis && link.lane == Lane::Shared => {
                pool.unshared_until_us.set(self.backend.now.monotonic_us + UNSHARED_US);
                return Err(LinkFailure::Halted(String::from_utf8_lossy(error).into_owned()));
            }
            None if link.lane == Lane::Dedicated && error == MAX_CLIENTS_ERROR.as_bytes() => {
                return Err(LinkFailure::Disconnected(error.to_vec()));
            }
            None if link.lane == Lane::Dedicated
                && (error_code(error) == b"WRONGPASS"
                    || error == CommandError::DB_INDEX_OUT_OF_RANGE.as_bytes()) =>
            {
                return Err(LinkFailure::Disconnected(Vec::new()));
            }
            None if error == CommandError::DB_INDEX_OUT_OF_RANGE.as_bytes() => {
                return Err(LinkFailure::Refused(error.to_vec()));
            }
            None if error_code(error) != b"WRONGPASS" => {
                return Err(LinkFailure::Halted(String::from_utf8_lossy(error).into_owned()));
            }
            _ => {}
        }
        if !pool.is_revoked.replace(true) {
            self.backend.pools.remove(&pool.profile);
            for client in self.clients.values_mut().filter(|client| Rc::ptr_eq(&client.pool, &pool)) {
                client.abort("its user or password is no longer valid");
                enqueue(&mut self.queued, client);
            }
        }
        Err(LinkFailure::Refused(CommandError::WRONG_PASS.as_bytes().to_vec()))
    }

    #[cold]
    pub(super) fn close_link(&mut self, key: Key, failure: &LinkFailure) {
        let Some(link) = self.backend.links.remove(key) else { return };
        // TLS buffers the requests until its own handshake is complete.
        let is_connecting = link.awaits_handshake && link.connection.transport.is_handshake_pending();
        let sent_count = if is_connecting { 0 } else { link.pending.len().saturating_sub(link.unsent) };
        for (position, pending) in link.pending.iter().enumerate() {
            let (index, sent_to) =
                (pending.operation as usize, (position < sent_count).then_some(link.node_id));
            self.with_client(pending.client, |client, backend| match failure {
                LinkFailure::Lost(cause) => client.lose_link(backend, index, cause, sent_to, false),
                LinkFailure::Halted(cause) => client.lose_link(backend, index, cause, None, false),
                LinkFailure::Stalled => {
                    client.lose_link(backend, index, "its primary does not reply", sent_to, true)
                }
                LinkFailure::Disconnected(_) => {
                    client.lose_link(backend, index, "it is disconnected", None, false)
                }
                LinkFailure::Refused(error) => client.receive_rejection(backend, index, error),
            });
        }
        self.contain_client(link.owner, |worker| worker.notify_owner(&link, failure));
    }

    /// Lets the owner of a closed link restore its state on another link, or disconnects it.
    fn notify_owner(&mut self, link: &Link, failure: &LinkFailure) {
        self.check_continuity(link, failure);
        let Some(client) = self.clients.get_mut(link.owner) else { return };
        client.may_connect |= link.retirement.is_some();
        // A rejection has already removed its request from the link.
        let is_restore = matches!(failure, LinkFailure::Halted(_))
            || link.pending.iter().any(|pending| pending.client != link.owner);
        match (link.lane, failure) {
            (_, LinkFailure::Disconnected(error)) => client.disconnect(&mut self.backend, error),
            (Lane::Dedicated, _) => client.lose_dedicated_link(&mut self.backend),
            (Lane::Subscription, LinkFailure::Refused(error)) if is_restore => {
                redis::fail_restore(client, &mut self.backend, error)
            }
            (Lane::Subscription, _) if is_restore => redis::retry_restore(client, &mut self.backend),
            (Lane::Subscription, _) => {
                client.subscriptions_mut().into_iter().for_each(|it| it.needs_restore = true)
            }
            _ if link.is_tracking => self.backend.unlinked.push(link.owner),
            _ => return,
        }
        enqueue(&mut self.queued, client);
    }
}

/// Applies a frame to its link if it is a notice, which answers no request. Returns whether it is.
#[cold]
fn handle_notice(link: &mut Link, frame: &[u8]) -> bool {
    match frame.strip_prefix(ALLOWED_NOTICE).map(<[u8]>::trim_ascii_end) {
        Some(name) if link.allowed_commands.iter().any(|known| known == name) => {}
        Some(name) => link.allowed_commands.push(name.to_vec()),
        None if frame == USER_CHANGED_NOTICE => link.allowed_commands.clear(),
        None if frame == DEPARTURE_NOTICE => link.is_departing = true,
        None if frame == WITHDRAWAL_NOTICE => link.is_departing = false,
        None => return false,
    }
    true
}

fn connection_failure(error: Errno) -> LinkFailure {
    LinkFailure::Lost(format!("the connection to its primary failed: {error}"))
}
