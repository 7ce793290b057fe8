//! HyperLogLog: PFADD, PFCOUNT, PFMERGE.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::{EntryRef, HashedKey, NewExpiry, NewValue, Value};

use crate::Command;
use crate::algorithms::hyperloglog::{self as hll, CorruptHll, Encoding, Union};
use crate::call::{Call, CommandResult};
use crate::shared::string_value::string_value;

const NOT_A_HYPERLOGLOG_ERROR: CommandError =
    CommandError::from_static("WRONGTYPE Key is not a valid HyperLogLog string value.");

impl From<CorruptHll> for CommandError {
    fn from(_: CorruptHll) -> Self {
        Self::from_static("INVALIDOBJ Corrupted HLL object detected")
    }
}

/// Returns the bytes and the encoding of a HyperLogLog.
///
/// # Errors
/// WRONGTYPE for any other value.
pub(super) fn bytes_of<'a>(entry: &EntryRef<'a>) -> Result<(&'a [u8], Encoding), CommandError> {
    let bytes = match string_value(entry)? {
        Value::Bytes { bytes, .. } => bytes,
        Value::Large(bytes) => bytes.as_slice(),
        Value::Int(_) | Value::Compressed(_) => return Err(NOT_A_HYPERLOGLOG_ERROR),
    };
    Ok((bytes, hll::encoding(bytes).ok_or(NOT_A_HYPERLOGLOG_ERROR)?))
}

/// Stores a HyperLogLog, preserving the key's expiry.
pub(super) fn store(call: &mut Call<'_>, key: &HashedKey<'_>, bytes: &[u8]) {
    call.keys.set(key, NewValue::Raw(bytes), NewExpiry::Keep);
}

fn sparse_bytes_max(call: &Call<'_>) -> usize {
    call.server.config.packed.hll_sparse_max_bytes as usize
}

/// PFADD key [element ...]
fn pfadd(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let found = match call.keys.read_for_write(&key) {
        Some(entry) => Some(bytes_of(&entry)?),
        None => None,
    };
    let updates = match found {
        Some((_, Encoding::Dense)) => add_in_place(call, &key),
        Some((bytes, Encoding::Sparse)) => {
            let bytes = bytes.to_vec();
            add_to_copy(call, &key, bytes, 0)?
        }
        None => add_to_copy(call, &key, hll::empty(), 1)?,
    };
    if updates > 0 {
        call.record_change(EventClass::STRING, "pfadd", &key);
        call.dirty += updates - 1;
    }
    call.reply.integer(i64::from(updates > 0));
    Ok(())
}

/// Adds the elements to a dense HyperLogLog in place. Returns how many of them updated a register.
fn add_in_place(call: &mut Call<'_>, key: &HashedKey<'_>) -> u64 {
    let elements = call.args.iter_from(2);
    call.keys.database_mut().edit_bytes(key, 0, |bytes| {
        let updates = elements.filter(|element| hll::add_dense(bytes, element)).count() as u64;
        if updates > 0 {
            hll::invalidate_cached_count(bytes);
        }
        updates
    })
}

/// Adds the elements to a copy of a HyperLogLog and stores the copy. Returns `updates` plus the number of
/// elements that updated a register.
fn add_to_copy(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    mut bytes: Vec<u8>,
    mut updates: u64,
) -> Result<u64, CommandError> {
    let bytes_max = sparse_bytes_max(call);
    let added = call.args.iter_from(2).try_for_each(|element| {
        updates += u64::from(hll::add(&mut bytes, element, bytes_max)?);
        Ok(())
    });
    if updates > 0 && added.is_ok() {
        hll::invalidate_cached_count(&mut bytes);
    }
    // Store even if nothing changed or the registers are corrupt: the value becomes raw, and elements added
    // before the error are retained.
    store(call, key, &bytes);
    added.map(|()| updates).map_err(|error: CorruptHll| error.into())
}

/// PFCOUNT key [key ...]
fn pfcount(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() == 2 {
        return count_single_key(call);
    }
    let mut union = Union::default();
    for index in 1..call.args.len() {
        let key = call.key(index);
        if let Some(entry) = call.keys.read(&key) {
            union.add(bytes_of(&entry)?.0)?;
        }
    }
    call.reply.integer(union.count() as i64);
    Ok(())
}

/// Replies with the cached cardinality of one HyperLogLog, computing and caching it if it is stale.
fn count_single_key(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let Some(entry) = call.keys.read(&key) else {
        call.reply.integer(0);
        return Ok(());
    };
    let (bytes, _) = bytes_of(&entry)?;
    let cached = hll::cached_count(bytes);
    let counted = cached.map_or_else(|| hll::count(bytes), Ok);
    // The value becomes raw regardless of the outcome, which is visible in OBJECT ENCODING.
    call.keys.database_mut().edit_bytes(&key, 0, |bytes| {
        if let (None, Ok(count)) = (cached, counted) {
            hll::set_cached_count(bytes, count);
        }
    });
    let count = counted?;
    if cached.is_none() {
        call.record_change_without_event(&key);
    }
    call.reply.integer(count as i64);
    Ok(())
}

/// PFMERGE destkey [sourcekey ...]
fn pfmerge(call: &mut Call<'_>) -> CommandResult {
    let mut union = Union::default();
    for index in 1..call.args.len() {
        let key = call.key(index);
        if let Some(entry) = call.keys.read(&key) {
            union.add(bytes_of(&entry)?.0)?;
        }
    }
    let key = call.key(1);
    let mut bytes = match call.keys.read_for_write(&key) {
        Some(entry) => bytes_of(&entry)?.0.to_vec(),
        None => hll::empty(),
    };
    union.write_to(&mut bytes, sparse_bytes_max(call))?;
    store(call, &key, &bytes);
    call.record_change(EventClass::STRING, "pfadd", &key);
    call.reply.ok();
    Ok(())
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::DENYOOM);

pub(super) const TABLE: &[Command] = &[
    Command::new("pfadd", -2, Group::HyperLogLog, pfadd)
        .flags(WRITE_FLAGS.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))])
        .usage("key [element [element ...]]")
        .with_docs(
            "2.8.9",
            "Add elements to a HyperLogLog and return whether its estimate may have changed.",
        ),
    Command::new("pfcount", -2, Group::HyperLogLog, pfcount)
        .flags(Flags::READONLY.union(Flags::MAY_REPLICATE))
        .keys(&[KeySpec::range(1, -1, 1, KeyFlags::RW.union(KeyFlags::ACCESS))
            .notes("The computed cardinality is cached in the value.")])
        .usage("key [key ...]")
        .with_docs(
            "2.8.9",
            "Estimate the number of distinct elements in the union of the given HyperLogLogs.",
        ),
    Command::new("pfmerge", -2, Group::HyperLogLog, pfmerge)
        .flags(WRITE_FLAGS)
        .keys(&[
            KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::INSERT)),
            KeySpec::range(2, -1, 1, KeyFlags::RO.union(KeyFlags::ACCESS)),
        ])
        .usage("destkey [sourcekey [sourcekey ...]]")
        .with_docs("2.8.9", "Merge HyperLogLogs into a destination key."),
];
