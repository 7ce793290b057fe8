//! Helpers shared by the stream commands: ID parsing, key lookup and reply encoding.

use pycluster_protocol::CommandError;
use pycluster_resp::Reply;
use pycluster_store::collections::stream::{
    Element, Entry, Group, ID_TEXT_BYTES_MAX, Log, ParsedId, Stream, StreamId,
};
use pycluster_store::collections::{Object, ObjectMut};
use pycluster_store::keyspace::{Collection, HashedKey, Keys, ValueType};

use crate::call::Call;

const INVALID_ID_ERROR: CommandError =
    CommandError::from_static("ERR Invalid stream ID specified as stream command argument");

/// Parses a stream ID in any form, including `ms-*`.
pub(super) fn parse_id(text: &[u8]) -> Result<ParsedId, CommandError> {
    ParsedId::parse(text).ok_or(INVALID_ID_ERROR)
}

/// Parses `ms-seq`, or `ms` with `missing_seq` as the sequence number.
pub(super) fn parse_strict_id(text: &[u8], missing_seq: u64) -> Result<StreamId, CommandError> {
    parse_id(text)?.with_seq(missing_seq).ok_or(INVALID_ID_ERROR)
}

/// Like `parse_strict_id`, but also accepts `-` and `+` for the lowest and highest ID.
pub(super) fn parse_id_or_min_max(text: &[u8], missing_seq: u64) -> Result<StreamId, CommandError> {
    match text {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => parse_strict_id(text, missing_seq),
    }
}

/// Parses the start of an interval. A `(` prefix makes it exclusive.
pub(super) fn parse_interval_start(text: &[u8]) -> Result<StreamId, CommandError> {
    match strip_exclusive_prefix(text) {
        Some(text) => parse_strict_id(text, 0)?
            .next()
            .ok_or(CommandError::from_static("ERR invalid start ID for the interval")),
        None => parse_id_or_min_max(text, 0),
    }
}

/// Parses the end of an interval. A `(` prefix makes it exclusive.
pub(super) fn parse_interval_end(text: &[u8]) -> Result<StreamId, CommandError> {
    match strip_exclusive_prefix(text) {
        Some(text) => parse_strict_id(text, u64::MAX)?
            .previous()
            .ok_or(CommandError::from_static("ERR invalid end ID for the interval")),
        None => parse_id_or_min_max(text, u64::MAX),
    }
}

fn strip_exclusive_prefix(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(b"(").filter(|rest| !rest.is_empty())
}

/// Looks up the stream at `key` for reading.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
pub(super) fn lookup_stream<'a>(
    keys: &'a mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<&'a Stream>, CommandError> {
    Ok(match keys.collection(key, ValueType::Stream)? {
        Some(Collection::Object(Object::Stream(stream))) => Some(stream),
        _ => None,
    })
}

/// Looks up the stream at `key` for writing.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
#[inline]
pub(super) fn lookup_stream_mut<'a>(
    keys: &'a mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<&'a mut Stream>, CommandError> {
    if keys.collection_for_write(key, ValueType::Stream)?.is_none() {
        return Ok(None);
    }
    Ok(match keys.object_mut(key) {
        Some(ObjectMut { object: Object::Stream(stream), .. }) => Some(stream),
        _ => None,
    })
}

/// Looks up the log and the consumer group `group` of the stream at `key` for writing.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
pub(super) fn lookup_group<'a>(
    keys: &'a mut Keys<'_>,
    key: &HashedKey<'_>,
    group: &[u8],
) -> Result<Option<(&'a mut Log, &'a mut Group)>, CommandError> {
    let Some(Stream { log, groups, .. }) = lookup_stream_mut(keys, key)? else { return Ok(None) };
    Ok(groups.get_mut(group).map(|group| (log, group)))
}

/// Like `lookup_group`, but counts the lookup as a read, even though the command modifies the group.
///
/// # Errors
/// WRONGTYPE if the key holds another type.
pub(super) fn lookup_group_as_read<'a>(
    keys: &'a mut Keys<'_>,
    key: &HashedKey<'_>,
    group: &[u8],
) -> Result<Option<(&'a mut Log, &'a mut Group)>, CommandError> {
    if lookup_stream(keys, key)?.is_none() { Ok(None) } else { lookup_group(keys, key, group) }
}

/// Returns the NOGROUP error for a missing key or consumer group.
pub(super) fn no_key_or_group_error(key: &[u8], group: &[u8]) -> CommandError {
    error_from_pieces(&[b"NOGROUP No such key '", key, b"' or consumer group '", group, b"'"])
}

/// Returns the NOGROUP error for a missing consumer group.
pub(super) fn no_group_error(key: &[u8], group: &[u8]) -> CommandError {
    error_from_pieces(&[b"NOGROUP No such consumer group '", group, b"' for key name '", key, b"'"])
}

/// Concatenates `pieces`, which may include client input, into an error. As in Redis, each piece is cut at
/// its first NUL.
pub(super) fn error_from_pieces(pieces: &[&[u8]]) -> CommandError {
    let until_zero = |piece: &&[u8]| piece.split(|byte| *byte == 0).next().unwrap_or_default().to_vec();
    CommandError::new(pieces.iter().flat_map(until_zero).collect::<Vec<u8>>())
}

/// Writes a stream ID as a bulk string.
#[inline]
pub(super) fn reply_id(reply: &mut Reply, id: StreamId) {
    reply.bulk(id.write(&mut [0; ID_TEXT_BYTES_MAX]));
}

/// Writes an entry as an `[id, fields]` array.
#[inline]
pub(super) fn reply_entry(reply: &mut Reply, entry: Entry<'_>) {
    reply.array(2);
    reply_id_and_fields(reply, entry);
}

/// Writes an entry's ID and fields without the enclosing array header.
#[inline]
pub(super) fn reply_id_and_fields(reply: &mut Reply, entry: Entry<'_>) {
    reply_id(reply, entry.id);
    reply.array(2 * entry.fields.len());
    for (name, value) in entry.fields {
        reply_element(reply, name);
        reply_element(reply, value);
    }
}

#[inline]
fn reply_element(reply: &mut Reply, element: Element<'_>) {
    match element {
        Element::Bytes(bytes) => reply.bulk(bytes),
        Element::Int(value) => reply.bulk_integer(value),
    }
}

/// Writes entries as an array and returns their count.
pub(super) fn reply_entries<'e>(reply: &mut Reply, entries: impl Iterator<Item = Entry<'e>>) -> usize {
    let array_start = reply.begin_aggregate();
    let mut count = 0;
    for entry in entries {
        reply_entry(reply, entry);
        count += 1;
    }
    reply.end_array(array_start, count);
    count
}

/// Parses the value of COUNT at argument `index`. A negative value is treated as 0.
pub(super) fn parse_count(call: &Call<'_>, index: usize) -> Result<usize, CommandError> {
    Ok(call.parse_integer(index)?.max(0) as usize)
}
