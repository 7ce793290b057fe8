//! Parses `DUMP` payloads: one value, a version and a checksum.

use super::context::{BuildContext, BuiltValue};
use super::cursor::{Cursor, Step};
use super::error::RdbErrorKind;
use super::loader::supports_version;
use super::module::{METADATA_CLASS_BYTES, skip_module_item};
use super::payload_input::{NextChunk, PayloadInput};
use super::records::LoadOptions;
use super::string::StringBuffer;
use super::value::{ValueReader, string_value};
use crate::collections::Object;
use crate::keyspace::{ITEM_AUX_FIELD, Item, Keyspace, NewValue};
use crate::rdb::crc64::Crc64;
use crate::rdb::opcode;
use crate::rdb::stream_extras::{self, STREAM_AUX_FIELD};
use crate::rdb::versions::may_lack_checksum;

/// Maximum size of a function library. It bounds the allocation for a compressed library's declared length.
const LIBRARY_BYTES_MAX: u64 = 64 << 20;

/// The reason why a payload cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadError {
    /// The version is unsupported or the checksum does not match.
    Footer,
    /// The value is malformed.
    Format,
}

/// Parses a payload and passes its value and memcached metadata to `store`.
///
/// # Errors
/// See [`PayloadError`]. The keyspace is left unchanged.
pub fn read_payload<R>(
    payload: &[u8],
    options: &LoadOptions,
    keyspace: &mut Keyspace,
    store: impl FnOnce(&mut Keyspace, BuiltValue<'_>, Item) -> R,
) -> Result<R, PayloadError> {
    let (value, valkey) = check_footer(payload, options.allow_newer_versions).ok_or(PayloadError::Footer)?;
    read_value(PayloadInput::complete(value, options.limits.string_bytes), valkey, options, keyspace, store)
}

/// Like [`read_payload`], for a payload that `next_chunk` provides and that `scan` has seen before.
///
/// # Errors
/// See [`PayloadError`]. Some chunks may not have been fetched.
pub fn read_chunked_payload<'a, R>(
    scan: PayloadScan,
    next_chunk: &'a mut NextChunk<'a>,
    options: &LoadOptions,
    keyspace: &mut Keyspace,
    store: impl FnOnce(&mut Keyspace, BuiltValue<'_>, Item) -> R,
) -> Result<R, PayloadError> {
    let valkey =
        verify_footer(scan.crc, &scan.tail, options.allow_newer_versions).ok_or(PayloadError::Footer)?;
    let input = PayloadInput::chunked(scan.value_bytes, next_chunk, options.limits.string_bytes);
    read_value(input, valkey, options, keyspace, store)
}

/// The length, checksum and footer of a payload in chunks. They must be known before its value is parsed.
#[derive(Default)]
pub struct PayloadScan {
    /// The checksum of the `value_bytes` before `tail`.
    crc: Crc64,
    value_bytes: usize,
    /// The last bytes so far, which may be the footer.
    tail: Vec<u8>,
}

impl PayloadScan {
    /// Adds the next chunk.
    pub fn push(&mut self, chunk: &[u8]) {
        self.tail.extend_from_slice(chunk);
        let count = self.tail.len().saturating_sub(opcode::PAYLOAD_FOOTER_BYTES);
        self.crc.update(&self.tail[..count]);
        self.tail.drain(..count);
        self.value_bytes += count;
    }

    /// Returns the size of all chunks so far.
    pub fn total_bytes(&self) -> usize {
        self.value_bytes + self.tail.len()
    }
}

fn read_value<R>(
    mut input: PayloadInput<'_>,
    valkey: bool,
    options: &LoadOptions,
    keyspace: &mut Keyspace,
    store: impl FnOnce(&mut Keyspace, BuiltValue<'_>, Item) -> R,
) -> Result<R, PayloadError> {
    let mut buffer = StringBuffer::default();
    let type_code = input.parse(keyspace, |cursor, _| read_type(cursor, &mut buffer, valkey));
    let type_code = type_code.map_err(|_| PayloadError::Format)?;
    if type_code == opcode::TYPE_STRING {
        let mut cursor = input.rest(keyspace).map_err(|_| PayloadError::Format)?;
        let text = cursor.read_string(&mut buffer).map_err(|_| PayloadError::Format)?;
        let item = read_memcached_metadata(&mut cursor).ok_or(PayloadError::Format)?;
        return Ok(store(keyspace, BuiltValue::Value(string_value(text)), item));
    }
    let mut reader = ValueReader::default();
    let mut read_elements = || {
        if type_code != opcode::TYPE_MODULE
            || !reader.start_module(input.parse(keyspace, |cursor, _| cursor.read_length())?)
        {
            reader.start(type_code, valkey)?;
        }
        let mut step = |cursor: &mut Cursor<'_>, keyspace: &mut Keyspace| {
            BuildContext::with_keyspace(keyspace, &options.limits, options.expired_before_ms, |context| {
                reader.step(cursor, context)
            })
        };
        while !input.parse(keyspace, &mut step)? {}
        read_stream_extras(&mut input.rest(keyspace)?, &mut buffer)
    };
    let Ok(extras) = read_elements() else {
        reader.abandon(keyspace.database_mut(0).allocator_and_hasher().0);
        return Err(PayloadError::Format);
    };
    let finished =
        BuildContext::with_keyspace(keyspace, &options.limits, options.expired_before_ms, |context| {
            reader.finish(context)
        });
    match finished {
        Ok(mut built) => {
            let is_valid = extras.iter().all(|field| apply_stream_extras(&mut built, field).is_some());
            match built {
                BuiltValue::Value(value) if !is_valid => {
                    keyspace.dispose_value(value);
                    Err(PayloadError::Format)
                }
                built => Ok(store(keyspace, built, Item::default())),
            }
        }
        Err(_) => Err(PayloadError::Format),
    }
}

/// Reads the optional memcached metadata that follows a string value.
fn read_memcached_metadata(cursor: &mut Cursor<'_>) -> Option<Item> {
    if cursor.is_at_end() {
        return Some(Item::default());
    }
    let (mut name, mut text, mut digits) =
        (StringBuffer::default(), StringBuffer::default(), itoa::Buffer::new());
    if cursor.read_byte().ok()? != opcode::OP_AUX
        || cursor.read_string(&mut name).ok()?.bytes(&mut digits) != ITEM_AUX_FIELD.as_bytes()
    {
        return None;
    }
    let item = Item::parse_text(cursor.read_string(&mut text).ok()?.bytes(&mut digits))?.0;
    cursor.is_at_end().then_some(item)
}

/// Reads the optional extra stream fields that follow a non-string value.
fn read_stream_extras(cursor: &mut Cursor<'_>, buffer: &mut StringBuffer) -> Step<Vec<Vec<u8>>> {
    let mut extras = Vec::new();
    while !cursor.is_at_end() {
        let mut digits = itoa::Buffer::new();
        let is_known = cursor.read_byte()? == opcode::OP_AUX
            && cursor.read_string(buffer)?.bytes(&mut digits) == STREAM_AUX_FIELD.as_bytes();
        if !is_known {
            return Err(RdbErrorKind::Malformed("unexpected data after the value").into());
        }
        extras.push(cursor.read_string(buffer)?.bytes(&mut digits).to_vec());
    }
    Ok(extras)
}

fn apply_stream_extras(built: &mut BuiltValue<'_>, field: &[u8]) -> Option<()> {
    let BuiltValue::Value(NewValue::Object(object)) = built else { return None };
    let Object::Stream(stream) = &mut **object else { return None };
    stream_extras::apply(stream, field)
}

/// Reads the type of a payload's value, skipping any module metadata before it.
fn read_type(cursor: &mut Cursor<'_>, buffer: &mut StringBuffer, valkey: bool) -> Step<u8> {
    let type_code = cursor.read_byte()?;
    if valkey || type_code != opcode::OP_REDIS_KEY_META {
        return Ok(type_code);
    }
    for _ in 0..cursor.read_length()? {
        cursor.take(METADATA_CLASS_BYTES)?;
        while skip_module_item(cursor, buffer)? {}
    }
    cursor.read_byte()
}

/// Parses consecutive function library records and returns their source code. Returns `None` on any other
/// data.
pub(crate) fn read_libraries(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut cursor = Cursor::new(bytes, LIBRARY_BYTES_MAX);
    let mut buffer = StringBuffer::default();
    let mut libraries = Vec::new();
    while !cursor.is_at_end() {
        let opcode = cursor.read_byte().ok()?;
        let text = (opcode == opcode::OP_FUNCTION).then(|| cursor.read_string(&mut buffer).ok()).flatten()?;
        libraries.push(text.bytes(&mut itoa::Buffer::new()).to_vec());
    }
    Some(libraries)
}

/// Validates the footer. Returns the bytes before it, and whether the version uses Valkey's numbering.
pub(crate) fn check_footer(payload: &[u8], allow_newer_versions: bool) -> Option<(&[u8], bool)> {
    let (value, footer) = payload.split_last_chunk::<{ opcode::PAYLOAD_FOOTER_BYTES }>()?;
    let mut crc = Crc64::new();
    crc.update(value);
    Some((value, verify_footer(crc, footer, allow_newer_versions)?))
}

/// Validates a footer against the `crc` of the bytes before it. Returns whether the version uses Valkey's
/// numbering.
fn verify_footer(mut crc: Crc64, footer: &[u8], allow_newer_versions: bool) -> Option<bool> {
    let (version, checksum) = footer.split_first_chunk::<2>()?;
    crc.update(version);
    let version = u32::from(u16::from_le_bytes(*version));
    let valkey = version >= u32::from(opcode::VALKEY_VERSION);
    let checksum = u64::from_le_bytes(checksum.try_into().ok()?);
    let is_intact = checksum == 0 && may_lack_checksum(version, valkey) || crc.value() == checksum;
    (is_intact && supports_version(version, valkey, allow_newer_versions)).then_some(valkey)
}
