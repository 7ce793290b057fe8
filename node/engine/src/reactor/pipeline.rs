//! Running what a client has sent, command by command, until it has to wait or it is the others' turn.

use super::Reactor;
use super::connection::Closed;
use super::dialect::{Dialect, Memcached, MemcachedBinary, Redis};
use super::lookahead::{Lookahead, Rest};
use crate::clients::{Client, Session, SessionFlags, Waiting};
use crate::clock::{ticks, ticks_to_us};
use crate::commands::Outcome;
use crate::resp::memcached_binary::REQUEST_MAGIC;
use crate::resp::{Protocol, ProtocolError};
use crate::server::Core;

/// How long one client's pipeline is run before the others come: a read brings hundreds of commands, which take
/// milliseconds if each has many members to store. What the others wait is this and one command.
const CLIENT_SHARE_US: f64 = 300.0;

impl Reactor {
    /// Run what waits in the client's own buffer, then send.
    pub(super) fn go_on(&mut self, core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        if client.session.flags.contains(SessionFlags::PRIMARY) {
            // What waits is the beginning of a command.
            return self.finish(core, client);
        }
        if client.session.waiting == Waiting::Output {
            if client.reply.queue.len() as u64 > core.server.config.client_output_pause_bytes / 2 {
                return Ok(());
            }
            client.session.waiting = Waiting::No;
        }
        self.run_input(core, client)?;
        self.finish(core, client)
    }

    pub(super) fn run_input(&mut self, core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        if client.input.is_empty() && client.backlog.is_empty() {
            return Ok(());
        }
        core.server.clients.buffers.count(client);
        let mut input = std::mem::take(&mut client.input);
        let left = self.run(core, client, &input)?;
        input.truncate(left.end);
        input.drain(..left.start);
        if !input.is_empty() {
            client.input = input;
        }
        if client.session.waiting == Waiting::No
            && !client.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY)
            && let Some(next) = client.backlog.pop()
        {
            if client.input.is_empty() {
                client.input = next;
            } else {
                client.input.extend_from_slice(&next);
            }
            self.defer(client);
        }
        Ok(())
    }

    /// Run the commands in `bytes` as far as they are whole; the range that has to be kept.
    #[inline]
    pub(super) fn run(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes: &[u8],
    ) -> Result<std::ops::Range<usize>, Closed> {
        core.renew_time();
        if let Some(spare) = self.spare_reply.take() {
            client.reply.queue.lend_buffer(spare);
        }
        let mut lookahead = std::mem::take(&mut self.lookahead);
        let result = if client.reply.protocol.is_memcached() {
            self.run_memcached(core, client, bytes, &mut lookahead)
        } else {
            self.run_ahead::<Redis>(core, client, bytes, &mut lookahead)
        };
        lookahead.clear();
        self.lookahead = lookahead;
        result
    }

    // Apart, so that the other clients' way stays as short as it is.
    #[inline(never)]
    fn run_memcached(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes: &[u8],
        lookahead: &mut Lookahead,
    ) -> Result<std::ops::Range<usize>, Closed> {
        // The first byte of a connection selects the protocol.
        if client.session.is_before_first_request && bytes.first() == Some(&REQUEST_MAGIC) {
            client.session.is_before_first_request = false;
            client.reply.protocol = Protocol::MemcachedBinary;
        }
        if client.reply.protocol == Protocol::MemcachedBinary {
            self.run_ahead::<MemcachedBinary>(core, client, bytes, lookahead)
        } else {
            self.run_ahead::<Memcached>(core, client, bytes, lookahead)
        }
    }

    #[inline]
    fn run_ahead<D: Dialect>(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes: &[u8],
        lookahead: &mut Lookahead,
    ) -> Result<std::ops::Range<usize>, Closed> {
        let (mut at, start) = (0, ticks());
        while client.session.waiting == Waiting::No {
            let rest = lookahead.parse::<D>(core, client, bytes, at);
            if core.server.hot_keys.sampler.is_due(lookahead.len()) {
                count_keys::<D>(core, &client.session, lookahead, bytes);
            }
            for index in 0..lookahead.len() {
                if index > 0 && client.session.waiting == Waiting::No && is_share_over(start) {
                    self.defer(client);
                }
                if client.session.waiting != Waiting::No {
                    // What was begun behind it will be parsed again, from bytes that are kept.
                    client.parser.reset();
                    return Ok(at..bytes.len());
                }
                if let Some((args, prepared)) = lookahead.get(index, bytes) {
                    let outcome = D::run(core, &mut client.session, &mut client.reply, args, prepared);
                    self.serve_waiting(core);
                    if outcome == Outcome::Postponed {
                        if client.session.waiting == Waiting::Turn {
                            self.deferred.push(client.key);
                        }
                        client.parser.reset();
                        return Ok(lookahead.postpone(client, index)..bytes.len());
                    }
                }
                at = lookahead.end(index);
                if client.session.flags.intersects(SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::KILLED) {
                    return Ok(bytes.len()..bytes.len());
                }
                self.bound_output(core, client)?;
            }
            lookahead.clear();
            match rest {
                Rest::More if client.session.waiting == Waiting::No && is_share_over(start) => {
                    self.defer(client);
                }
                Rest::More => {}
                Rest::Partial(kept) if client.session.waiting == Waiting::No => return Ok(kept),
                Rest::Partial(_) => client.parser.reset(),
                Rest::Error(ProtocolError(text)) => {
                    client.reply.error_bytes(&[b"ERR ", text.as_ref()].concat());
                    core.server.stats.count_error(b"ERR");
                    client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
                    return Ok(bytes.len()..bytes.len());
                }
            }
        }
        Ok(at..bytes.len())
    }

    /// Let the client go on when the others have been served.
    #[cold]
    fn defer(&mut self, client: &mut Client) {
        client.session.waiting = Waiting::Turn;
        self.deferred.push(client.key);
    }

    /// Let the client wait when its unsent replies pass their bound.
    #[inline]
    fn bound_output(&mut self, core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        if client.reply.queue.len() as u64 > core.server.config.client_output_pause_bytes {
            self.flush(core, client)?;
            if client.reply.queue.len() as u64 > core.server.config.client_output_pause_bytes {
                core.server.stats.clients_paused_for_output += 1;
                client.session.waiting = Waiting::Output;
            }
        }
        Ok(())
    }
}

/// Count the keys of the requests that are samples.
#[cold]
fn count_keys<D: Dialect>(core: &mut Core, session: &Session, lookahead: &Lookahead, bytes: &[u8]) {
    while let Some((index, stands_for)) = core.server.hot_keys.sampler.next(lookahead.len()) {
        if let Some((args, prepared)) = lookahead.get(index, bytes) {
            D::count_keys(core, session, args, prepared, stands_for);
        }
    }
}

/// Whether a client that began at `start`, in ticks, has had what it may have before the others come.
#[inline]
fn is_share_over(start: u64) -> bool {
    ticks_to_us(ticks().wrapping_sub(start)) >= CLIENT_SHARE_US
}
