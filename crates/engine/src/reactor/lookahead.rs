//! Parses pipelined requests ahead of execution so that their cache misses overlap.

use pycluster_commands::dispatch::{self, PreparedRequest};
use pycluster_protocol::Flags;
use pycluster_resp::{Args, Parser, Progress, ProtocolError, RequestLimits};
use pycluster_server::Core;
use pycluster_server::clients::{Client, SessionFlags};
use pycluster_server::limits::memory as memory_limit;

use super::READ_BYTES_MAX;
use super::protocol::WireProtocol;

/// Maximum number of requests parsed ahead. With more, the first requests' prefetched data would be evicted
/// from the L1 cache.
const LOOKAHEAD_REQUESTS: usize = 16;

/// A complete request within the input that is being processed.
#[derive(Debug)]
struct Request {
    parser: Parser,
    start: usize,
    end: usize,
    prepared: Option<PreparedRequest>,
}

/// The state of the input after the parsed requests.
#[derive(Debug)]
pub(super) enum RemainingInput {
    /// More complete requests may follow.
    More,
    /// An incomplete request follows. This byte range must be retained.
    Partial(std::ops::Range<usize>),
    /// The remaining input is not valid protocol.
    Error(ProtocolError),
}

/// The requests parsed ahead, each with its parser. They are reused between calls to avoid allocation.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    requests: Vec<Request>,
    len: usize,
}

/// Returns the size limit for the client's next request. A larger request would evict other keys and then
/// still be rejected, or exhaust the host's memory.
#[inline]
fn request_size_limit(core: &Core, client: &Client, bytes: &[u8]) -> u64 {
    let received_bytes =
        if client.is_sending_data() { (client.parser.received_bytes() + bytes.len()) as u64 } else { 0 };
    if client.session.flags.contains(SessionFlags::SLOT_IMPORT) {
        // The cluster map decides which keys migrate here, so only a planned import has a limit.
        return memory_limit::import_free_bytes(&core.keyspace, &core.server, client.session.key)
            .map_or(u64::MAX, |free_bytes| free_bytes + received_bytes);
    }
    if core.server.config.maxmemory == 0 {
        return memory_limit::request_bytes_max_on_host(&core.server, received_bytes);
    }
    let queued_bytes = client.session.state_bytes() as u64;
    memory_limit::request_bytes_max(&core.keyspace, &core.server, received_bytes, queued_bytes)
}

/// Returns whether the arguments of the incomplete request at the start of `bytes` may be stored in the
/// keyspace.
#[cold]
fn may_store_arguments(core: &Core, client: &Client, bytes: &[u8]) -> bool {
    if client.reply.protocol.is_memcached() {
        return client.parser.large_capacity_bytes() > 0;
    }
    let name = core.server.commands.registry.without_token(client.parser.args(bytes)).iter_from(0).next();
    let Some(entry) = name.and_then(|name| core.server.commands.find(&client.session, name)) else {
        return false;
    };
    let flags = entry.spec.flags;
    let is_writing_script = flags.contains(Flags::NO_MANDATORY_KEYS) && !flags.contains(Flags::READONLY);
    // The payload of RESTORE is decoded and then freed. Charging the payload as well would halve the largest
    // value that can be restored.
    (flags.contains(Flags::DENYOOM) && entry.spec.name != "restore") || is_writing_script
}

impl Lookahead {
    /// Parses the requests in `bytes` from offset `at`, and prefetches the memory that they will access.
    #[inline]
    pub(super) fn parse<D: WireProtocol>(
        &mut self,
        core: &Core,
        client: &mut Client,
        bytes: &[u8],
        at: usize,
    ) -> RemainingInput {
        let mut at = at;
        self.len = 0;
        // The source of a slot migration has already accepted its values, perhaps under a higher limit.
        let is_import = client.session.flags.contains(SessionFlags::SLOT_IMPORT);
        let limits = RequestLimits {
            bulk_bytes_max: if is_import { u64::MAX } else { D::string_bytes_max(core) },
            unauthenticated: core.server.access.is_unauthenticated(&client.session),
            allocates_large_bulks: true,
            request_bytes_max: request_size_limit(core, client, bytes),
        };
        // The first request may be AUTH, which changes the limits for the following requests.
        let requests_max = if limits.unauthenticated { 1 } else { LOOKAHEAD_REQUESTS };
        // The client's parser only holds a request that is incomplete or postponed. All other requests use
        // the shared parsers, whose memory is already in the CPU cache.
        let mut is_resuming = client.pending_request_len.is_some() || !client.parser.is_idle();
        let rest = loop {
            if at == bytes.len() && !is_resuming {
                client.long_request_stores = None;
                break RemainingInput::Partial(at..at);
            }
            if self.len == requests_max {
                break RemainingInput::More;
            }
            if self.len == self.requests.len() {
                self.add_request();
            }
            let request = &mut self.requests[self.len];
            let mut postponed_len = None;
            if std::mem::take(&mut is_resuming) {
                std::mem::swap(&mut client.parser, &mut request.parser);
                postponed_len = client.pending_request_len.take();
            }
            let progress = match postponed_len {
                Some(consumed) => Ok(Progress::Complete { consumed }),
                None => D::advance_parser(&mut request.parser, &bytes[at..], &limits),
            };
            match progress {
                Ok(Progress::Complete { consumed }) => {
                    (request.start, request.end) = (at, at + consumed);
                    let args = request.parser.args(&bytes[at..]);
                    let is_truncated = request.parser.is_truncated();
                    request.prepared = (!args.is_empty())
                        .then(|| D::prepare(core, &client.session, args).with_truncated(is_truncated));
                    self.len += 1;
                    at += consumed;
                }
                Ok(Progress::Incomplete { keep }) => {
                    std::mem::swap(&mut client.parser, &mut request.parser);
                    let is_long = keep >= READ_BYTES_MAX || client.parser.large_capacity_bytes() > 0;
                    client.long_request_stores =
                        is_long.then(|| may_store_arguments(core, client, &bytes[at..]));
                    break RemainingInput::Partial(at..at + keep);
                }
                Err(error) => {
                    std::mem::swap(&mut client.parser, &mut request.parser);
                    break RemainingInput::Error(error);
                }
            }
        };
        if self.len > 1 {
            let prepared =
                || self.requests[..self.len].iter().filter_map(|request| request.prepared.as_ref());
            let database = core.keyspace.database(client.session.db);
            prepared().for_each(|request| dispatch::prefetch_cells(database, request));
            prepared().for_each(|request| dispatch::prefetch_entry(core, database, request));
        }
        rest
    }

    /// Returns the number of parsed requests.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns a request's arguments and prepared data, or `None` for an empty line.
    #[inline]
    pub(super) fn get<'a>(
        &'a self,
        index: usize,
        bytes: &'a [u8],
    ) -> Option<(Args<'a>, &'a PreparedRequest)> {
        let request = &self.requests[index];
        Some((request.parser.args(&bytes[request.start..]), request.prepared.as_ref()?))
    }

    /// Returns the offset at which a request ends.
    pub(crate) fn request_end(&self, index: usize) -> usize {
        self.requests[index].end
    }

    /// Hands request `index` back to the client to be retried later, and returns its start offset. The
    /// requests after it are discarded.
    pub(crate) fn postpone(&mut self, client: &mut Client, index: usize) -> usize {
        let request = &mut self.requests[index];
        std::mem::swap(&mut client.parser, &mut request.parser);
        client.pending_request_len = Some(request.end - request.start);
        let start = request.start;
        self.clear();
        start
    }

    /// Discards the parsed requests.
    #[inline(always)]
    pub(super) fn clear(&mut self) {
        for request in &mut self.requests[..self.len] {
            request.parser.reset();
        }
        self.len = 0;
    }

    #[cold]
    fn add_request(&mut self) {
        self.requests.push(Request { parser: Parser::default(), start: 0, end: 0, prepared: None });
    }
}
