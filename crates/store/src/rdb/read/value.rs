//! Reads a value of any type incrementally, one element per step.

mod template;

use pycluster_memory::SlabAllocator;

use super::context::{BuildContext, BuiltValue};
use super::cursor::{Cursor, Step};
use super::error::RdbErrorKind;
use super::hash::HashLoader;
use super::list::ListLoader;
use super::listpack::Listpack;
use super::module::ModuleValueLoader;
use super::set::SetLoader;
use super::sorted_set::{SortedSetLoader, parse_score};
use super::stream::{StreamLoader, StreamVersion};
use super::string::{RdbString, StringBuffer};
use super::ziplist::{Ziplist, Zipmap};
use crate::collections::SetEncoding;
use crate::keyspace::NewValue;
use crate::rdb::opcode;
use crate::rdb::versions::describe_unsupported_type;
use template::{FieldNames, Templates};

/// In the oldest sorted set format, these length bytes stand for NaN and the infinities.
const SCORE_NAN: u8 = 253;
const SCORE_INFINITY: u8 = 254;
const SCORE_NEGATIVE_INFINITY: u8 = 255;

/// The serialized layout of a value: either a count followed by that many elements, or a single string blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    List,
    ListZiplist,
    /// A node count, then one ziplist per node.
    ListOfZiplists,
    /// A node count, then each node's container type (plain element or listpack) and its string.
    ListOfNodes,
    Set,
    SetIntset,
    SetListpack,
    /// Scores are stored as text.
    SortedSetText,
    SortedSet,
    SortedSetZiplist,
    SortedSetListpack,
    Hash,
    HashZipmap,
    HashZiplist,
    HashListpack,
    /// Valkey's format: an expiry follows each value.
    HashWithExpiries,
    /// Redis's format: an expiry precedes each name. With `has_min_expiry`, the expiry is relative to the
    /// minimum expiry in the header.
    HashWithRelativeExpiries {
        has_min_expiry: bool,
    },
    /// A listpack of name, value and expiry triples. The minimum expiry in the header is redundant.
    HashListpackWithExpiries {
        has_min_expiry: bool,
    },
    /// Redis's format: only the values, with the field names in a template. The template is inline (`inline`)
    /// or defined earlier in the file. The values are separate strings, or a listpack that starts with the
    /// template ID (`packed`).
    TemplateHash {
        packed: bool,
        inline: bool,
    },
    Stream(StreamVersion),
    /// The fields of an extension value, up to an end marker.
    Module,
}

impl Layout {
    fn from_type_code(type_code: u8, valkey: bool) -> Result<Self, RdbErrorKind> {
        Ok(match type_code {
            opcode::TYPE_LIST => Self::List,
            opcode::TYPE_SET => Self::Set,
            opcode::TYPE_SORTED_SET_TEXT => Self::SortedSetText,
            opcode::TYPE_HASH => Self::Hash,
            opcode::TYPE_SORTED_SET => Self::SortedSet,
            opcode::TYPE_MODULE_PRERELEASE | opcode::TYPE_MODULE => {
                return Err(RdbErrorKind::Unsupported("a module value"));
            }
            opcode::TYPE_HASH_ZIPMAP => Self::HashZipmap,
            opcode::TYPE_LIST_ZIPLIST => Self::ListZiplist,
            opcode::TYPE_SET_INTSET => Self::SetIntset,
            opcode::TYPE_SORTED_SET_ZIPLIST => Self::SortedSetZiplist,
            opcode::TYPE_HASH_ZIPLIST => Self::HashZiplist,
            opcode::TYPE_LIST_QUICKLIST => Self::ListOfZiplists,
            opcode::TYPE_STREAM => Self::Stream(StreamVersion::First),
            opcode::TYPE_HASH_LISTPACK => Self::HashListpack,
            opcode::TYPE_SORTED_SET_LISTPACK => Self::SortedSetListpack,
            opcode::TYPE_LIST_QUICKLIST_2 => Self::ListOfNodes,
            opcode::TYPE_STREAM_2 => Self::Stream(StreamVersion::WithCounters),
            opcode::TYPE_SET_LISTPACK => Self::SetListpack,
            opcode::TYPE_STREAM_3 => Self::Stream(StreamVersion::WithActiveTimes),
            opcode::TYPE_HASH_FIELD_EXPIRY if valkey => Self::HashWithExpiries,
            opcode::TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE if !valkey => {
                Self::HashWithRelativeExpiries { has_min_expiry: false }
            }
            opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY_PRERELEASE if !valkey => {
                Self::HashListpackWithExpiries { has_min_expiry: false }
            }
            opcode::TYPE_REDIS_HASH_FIELD_EXPIRY if !valkey => {
                Self::HashWithRelativeExpiries { has_min_expiry: true }
            }
            opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY if !valkey => {
                Self::HashListpackWithExpiries { has_min_expiry: true }
            }
            opcode::TYPE_REDIS_STREAM_4 if !valkey => Self::Stream(StreamVersion::WithProducers),
            opcode::TYPE_REDIS_STREAM_5 if !valkey => Self::Stream(StreamVersion::WithReleased),
            opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK if !valkey => {
                Self::TemplateHash { packed: true, inline: true }
            }
            opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF if !valkey => {
                Self::TemplateHash { packed: true, inline: false }
            }
            opcode::TYPE_REDIS_HASH_TEMPLATE if !valkey => Self::TemplateHash { packed: false, inline: true },
            opcode::TYPE_REDIS_HASH_TEMPLATE_REF if !valkey => {
                Self::TemplateHash { packed: false, inline: false }
            }
            type_code => {
                return Err(match describe_unsupported_type(type_code, valkey) {
                    Some(description) => RdbErrorKind::Unsupported(description),
                    None => RdbErrorKind::Type(type_code),
                });
            }
        })
    }
}

/// The parser's state: the item that it expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The element count, or the entire value if it is a blob.
    Header,
    Elements {
        remaining: u64,
    },
    ModuleFields,
    Done,
}

/// Reads non-string values. One reader is reused for consecutive values.
#[derive(Debug)]
pub(super) struct ValueReader {
    layout: Layout,
    state: State,
    /// The minimum field expiry of the current hash.
    min_expiry_ms: i64,
    /// The snapshot's hash templates, and the field names of the current hash.
    pub templates: Templates,
    names: FieldNames,
    buffers: [StringBuffer; 2],
    list: ListLoader,
    set: SetLoader,
    sorted_set: SortedSetLoader,
    hash: HashLoader,
    stream: StreamLoader,
    module: ModuleValueLoader,
}

impl Default for ValueReader {
    fn default() -> Self {
        Self {
            layout: Layout::List,
            state: State::Done,
            min_expiry_ms: 0,
            templates: Templates::default(),
            names: FieldNames::default(),
            buffers: Default::default(),
            list: ListLoader::default(),
            set: SetLoader::default(),
            sorted_set: SortedSetLoader::default(),
            hash: HashLoader::default(),
            stream: StreamLoader::default(),
            module: ModuleValueLoader::default(),
        }
    }
}

impl ValueReader {
    /// Starts a value with type code `type_code`. `valkey` selects Valkey's type codes where they differ from
    /// Redis's.
    ///
    /// # Errors
    /// Fails if the type is unknown or unsupported.
    pub(super) fn start(&mut self, type_code: u8, valkey: bool) -> Result<(), RdbErrorKind> {
        self.layout = Layout::from_type_code(type_code, valkey)?;
        self.state = State::Header;
        Ok(())
    }

    /// Starts a value of type `TYPE_MODULE`, whose module type ID `id` has been read. Returns false if no
    /// registered type can load it.
    pub(crate) fn start_module(&mut self, id: u64) -> bool {
        (self.layout, self.state) = (Layout::Module, State::ModuleFields);
        self.module.start(id)
    }

    /// Reads the next item. Returns true when the value is complete. A step that needs more input has no
    /// effect.
    pub(super) fn step(&mut self, cursor: &mut Cursor<'_>, context: &mut BuildContext<'_>) -> Step<bool> {
        match self.state {
            State::Header => self.read_header(cursor, context)?,
            State::Elements { .. } if matches!(self.layout, Layout::Stream(_)) => {
                if self.stream.step(cursor, &mut self.buffers)? {
                    self.state = State::Done;
                }
            }
            State::Elements { remaining } => {
                self.read_element(cursor, context, remaining)?;
                self.state =
                    if remaining > 1 { State::Elements { remaining: remaining - 1 } } else { State::Done };
            }
            State::ModuleFields => {
                if self.module.step(cursor, &mut self.buffers[0])? {
                    self.state = State::Done;
                }
            }
            State::Done => {}
        }
        Ok(self.state == State::Done)
    }

    /// Reads the element count, or the blob.
    fn read_header(&mut self, cursor: &mut Cursor<'_>, context: &mut BuildContext<'_>) -> Step<()> {
        if let Layout::TemplateHash { packed, inline } = self.layout {
            return self.read_template_header(cursor, context, packed, inline);
        }
        let min_expiry_ms = match self.layout {
            Layout::HashWithRelativeExpiries { has_min_expiry: true }
            | Layout::HashListpackWithExpiries { has_min_expiry: true } => cursor.read_i64()?,
            _ => 0,
        };
        let has_count = !matches!(
            self.layout,
            Layout::ListZiplist
                | Layout::SetIntset
                | Layout::SetListpack
                | Layout::SortedSetZiplist
                | Layout::SortedSetListpack
                | Layout::HashZipmap
                | Layout::HashZiplist
                | Layout::HashListpack
                | Layout::HashListpackWithExpiries { .. }
        );
        if !has_count {
            self.read_blob(cursor, context)?;
            self.state = State::Done;
            return Ok(());
        }
        let remaining = cursor.read_length()?;
        self.min_expiry_ms = min_expiry_ms;
        match self.layout {
            Layout::Set => self.set.start_with_count(remaining, &context.limits.set),
            Layout::SortedSetText | Layout::SortedSet => self.sorted_set.start_with_count(remaining, context),
            Layout::Hash => self.hash.start(remaining > context.limits.hash.entries as u64),
            Layout::HashWithExpiries => self.hash.start(true),
            Layout::HashWithRelativeExpiries { .. } => self.hash.start(false),
            Layout::Stream(version) => self.stream.start(version, remaining),
            _ => self.list.start(),
        }
        let is_empty = remaining == 0 && !matches!(self.layout, Layout::Stream(_));
        self.state = if is_empty { State::Done } else { State::Elements { remaining } };
        Ok(())
    }

    fn read_blob(&mut self, cursor: &mut Cursor<'_>, context: &mut BuildContext<'_>) -> Step<()> {
        let RdbString::Bytes(blob) = cursor.read_string(&mut self.buffers[0])? else {
            return Err(RdbErrorKind::Malformed("packed collection is encoded as an integer").into());
        };
        match self.layout {
            Layout::ListZiplist => {
                self.list.start();
                self.list.push_node(context, Ziplist::new(blob)?)?;
            }
            Layout::SetIntset => {
                self.set.start(SetEncoding::IntSet);
                self.set.add_intset(blob)?;
            }
            Layout::SetListpack => {
                self.set.start(SetEncoding::ListPack);
                let mut digits = itoa::Buffer::new();
                for member in Listpack::new(blob)? {
                    self.set.push(context, member?.bytes(&mut digits))?;
                }
            }
            Layout::SortedSetZiplist | Layout::SortedSetListpack => {
                self.sorted_set.start();
                if self.layout == Layout::SortedSetZiplist {
                    self.sorted_set.add_all(context, Ziplist::new(blob)?)?;
                } else {
                    self.sorted_set.add_all(context, Listpack::new(blob)?)?;
                }
            }
            _ => {
                self.hash.start(false);
                match self.layout {
                    Layout::HashZipmap => self.hash.add_all(context, Zipmap::new(blob)?, true)?,
                    Layout::HashZiplist => self.hash.add_all(context, Ziplist::new(blob)?, false)?,
                    Layout::HashListpack => self.hash.add_all(context, Listpack::new(blob)?, false)?,
                    _ => self.hash.add_all_expiring(context, Listpack::new(blob)?)?,
                }
            }
        }
        Ok(())
    }

    /// Reads one element. `remaining` is the number of remaining elements, including this one.
    fn read_element(
        &mut self,
        cursor: &mut Cursor<'_>,
        context: &mut BuildContext<'_>,
        remaining: u64,
    ) -> Step<()> {
        let [buffer, other_buffer] = &mut self.buffers;
        match self.layout {
            Layout::ListOfZiplists => match cursor.read_string(buffer)? {
                RdbString::Bytes(blob) => self.list.push_node(context, Ziplist::new(blob)?)?,
                RdbString::Int(_) => {
                    return Err(RdbErrorKind::Malformed("quicklist node is encoded as an integer").into());
                }
            },
            Layout::ListOfNodes => {
                let container = cursor.read_length()?;
                let text = cursor.read_string(buffer)?;
                match (container, text) {
                    (opcode::NODE_PLAIN, text) => self.list.push_plain_node(context, text),
                    (opcode::NODE_PACKED, RdbString::Bytes(blob)) => {
                        self.list.push_node(context, Listpack::new(blob)?)?;
                    }
                    _ => return Err(RdbErrorKind::Malformed("unknown quicklist node container").into()),
                }
            }
            Layout::Set => self.set.add(context, cursor.read_string(buffer)?)?,
            Layout::SortedSet => {
                let member = cursor.read_string(buffer)?;
                let score = cursor.read_f64()?;
                self.sorted_set.add(context, member, score, true)?;
            }
            Layout::SortedSetText => {
                let member = cursor.read_string(buffer)?;
                let score = read_text_score(cursor)?;
                self.sorted_set.add(context, member, score, true)?;
            }
            Layout::Hash => {
                let (name, value) = (cursor.read_string(buffer)?, cursor.read_string(other_buffer)?);
                self.hash.add(context, name, value)?;
            }
            Layout::HashWithExpiries => {
                let (name, value) = (cursor.read_string(buffer)?, cursor.read_string(other_buffer)?);
                let expiry_ms = cursor.read_i64()?;
                self.hash.add_expiring(
                    context,
                    name,
                    value,
                    (expiry_ms != opcode::NO_EXPIRY).then_some(expiry_ms),
                )?;
            }
            Layout::HashWithRelativeExpiries { has_min_expiry } => {
                let time = cursor.read_length()?;
                let (name, value) = (cursor.read_string(buffer)?, cursor.read_string(other_buffer)?);
                let time =
                    i64::try_from(time).map_err(|_| RdbErrorKind::Malformed("invalid hash field expiry"))?;
                let expiry_ms =
                    if has_min_expiry { self.min_expiry_ms.saturating_add(time - 1) } else { time };
                self.hash.add_expiring(context, name, value, (time != 0).then_some(expiry_ms))?;
            }
            Layout::TemplateHash { .. } => {
                let name = &self.names[self.names.len() - remaining as usize];
                self.hash.add(context, RdbString::Bytes(name), cursor.read_string(buffer)?)?;
            }
            _ => self.list.push(context, cursor.read_string(buffer)?),
        }
        Ok(())
    }

    /// Returns the value after [`Self::step`] has reported that it is complete.
    ///
    /// # Errors
    /// Fails on a violation that can only be detected at the end, such as duplicate integers in a set.
    pub(super) fn finish(&mut self, context: &mut BuildContext<'_>) -> Result<BuiltValue<'_>, RdbErrorKind> {
        self.buffers.iter_mut().for_each(StringBuffer::shrink);
        match self.layout {
            Layout::List | Layout::ListZiplist | Layout::ListOfZiplists | Layout::ListOfNodes => {
                Ok(self.list.finish(context))
            }
            Layout::Set | Layout::SetIntset | Layout::SetListpack => self.set.finish(context),
            Layout::SortedSetText
            | Layout::SortedSet
            | Layout::SortedSetZiplist
            | Layout::SortedSetListpack => Ok(self.sorted_set.finish(context)),
            Layout::Stream(_) => Ok(self.stream.finish()),
            Layout::Module => self.module.finish(),
            _ => Ok(self.hash.finish(&context.limits.hash)),
        }
    }

    /// Takes the number of fields of the last hash that were skipped because they had expired.
    pub(crate) fn take_expired_fields(&mut self) -> u64 {
        std::mem::take(&mut self.hash.expired)
    }

    /// Frees a partially built value.
    pub(super) fn abandon(&mut self, slabs: &mut SlabAllocator) {
        self.state = State::Done;
        self.list.abandon(slabs);
        self.set.abandon(slabs);
        self.sorted_set.abandon(slabs);
        self.hash.abandon(slabs);
        self.stream = StreamLoader::default();
        self.module = ModuleValueLoader::default();
    }
}

/// Converts a string to a value. A string that is an integer in canonical form becomes an integer value.
#[inline]
pub(super) fn string_value<'t>(text: RdbString<'t>) -> NewValue<'t> {
    match (text.integer(), text) {
        (Some(value), _) | (None, RdbString::Int(value)) => NewValue::Int(value),
        (None, RdbString::Bytes(bytes)) => NewValue::Bytes(bytes),
    }
}

/// Reads a score in the oldest format: a length byte and digits. Special length bytes stand for NaN and the
/// infinities.
fn read_text_score(cursor: &mut Cursor<'_>) -> Step<f64> {
    match cursor.read_byte()? {
        SCORE_NAN => Ok(f64::NAN),
        SCORE_INFINITY => Ok(f64::INFINITY),
        SCORE_NEGATIVE_INFINITY => Ok(f64::NEG_INFINITY),
        length => Ok(parse_score(RdbString::Bytes(cursor.take(usize::from(length))?))?),
    }
}
