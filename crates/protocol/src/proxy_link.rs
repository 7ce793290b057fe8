//! The link between a proxy and a node. A link is a RESP connection with these extensions:
//!
//! - A request that the proxy should retry is answered with `?error`, and the node closes the link without
//!   executing the requests behind it. A retry therefore cannot be overtaken by a later command of its client.
//! - On a shared link, a read whose reply is large is answered with `?LARGE`. The proxy repeats the read on a
//!   link of its own, where the reply delays no other client.
//! - `MEMCACHED kind arg...` runs a memcached request that the proxy has parsed, and returns the response as a
//!   bulk string.
//! - `SHARDSLOTS` returns the bitmap of the shard's slots followed by an 8-byte version that changes with them,
//!   or null while a slot is being migrated key by key.
//! - `CHECKPERMISSION command arg...` returns NOPERM unless the link's user may run the command, and runs nothing. On a
//!   shared link, [`ALLOWED_NOTICE`] precedes the reply if the arguments do not matter. That holds until the node sends
//!   [`USER_CHANGED_NOTICE`] or closes the link.
//! - The push `published` precedes a message on a keyspace channel that is not one of the node's own events.
//!
//! On a link, SCAN uses a cursor that any node can continue, and a replica rejects reads, so that a demoted
//! primary of a plain port cannot serve stale data.
//!
//! A request that waited on a shared link would delay other clients, so the node returns it to the proxy:
//!
//! - A write that has waited briefly for a large value or a migrating key is rejected with [`KEY_WAIT_ERROR`]. The
//!   proxy repeats it on a link of its own.
//! - A request that would wait for the disk is rejected with [`DISK_WAIT_ERROR`], or answered with [`DISK_READ_REPLY`].
//!   The proxy repeats it on a *write link*, a second shared link on which requests may wait for the disk.
//!
//! A *segment* is a run of one client's requests between two [`SEGMENT_COMMAND`]s. Its writes may follow reads of the same
//! keys, although the proxy does not have those replies yet:
//!
//! - Such a read has a token, and the node records a digest of its reply. A retry, which is never in a segment, reads
//!   again, and gets NOACK if the digest differs. If there is no record, no later write has run, and any reply is valid.
//! - If the node cannot record a reply, or rejects a request, it answers that request as usual and *interrupts* the
//!   segment: the remaining requests get [`SKIPPED_REPLY`].
//!
//! A *dedicated link* represents one client of a Redis port, and a *tracking link* receives the invalidations for
//! one client of a cache port. On these links, each request has exactly one reply:
//!
//! - Output that answers no request, such as a message, follows [`PUSH_PREFIX`].
//! - On a dedicated link, a reply that may have several frames or none is wrapped in an *envelope*, which is a
//!   blob error (`!length`).
//! - The proxy restores the client's state with ordinary commands, between [`CLIENT_COMMAND`] or
//!   [`TRACKING_COMMAND`] and [`READY_COMMAND`]. The rejection of such a command closes the link.
//!
//! A *hidden link* is a shared link of a Redis port. CLIENT LIST omits it, and it is closed and refused while the
//! node has a monitor or a client pause, and briefly after CLIENT KILL.

use crate::SubscriptionKind;

/// The size of the largest request, and of the largest reply to a read, that a shared link carries.
pub const SHARED_BYTES_MAX: usize = 256 << 10;
/// The reply that replaces a large reply. It does not close the link.
pub const LARGE_REPLY: &[u8] = b"?LARGE\r\n";
/// The reply to a read that depends on the disk. It does not close the link.
pub const DISK_READ_REPLY: &[u8] = b"?DISKREAD\r\n";
/// The reply to a request of an interrupted segment, which has not run. It does not close the link.
pub const SKIPPED_REPLY: &[u8] = b"?TRYAGAIN skipped\r\n";
/// The handshake option without which a node of release 0.10.0 records only replies of up to 4 KiB.
pub const KEEPS_REPLIES_OPTION: &str = "keeps-replies";
/// The rejections of a write that would wait for the disk, and of one that waits for its key.
pub const DISK_WAIT_ERROR: &[u8] = b"DISKWAIT its primary waits for the disk";
pub const KEY_WAIT_ERROR: &[u8] = b"KEYWAIT its primary is serializing the key";
/// The handshake options of a shared link whose requests must not wait for the disk, or for a key.
pub const NO_DISK_WAIT_OPTION: &str = "no-disk-wait";
pub const NO_KEY_WAIT_OPTION: &str = "no-key-wait";

/// The name of the command that reports the shard's slots.
pub const SLOTS_COMMAND: &[u8] = b"SHARDSLOTS";
/// The name of the command that checks another command's permissions. It lacks [`OWN_LINK_PREFIX`].
pub const PERMISSION_COMMAND: &[u8] = b"CHECKPERMISSION";
/// The start of a line that answers no request, and names a command that the user may run with any arguments.
pub const ALLOWED_NOTICE: &[u8] = b"?ALLOWED ";
/// An unsolicited notice that withdraws every earlier [`ALLOWED_NOTICE`] of its link.
pub const USER_CHANGED_NOTICE: &[u8] = b"?USERCHANGED\r\n";
/// The name of the command that wraps a memcached request.
pub const MEMCACHED_COMMAND: &[u8] = b"MEMCACHED";
/// The kinds of wrapped request. The proxy has discarded the value of an oversized request.
pub const TEXT: &[u8] = b"text";
pub const OVERSIZED_TEXT: &[u8] = b"text-oversized";
pub const BINARY: &[u8] = b"binary";
pub const OVERSIZED_BINARY: &[u8] = b"binary-oversized";
/// Returns 1 if the text request would be a login as the first request of a connection, without running it.
pub const IS_LOGIN: &[u8] = b"is-login";

/// The start of the names of the following commands. The proxy never forwards such a name from a client.
pub const OWN_LINK_PREFIX: &[u8] = b"LINK";
/// `id address local-address age-us name lib-name lib-ver has-lost-watches`: makes a link a dedicated link, and
/// returns the client's id. A new client has the id 0.
pub const CLIENT_COMMAND: &[u8] = b"LINKCLIENT";
/// Makes a link a tracking link.
pub const TRACKING_COMMAND: &[u8] = b"LINKTRACKING";
/// Ends the restoration if one is in progress. Returns the name of the link's user, or NOAUTH.
pub const READY_COMMAND: &[u8] = b"LINKREADY";
/// Has the effect of a CLIENT CACHING that the proxy has accepted.
pub const CACHING_COMMAND: &[u8] = b"LINKCACHING";
/// `LOAD script`: loads a script that an earlier primary has accepted.
pub const SCRIPT_COMMAND: &[u8] = b"LINKSCRIPT";
/// Has the effect of ONCE RETRIED, also inside MULTI. On a dedicated link, it precedes every token that may have been
/// executed, except that of a blocking command.
pub const RETRIED_COMMAND: &[u8] = b"LINKRETRIED";
/// `error`: stands for a request that the proxy refuses. The node returns the error, and aborts an open transaction.
pub const REJECT_COMMAND: &[u8] = b"LINKREJECT";
/// Makes the node hold back its messages until another link has restored this link's subscriptions.
pub const REPLACE_COMMAND: &[u8] = b"LINKREPLACE";
/// `phase`: encloses the commands that restore subscriptions. [`CONTINUE_END`] is rejected if a subscription
/// may have missed a message. That is the case if it is new on this link, and the node was not holding back
/// messages for it.
pub const CONTINUE_COMMAND: &[u8] = b"LINKCONTINUE";
pub const CONTINUE_BEGIN: &[u8] = b"BEGIN";
/// Like [`CONTINUE_BEGIN`], but the proxy has so far discarded all messages of this link except keyspace events.
pub const CONTINUE_BEGIN_HOME: &[u8] = b"HOME";
pub const CONTINUE_END: &[u8] = b"END";
/// `phase`: begins or ends a segment.
pub const SEGMENT_COMMAND: &[u8] = b"LINKSEGMENT";
pub const SEGMENT_BEGIN: &[u8] = b"BEGIN";
pub const SEGMENT_END: &[u8] = b"END";
/// An unsolicited notice of a planned step on a subscriber's link.
pub const DEPARTURE_NOTICE: &[u8] = b"?TRYAGAIN the subscriptions are moving\r\n";
/// The last output on the link of a subscriber that may have missed a message. It revokes a [`DEPARTURE_NOTICE`].
pub const GAP_NOTICE: &[u8] = b"?TRYAGAIN the subscriber may have missed messages\r\n";
/// The handshake option that precedes a number, which identifies the client of a subscription link on all nodes. On a
/// dedicated link, it only requests [`DEPARTURE_NOTICE`].
pub const SUBSCRIBER_OPTION: &str = "subscriber=";
/// The handshake option of a dedicated link whose client no node has admitted yet. The link must fit `maxclients`.
pub const NEW_CLIENT_OPTION: &str = "new-client";
/// The handshake option that precedes the number of clients that the proxy can serve.
pub const CLIENTS_MAX_OPTION: &str = "clients-max=";
/// An empty attribute, which precedes a frame that answers no request.
pub const PUSH_PREFIX: &[u8] = b"|0\r\n";
/// The reply to [`CLIENT_COMMAND`] for a client that the node has disconnected on purpose.
pub const DISCONNECTED_REPLY: &[u8] = b"?DISCONNECTED\r\n";
/// Announces that CLIENT UNBLOCK causes the next reply, which would otherwise look like a timeout.
pub const UNBLOCKED_NOTICE: &[u8] = b"?UNBLOCKED\r\n";
/// How long a client may use hidden links after a reply on its dedicated link, which seems idle in the meantime.
pub const SHARING_LEASE_US: u64 = 250_000;

/// The only element of the push that marks the next message as published by a client.
pub const PUBLISHED_NOTICE: &[u8] = b"published";
/// The starts of the channels of keyspace events.
pub const EVENT_PREFIXES: [&[u8]; 2] = [b"__keyspace@", b"__keyevent@"];

/// Returns whether nodes publish keyspace events on `channel`.
pub fn is_event_channel(channel: &[u8]) -> bool {
    EVENT_PREFIXES.iter().any(|prefix| channel.starts_with(prefix))
}

/// Returns whether a channel or pattern can match keyspace events. For a pattern, only the text before its first
/// special character counts.
pub fn receives_events(kind: SubscriptionKind, name: &[u8]) -> bool {
    let literal = name.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default();
    is_event_channel(name)
        || (kind == SubscriptionKind::Pattern
            && EVENT_PREFIXES.iter().any(|prefix| prefix.starts_with(literal)))
}

/// Returns whether a rejection with this error code may succeed later or on another node.
pub fn is_transient(code: &[u8]) -> bool {
    matches!(
        code,
        b"MOVED"
            | b"ASK"
            | b"TRYAGAIN"
            | b"CLUSTERDOWN"
            | b"LOADING"
            | b"READONLY"
            | b"MASTERDOWN"
            | b"TOKENEXPIRED"
    )
}
