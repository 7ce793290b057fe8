//! Requests that are parsed before the first of them runs, so that their cache misses overlap.

use super::READ_BYTES;
use super::dialect::Dialect;
use crate::clients::{Client, SessionFlags};
use crate::command_table::Flags;
use crate::dispatch::{self, Prepared};
use crate::memory_limit;
use crate::resp::{Args, Parser, Progress, ProtocolError, RequestLimits};
use crate::server::Core;

/// Requests of one client parsed ahead: more would push the first ones' memory out of the nearest cache again.
const LOOKAHEAD_REQUESTS: usize = 16;

/// A whole request in the bytes that are being served.
#[derive(Debug)]
struct Request {
    parser: Parser,
    start: usize,
    end: usize,
    prepared: Option<Prepared>,
}

/// What follows the requests that were parsed.
#[derive(Debug)]
pub(super) enum Rest {
    /// Perhaps more whole requests.
    More,
    /// The beginning of one; its range has to be kept.
    Partial(std::ops::Range<usize>),
    /// Nothing that could be read.
    Error(ProtocolError),
}

/// The requests parsed ahead, and the parsers to do it with: kept between calls, so that nothing is allocated.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    requests: Vec<Request>,
    len: usize,
}

/// How long the client's next request may be. A longer one would have others evicted, and then be refused.
#[inline]
fn kept_bytes_max(core: &Core, client: &Client, bytes: &[u8]) -> u64 {
    // Keys on their way here are the charter's business.
    if core.server.config.maxmemory == 0 || client.session.flags.contains(SessionFlags::SLOT_IMPORT) {
        return u64::MAX;
    }
    let received_bytes =
        if client.is_sending_data() { (client.parser.received_bytes() + bytes.len()) as u64 } else { 0 };
    let queued_bytes = client.session.kept_bytes() as u64;
    memory_limit::request_bytes_max(&core.keyspace, &core.server, received_bytes, queued_bytes)
}

/// Whether the arguments of the incomplete request at the start of `bytes` may become data.
#[cold]
fn may_store_arguments(core: &Core, client: &Client, bytes: &[u8]) -> bool {
    if client.reply.protocol.is_memcached() {
        return client.parser.large_capacity_bytes() > 0;
    }
    let name = client.parser.args(bytes).iter_from(0).next();
    let Some(entry) = name.and_then(|name| core.server.command(&client.session, name)) else { return false };
    let flags = entry.spec.flags;
    let is_writing_script = flags.contains(Flags::NO_MANDATORY_KEYS) && !flags.contains(Flags::READONLY);
    // The payload of RESTORE is decoded and then freed. Charging it as well would halve the largest value that can be restored.
    (flags.contains(Flags::DENYOOM) && entry.spec.name != "restore") || is_writing_script
}

impl Lookahead {
    /// Parse the requests of `bytes` from `at` on, and start to load what they will need.
    #[inline]
    pub fn parse<D: Dialect>(&mut self, core: &Core, client: &mut Client, bytes: &[u8], at: usize) -> Rest {
        let mut at = at;
        self.len = 0;
        let limits = RequestLimits {
            bulk_bytes_max: D::string_bytes_max(core),
            unauthenticated: core.server.access.is_unauthenticated(&client.session),
            received_into_place: true,
            kept_bytes_max: kept_bytes_max(core, client, bytes),
        };
        // The first request may be the one that says the password: the limits for those behind it are others.
        let requests_max = if limits.unauthenticated { 1 } else { LOOKAHEAD_REQUESTS };
        while self.len < requests_max {
            if let Some(consumed) = client.ready.take() {
                self.take(client, at, at + consumed);
                at += consumed;
                continue;
            }
            match D::advance(&mut client.parser, &bytes[at..], &limits) {
                Ok(Progress::Complete { consumed }) => {
                    self.take(client, at, at + consumed);
                    at += consumed;
                }
                Ok(Progress::Incomplete { keep }) => {
                    let is_long = keep >= READ_BYTES || client.parser.large_capacity_bytes() > 0;
                    client.long_request_stores =
                        is_long.then(|| may_store_arguments(core, client, &bytes[at..]));
                    return self.prepare::<D>(core, client, bytes, Rest::Partial(at..at + keep));
                }
                Err(error) => return self.prepare::<D>(core, client, bytes, Rest::Error(error)),
            }
        }
        self.prepare::<D>(core, client, bytes, Rest::More)
    }

    /// Number of requests that were parsed.
    pub fn len(&self) -> usize {
        self.len
    }

    /// A request's arguments and what is known of it; `None` for an empty line.
    #[inline]
    pub fn get<'a>(&'a self, index: usize, bytes: &'a [u8]) -> Option<(Args<'a>, &'a Prepared)> {
        let request = &self.requests[index];
        Some((request.parser.args(&bytes[request.start..]), request.prepared.as_ref()?))
    }

    /// Where a request ends.
    pub fn end(&self, index: usize) -> usize {
        self.requests[index].end
    }

    /// Give request `index` back to the client, to be run again later; where it starts. Those behind it are forgotten.
    pub fn postpone(&mut self, client: &mut Client, index: usize) -> usize {
        let request = &mut self.requests[index];
        std::mem::swap(&mut client.parser, &mut request.parser);
        client.ready = Some(request.end - request.start);
        let start = request.start;
        self.clear();
        start
    }

    /// Forget the requests.
    #[inline]
    pub fn clear(&mut self) {
        for request in &mut self.requests[..self.len] {
            request.parser.reset();
        }
        self.len = 0;
    }

    /// Take over the request that the client's parser has completed; the parser gets a fresh one's state.
    #[inline(always)]
    fn take(&mut self, client: &mut Client, start: usize, end: usize) {
        if self.len == self.requests.len() {
            self.requests.push(Request { parser: Parser::default(), start, end, prepared: None });
        }
        let request = &mut self.requests[self.len];
        std::mem::swap(&mut client.parser, &mut request.parser);
        (request.start, request.end, request.prepared) = (start, end, None);
        self.len += 1;
    }

    #[inline]
    fn prepare<D: Dialect>(&mut self, core: &Core, client: &Client, bytes: &[u8], rest: Rest) -> Rest {
        for request in &mut self.requests[..self.len] {
            let args = request.parser.args(&bytes[request.start..]);
            if !args.is_empty() {
                let is_cut = request.parser.is_cut();
                request.prepared = Some(D::prepare(core, &client.session, args).cut(is_cut));
            }
        }
        if self.len > 1 {
            for index in 0..self.len {
                if let Some((args, prepared)) = self.get(index, bytes) {
                    dispatch::prefetch_cells(core, &client.session, args, prepared);
                }
            }
            for index in 0..self.len {
                if let Some((args, prepared)) = self.get(index, bytes) {
                    dispatch::prefetch_entry(core, &client.session, args, prepared);
                }
            }
        }
        rest
    }
}
