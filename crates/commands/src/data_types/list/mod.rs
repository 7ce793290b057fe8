//! List commands. Pushes are in `push.rs`, pops in `pop.rs`, and BLPOP and the other blocking commands in
//! `blocking.rs`.

mod blocking;
pub(crate) mod edit;
pub(crate) mod lmove;
mod pop;
mod push;
pub(crate) mod range;
mod search;
pub(crate) mod store;
pub(crate) mod value;

use pycluster_config::EventClass;
use pycluster_resp::Reply;
use pycluster_store::collections::list::Element;
use pycluster_store::keyspace::HashedKey;

use crate::Command;
use crate::call::Call;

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
pub(crate) const TABLES: &[&[Command]] =
    &[blocking::TABLE, lmove::TABLE, pop::TABLE, push::TABLE, range::TABLE, search::TABLE];
