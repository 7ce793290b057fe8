//! List commands. Pushes are in `push.rs`, pops in `pop.rs`, and BLPOP and the other blocking commands in
//! `blocking.rs`.

mod blocking;
mod edit;
pub(super) mod lmove;
mod pop;
mod push;
pub(super) mod range;
mod search;
pub(super) mod store;
pub(super) mod value;

use crate::collections::list::Element;
use crate::commands::Command;
use crate::commands::call::Call;

use crate::config::EventClass;
use crate::keyspace::HashedKey;
use crate::resp::Reply;

/// Records a removal from a list, plus a `del` event if no elements remain.
fn notify_removed(call: &mut Call<'_>, event: &'static str, key: &HashedKey<'_>, remaining: usize) {
    call.record_change(EventClass::LIST, event, key);
    if remaining == 0 {
        call.record_extra_event(EventClass::GENERIC, "del", key);
    }
}

/// Writes an element as a bulk string.
#[inline]
fn reply_element(reply: &mut Reply, element: Element<'_>) {
    match element {
        Element::Bytes(bytes) => reply.bulk(bytes),
        Element::Int(value) => reply.bulk_integer(value),
    }
}

/// The command tables of all submodules.
pub(super) const TABLES: &[&[Command]] =
    &[blocking::TABLE, lmove::TABLE, pop::TABLE, push::TABLE, range::TABLE, search::TABLE];
