//! Stream commands.

mod access;
mod add;
mod claim;
mod delete;
mod group;
mod idempotent;
mod info;
mod nack;
mod pending;
mod range;
mod read;
mod read_request;
mod replicate;
mod set_id;
mod trim;
mod xdelex;

use pycluster_protocol::{Flags, KeyFlags};
use pycluster_store::collections::Object;
use pycluster_store::collections::stream::{Producers, Retention, Stream};
use pycluster_store::keyspace::{HashedKey, NewExpiry, NewValue};

use crate::Command;
use crate::call::{Call, CommandResult};

/// Stores a new stream at `key`, which must not exist.
fn store(call: &mut Call<'_>, key: &HashedKey<'_>, stream: Box<Stream>) {
    let object = Box::new(Object::Stream(stream));
    call.keys.set(key, NewValue::Object(object), NewExpiry::None);
}

/// Creates an empty stream with the configured IDMP duration and size limit.
fn new_stream(call: &Call<'_>) -> Box<Stream> {
    let config = &call.server.config;
    let retention = Retention {
        duration_s: config.stream_idmp_duration as u64,
        ids_max: config.stream_idmp_maxsize as usize,
    };
    let producers = (retention != Retention::default()).then(|| Box::new(Producers::new(retention)));
    Box::new(Stream { producers, ..Stream::default() })
}

/// CLUSTER IMPORTLINK SEEN key group consumer seen active: sets a consumer's seen and active times, which no
/// client command can do.
pub(crate) fn set_consumer_times(call: &mut Call<'_>) -> CommandResult {
    let (key, args) = (call.key(3), call.args);
    let (seen_ms, active_ms) = (call.parse_integer(6)?, call.parse_integer(7)?);
    if let Some((_, group)) = access::lookup_group(&mut call.keys, &key, args.get(4))?
        && let Some(consumer) = group.find_consumer(args.get(5))
    {
        let consumer = group.consumer_mut(consumer);
        (consumer.seen_ms, consumer.active_ms) = (seen_ms, (active_ms >= 0).then_some(active_ms));
    }
    Ok(())
}

const STORE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST);
const UPDATE_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::UPDATE);

/// The command tables of all submodules.
pub(crate) const TABLES: &[&[Command]] = &[
    add::TABLE,
    claim::TABLE,
    delete::TABLE,
    group::TABLE,
    idempotent::TABLE,
    info::TABLE,
    nack::TABLE,
    pending::TABLE,
    range::TABLE,
    read::TABLE,
    set_id::TABLE,
    trim::TABLE,
    xdelex::TABLE,
];
