//! Reads a value of any type incrementally, one element per step.

mod template;

use super::cursor::{Cursor, Step};
use super::error::Reason;
use super::hash::HashLoader;
use super::list::ListLoader;
use super::listpack::Listpack;
use super::room::{Built, Room};
use super::set::SetLoader;
use super::sorted_set::{SortedSetLoader, score_of};
use super::stream::{StreamLoader, StreamVersion};
use super::text::{Text, TextBuffer};
use super::ziplist::{Ziplist, Zipmap};
use crate::collections::SetEncoding;
use crate::keyspace::NewValue;
use crate::memory::SlabAllocator;
use crate::rdb::opcode;
use crate::rdb::versions::foreign_type;
use template::{Names, Templates};

/// In the oldest sorted set format, these length bytes stand for NaN and the infinities.
const SCORE_NAN: u8 = 253;
const SCORE_INFINITY: u8 = 254;
const SCORE_NEGATIVE_INFINITY: u8 = 255;

/// The serialized layout of a value: either a count followed by that many elements, or a single string blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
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
    HashWithTimes,
    /// Redis's format: an expiry precedes each name. With `has_least`, it is relative to the minimum expiry
    /// in the header.
    HashWithRelativeTimes {
        has_least: bool,
    },
    /// A listpack of name, value and expiry triples. The minimum expiry in the header is redundant.
    HashListpackWithTimes {
        has_least: bool,
    },
    /// Redis's format: only the values, with the field names in a template. The template is inline (`own`) or
    /// defined earlier in the file. The values are separate strings, or a listpack that starts with the
    /// template ID (`packed`).
    HashOfTemplate {
        packed: bool,
        own: bool,
    },
    Stream(StreamVersion),
}

impl Shape {
    fn of(number: u8, valkey: bool) -> Result<Self, Reason> {
        Ok(match number {
            opcode::TYPE_LIST => Self::List,
            opcode::TYPE_SET => Self::Set,
            opcode::TYPE_SORTED_SET_TEXT => Self::SortedSetText,
            opcode::TYPE_HASH => Self::Hash,
            opcode::TYPE_SORTED_SET => Self::SortedSet,
            opcode::TYPE_MODULE_PRERELEASE | opcode::TYPE_MODULE => {
                return Err(Reason::Unsupported("a module value"));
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
            opcode::TYPE_LIST_NODES => Self::ListOfNodes,
            opcode::TYPE_STREAM_2 => Self::Stream(StreamVersion::WithCounters),
            opcode::TYPE_SET_LISTPACK => Self::SetListpack,
            opcode::TYPE_STREAM_3 => Self::Stream(StreamVersion::WithActiveTimes),
            opcode::TYPE_HASH_FIELD_EXPIRY if valkey => Self::HashWithTimes,
            opcode::TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE if !valkey => {
                Self::HashWithRelativeTimes { has_least: false }
            }
            opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY_PRERELEASE if !valkey => {
                Self::HashListpackWithTimes { has_least: false }
            }
            opcode::TYPE_REDIS_HASH_FIELD_EXPIRY if !valkey => {
                Self::HashWithRelativeTimes { has_least: true }
            }
            opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY if !valkey => {
                Self::HashListpackWithTimes { has_least: true }
            }
            opcode::TYPE_REDIS_STREAM_4 if !valkey => Self::Stream(StreamVersion::WithProducers),
            opcode::TYPE_REDIS_STREAM_5 if !valkey => Self::Stream(StreamVersion::WithReleased),
            opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK if !valkey => {
                Self::HashOfTemplate { packed: true, own: true }
            }
            opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF if !valkey => {
                Self::HashOfTemplate { packed: true, own: false }
            }
            opcode::TYPE_REDIS_HASH_TEMPLATE if !valkey => Self::HashOfTemplate { packed: false, own: true },
            opcode::TYPE_REDIS_HASH_TEMPLATE_REF if !valkey => {
                Self::HashOfTemplate { packed: false, own: false }
            }
            number => {
                return Err(match foreign_type(number, valkey) {
                    Some(what) => Reason::Unsupported(what),
                    None => Reason::Type(number),
                });
            }
        })
    }
}

/// The parser's state: the item that it expects next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// The element count, or the entire value if it is a blob.
    Head,
    Elements {
        left: u64,
    },
    Done,
}

/// Reads non-string values. One reader is reused for consecutive values.
#[derive(Debug)]
pub struct ValueReader {
    shape: Shape,
    part: Part,
    /// The minimum field expiry of the current hash.
    least_ms: i64,
    /// The snapshot's hash templates, and the field names of the current hash.
    pub templates: Templates,
    names: Names,
    buffers: [TextBuffer; 2],
    list: ListLoader,
    set: SetLoader,
    sorted_set: SortedSetLoader,
    hash: HashLoader,
    stream: StreamLoader,
}

impl Default for ValueReader {
    fn default() -> Self {
        Self {
            shape: Shape::List,
            part: Part::Done,
            least_ms: 0,
            templates: Templates::default(),
            names: Names::default(),
            buffers: Default::default(),
            list: ListLoader::default(),
            set: SetLoader::default(),
            sorted_set: SortedSetLoader::default(),
            hash: HashLoader::default(),
            stream: StreamLoader::default(),
        }
    }
}

impl ValueReader {
    /// Starts a value with type code `number`. `valkey` selects Valkey's type codes where they differ from
    /// Redis's.
    ///
    /// # Errors
    /// Fails if the type is unknown or unsupported.
    pub fn start(&mut self, number: u8, valkey: bool) -> Result<(), Reason> {
        self.shape = Shape::of(number, valkey)?;
        self.part = Part::Head;
        Ok(())
    }

    /// Reads the next item. Returns true when the value is complete. A step that needs more input has no
    /// effect.
    pub fn step(&mut self, cursor: &mut Cursor<'_>, room: &mut Room<'_>) -> Step<bool> {
        match self.part {
            Part::Head => self.head(cursor, room)?,
            Part::Elements { .. } if matches!(self.shape, Shape::Stream(_)) => {
                if self.stream.step(cursor, &mut self.buffers)? {
                    self.part = Part::Done;
                }
            }
            Part::Elements { left } => {
                self.element(cursor, room, left)?;
                self.part = if left > 1 { Part::Elements { left: left - 1 } } else { Part::Done };
            }
            Part::Done => {}
        }
        Ok(self.part == Part::Done)
    }

    /// Reads the element count, or the blob.
    fn head(&mut self, cursor: &mut Cursor<'_>, room: &mut Room<'_>) -> Step<()> {
        if let Shape::HashOfTemplate { packed, own } = self.shape {
            return self.head_of_template(cursor, room, packed, own);
        }
        let least_ms = match self.shape {
            Shape::HashWithRelativeTimes { has_least: true }
            | Shape::HashListpackWithTimes { has_least: true } => cursor.i64()?,
            _ => 0,
        };
        let has_count = !matches!(
            self.shape,
            Shape::ListZiplist
                | Shape::SetIntset
                | Shape::SetListpack
                | Shape::SortedSetZiplist
                | Shape::SortedSetListpack
                | Shape::HashZipmap
                | Shape::HashZiplist
                | Shape::HashListpack
                | Shape::HashListpackWithTimes { .. }
        );
        if !has_count {
            self.blob(cursor, room)?;
            self.part = Part::Done;
            return Ok(());
        }
        let left = cursor.length()?;
        self.least_ms = least_ms;
        match self.shape {
            Shape::Set => self.set.start_for(left, &room.limits.set),
            Shape::SortedSetText | Shape::SortedSet => self.sorted_set.start_for(left, room),
            Shape::Hash => self.hash.start(left > room.limits.hash.entries as u64),
            Shape::HashWithTimes => self.hash.start(true),
            Shape::HashWithRelativeTimes { .. } => self.hash.start(false),
            Shape::Stream(version) => self.stream.start(version, left),
            _ => self.list.start(),
        }
        let is_empty = left == 0 && !matches!(self.shape, Shape::Stream(_));
        self.part = if is_empty { Part::Done } else { Part::Elements { left } };
        Ok(())
    }

    fn blob(&mut self, cursor: &mut Cursor<'_>, room: &mut Room<'_>) -> Step<()> {
        let Text::Bytes(blob) = cursor.text(&mut self.buffers[0])? else {
            return Err(Reason::Malformed("packed collection is encoded as an integer").into());
        };
        match self.shape {
            Shape::ListZiplist => {
                self.list.start();
                self.list.push_node(room, Ziplist::new(blob)?)?;
            }
            Shape::SetIntset => {
                self.set.start(SetEncoding::IntSet);
                self.set.add_intset(blob)?;
            }
            Shape::SetListpack => {
                self.set.start(SetEncoding::ListPack);
                let mut digits = itoa::Buffer::new();
                for member in Listpack::new(blob)? {
                    self.set.push(room, member?.bytes(&mut digits))?;
                }
            }
            Shape::SortedSetZiplist | Shape::SortedSetListpack => {
                self.sorted_set.start();
                if self.shape == Shape::SortedSetZiplist {
                    self.sorted_set.add_all(room, Ziplist::new(blob)?)?;
                } else {
                    self.sorted_set.add_all(room, Listpack::new(blob)?)?;
                }
            }
            _ => {
                self.hash.start(false);
                match self.shape {
                    Shape::HashZipmap => self.hash.add_all(room, Zipmap::new(blob)?, true)?,
                    Shape::HashZiplist => self.hash.add_all(room, Ziplist::new(blob)?, false)?,
                    Shape::HashListpack => self.hash.add_all(room, Listpack::new(blob)?, false)?,
                    _ => self.hash.add_all_expiring(room, Listpack::new(blob)?)?,
                }
            }
        }
        Ok(())
    }

    /// Reads one element. `left` is the number of remaining elements, including this one.
    fn element(&mut self, cursor: &mut Cursor<'_>, room: &mut Room<'_>, left: u64) -> Step<()> {
        let [buffer, other_buffer] = &mut self.buffers;
        match self.shape {
            Shape::ListOfZiplists => match cursor.text(buffer)? {
                Text::Bytes(blob) => self.list.push_node(room, Ziplist::new(blob)?)?,
                Text::Int(_) => {
                    return Err(Reason::Malformed("quicklist node is encoded as an integer").into());
                }
            },
            Shape::ListOfNodes => {
                let container = cursor.length()?;
                let text = cursor.text(buffer)?;
                match (container, text) {
                    (opcode::NODE_PLAIN, text) => self.list.push_alone(room, text),
                    (opcode::NODE_PACKED, Text::Bytes(blob)) => {
                        self.list.push_node(room, Listpack::new(blob)?)?;
                    }
                    _ => return Err(Reason::Malformed("unknown quicklist node container").into()),
                }
            }
            Shape::Set => self.set.add(room, cursor.text(buffer)?)?,
            Shape::SortedSet => {
                let member = cursor.text(buffer)?;
                let score = cursor.f64()?;
                self.sorted_set.add(room, member, score, true)?;
            }
            Shape::SortedSetText => {
                let member = cursor.text(buffer)?;
                let score = text_score(cursor)?;
                self.sorted_set.add(room, member, score, true)?;
            }
            Shape::Hash => {
                let (name, value) = (cursor.text(buffer)?, cursor.text(other_buffer)?);
                self.hash.add(room, name, value)?;
            }
            Shape::HashWithTimes => {
                let (name, value) = (cursor.text(buffer)?, cursor.text(other_buffer)?);
                let expiry_ms = cursor.i64()?;
                self.hash.add_expiring(
                    room,
                    name,
                    value,
                    (expiry_ms != opcode::NO_EXPIRY).then_some(expiry_ms),
                )?;
            }
            Shape::HashWithRelativeTimes { has_least } => {
                let time = cursor.length()?;
                let (name, value) = (cursor.text(buffer)?, cursor.text(other_buffer)?);
                let time = i64::try_from(time).map_err(|_| Reason::Malformed("invalid hash field expiry"))?;
                let expiry_ms = if has_least { self.least_ms.saturating_add(time - 1) } else { time };
                self.hash.add_expiring(room, name, value, (time != 0).then_some(expiry_ms))?;
            }
            Shape::HashOfTemplate { .. } => {
                let name = &self.names[self.names.len() - left as usize];
                self.hash.add(room, Text::Bytes(name), cursor.text(buffer)?)?;
            }
            _ => self.list.push(room, cursor.text(buffer)?),
        }
        Ok(())
    }

    /// Returns the value after [`Self::step`] has reported that it is complete.
    ///
    /// # Errors
    /// Fails on a violation that can only be detected at the end, such as duplicate integers in a set.
    pub fn finish(&mut self, room: &mut Room<'_>) -> Result<Built<'_>, Reason> {
        self.buffers.iter_mut().for_each(TextBuffer::shrink);
        match self.shape {
            Shape::List | Shape::ListZiplist | Shape::ListOfZiplists | Shape::ListOfNodes => {
                Ok(self.list.finish(room))
            }
            Shape::Set | Shape::SetIntset | Shape::SetListpack => self.set.finish(room),
            Shape::SortedSetText | Shape::SortedSet | Shape::SortedSetZiplist | Shape::SortedSetListpack => {
                Ok(self.sorted_set.finish(room))
            }
            Shape::Stream(_) => Ok(self.stream.finish()),
            _ => Ok(self.hash.finish(&room.limits.hash)),
        }
    }

    /// Takes the number of fields of the last hash that were skipped because they had expired.
    pub fn take_expired_fields(&mut self) -> u64 {
        std::mem::take(&mut self.hash.expired)
    }

    /// Frees a partially built value.
    pub fn abandon(&mut self, slabs: &mut SlabAllocator) {
        self.part = Part::Done;
        self.list.abandon(slabs);
        self.set.abandon(slabs);
        self.sorted_set.abandon(slabs);
        self.hash.abandon(slabs);
        self.stream = StreamLoader::default();
    }
}

/// Converts a string to a value, which is an integer if the string is one in canonical form.
#[inline]
pub fn string_value<'t>(text: Text<'t>) -> NewValue<'t> {
    match (text.integer(), text) {
        (Some(value), _) | (None, Text::Int(value)) => NewValue::Int(value),
        (None, Text::Bytes(bytes)) => NewValue::Bytes(bytes),
    }
}

/// Reads a score in the oldest format: a length byte and digits. Special length bytes stand for NaN and the
/// infinities.
fn text_score(cursor: &mut Cursor<'_>) -> Step<f64> {
    match cursor.byte()? {
        SCORE_NAN => Ok(f64::NAN),
        SCORE_INFINITY => Ok(f64::INFINITY),
        SCORE_NEGATIVE_INFINITY => Ok(f64::NEG_INFINITY),
        length => Ok(score_of(Text::Bytes(cursor.take(usize::from(length))?))?),
    }
}
