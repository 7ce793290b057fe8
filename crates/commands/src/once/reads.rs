//! Keeps the values that requests only read out of the replication stream and the files, whose records get a digest of
//! such a reply instead. `dispatch/digests.rs` answers the retries that find one.
//!
//! A read has a token so that its retry cannot return the result of a later write. A request that only reads and changes
//! expiry times leaves its values in place, so a retry can read them again too. Any other write may destroy the only
//! other copy of its reply.

use pycluster_protocol::{CommandSpec, Flags};
use pycluster_resp::frames::{elements, error_text, split_header};
use pycluster_server::clients::SessionFlags;
use pycluster_store::once::{Digest, ReplyOrder, StoredReply, Token};

use crate::call::Call;

/// The parts of a request's reply that a retry can read again.
pub(super) enum Reads {
    None,
    Whole(&'static CommandSpec),
    /// The elements of EXEC's reply for which [`is_repeatable`] is true.
    Transaction(Vec<&'static CommandSpec>),
}

impl Reads {
    /// Inspects a request before it runs.
    #[inline]
    pub(super) fn of(call: &Call<'_>) -> Self {
        if call.session.flags.contains(SessionFlags::MULTI)
            && let Some(transaction) = &call.session.transaction
        {
            let specs = || transaction.commands().iter().map(|command| command.entry.spec);
            let keeps_values = specs().all(|spec| is_repeatable(spec) || sets_expiry(spec));
            if keeps_values { Self::Transaction(specs().collect()) } else { Self::None }
        } else if is_repeatable(call.spec) && !call.reply.protocol.is_memcached() {
            Self::Whole(call.spec)
        } else {
            Self::None
        }
    }

    /// Returns the stored form of a reply. This node keeps the values, so that a retry after a broken connection does not
    /// depend on later writes.
    #[inline]
    pub(super) fn store(&self, token: Token, reply: &[u8]) -> StoredReply {
        match self {
            Self::Whole(spec) if let Some(digest) = digest_of(spec, token, reply) => {
                StoredReply::local(digest.as_bytes(), reply)
            }
            Self::Transaction(specs) if let Some((.., header_bytes)) = split_header(reply) => {
                let mut exported = reply[..header_bytes].to_vec();
                for (spec, element) in specs.iter().zip(elements(reply)) {
                    let digest = digest_of(spec, token, element).filter(|_| is_repeatable(spec));
                    exported.extend_from_slice(digest.as_ref().map_or(element, Digest::as_bytes));
                }
                if exported == reply { StoredReply::new(reply) } else { StoredReply::local(&exported, reply) }
            }
            _ => StoredReply::new(reply),
        }
    }
}

/// Returns whether a command reads keys without changing their values, and always replies at once.
#[inline]
fn is_repeatable(spec: &CommandSpec) -> bool {
    may_have_digest(spec) && !spec.flags.contains(Flags::BLOCKING) && !spec.key_specs.is_empty()
}

fn sets_expiry(spec: &CommandSpec) -> bool {
    let name = spec.name.strip_prefix('h').unwrap_or(spec.name);
    matches!(name, "expire" | "pexpire" | "expireat" | "pexpireat" | "persist")
}

/// Returns whether a command's record can hold a digest. A script's own reply could look like one.
#[inline]
pub(crate) fn may_have_digest(spec: &CommandSpec) -> bool {
    (spec.flags.contains(Flags::READONLY) && !spec.flags.contains(Flags::NO_MANDATORY_KEYS))
        || matches!(spec.name, "getex" | "hgetex")
}

/// Returns the digest of a read's reply, unless the reply itself is to be recorded.
#[inline]
pub(crate) fn digest_of(spec: &CommandSpec, token: Token, reply: &[u8]) -> Option<Digest> {
    (Digest::replaces(reply) && error_text(reply).is_none())
        .then(|| Digest::new(token, reply, order_of(spec)))
}

#[inline]
fn order_of(spec: &CommandSpec) -> ReplyOrder {
    if spec.tips.contains(&"nondeterministic_output_order") {
        ReplyOrder::AnyOrder(if spec.name == "hgetall" { 2 } else { 1 })
    } else {
        ReplyOrder::Fixed
    }
}
