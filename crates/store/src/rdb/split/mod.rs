//! Splits an RDB snapshot into keys, each with its value as a `DUMP` payload.
//!
//! This is used to import another server's snapshot into a cluster key by key. A value has the same bytes in
//! a snapshot and in a payload, so nothing is decoded. A single pass over chunks of any size finds where each
//! value ends. It holds one value in memory at a time, unless the caller takes the value in parts. `RESTORE`
//! validates the values.

mod error;
mod layout;
mod skipper;
mod template;

pub use error::SplitError;

use super::crc64::Crc64;
use super::modules::{SkippedModuleData, describe_unsupported, is_module_value, loadable_type};
use super::{lzf, opcode, versions};
use crate::keyspace::ITEM_AUX_FIELD;
use crate::search::CATALOG_AUX_FIELD;
use layout::{Layout, layout_of};
use skipper::{ValueSkipper, decode_length, decode_string_header};
use template::Templates;

/// Maximum size of an item that must be buffered completely, such as a key's name. No longer string can be stored.
const ITEM_BYTES_MAX: usize = i32::MAX as usize;
/// The first RDB version that has a checksum.
const CHECKSUM_VERSION_MIN: u16 = 5;

/// One key of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub db: u64,
    pub read_key: Vec<u8>,
    /// Unix time in milliseconds.
    pub expiry_ms: Option<i64>,
    /// The payload for `RESTORE`, without the parts that [`Splitter::take_payload_part`] has returned.
    pub payload: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Header,
    Opcode,
    /// A non-key record, which is skipped.
    Skip,
    /// A hash template.
    Template,
    /// The source code of a function library.
    Library,
    /// The value of the auxiliary field with the search catalog.
    SearchCatalog,
    Key {
        number: u8,
    },
    /// The template ID of a hash whose values follow.
    TemplateId,
    Value,
    Checksum,
    Done,
}

/// An incremental splitter for one snapshot.
#[derive(Debug)]
pub struct Splitter {
    state: State,
    /// Buffered input. The bytes from `at` onwards are not consumed yet.
    pending: Vec<u8>,
    at: usize,
    crc: Crc,
    version: u16,
    valkey: bool,
    skipper: ValueSkipper,
    db: u64,
    expiry_ms: Option<i64>,
    key: Vec<u8>,
    payload: Vec<u8>,
    /// The checksum of the parts of the current payload that the caller has taken, if there are any.
    taken_parts: Option<Crc>,
    /// The auxiliary field with the next key's memcached metadata. It precedes the key in a snapshot, but
    /// follows the value in a payload.
    memcached_metadata: Vec<u8>,
    templates: Templates,
    functions: u64,
    libraries: Vec<Vec<u8>>,
    search_catalog: Option<Vec<u8>>,
    skipped: SkippedModuleData,
    /// Whether values are skipped instead of being returned as records.
    is_counting: bool,
    keys: u64,
}

/// The running checksum, and the offset in `pending` that it covers.
#[derive(Default)]
struct Crc {
    sum: Crc64,
    at: usize,
}

impl std::fmt::Debug for Crc {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Crc").field("at", &self.at).finish_non_exhaustive()
    }
}

impl Default for Splitter {
    fn default() -> Self {
        Self {
            state: State::Header,
            pending: Vec::new(),
            at: 0,
            crc: Crc::default(),
            version: 0,
            valkey: false,
            skipper: ValueSkipper::default(),
            db: 0,
            expiry_ms: None,
            key: Vec::new(),
            payload: Vec::new(),
            taken_parts: None,
            memcached_metadata: Vec::new(),
            templates: Templates::default(),
            functions: 0,
            libraries: Vec::new(),
            search_catalog: None,
            skipped: SkippedModuleData::default(),
            is_counting: false,
            keys: 0,
        }
    }
}

impl Splitter {
    /// Creates a splitter that only counts keys. It buffers no value, and accepts the values of any module.
    pub fn counting() -> Self {
        Self { is_counting: true, ..Self::default() }
    }

    /// Returns the number of keys that have begun so far.
    pub fn key_count(&self) -> u64 {
        self.keys
    }

    /// Consumes the next chunk, which may have any size, and appends the completed keys to `records`. Returns
    /// true when the snapshot has ended.
    ///
    /// # Errors
    /// Fails if the snapshot is invalid or unsupported. The splitter must not be fed again.
    pub fn feed(&mut self, bytes: &[u8], records: &mut Vec<Record>) -> Result<bool, SplitError> {
        self.libraries.clear();
        self.pending.extend_from_slice(bytes);
        while self.state != State::Done && self.step(records)? {}
        self.add_to_checksum();
        self.pending.drain(..self.at);
        (self.at, self.crc.at) = (0, 0);
        Ok(self.state == State::Done)
    }

    /// Takes the buffered bytes of an incomplete payload, if there are at least `bytes_min`, and returns them
    /// after the key. The next record has the rest of that payload.
    pub fn take_payload_part(&mut self, bytes_min: usize) -> Option<(&[u8], Vec<u8>)> {
        if self.state != State::Value || self.payload.len() < bytes_min || self.needs_template_inlining() {
            return None;
        }
        self.taken_parts.get_or_insert_default().sum.update(&self.payload);
        Some((&self.key, std::mem::take(&mut self.payload)))
    }

    /// Returns whether the current payload must be rewritten when it is complete.
    fn needs_template_inlining(&self) -> bool {
        self.taken_parts.is_none()
            && !self.valkey
            && self.payload.first() == Some(&opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF)
    }

    /// Takes the bytes that were fed after the end of the snapshot.
    pub fn take_trailing_bytes(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.pending)
    }

    /// Returns the number of function libraries so far.
    pub fn library_count(&self) -> u64 {
        self.functions
    }

    /// Returns the source code of the function libraries completed by the last call to [`feed`](Self::feed).
    pub fn libraries(&self) -> &[Vec<u8>] {
        &self.libraries
    }

    /// Returns the encoded definitions of the search indexes, once they have been read. They precede the keys.
    pub fn search_catalog(&self) -> Option<&[u8]> {
        self.search_catalog.as_deref()
    }

    /// Returns warnings about the module data skipped so far.
    pub fn warnings(&self) -> Vec<String> {
        self.skipped.warnings()
    }

    /// Consumes the next item. Returns false if more input is needed.
    fn step(&mut self, records: &mut Vec<Record>) -> Result<bool, SplitError> {
        match self.state {
            State::Header => self.read_header(),
            State::Opcode => self.read_opcode(),
            State::Skip => {
                let (consumed, done) = self.skipper.advance(&self.pending[self.at..])?;
                self.at += consumed;
                if done {
                    self.state = State::Opcode;
                }
                Ok(done)
            }
            State::Template => self.read_template(),
            State::Library | State::SearchCatalog => self.read_library_or_catalog(),
            State::Key { number } => self.read_key(number),
            State::TemplateId => self.read_template_id(),
            State::Value if self.is_counting => {
                self.payload.clear();
                self.state = State::Skip;
                Ok(true)
            }
            State::Value => self.read_value(records),
            State::Checksum => self.read_checksum(),
            State::Done => Ok(false),
        }
    }

    fn read_header(&mut self) -> Result<bool, SplitError> {
        let Some(header) = self.take(opcode::HEADER_BYTES) else {
            return Ok(false);
        };
        let digits = header.strip_prefix(opcode::VALKEY_MAGIC.as_slice());
        let valkey = digits.is_some();
        let digits = digits.or_else(|| header.strip_prefix(opcode::MAGIC.as_slice()));
        let digits =
            digits.and_then(|digits| std::str::from_utf8(digits).ok()).ok_or(SplitError::NoHeader)?;
        let version: u16 = digits.parse().map_err(|_| SplitError::NoHeader)?;
        if !versions::is_known(version.into(), valkey) {
            return Err(SplitError::Version(version));
        }
        (self.version, self.valkey, self.state) = (version, valkey, State::Opcode);
        Ok(true)
    }

    fn read_opcode(&mut self) -> Result<bool, SplitError> {
        let Some(&number) = self.pending.get(self.at) else {
            return Ok(false);
        };
        let skipped_items = match number {
            opcode::OP_SELECT_DB => {
                let Some((bytes, db)) = decode_length(&self.pending[self.at + 1..])? else {
                    return Ok(false);
                };
                self.at += 1 + bytes;
                self.db = db;
                return Ok(true);
            }
            opcode::OP_EXPIRY_MS | opcode::OP_EXPIRY_S => return Ok(self.read_expiry(number)),
            opcode::OP_EOF => {
                self.at += 1;
                self.add_to_checksum();
                self.state = if self.version < CHECKSUM_VERSION_MIN { State::Done } else { State::Checksum };
                return Ok(true);
            }
            opcode::OP_AUX if self.may_be_aux_field(CATALOG_AUX_FIELD) => {
                if self.take(2 + CATALOG_AUX_FIELD.len()).is_none() {
                    return Ok(false);
                }
                self.skipper.start(layout::TEXT);
                self.state = State::SearchCatalog;
                return Ok(true);
            }
            opcode::OP_AUX => match self.memcached_metadata_length() {
                Some(0) => layout::AUX,
                Some(bytes) => {
                    self.memcached_metadata = self.pending[self.at..self.at + bytes].to_vec();
                    self.at += bytes;
                    return Ok(true);
                }
                None => return Ok(false),
            },
            opcode::OP_RESIZE_DB => layout::RESIZE_DB,
            opcode::OP_SLOT_INFO => layout::SLOT_INFO,
            opcode::OP_SLOT_IMPORT if self.valkey => layout::SLOT_IMPORT,
            opcode::OP_REDIS_KEY_META if !self.valkey => {
                self.skipped.add_key_metadata();
                layout::KEY_META
            }
            opcode::OP_REDIS_NO_EVICTION if !self.valkey => layout::NOTHING,
            opcode::OP_REDIS_HASH_TEMPLATE if !self.valkey => {
                self.at += 1;
                self.skipper.start(layout::HASH_TEMPLATE);
                self.state = State::Template;
                return Ok(true);
            }
            opcode::OP_MODULE_AUX => {
                let Some((_, id)) = decode_length(&self.pending[self.at + 1..])? else {
                    return Ok(false);
                };
                self.skipped.add_aux(id);
                layout::MODULE_DATA
            }
            opcode::OP_IDLE => layout::IDLE,
            opcode::OP_FREQUENCY => layout::FREQUENCY,
            opcode::OP_FUNCTION => {
                self.functions += 1;
                self.at += 1;
                self.skipper.start(layout::FUNCTION);
                self.state = State::Library;
                return Ok(true);
            }
            opcode::OP_FUNCTION_PRERELEASE => {
                return Err(SplitError::Malformed("function library from a Redis 7 prerelease"));
            }
            number => {
                layout_of(number, self.valkey).ok_or(SplitError::Type(number))?;
                self.at += 1;
                self.state = State::Key { number };
                return Ok(true);
            }
        };
        self.at += 1;
        self.skipper.start(skipped_items);
        self.state = State::Skip;
        Ok(true)
    }

    /// Returns the length of the next auxiliary field if it holds memcached metadata, 0 for any other field,
    /// or `None` if more input is needed.
    fn memcached_metadata_length(&self) -> Option<usize> {
        // The opcode, the name's length, the name and the value's length. Both lengths fit in one byte.
        const HEAD_BYTES: usize = 2 + ITEM_AUX_FIELD.len() + 1;
        let bytes = &self.pending[self.at..];
        if !self.may_be_aux_field(ITEM_AUX_FIELD) {
            return Some(0);
        }
        let total = HEAD_BYTES + usize::from(*bytes.get(HEAD_BYTES - 1)?);
        (bytes.len() >= total).then_some(total)
    }

    /// Returns whether the available bytes of the next auxiliary field are consistent with this short name.
    fn may_be_aux_field(&self, name: &str) -> bool {
        let expected = std::iter::once(name.len() as u8).chain(name.bytes());
        self.pending[self.at + 1..].iter().zip(expected).all(|(byte, expected)| *byte == expected)
    }

    fn read_expiry(&mut self, number: u8) -> bool {
        let bytes = &self.pending[self.at + 1..];
        let (width, expiry_ms) = if number == opcode::OP_EXPIRY_MS {
            (8, bytes.first_chunk().map(|bytes| i64::from_le_bytes(*bytes)))
        } else {
            (4, bytes.first_chunk().map(|bytes| i64::from(i32::from_le_bytes(*bytes)) * 1_000))
        };
        if expiry_ms.is_some() {
            self.at += 1 + width;
            self.expiry_ms = expiry_ms;
        }
        expiry_ms.is_some()
    }

    fn read_key(&mut self, number: u8) -> Result<bool, SplitError> {
        let bytes = &self.pending[self.at..];
        let Some((head, length)) = decode_string_header(bytes)? else {
            return Ok(false);
        };
        let length =
            usize::try_from(length).map_err(|_| SplitError::Malformed("key length is out of range"))?;
        if length > ITEM_BYTES_MAX {
            return Err(SplitError::Malformed("key is too long"));
        }
        let Some(body) = bytes[head..].get(..length) else {
            return Ok(false);
        };
        let module_id = if is_module_value(number) {
            let Some((_, id)) = skipper::decode_length(&bytes[head + length..])? else {
                return Ok(false);
            };
            Some(id)
        } else {
            None
        };
        self.key = decode_string(&bytes[..head], body)?;
        self.at += head + length;
        self.keys += 1;
        let accepts_module = self.is_counting || module_id.and_then(loadable_type).is_some();
        match layout_of(number, self.valkey) {
            Some(Layout::Items(items)) => self.skipper.start(items),
            _ if number == opcode::TYPE_MODULE && accepts_module => self.skipper.start(layout::MODULE_DATA),
            Some(Layout::Unsupported) => {
                return Err(SplitError::Unsupported(describe_unsupported(
                    &self.key,
                    number,
                    self.valkey,
                    module_id,
                )));
            }
            None => return Err(SplitError::Type(number)),
        }
        self.payload.push(number);
        let uses_template = number == opcode::TYPE_REDIS_HASH_TEMPLATE_REF && !self.valkey;
        self.state = if uses_template { State::TemplateId } else { State::Value };
        Ok(true)
    }

    fn read_library_or_catalog(&mut self) -> Result<bool, SplitError> {
        let done = self.copy_to_payload()?;
        if done {
            let encoded = std::mem::take(&mut self.payload);
            let (head, _) = decode_string_header(&encoded)?
                .ok_or(SplitError::Malformed("function library or search catalog is empty"))?;
            let text = decode_string(&encoded[..head], &encoded[head..])?;
            match self.state {
                State::Library => self.libraries.push(text),
                _ => self.search_catalog = Some(text),
            }
            self.state = State::Opcode;
        }
        Ok(done)
    }

    fn read_template(&mut self) -> Result<bool, SplitError> {
        let done = self.copy_to_payload()?;
        if done {
            self.templates.add(&std::mem::take(&mut self.payload))?;
            self.state = State::Opcode;
        }
        Ok(done)
    }

    fn read_template_id(&mut self) -> Result<bool, SplitError> {
        let Some((bytes, number)) = decode_length(&self.pending[self.at..])? else {
            return Ok(false);
        };
        self.at += bytes;
        let (head, fields) = self.templates.payload_prefix(number)?;
        self.payload = head;
        self.skipper.start_repeated(layout::TEXT, fields);
        self.state = State::Value;
        Ok(true)
    }

    /// Copies the available bytes of the current item to `payload`. Returns true when the item is complete.
    fn copy_to_payload(&mut self) -> Result<bool, SplitError> {
        let bytes = &self.pending[self.at..];
        let (consumed, done) = self.skipper.advance(bytes)?;
        self.payload.extend_from_slice(&bytes[..consumed]);
        self.at += consumed;
        if self.payload.len() > ITEM_BYTES_MAX && self.state != State::Value {
            return Err(SplitError::Malformed(
                "function library, search catalog or hash template is too long",
            ));
        }
        Ok(done)
    }

    fn read_value(&mut self, records: &mut Vec<Record>) -> Result<bool, SplitError> {
        let done = self.copy_to_payload()?;
        if done {
            if self.needs_template_inlining() {
                self.payload = self.templates.inline_template(&self.payload[1..])?;
            }
            self.payload.append(&mut self.memcached_metadata);
            self.payload.extend_from_slice(&self.version.to_le_bytes());
            let mut sum = self.taken_parts.take().unwrap_or_default().sum;
            sum.update(&self.payload);
            self.payload.extend_from_slice(&sum.value().to_le_bytes());
            records.push(Record {
                db: self.db,
                read_key: std::mem::take(&mut self.key),
                expiry_ms: self.expiry_ms.take(),
                payload: std::mem::take(&mut self.payload),
            });
            self.state = State::Opcode;
        }
        Ok(done)
    }

    fn read_checksum(&mut self) -> Result<bool, SplitError> {
        let sum = self.crc.sum.value();
        let Some(stored) = self.take(opcode::CHECKSUM_BYTES) else {
            return Ok(false);
        };
        // A zero checksum means that the sender did not compute one.
        if stored != [0; opcode::CHECKSUM_BYTES] && stored != sum.to_le_bytes() {
            return Err(SplitError::Checksum);
        }
        self.state = State::Done;
        Ok(true)
    }

    fn take(&mut self, count: usize) -> Option<&[u8]> {
        let taken = self.pending[self.at..].get(..count)?;
        self.at += count;
        Some(taken)
    }

    fn add_to_checksum(&mut self) {
        self.crc.sum.update(&self.pending[self.crc.at..self.at]);
        self.crc.at = self.at;
    }
}

/// Decodes a complete string from its header and data.
fn decode_string(head: &[u8], body: &[u8]) -> Result<Vec<u8>, SplitError> {
    let number = match (head[0], body) {
        (opcode::STRING_INT8, &[byte]) => i32::from(byte as i8),
        (opcode::STRING_INT16, &[low, high]) => i32::from(i16::from_le_bytes([low, high])),
        (opcode::STRING_INT32, &[a, b, c, d]) => i32::from_le_bytes([a, b, c, d]),
        (opcode::STRING_LZF, compressed) => {
            let bytes = decode_length(&head[1..])?
                .and_then(|(first, _)| decode_length(&head[1 + first..]).ok().flatten());
            let bytes = bytes.and_then(|(_, bytes)| usize::try_from(bytes).ok());
            let bytes = bytes.filter(|bytes| *bytes <= ITEM_BYTES_MAX);
            let bytes = bytes.ok_or(SplitError::Malformed("invalid length of a compressed string"))?;
            return lzf::decompress(compressed, bytes)
                .map_err(|_| SplitError::Malformed("corrupt LZF-compressed string"));
        }
        _ => return Ok(body.to_vec()),
    };
    Ok(number.to_string().into_bytes())
}

#[cfg(test)]
mod tests;
