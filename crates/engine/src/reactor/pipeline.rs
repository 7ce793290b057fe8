//! Runs a client's pipelined commands until the client must wait or its time slice ends.

use pycluster_commands::Outcome;
use pycluster_resp::memcached_binary::REQUEST_MAGIC;
use pycluster_resp::{Protocol, ProtocolError};
use pycluster_server::Core;
use pycluster_server::clients::{Client, Session, SessionFlags, WaitReason};
use pycluster_system::clock::{ticks, ticks_to_ns};

use super::Reactor;
use super::connection::ConnectionClosed;
use super::lookahead::{Lookahead, RemainingInput};
use super::protocol::{Memcached, MemcachedBinary, Redis, WireProtocol};

/// The time slice for one client's pipeline. A single read can hold hundreds of commands, which take
/// milliseconds if each stores many members. Other clients wait for at most this long plus one command.
const CLIENT_TIME_SLICE_NS: u64 = 300_000;

impl Reactor {
    /// Runs the client's buffered input, then sends its replies.
    pub(super) fn process_input(
        &mut self,
        core: &mut Core,
        client: &mut Client,
    ) -> Result<(), ConnectionClosed> {
        if client.session.flags.contains(SessionFlags::PRIMARY) {
            // The primary's buffer only ever holds an incomplete command.
            return self.flush_and_finish(core, client);
        }
        if client.session.waiting == WaitReason::Output {
            if client.reply.queue.len() as u64 > core.server.config.client_output_pause_bytes / 2 {
                return Ok(());
            }
            client.session.waiting = WaitReason::No;
        }
        self.run_input(core, client)?;
        self.flush_and_finish(core, client)
    }

    pub(super) fn run_input(&mut self, core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        if client.input.is_empty() && client.backlog.is_empty() {
            return Ok(());
        }
        core.server.clients.buffers.update_client(client);
        let mut input = std::mem::take(&mut client.input);
        let remaining = self.run(core, client, &input)?;
        input.truncate(remaining.end);
        input.drain(..remaining.start);
        if !input.is_empty() {
            client.input = input;
        }
        if client.session.waiting == WaitReason::No
            && !client.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY)
            && let Some(next) = client.backlog.pop()
        {
            if client.input.is_empty() {
                client.input = next;
            } else {
                client.input.extend_from_slice(&next);
            }
            self.yield_client(client);
        }
        Ok(())
    }

    /// Runs the complete commands in `bytes` and returns the range of input to retain.
    #[inline]
    pub(super) fn run(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes: &[u8],
    ) -> Result<std::ops::Range<usize>, ConnectionClosed> {
        core.refresh_time();
        if let Some(spare) = self.spare_reply.take() {
            client.reply.queue.lend_buffer(spare);
        }
        let mut lookahead = std::mem::take(&mut self.lookahead);
        let result = if client.session.flags.contains(SessionFlags::PROVISIONAL) {
            self.run_provisional(core, client, bytes, &mut lookahead)
        } else if client.reply.protocol.is_memcached() {
            self.run_memcached(core, client, bytes, &mut lookahead)
        } else {
            self.run_pipeline::<Redis>(core, client, bytes, &mut lookahead)
        };
        lookahead.clear();
        self.lookahead = lookahead;
        result
    }

    // Not inlined, to keep the RESP hot path short.
    #[inline(never)]
    pub(super) fn run_memcached(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes: &[u8],
        lookahead: &mut Lookahead,
    ) -> Result<std::ops::Range<usize>, ConnectionClosed> {
        // The first byte of a connection selects the protocol.
        if client.session.is_before_first_request && bytes.first() == Some(&REQUEST_MAGIC) {
            client.session.is_before_first_request = false;
            client.reply.protocol = Protocol::MemcachedBinary;
        }
        if client.reply.protocol == Protocol::MemcachedBinary {
            self.run_pipeline::<MemcachedBinary>(core, client, bytes, lookahead)
        } else {
            self.run_pipeline::<Memcached>(core, client, bytes, lookahead)
        }
    }

    #[inline]
    pub(super) fn run_pipeline<D: WireProtocol>(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes: &[u8],
        lookahead: &mut Lookahead,
    ) -> Result<std::ops::Range<usize>, ConnectionClosed> {
        let (mut at, start) = (0, ticks());
        while client.session.waiting == WaitReason::No {
            let rest = lookahead.parse::<D>(core, client, bytes, at);
            if core.server.monitoring.hot_keys.sampler.is_due(lookahead.len()) {
                count_keys::<D>(core, &client.session, lookahead, bytes);
            }
            for index in 0..lookahead.len() {
                if index > 0 && client.session.waiting == WaitReason::No && is_time_slice_over(core, start) {
                    self.yield_client(client);
                }
                if client.session.waiting != WaitReason::No {
                    // Discard the parser's progress. The remaining input is retained and will be parsed
                    // again.
                    client.parser.reset();
                    return Ok(at..bytes.len());
                }
                if let Some((args, prepared)) = lookahead.get(index, bytes) {
                    let outcome = D::run(core, &mut client.session, &mut client.reply, args, prepared);
                    self.serve_blocked(core);
                    if outcome == Outcome::Postponed {
                        if client.session.waiting == WaitReason::Turn {
                            self.yielded.push(client.key);
                        }
                        client.parser.reset();
                        return Ok(lookahead.postpone(client, index)..bytes.len());
                    }
                }
                at = lookahead.request_end(index);
                if client.session.flags.intersects(SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::KILLED) {
                    return Ok(bytes.len()..bytes.len());
                }
                self.apply_backpressure(core, client)?;
            }
            lookahead.clear();
            match rest {
                RemainingInput::More
                    if client.session.waiting == WaitReason::No && is_time_slice_over(core, start) =>
                {
                    self.yield_client(client);
                }
                RemainingInput::More => {}
                RemainingInput::Partial(retained) if client.session.waiting == WaitReason::No => {
                    return Ok(retained);
                }
                RemainingInput::Partial(_) => client.parser.reset(),
                RemainingInput::Error(ProtocolError(text)) => {
                    client.reply.error_bytes(&[b"ERR ", text.as_ref()].concat());
                    core.server.monitoring.stats.count_error(b"ERR");
                    client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
                    return Ok(bytes.len()..bytes.len());
                }
            }
        }
        Ok(at..bytes.len())
    }

    /// Suspends the client until the other clients have been served.
    #[cold]
    fn yield_client(&mut self, client: &mut Client) {
        client.session.waiting = WaitReason::Turn;
        self.yielded.push(client.key);
    }

    /// Applies backpressure: pauses the client if its unsent replies exceed the limit even after a flush.
    #[inline]
    fn apply_backpressure(&mut self, core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        if client.reply.queue.len() as u64 > core.server.config.client_output_pause_bytes {
            self.flush(core, client)?;
            if client.reply.queue.len() as u64 > core.server.config.client_output_pause_bytes {
                core.server.monitoring.stats.clients_paused_for_output += 1;
                client.session.waiting = WaitReason::Output;
            }
        }
        Ok(())
    }
}

/// Counts the keys of the sampled requests.
#[cold]
fn count_keys<D: WireProtocol>(core: &mut Core, session: &Session, lookahead: &Lookahead, bytes: &[u8]) {
    while let Some((index, weight)) = core.server.monitoring.hot_keys.sampler.next(lookahead.len()) {
        if let Some((args, prepared)) = lookahead.get(index, bytes) {
            D::count_keys(core, session, args, prepared, weight);
        }
    }
}

/// Returns whether the time slice that began at `start` (in clock ticks) is used up.
#[inline]
fn is_time_slice_over(core: &mut Core, start: u64) -> bool {
    let now =
        core.server.monitoring.command_end_ticks.take().filter(|end| *end >= start).unwrap_or_else(ticks);
    ticks_to_ns(now.wrapping_sub(start)) >= CLIENT_TIME_SLICE_NS
}
