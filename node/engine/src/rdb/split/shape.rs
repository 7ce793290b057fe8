//! How values are written: enough to know where one ends, without reading what it says.

use crate::rdb::opcode;
use crate::rdb::versions::foreign_type;

/// A part of what a type's values consist of.
#[derive(Debug)]
pub enum Item {
    /// A string in any encoding.
    Text,
    /// A number in the form of a length.
    Length,
    /// So many bytes.
    Bytes(u64),
    /// A score as text behind its number of bytes, with numbers of their own for what has no digits.
    ScoreText,
    /// A count, and these items so often.
    Counted(&'static [Item]),
    /// These items once.
    All(&'static [Item]),
    /// Parts of a module's data, each behind the number of its kind, up to number 0.
    ModuleParts,
}

use Item::{All, Bytes, Counted, Length, ModuleParts, ScoreText, Text};

pub static AUX: &[Item] = &[Text, Text];
pub static MODULE_AUX: &[Item] = &[Length, ModuleParts];
pub static RESIZE_DB: &[Item] = &[Length, Length];
pub static SLOT_INFO: &[Item] = &[Length, Length, Length];
pub static SLOT_IMPORT: &[Item] = &[Text, Text, Counted(&[Length, Length])];
pub static FUNCTION: &[Item] = &[Text];
pub static IDLE: &[Item] = &[Length];
pub static FREQUENCY: &[Item] = &[Bytes(1)];

pub static KEY_META: &[Item] = &[Counted(&[Bytes(4), ModuleParts])];
pub static HASH_TEMPLATE: &[Item] = &[Length, Counted(&[Text])];
pub static NOTHING: &[Item] = &[];

pub static TEXT: &[Item] = &[Text];
static TEXTS: &[Item] = &[Counted(&[Text])];
static PAIRS: &[Item] = &[Counted(&[Text, Text])];
static SORTED_SET_TEXT: &[Item] = &[Counted(&[Text, ScoreText])];
static SORTED_SET: &[Item] = &[Counted(&[Text, Bytes(8)])];
static LIST_NODES: &[Item] = &[Counted(&[Length, Text])];
static HASH_WITH_TIMES: &[Item] = &[Counted(&[Text, Text, Bytes(8)])];
static HASH_WITH_TIMES_FIRST: &[Item] = &[Counted(&[Length, Text, Text])];
static HASH_WITH_RELATIVE_TIMES: &[Item] = &[Bytes(8), Counted(&[Length, Text, Text])];
static HASH_LISTPACK_WITH_TIMES: &[Item] = &[Bytes(8), Text];

/// Of a pending entry: its id, when it was delivered, and how often.
const PENDING: Item = Counted(&[Bytes(16), Bytes(8), Length]);
/// Ids of pending entries.
const PENDING_IDS: Item = Counted(&[Bytes(16)]);
/// A consumer with the time when it was last seen.
const CONSUMER: Item = Counted(&[Text, Bytes(8), PENDING_IDS]);
/// The same with the time when it was last given something.
const CONSUMER_2: Item = Counted(&[Text, Bytes(16), PENDING_IDS]);
/// A group's name, its last id, and how many entries it has read.
const GROUP_HEAD: Item = All(&[Text, Length, Length, Length]);
/// Nodes with their ids, the number of entries, and the last id.
const ENTRIES: Item = All(&[Counted(&[Text, Text]), Length, Length, Length]);
/// The first id, the highest deleted one, and the number of all entries ever.
const COUNTERS: Item = All(&[Length, Length, Length, Length, Length]);
/// For how long and for how many entries producers are known; each with what it has added; two totals.
const PRODUCERS: Item =
    All(&[Length, Length, Counted(&[Text, Counted(&[Text, Length, Length])]), Length, Length]);

static STREAM: &[Item] = &[ENTRIES, Counted(&[Text, Length, Length, PENDING, CONSUMER])];
static STREAM_2: &[Item] = &[ENTRIES, COUNTERS, Counted(&[GROUP_HEAD, PENDING, CONSUMER])];
static STREAM_3: &[Item] = &[ENTRIES, COUNTERS, Counted(&[GROUP_HEAD, PENDING, CONSUMER_2])];
static STREAM_4: &[Item] = &[ENTRIES, COUNTERS, Counted(&[GROUP_HEAD, PENDING, CONSUMER_2]), PRODUCERS];
/// With the entries that consumers have given back.
static STREAM_5: &[Item] =
    &[ENTRIES, COUNTERS, Counted(&[GROUP_HEAD, PENDING, CONSUMER_2, PENDING_IDS]), PRODUCERS];

/// What is known of a type.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// Its values consist of these.
    Items(&'static [Item]),
    /// There is no such type here.
    Foreign,
}

/// The parts of a value of this type; `None`: no server has it. `valkey` says whose numbers of types are meant, where
/// Redis and Valkey differ.
pub fn shape_of(number: u8, valkey: bool) -> Option<Shape> {
    Some(Shape::Items(match number {
        opcode::TYPE_STRING
        | opcode::TYPE_HASH_ZIPMAP
        | opcode::TYPE_LIST_ZIPLIST
        | opcode::TYPE_SET_INTSET
        | opcode::TYPE_SORTED_SET_ZIPLIST
        | opcode::TYPE_HASH_ZIPLIST
        | opcode::TYPE_HASH_LISTPACK
        | opcode::TYPE_SORTED_SET_LISTPACK
        | opcode::TYPE_SET_LISTPACK => TEXT,
        opcode::TYPE_LIST | opcode::TYPE_SET | opcode::TYPE_LIST_QUICKLIST => TEXTS,
        opcode::TYPE_SORTED_SET_TEXT => SORTED_SET_TEXT,
        opcode::TYPE_SORTED_SET => SORTED_SET,
        opcode::TYPE_HASH => PAIRS,
        opcode::TYPE_LIST_NODES => LIST_NODES,
        opcode::TYPE_STREAM => STREAM,
        opcode::TYPE_STREAM_2 => STREAM_2,
        opcode::TYPE_STREAM_3 => STREAM_3,
        opcode::TYPE_HASH_FIELD_EXPIRY if valkey => HASH_WITH_TIMES,
        opcode::TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE if !valkey => HASH_WITH_TIMES_FIRST,
        opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY_PRERELEASE if !valkey => TEXT,
        opcode::TYPE_REDIS_HASH_FIELD_EXPIRY if !valkey => HASH_WITH_RELATIVE_TIMES,
        opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY if !valkey => HASH_LISTPACK_WITH_TIMES,
        opcode::TYPE_REDIS_STREAM_4 if !valkey => STREAM_4,
        opcode::TYPE_REDIS_STREAM_5 if !valkey => STREAM_5,
        opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF if !valkey => TEXT,
        // The number of its template, which says how many values follow.
        opcode::TYPE_REDIS_HASH_TEMPLATE_REF if !valkey => NOTHING,
        opcode::TYPE_MODULE_PRERELEASE | opcode::TYPE_MODULE => return Some(Shape::Foreign),
        number => return foreign_type(number, valkey).map(|_| Shape::Foreign),
    }))
}
