//! An incremental parser for the records of an RDB snapshot.

mod compressed;
mod large_string;

use super::context::{BuildContext, BuiltValue};
use super::cursor::{Cursor, Step, StopReason};
use super::error::{RdbError, RdbErrorKind};
use super::module::{METADATA_CLASS_BYTES, skip_module_item};
use super::records::{KeySink, LoadCounts, LoadOptions, LoadTarget};
use super::string::StringBuffer;
use super::value::{ValueReader, string_value};
use crate::collections::Object;
use crate::keyspace::{ITEM_AUX_FIELD, Item, Keyspace, NewValue};
use crate::once::{self, OnceLimits};
use crate::rdb::crc64::Crc64;
use crate::rdb::modules::{SkippedModuleData, describe_key, describe_unsupported, is_module_value};
use crate::rdb::stream_extras::{self, STREAM_AUX_FIELD};
use crate::rdb::{DISCONNECTED_AUX_FIELD, SUBSCRIPTIONS_AUX_FIELD};
use crate::rdb::{opcode, versions};
use crate::search::{BackfillCause, CATALOG_AUX_FIELD, SAVED_INDEX_AUX_FIELD};
use compressed::Envelope;

/// The first RDB version that has a checksum.
const CHECKSUM_VERSION_MIN: u32 = 5;
/// Maximum number of auxiliary fields to retain, and maximum length of each name and value.
const AUX_COUNT_MAX: usize = 64;
const AUX_BYTES_MAX: usize = 1 << 10;
/// The pending buffer is shrunk after use if its capacity exceeds this size.
const PENDING_CAPACITY_MAX: usize = 1 << 20;

/// The error message for invalid memcached metadata.
pub(super) const MEMCACHED_METADATA_ERROR: &str = "invalid memcached metadata";

/// The parser's state: the item that it expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Header,
    /// An opcode and its operands, or a type and a key. A string value is read in the same step.
    Record,
    /// The rest of a value of this type.
    Value(u8),
    /// Optional auxiliary fields with extra state for the stream that was just read.
    StreamExtras(u8),
    /// The field names of a hash template. `remaining` of them are left to read.
    TemplateNames {
        remaining: u64,
    },
    /// The module metadata entries of the next key. `remaining` of them are left to read.
    KeyMetadata {
        remaining: u64,
    },
    /// The rest of one module's data. `remaining` more metadata entries of the key follow it.
    ModuleData {
        remaining: u64,
    },
    Checksum,
    /// The snapshot is compressed in its entirety, so the remaining input must be decompressed.
    Compressed,
    Done,
}

/// Parses an RDB snapshot from chunks of any size and stores its keys.
///
/// It buffers at most one incomplete string, or pair of strings. Call [`abandon`](Self::abandon) before
/// dropping an unfinished loader whose keyspace stays in use.
pub struct Loader {
    records: KeySink,
    state: State,
    version: u32,
    valkey: bool,
    key: Vec<u8>,
    /// A stream that has been read but not stored yet.
    stream: Option<Box<Object>>,
    reader: ValueReader,
    buffers: [StringBuffer; 2],
    /// The buffered input of an incomplete step, and the minimum number of bytes that the step needs.
    pending: Vec<u8>,
    needed_bytes: usize,
    /// The number of bytes parsed so far.
    offset: u64,
    checksum: Crc64,
    has_checksum: bool,
    aux: Vec<(Vec<u8>, Vec<u8>)>,
    /// The source code of the function libraries.
    libraries: Vec<Vec<u8>>,
    skipped: SkippedModuleData,
    /// Whether an unusable part of a saved search index has been logged.
    has_logged_saved_index: bool,
    envelope: Option<Box<Envelope>>,
}

impl Loader {
    /// Creates a loader that expects the RDB header.
    pub fn new(options: LoadOptions) -> Self {
        let (attributes, counts) = Default::default();
        Self {
            records: KeySink { options, db: 0, attributes, counts },
            state: State::Header,
            version: 0,
            valkey: false,
            key: Vec::new(),
            stream: None,
            reader: ValueReader::default(),
            buffers: Default::default(),
            pending: Vec::new(),
            needed_bytes: 0,
            offset: 0,
            checksum: Crc64::new(),
            has_checksum: false,
            aux: Vec::new(),
            libraries: Vec::new(),
            skipped: SkippedModuleData::default(),
            has_logged_saved_index: false,
            envelope: None,
        }
    }

    /// Parses the next chunk and returns the number of bytes consumed. That is all of `input` unless the
    /// snapshot ends earlier: see [`is_finished`](Self::is_finished).
    ///
    /// The time is proportional to the input size, at roughly 100 ns per collection element.
    ///
    /// # Errors
    /// Fails if the data is invalid. Earlier keys remain stored, and the loader must not be used again.
    pub fn feed<T: LoadTarget>(&mut self, input: &[u8], target: &mut T) -> Result<usize, RdbError> {
        let result = self.consume_maybe_compressed(input, target);
        if result.is_err() {
            self.abandon(target.keyspace());
        }
        target.keyspace().compress_loaded(input.len());
        result
    }

    fn consume<T: LoadTarget>(&mut self, input: &[u8], target: &mut T) -> Result<usize, RdbError> {
        let mut at = 0;
        while !self.pending.is_empty() {
            let missing = self.needed_bytes.saturating_sub(self.pending.len());
            let taken = missing.min(input.len() - at);
            self.pending.extend_from_slice(&input[at..at + taken]);
            at += taken;
            if taken < missing {
                return Ok(at);
            }
            if !self.store_large_string(target)? {
                self.retry_pending(target)?;
            }
        }
        // Compute the checksum over long runs of bytes, which is much faster than updating it after each
        // step.
        let mut hashed = at;
        while !matches!(self.state, State::Done | State::Compressed) {
            let is_hashed = self.state != State::Checksum;
            match self.step(&input[at..], target)? {
                Ok(consumed) => at += consumed,
                Err(needed_bytes) => {
                    if is_hashed {
                        self.checksum.update(&input[hashed..at]);
                    }
                    self.needed_bytes = needed_bytes;
                    self.pending.extend_from_slice(&input[at..]);
                    return Ok(input.len());
                }
            }
            if is_hashed && self.state == State::Checksum {
                self.checksum.update(&input[hashed..at]);
                hashed = at;
            }
        }
        Ok(at)
    }

    /// Retries a step that began in an earlier chunk.
    fn retry_pending<T: LoadTarget>(&mut self, target: &mut T) -> Result<(), RdbError> {
        let mut pending = std::mem::take(&mut self.pending);
        let is_hashed = self.state != State::Checksum;
        match self.step(&pending, target)? {
            Err(needed_bytes) => self.needed_bytes = needed_bytes,
            Ok(consumed) => {
                if is_hashed {
                    self.checksum.update(&pending[..consumed]);
                }
                pending.drain(..consumed);
                if pending.capacity() > PENDING_CAPACITY_MAX {
                    pending.shrink_to_fit();
                }
                self.needed_bytes = 0;
            }
        }
        self.pending = pending;
        Ok(())
    }

    /// Runs one step. The inner result is `Ok` with the bytes consumed, or `Err` with the minimum number of
    /// bytes needed.
    #[inline]
    fn step<T: LoadTarget>(
        &mut self,
        bytes: &[u8],
        target: &mut T,
    ) -> Result<Result<usize, usize>, RdbError> {
        let mut cursor = Cursor::new(bytes, self.records.options.limits.string_bytes);
        let result = match self.state {
            State::Header => self.read_header(&mut cursor),
            State::Record => self.read_record(&mut cursor, target),
            State::Value(type_code) => {
                self.read_value(&mut cursor, type_code, target).map_err(|stop| self.name_key(stop, type_code))
            }
            State::StreamExtras(type_code) => self.read_stream_extras(&mut cursor, type_code, target),
            State::TemplateNames { remaining } => {
                let named =
                    self.reader.templates.read_field_name(&mut cursor, &mut self.buffers[0], remaining == 1);
                named.map(|()| {
                    self.state = if remaining > 1 {
                        State::TemplateNames { remaining: remaining - 1 }
                    } else {
                        State::Record
                    };
                })
            }
            State::KeyMetadata { remaining: 0 } => {
                self.state = State::Record;
                Ok(())
            }
            // Each entry starts with its metadata class ID.
            State::KeyMetadata { remaining } => cursor
                .take(METADATA_CLASS_BYTES)
                .map(|_| self.state = State::ModuleData { remaining: remaining - 1 }),
            State::ModuleData { remaining } => self.skip_module_data(&mut cursor, remaining),
            State::Checksum => self.verify_checksum(&mut cursor),
            State::Compressed | State::Done => Ok(()),
        };
        match result {
            Ok(()) => {
                self.offset += cursor.position() as u64;
                Ok(Ok(cursor.position()))
            }
            Err(StopReason::Incomplete(needed_bytes)) => Ok(Err(needed_bytes)),
            Err(StopReason::Invalid(reason)) => {
                Err(RdbError { offset: self.offset + cursor.position() as u64, reason })
            }
        }
    }

    fn read_header(&mut self, cursor: &mut Cursor<'_>) -> Step<()> {
        if cursor.take(opcode::COMPRESSED_MAGIC.len())? == opcode::COMPRESSED_MAGIC {
            if cursor.take(opcode::LZ4_ENVELOPE_HEADER.len())? != opcode::LZ4_ENVELOPE_HEADER {
                return Err(RdbErrorKind::Unsupported("an RDB file with a compression other than LZ4").into());
            }
            self.state = State::Compressed;
            return Ok(());
        }
        let header = cursor.take_from_start(opcode::HEADER_BYTES)?;
        let digits = match (header.strip_prefix(opcode::MAGIC), header.strip_prefix(opcode::VALKEY_MAGIC)) {
            (Some(digits), _) => digits,
            (None, Some(digits)) => {
                self.valkey = true;
                digits
            }
            (None, None) => return Err(RdbErrorKind::NoHeader.into()),
        };
        let digits = std::str::from_utf8(digits).ok().filter(|text| text.bytes().all(|b| b.is_ascii_digit()));
        self.version = digits.and_then(|text| text.parse().ok()).ok_or(RdbErrorKind::NoHeader)?;
        if !supports_version(self.version, self.valkey, self.records.options.allow_newer_versions) {
            return Err(RdbErrorKind::Version(self.version).into());
        }
        self.state = State::Record;
        Ok(())
    }

    #[inline]
    fn read_record<T: LoadTarget>(&mut self, cursor: &mut Cursor<'_>, target: &mut T) -> Step<()> {
        let Self { records, buffers: [buffer, other_buffer], .. } = self;
        let attributes = &mut records.attributes;
        match cursor.read_byte()? {
            opcode::TYPE_STRING => {
                let mut digits = itoa::Buffer::new();
                let key = cursor.read_string(buffer)?;
                let value = string_value(cursor.read_string(other_buffer)?);
                let key = key.bytes(&mut digits);
                records.store(target, key, opcode::TYPE_STRING, BuiltValue::Value(value))?;
                self.buffers.iter_mut().for_each(StringBuffer::shrink);
            }
            opcode::OP_EXPIRY_MS => attributes.expiry_ms = Some(cursor.read_i64()?),
            opcode::OP_EXPIRY_S => attributes.expiry_ms = Some(i64::from(cursor.read_i32()?) * 1_000),
            opcode::OP_IDLE => attributes.idle_s = Some(cursor.read_length()?),
            opcode::OP_FREQUENCY => attributes.frequency = Some(cursor.read_byte()?),
            opcode::OP_SELECT_DB => {
                let index = cursor.read_length()?;
                let count = target.keyspace().database_count();
                records.db = target.database(index).ok_or(RdbErrorKind::Database { index, count })?;
            }
            opcode::OP_RESIZE_DB => {
                cursor.read_length()?;
                cursor.read_length()?;
            }
            opcode::OP_SLOT_INFO => {
                for _ in 0..3 {
                    cursor.read_length()?;
                }
            }
            opcode::OP_AUX => {
                let (mut digits, mut other_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
                let (name, value) = (cursor.read_string(buffer)?, cursor.read_string(other_buffer)?);
                let (name, value) = (name.bytes(&mut digits), value.bytes(&mut other_digits));
                if name == b"repl-offset" {
                    // Keep expired keys: replicas that resume from this offset still have them, so their
                    // deletion must be replicated.
                    records.options.expired_before_ms = i64::MIN;
                }
                if name == ITEM_AUX_FIELD.as_bytes() {
                    let item =
                        Item::parse_text(value).ok_or(RdbErrorKind::Malformed(MEMCACHED_METADATA_ERROR))?.0;
                    records.attributes.item = item;
                } else if name == once::message::AUX_FIELD.as_bytes() {
                    let applied = target.keyspace().once.apply(value, OnceLimits::NONE);
                    applied.ok_or(RdbErrorKind::Malformed("invalid idempotency token records"))?;
                } else if name == CATALOG_AUX_FIELD.as_bytes() {
                    let merged = target.keyspace().search.merge_catalog(value, BackfillCause::ReplacedKeys);
                    merged.map_err(|_| RdbErrorKind::Malformed("invalid search index definitions"))?;
                } else if name == SAVED_INDEX_AUX_FIELD.as_bytes() {
                    if let Err(reason) = target.on_saved_index(value)
                        && !std::mem::replace(&mut self.has_logged_saved_index, true)
                    {
                        let line = format!(
                            "a saved search index is ignored because {reason}; it is rebuilt from the keys"
                        );
                        pycluster_system::log_lines::add(&line);
                    }
                } else if !target.keyspace().apply_state_field(name, value)
                    && self.aux.len() < AUX_COUNT_MAX
                    && name.len().max(value.len()) <= aux_bytes_max(name)
                {
                    self.aux.push((name.to_vec(), value.to_vec()));
                }
            }
            opcode::OP_FUNCTION => {
                let mut digits = itoa::Buffer::new();
                self.libraries.push(cursor.read_string(buffer)?.bytes(&mut digits).to_vec());
                records.counts.functions += 1;
            }
            opcode::OP_MODULE_AUX => {
                // The module type ID, and the phase in which the module loads this data.
                let id = cursor.read_length()?;
                cursor.read_length()?;
                cursor.read_length()?;
                self.skipped.add_aux(id);
                records.counts.module_data += 1;
                self.state = State::ModuleData { remaining: 0 };
            }
            opcode::OP_REDIS_KEY_META if !self.valkey => {
                self.state = State::KeyMetadata { remaining: cursor.read_length()? };
                self.skipped.add_key_metadata();
                records.counts.module_data += 1;
            }
            opcode::OP_REDIS_HASH_TEMPLATE if !self.valkey => {
                self.state =
                    State::TemplateNames { remaining: self.reader.templates.begin_template(cursor)? };
            }
            // Ignored: this server has no per-key eviction exemption.
            opcode::OP_REDIS_NO_EVICTION if !self.valkey => {}
            opcode::OP_FUNCTION_PRERELEASE => {
                return Err(RdbErrorKind::Unsupported("a function library from a Redis 7 prerelease").into());
            }
            opcode::OP_SLOT_IMPORT => {
                return Err(RdbErrorKind::Unsupported("a slot that is being imported").into());
            }
            opcode::OP_EOF => {
                let has_checksum = self.version >= CHECKSUM_VERSION_MIN;
                self.state = if has_checksum { State::Checksum } else { State::Done };
            }
            type_code => {
                let is_supported = match self.reader.start(type_code, self.valkey) {
                    Err(RdbErrorKind::Unsupported(_)) => false,
                    started => started.map(|()| true)?,
                };
                let mut digits = itoa::Buffer::new();
                let key = cursor.read_string(buffer)?;
                self.key.clear();
                self.key.extend_from_slice(key.bytes(&mut digits));
                if !is_supported {
                    let module_id = is_module_value(type_code).then(|| cursor.read_length()).transpose()?;
                    if !module_id
                        .is_some_and(|id| type_code == opcode::TYPE_MODULE && self.reader.start_module(id))
                    {
                        let description = describe_unsupported(&self.key, type_code, self.valkey, module_id);
                        return Err(RdbErrorKind::UnsupportedKey(description.into()).into());
                    }
                }
                self.state = State::Value(type_code);
            }
        }
        Ok(())
    }

    fn read_value<T: LoadTarget>(
        &mut self,
        cursor: &mut Cursor<'_>,
        type_code: u8,
        target: &mut T,
    ) -> Step<()> {
        let Self { records, reader, .. } = self;
        let built = {
            let LoadOptions { limits, expired_before_ms, .. } = &records.options;
            BuildContext::with_keyspace(target.keyspace(), limits, *expired_before_ms, |context| {
                if reader.step(cursor, context)? {
                    Ok(Some(reader.finish(context)?))
                } else {
                    Ok::<_, StopReason>(None)
                }
            })?
        };
        match built {
            None => {}
            Some(BuiltValue::Value(NewValue::Object(object))) if matches!(*object, Object::Stream(_)) => {
                self.stream = Some(object);
                self.state = State::StreamExtras(type_code);
            }
            Some(built) => {
                records.store(target, &self.key, type_code, built)?;
                records.counts.expired_fields += self.reader.take_expired_fields();
                self.state = State::Record;
            }
        }
        Ok(())
    }

    /// Adds the key to the error for a module's value, which may be intact and only exceed a limit of its type.
    #[cold]
    fn name_key(&self, stop: StopReason, type_code: u8) -> StopReason {
        match stop {
            StopReason::Invalid(RdbErrorKind::Malformed(problem)) if is_module_value(type_code) => {
                let description = format!("{} can't be loaded: {problem}", describe_key(&self.key));
                RdbErrorKind::InvalidValue(description.into()).into()
            }
            other => other,
        }
    }

    /// Reads one auxiliary field that extends the preceding stream. If the next record is anything else,
    /// stores the stream and leaves that record unread.
    fn read_stream_extras<T: LoadTarget>(
        &mut self,
        cursor: &mut Cursor<'_>,
        type_code: u8,
        target: &mut T,
    ) -> Step<()> {
        let [name_buffer, value_buffer] = &mut self.buffers;
        let (mut digits, mut other_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
        if cursor.read_byte()? == opcode::OP_AUX
            && cursor.read_string(name_buffer)?.bytes(&mut digits) == STREAM_AUX_FIELD.as_bytes()
        {
            let field = cursor.read_string(value_buffer)?;
            if let Some(Object::Stream(stream)) = self.stream.as_deref_mut() {
                stream_extras::apply(stream, field.bytes(&mut other_digits))
                    .ok_or(RdbErrorKind::Malformed("invalid extra fields for a stream"))?;
            }
            return Ok(());
        }
        cursor.take_from_start(0)?;
        self.state = State::Record;
        match self.stream.take() {
            Some(object) => Ok(self.records.store(
                target,
                &self.key,
                type_code,
                BuiltValue::Value(NewValue::Object(object)),
            )?),
            None => Ok(()),
        }
    }

    fn skip_module_data(&mut self, cursor: &mut Cursor<'_>, remaining: u64) -> Step<()> {
        if !skip_module_item(cursor, &mut self.buffers[0])? {
            self.state = State::KeyMetadata { remaining };
        }
        Ok(())
    }

    fn verify_checksum(&mut self, cursor: &mut Cursor<'_>) -> Step<()> {
        let stored = cursor.read_i64()? as u64;
        let computed = self.checksum.value();
        // A stored checksum of 0 means that checksums were disabled.
        if stored != 0 && stored != computed {
            return Err(RdbErrorKind::Checksum { stored, computed }.into());
        }
        self.has_checksum = stored != 0;
        self.state = State::Done;
        Ok(())
    }

    /// Returns true if the end of the snapshot has been reached.
    pub fn is_finished(&self) -> bool {
        self.state == State::Done && self.envelope.as_ref().is_none_or(|envelope| envelope.frame.is_done())
    }

    /// Verifies that the snapshot is complete. Call this at the end of the input.
    ///
    /// # Errors
    /// Fails if the snapshot is truncated.
    pub fn finish(&self) -> Result<(), RdbError> {
        if self.is_finished() {
            return Ok(());
        }
        let pending = if self.envelope.is_some() { 0 } else { self.pending.len() as u64 };
        let offset = self.offset() + pending;
        Err(RdbError { offset, reason: RdbErrorKind::Truncated })
    }

    /// Verifies that the finished snapshot occupies the entire file of `total_bytes`.
    ///
    /// # Errors
    /// Fails if there is trailing data.
    pub fn check_length(&self, total_bytes: u64) -> Result<(), RdbError> {
        if self.offset() == total_bytes {
            return Ok(());
        }
        let reason = RdbErrorKind::Malformed("unexpected data after the end of the RDB snapshot");
        Err(RdbError { offset: self.offset(), reason })
    }

    /// Returns true if the finished snapshot had a checksum.
    pub fn has_checksum(&self) -> bool {
        self.has_checksum || self.envelope.as_ref().is_some_and(|envelope| envelope.frame.has_checksum())
    }

    /// Returns the number of input bytes parsed so far.
    pub fn offset(&self) -> u64 {
        self.envelope.as_ref().map_or(self.offset, |envelope| envelope.offset)
    }

    /// Returns the counts of the records loaded so far.
    pub fn counts(&self) -> LoadCounts {
        self.records.counts
    }

    /// Returns the RDB version, which is 0 before the header is read, and whether it uses Valkey's numbering.
    pub fn version(&self) -> (u32, bool) {
        (self.version, self.valkey)
    }

    /// Returns the auxiliary fields in file order, such as `redis-ver` and `repl-id`.
    pub(crate) fn aux_fields(&self) -> &[(Vec<u8>, Vec<u8>)] {
        &self.aux
    }

    /// Returns the value of the field `name` in [`aux`](Self::aux).
    pub fn aux_value(&self, name: &[u8]) -> Option<&[u8]> {
        self.aux.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_slice())
    }

    /// Takes the source code of the function libraries read so far.
    pub fn take_libraries(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.libraries)
    }

    /// Logs the module data that was skipped. `source` names the file or the sender.
    pub fn log_skipped_module_data(&self, source: impl std::fmt::Display) {
        for warning in self.skipped.warnings() {
            pycluster_system::log_lines::add(&format!("{source}: {warning}"));
        }
    }

    /// Frees a partially built value. The loader must not be used afterwards.
    pub fn abandon(&mut self, keyspace: &mut Keyspace) {
        let mut database = keyspace.database_mut(0);
        self.reader.abandon(database.allocator_and_hasher().0);
    }
}

impl std::fmt::Debug for Loader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Loader {{ {:?} at {} }}", self.state, self.offset)
    }
}

/// Returns the size above which the loader does not keep an auxiliary field.
fn aux_bytes_max(name: &[u8]) -> usize {
    if name == DISCONNECTED_AUX_FIELD.as_bytes() {
        1 << 20
    } else if name == SUBSCRIPTIONS_AUX_FIELD.as_bytes() {
        32 << 20
    } else {
        AUX_BYTES_MAX
    }
}

/// Returns true if this RDB version can be loaded. With `allow_newer`, unknown newer versions are accepted
/// too.
pub(crate) fn supports_version(version: u32, valkey: bool, allow_newer: bool) -> bool {
    versions::is_known(version, valkey) || allow_newer && versions::is_newer_than_known(version, valkey)
}
