//! The client protocols: how each one parses and dispatches requests.

use pycluster_commands::Outcome;
use pycluster_commands::dispatch::{self, PreparedRequest};
use pycluster_resp::{
    Args, Parser, Progress, ProtocolError, Reply, RequestLimits, advance_memcached, memcached_binary,
};
use pycluster_server::Core;
use pycluster_server::clients::Session;

/// A wire protocol that clients can use.
pub(super) trait WireProtocol {
    /// Returns the maximum length of a string that a client may send.
    fn string_bytes_max(core: &Core) -> u64;

    /// Continues parsing the request that starts at `bytes[0]`.
    fn advance_parser(
        parser: &mut Parser,
        bytes: &[u8],
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError>;

    /// Looks up a request's command and first key before it runs.
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest;

    /// Runs a request.
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &PreparedRequest,
    ) -> Outcome;

    /// Counts the keys of a sampled request that represents `weight` requests.
    fn count_keys(
        core: &mut Core,
        session: &Session,
        args: Args<'_>,
        prepared: &PreparedRequest,
        weight: f64,
    );
}

/// The Redis protocol, RESP.
pub(super) struct Redis;

/// Memcached's text and meta protocol.
pub(super) struct Memcached;

/// Memcached's binary protocol.
pub(super) struct MemcachedBinary;

impl WireProtocol for Redis {
    #[inline]
    fn string_bytes_max(core: &Core) -> u64 {
        core.server.config.string_bytes_max(false)
    }

    #[inline]
    fn advance_parser(
        parser: &mut Parser,
        bytes: &[u8],
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        parser.advance(bytes, limits)
    }

    #[inline]
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
        dispatch::prepare(core, session, args)
    }

    #[inline]
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &PreparedRequest,
    ) -> Outcome {
        dispatch::run(core, session, reply, args, prepared)
    }

    fn count_keys(
        core: &mut Core,
        session: &Session,
        args: Args<'_>,
        prepared: &PreparedRequest,
        weight: f64,
    ) {
        dispatch::count_keys(core, session, args, prepared, weight);
    }
}

impl WireProtocol for Memcached {
    #[inline]
    fn string_bytes_max(core: &Core) -> u64 {
        core.server.config.item_size_max
    }

    #[inline]
    fn advance_parser(
        parser: &mut Parser,
        bytes: &[u8],
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        advance_memcached(parser, bytes, limits)
    }

    #[inline]
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
        dispatch::prepare_memcached(core, session, args)
    }

    #[inline]
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &PreparedRequest,
    ) -> Outcome {
        dispatch::run_memcached(core, session, reply, args, prepared)
    }

    fn count_keys(
        core: &mut Core,
        session: &Session,
        args: Args<'_>,
        prepared: &PreparedRequest,
        weight: f64,
    ) {
        dispatch::count_memcached_keys(core, session, args, prepared, weight);
    }
}

impl WireProtocol for MemcachedBinary {
    #[inline]
    fn string_bytes_max(core: &Core) -> u64 {
        core.server.config.item_size_max
    }

    #[inline]
    fn advance_parser(
        parser: &mut Parser,
        bytes: &[u8],
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        Ok(memcached_binary::advance_parser(parser, bytes, limits))
    }

    #[inline]
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> PreparedRequest {
        dispatch::prepare_memcached_binary(core, session, args)
    }

    #[inline]
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &PreparedRequest,
    ) -> Outcome {
        dispatch::run_memcached_binary(core, session, reply, args, prepared)
    }

    fn count_keys(
        core: &mut Core,
        session: &Session,
        args: Args<'_>,
        prepared: &PreparedRequest,
        weight: f64,
    ) {
        dispatch::count_memcached_keys(core, session, args, prepared, weight);
    }
}
