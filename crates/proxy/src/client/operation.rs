//! An operation: one request to one node, which is retried until it has a reply.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use pycluster_resp::memcached_binary::RequestId;
use pycluster_resp::slot::SlotIndex;

use crate::backend::{Digest, Lane, Pool, Token};
use crate::routes::Route;
use crate::table::Key;

/// How an operation is retried when its reply is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It is repeated. A retry must not see a later write to its keys, so that write waits for its reply, unless the
    /// node records the reply's digest (`segment.rs`).
    Read,
    /// It is repeated with the same idempotency token.
    Write,
    /// It is repeated, because running it twice does no harm.
    Idempotent,
    /// It is not repeated, because pub/sub delivers a message at most once.
    Publish,
    /// It is not repeated, because it accepts no token. Its client gets NOACK.
    Unrepeatable,
}

/// The keys that an operation may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    None,
    Slot(SlotIndex),
    All,
}

impl Scope {
    pub(crate) fn overlaps(self, other: Self) -> bool {
        self != Self::None
            && other != Self::None
            && (self == other || self == Self::All || other == Self::All)
    }

    /// Returns a bit mask that intersects the mask of every overlapping scope.
    #[inline]
    pub(crate) fn mask(self) -> u64 {
        match self {
            Self::None => 0,
            Self::Slot(slot) => 1 << (slot.get() % 64),
            Self::All => u64::MAX,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Waiting,
    Sent,
    Done,
}

/// How a node's reply becomes the client's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// The reply is passed on unchanged.
    Verbatim,
    /// The reply wraps a memcached response to this request, or is a RESP error.
    Memcached(RequestId),
    /// The client has requested no response.
    Discarded,
    /// The reply may change or depend on the state of a Redis port's client (`observe.rs`).
    Observed(Role),
}

/// The significance of a command for a client of a Redis port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Plain,
    /// It is expected to be queued in a transaction.
    Queued,
    /// It may change the client's state.
    Session,
    /// It subscribes or unsubscribes.
    Subscription,
    Info {
        has_proxy_section: bool,
    },
    /// WAIT or WAITAOF.
    Wait,
    /// SYNC or PSYNC.
    Sync,
    Shutdown,
}

/// The bytes of a reply.
#[derive(Debug)]
pub(crate) enum StoredReply {
    /// A range of the batch's reply buffer.
    Buffered(Range<usize>),
    /// A reply that is freed as soon as it has been passed on.
    Large(Arc<Vec<u8>>),
}

/// The arguments of a blocking command, whose timeout is computed for each attempt.
#[derive(Clone, Debug)]
pub(crate) struct Blocking {
    pub args: Vec<Vec<u8>>,
    pub(crate) timeout_index: usize,
    pub(crate) is_in_seconds: bool,
    /// When the client's timeout ends, if it has one.
    pub deadline_us: Option<u64>,
    pub(crate) sent_us: u64,
    /// The latest attempt waits for less than the remaining timeout.
    pub(crate) is_shortened: bool,
}

/// The properties that few operations have.
#[derive(Debug, Default)]
pub(crate) struct Details {
    /// The pool whose link carries the operation, if it is not the client's.
    pub(crate) pool: Option<Rc<Pool>>,
    pub blocking: Option<Blocking>,
    /// The link on which a transaction's keys are watched.
    pub(crate) watch_link: Option<Key>,
    /// The scripts that must be loaded before the operation runs.
    pub scripts: Vec<Digest>,
    /// CLIENT CACHING applies to the operation.
    pub(crate) has_caching: bool,
    /// The destination of an ASK redirect, which applies to one attempt.
    pub(crate) ask: Option<Route>,
    /// An attempt has gone to another shard than the token's first attempt.
    pub(crate) is_rerouted: bool,
    /// The attempt in flight only checks that the node serves a new link, and does not contain the command.
    pub(crate) is_probe: bool,
    /// The node that was sent a PUBLISH whose reply is lost.
    pub(crate) publishing_node: Option<u64>,
    /// A node has reported that the operation depends on its disk.
    pub(crate) needs_disk: bool,
    /// The reason why the latest attempt failed.
    pub failure: String,
}

/// One request to one node.
pub(crate) struct Operation {
    /// The complete commands that precede the main command, as a range of the batch's request buffer.
    pub prefix: Range<usize>,
    /// The number of replies to the prefix.
    pub(crate) prefix_replies: u32,
    /// The main command's arguments without the array header, so that a token can be put before them.
    pub body: Range<usize>,
    pub(crate) arg_count: usize,
    pub route: Route,
    pub kind: Kind,
    pub scope: Scope,
    pub(crate) lane: Lane,
    /// The operation is sent only when all earlier operations of the client have their replies.
    pub(crate) is_barrier: bool,
    /// The operation is sent only when the preceding permission checks have been handled (`redis/permissions.rs`).
    pub(crate) awaits_checks: bool,
    /// The operation must not overtake the earlier requests of other clients (`worker/rounds.rs`).
    pub(crate) needs_round: bool,
    /// The operation runs a script, and therefore needs a round whenever a subscription is unconfirmed.
    pub(crate) runs_script: bool,
    /// The read gets a token if it is sent in the segment that is being sent.
    pub(crate) needs_record: bool,
    pub encoding: Encoding,
    pub state: State,
    pub reply: StoredReply,
    pub token: Option<Token>,
    /// The shard that received the token's first attempt.
    pub(crate) token_shard_id: u64,
    /// When the retries end. The first failure sets it.
    pub deadline_us: Option<u64>,
    /// An attempt has failed at or after the deadline.
    pub is_expired: bool,
    /// An attempt has reached a node and has not been answered.
    pub(crate) may_have_run: bool,
    pub details: Option<Box<Details>>,
}

impl Operation {
    /// Creates an operation without a request.
    #[inline]
    pub(crate) fn new(route: Route, kind: Kind) -> Self {
        Self {
            prefix: 0..0,
            prefix_replies: 0,
            body: 0..0,
            arg_count: 0,
            route,
            kind,
            scope: if let Route::Slot(slot) = route { Scope::Slot(slot) } else { Scope::None },
            lane: Lane::Shared,
            is_barrier: false,
            awaits_checks: false,
            needs_round: kind == Kind::Publish,
            runs_script: false,
            needs_record: false,
            encoding: Encoding::Verbatim,
            state: State::Waiting,
            reply: StoredReply::Buffered(0..0),
            token: None,
            token_shard_id: 0,
            deadline_us: None,
            is_expired: false,
            may_have_run: false,
            details: None,
        }
    }

    /// Makes the operation use the shared link of another pool than its client's.
    pub(crate) fn in_pool(mut self, pool: Rc<Pool>) -> Self {
        self.details_mut().pool = Some(pool);
        self
    }

    pub(crate) fn details_mut(&mut self) -> &mut Details {
        self.details.get_or_insert_default()
    }

    /// Returns whether the attempt in flight was a probe, and ends that probe.
    pub(crate) fn take_probe(&mut self) -> bool {
        self.details.as_mut().is_some_and(|details| std::mem::take(&mut details.is_probe))
    }

    #[inline]
    pub(crate) fn blocking(&self) -> Option<&Blocking> {
        self.details.as_ref()?.blocking.as_ref()
    }
}
