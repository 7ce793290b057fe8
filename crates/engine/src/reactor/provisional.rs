//! Serves the connections that arrive while the node is full.
//!
//! The cluster's own processes connect to the same ports as clients, and only their first request identifies them. A
//! full member therefore accepts a connection provisionally, and refuses it unless it authenticates as one of them.
//! A TLS client is provisional too, because it can read the error only after its handshake.

use std::ops::Range;

use pycluster_commands::Outcome;
use pycluster_commands::dispatch::PreparedRequest;
use pycluster_protocol::INTERNAL_USER;
use pycluster_resp::{Args, Parser, Progress, ProtocolError, Reply, RequestLimits};
use pycluster_server::Core;
use pycluster_server::clients::{Admission, Client, ClientKey, Session, SessionFlags};
use pycluster_system::descriptors::{Budget, UNADMITTED_MAX};
use pycluster_system::sockets::encode_rejection;

use super::Reactor;
use super::connection::ConnectionClosed;
use super::lookahead::Lookahead;
use super::protocol::{Redis, WireProtocol};

/// The maximum number of provisional connections, if the budget has unused descriptors for them.
const PROVISIONAL_MAX: u64 = 1_024;
/// The idle timeouts of a provisional connection: the normal one, and the one while the listen backlog is not
/// empty.
const SILENCE_US_MAX: u64 = 1_000_000;
const CROWDED_SILENCE_US_MAX: u64 = 50_000;
/// The time within which a provisional connection that has begun a handshake must be admitted.
const LOGIN_US_MAX: u64 = 5_000_000;
/// A replica pipelines this request before its login.
const REPLICA_PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
const LOGIN_PREFIX: &[u8] = b"*4\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n";

impl Reactor {
    /// Returns whether one more provisional connection fits.
    pub(super) fn has_provisional_room(core: &Core) -> bool {
        let count = core.server.clients.admissions().count(Admission::Provisional);
        count < UNADMITTED_MAX
            || (count < PROVISIONAL_MAX
                && (core.server.clients.len() as u64) < Budget::current().descriptors())
    }

    /// Marks a newly accepted connection as provisional.
    pub(super) fn begin_provisional(&mut self, core: &mut Core, key: ClientKey) {
        if let Some(mut client) = core.server.clients.take(key) {
            core.server.clients.set_admission(&mut client.session, Admission::Provisional);
            core.server.clients.put(client);
            self.provisional.push((key, core.server.now.monotonic_us));
        }
    }

    /// Runs the input of a provisional connection, and returns the range of input to retain.
    #[cold]
    pub(super) fn run_provisional(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes: &[u8],
        lookahead: &mut Lookahead,
    ) -> Result<Range<usize>, ConnectionClosed> {
        self.resume_listeners();
        if client.reply.protocol.is_memcached() {
            let Err(error) = core.server.admit(&mut client.session, Admission::Client) else {
                return self.run_memcached(core, client, bytes, lookahead);
            };
            client.reply.raw(&encode_rejection(bytes, error.as_bytes(), client.reply.protocol));
            return Ok(bytes.len()..bytes.len());
        }
        let mut start = 0;
        if bytes.strip_prefix(REPLICA_PING).is_some_and(|rest| rest.starts_with(LOGIN_PREFIX)) {
            client.parser.reset();
            client.reply.simple("PONG");
            start = REPLICA_PING.len();
        }
        let retained = self.run_pipeline::<Screened>(core, client, &bytes[start..], lookahead)?;
        Ok(start + retained.start..start + retained.end)
    }

    /// Admits or refuses the provisional connections whose timeout has expired.
    pub(super) fn settle_provisional(&mut self, core: &mut Core) {
        let (server, is_crowded) = (&mut core.server, !self.paused_listeners.is_empty());
        let silence_us = if is_crowded { CROWDED_SILENCE_US_MAX } else { SILENCE_US_MAX };
        self.provisional.retain(|&(key, accepted_us)| {
            let Some(mut client) = server.clients.take(key) else { return false };
            let is_pending = client.session.flags.contains(SessionFlags::PROVISIONAL);
            let has_begun = client.session.bytes_in > 0 || client.transport.is_tls();
            let limit_us = if has_begun { LOGIN_US_MAX } else { silence_us };
            let is_due = is_pending && server.now.monotonic_us >= accepted_us + limit_us;
            let is_refused = is_due
                && (client.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY)
                    || server
                        .admit(&mut client.session, Admission::Client)
                        .inspect_err(|error| client.reply.error_bytes(error.as_bytes()))
                        .is_err());
            server.clients.put(client);
            if is_refused {
                server.clients.kill(key);
            }
            is_pending && !is_due
        });
    }
}

/// RESP on a connection that may still be provisional. Every request except the cluster's own login is
/// subject to the client limit.
struct Screened;

impl WireProtocol for Screened {
    fn string_bytes_max(core: &Core) -> u64 {
        Redis::string_bytes_max(core)
    }

    fn advance_parser(
        parser: &mut Parser,
        bytes: &[u8],
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        Redis::advance_parser(parser, bytes, limits)
    }

    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
        Redis::prepare(core, session, args)
    }

    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &PreparedRequest,
    ) -> Outcome {
        if session.flags.contains(SessionFlags::PROVISIONAL)
            && !(args.get(0) == b"AUTH" && args.get(1) == INTERNAL_USER)
            && let Err(error) = core.server.admit(session, Admission::Client)
        {
            reply.error_bytes(error.as_bytes());
            return Outcome::Done;
        }
        Redis::run(core, session, reply, args, prepared)
    }

    fn count_keys(
        core: &mut Core,
        session: &Session,
        args: Args<'_>,
        prepared: &PreparedRequest,
        weight: f64,
    ) {
        Redis::count_keys(core, session, args, prepared, weight);
    }
}
