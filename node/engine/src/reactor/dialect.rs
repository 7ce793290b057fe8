//! What clients speak: how their bytes become requests, and who runs these.

use crate::clients::Session;
use crate::commands::Outcome;
use crate::dispatch::{self, Prepared};
use crate::resp::{
    Args, Parser, Progress, ProtocolError, Reply, RequestLimits, advance_memcached, memcached_binary,
};
use crate::server::Core;

/// A protocol that clients may speak.
pub(super) trait Dialect {
    /// The longest string that a client may send.
    fn string_bytes_max(core: &Core) -> u64;

    /// Go on with the request that starts at `bytes[0]`.
    fn advance(parser: &mut Parser, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError>;

    /// Find out what can be known of a request before it runs.
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> Prepared;

    /// Run it.
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &Prepared,
    ) -> Outcome;

    /// Count the keys of a request that stands for so many.
    fn count_keys(core: &mut Core, session: &Session, args: Args<'_>, prepared: &Prepared, stands_for: f64);
}

/// Redis's own, RESP.
pub(super) struct Redis;

/// Memcached's text and meta protocol.
pub(super) struct Memcached;

/// Memcached's binary protocol.
pub(super) struct MemcachedBinary;

impl Dialect for Redis {
    #[inline]
    fn string_bytes_max(core: &Core) -> u64 {
        core.server.config.proto_max_bulk_len
    }

    #[inline]
    fn advance(parser: &mut Parser, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError> {
        parser.advance(bytes, limits)
    }

    #[inline]
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> Prepared {
        dispatch::prepare(core, session, args)
    }

    #[inline]
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &Prepared,
    ) -> Outcome {
        dispatch::run(core, session, reply, args, prepared)
    }

    fn count_keys(core: &mut Core, session: &Session, args: Args<'_>, prepared: &Prepared, stands_for: f64) {
        dispatch::count_keys(core, session, args, prepared, stands_for);
    }
}

impl Dialect for Memcached {
    #[inline]
    fn string_bytes_max(core: &Core) -> u64 {
        core.server.config.item_size_max
    }

    #[inline]
    fn advance(parser: &mut Parser, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError> {
        advance_memcached(parser, bytes, limits)
    }

    #[inline]
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> Prepared {
        dispatch::prepare_memcached(core, session, args)
    }

    #[inline]
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &Prepared,
    ) -> Outcome {
        dispatch::run_memcached(core, session, reply, args, prepared)
    }

    fn count_keys(core: &mut Core, session: &Session, args: Args<'_>, prepared: &Prepared, stands_for: f64) {
        dispatch::count_memcached(core, session, args, prepared, stands_for);
    }
}

impl Dialect for MemcachedBinary {
    #[inline]
    fn string_bytes_max(core: &Core) -> u64 {
        core.server.config.item_size_max
    }

    #[inline]
    fn advance(parser: &mut Parser, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError> {
        Ok(memcached_binary::advance(parser, bytes, limits))
    }

    #[inline]
    fn prepare(core: &Core, session: &Session, args: Args<'_>) -> Prepared {
        dispatch::prepare_memcached_binary(core, session, args)
    }

    #[inline]
    fn run(
        core: &mut Core,
        session: &mut Session,
        reply: &mut Reply,
        args: Args<'_>,
        prepared: &Prepared,
    ) -> Outcome {
        dispatch::run_memcached_binary(core, session, reply, args, prepared)
    }

    fn count_keys(core: &mut Core, session: &Session, args: Args<'_>, prepared: &Prepared, stands_for: f64) {
        dispatch::count_memcached(core, session, args, prepared, stands_for);
    }
}
