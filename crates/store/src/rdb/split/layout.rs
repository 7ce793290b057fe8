//! The serialized layout of each RDB type, in just enough detail to find where a value ends.

use crate::rdb::opcode;
use crate::rdb::versions::describe_unsupported_type;

/// One element of a serialized layout.
#[derive(Debug)]
pub(super) enum LayoutItem {
    /// A string in any encoding.
    Text,
    /// A number in the RDB length encoding.
    Length,
    /// A fixed number of bytes.
    Bytes(u64),
    /// A score as a length byte and digits. Special length bytes stand for NaN and the infinities.
    ScoreText,
    /// A count, followed by that many repetitions of these items.
    Counted(&'static [LayoutItem]),
    /// These items, once.
    Sequence(&'static [LayoutItem]),
    /// Module data: a sequence of items that each start with an opcode, terminated by opcode 0.
    ModuleParts,
}

use LayoutItem::{Bytes, Counted, Length, ModuleParts, ScoreText, Sequence, Text};

pub(crate) static AUX: &[LayoutItem] = &[Text, Text];
/// A module value or a module's auxiliary data: the module type ID and the fields.
pub(crate) static MODULE_DATA: &[LayoutItem] = &[Length, ModuleParts];
pub(crate) static RESIZE_DB: &[LayoutItem] = &[Length, Length];
pub(crate) static SLOT_INFO: &[LayoutItem] = &[Length, Length, Length];
pub(super) static SLOT_IMPORT: &[LayoutItem] = &[Text, Text, Counted(&[Length, Length])];
pub(super) static FUNCTION: &[LayoutItem] = &[Text];
pub(super) static IDLE: &[LayoutItem] = &[Length];
pub(crate) static FREQUENCY: &[LayoutItem] = &[Bytes(1)];

pub(crate) static KEY_META: &[LayoutItem] = &[Counted(&[Bytes(4), ModuleParts])];
pub(crate) static HASH_TEMPLATE: &[LayoutItem] = &[Length, Counted(&[Text])];
pub(super) static NOTHING: &[LayoutItem] = &[];

pub(super) static TEXT: &[LayoutItem] = &[Text];
static TEXTS: &[LayoutItem] = &[Counted(&[Text])];
static PAIRS: &[LayoutItem] = &[Counted(&[Text, Text])];
static SORTED_SET_TEXT: &[LayoutItem] = &[Counted(&[Text, ScoreText])];
static SORTED_SET: &[LayoutItem] = &[Counted(&[Text, Bytes(8)])];
static LIST_NODES: &[LayoutItem] = &[Counted(&[Length, Text])];
static HASH_WITH_EXPIRIES: &[LayoutItem] = &[Counted(&[Text, Text, Bytes(8)])];
static HASH_WITH_LEADING_EXPIRIES: &[LayoutItem] = &[Counted(&[Length, Text, Text])];
static HASH_WITH_RELATIVE_EXPIRIES: &[LayoutItem] = &[Bytes(8), Counted(&[Length, Text, Text])];
static HASH_LISTPACK_WITH_EXPIRIES: &[LayoutItem] = &[Bytes(8), Text];

/// Pending entries, each with its ID, delivery time and delivery count.
const PEL_LAYOUT: LayoutItem = Counted(&[Bytes(16), Bytes(8), Length]);
/// The IDs of pending entries.
const PENDING_IDS_LAYOUT: LayoutItem = Counted(&[Bytes(16)]);
/// Consumers, each with its name, seen time and pending IDs.
const CONSUMERS_LAYOUT: LayoutItem = Counted(&[Text, Bytes(8), PENDING_IDS_LAYOUT]);
/// Like `CONSUMERS_LAYOUT`, with the active time too.
const CONSUMERS_V2_LAYOUT: LayoutItem = Counted(&[Text, Bytes(16), PENDING_IDS_LAYOUT]);
/// A group's name, last delivered ID and entries-read counter.
const GROUP_HEADER_LAYOUT: LayoutItem = Sequence(&[Text, Length, Length, Length]);
/// The nodes with their master IDs, the entry count and the last ID.
const STREAM_ENTRIES_LAYOUT: LayoutItem = Sequence(&[Counted(&[Text, Text]), Length, Length, Length]);
/// The first ID, the max deleted ID and the entries-added counter.
const STREAM_COUNTERS_LAYOUT: LayoutItem = Sequence(&[Length, Length, Length, Length, Length]);
/// Idempotent-producer state: the retention duration and size, each producer with its entries, and two
/// counters.
const PRODUCERS_LAYOUT: LayoutItem =
    Sequence(&[Length, Length, Counted(&[Text, Counted(&[Text, Length, Length])]), Length, Length]);

static STREAM: &[LayoutItem] =
    &[STREAM_ENTRIES_LAYOUT, Counted(&[Text, Length, Length, PEL_LAYOUT, CONSUMERS_LAYOUT])];
static STREAM_2: &[LayoutItem] = &[
    STREAM_ENTRIES_LAYOUT,
    STREAM_COUNTERS_LAYOUT,
    Counted(&[GROUP_HEADER_LAYOUT, PEL_LAYOUT, CONSUMERS_LAYOUT]),
];
static STREAM_3: &[LayoutItem] = &[
    STREAM_ENTRIES_LAYOUT,
    STREAM_COUNTERS_LAYOUT,
    Counted(&[GROUP_HEADER_LAYOUT, PEL_LAYOUT, CONSUMERS_V2_LAYOUT]),
];
static STREAM_4: &[LayoutItem] = &[
    STREAM_ENTRIES_LAYOUT,
    STREAM_COUNTERS_LAYOUT,
    Counted(&[GROUP_HEADER_LAYOUT, PEL_LAYOUT, CONSUMERS_V2_LAYOUT]),
    PRODUCERS_LAYOUT,
];
/// Adds the entries that consumers have released with `XNACK`.
static STREAM_5: &[LayoutItem] = &[
    STREAM_ENTRIES_LAYOUT,
    STREAM_COUNTERS_LAYOUT,
    Counted(&[GROUP_HEADER_LAYOUT, PEL_LAYOUT, CONSUMERS_V2_LAYOUT, PENDING_IDS_LAYOUT]),
    PRODUCERS_LAYOUT,
];

/// The layout of a known type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Layout {
    /// Values consist of these items.
    Items(&'static [LayoutItem]),
    /// The type exists in other servers but is not supported here.
    Unsupported,
}

/// Returns the layout for type code `type_code`, or `None` if it is unknown. `valkey` selects Valkey's type
/// codes where they differ from Redis's.
pub(crate) fn layout_of(type_code: u8, valkey: bool) -> Option<Layout> {
    Some(Layout::Items(match type_code {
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
        opcode::TYPE_LIST_QUICKLIST_2 => LIST_NODES,
        opcode::TYPE_STREAM => STREAM,
        opcode::TYPE_STREAM_2 => STREAM_2,
        opcode::TYPE_STREAM_3 => STREAM_3,
        opcode::TYPE_HASH_FIELD_EXPIRY if valkey => HASH_WITH_EXPIRIES,
        opcode::TYPE_REDIS_HASH_FIELD_EXPIRY_PRERELEASE if !valkey => HASH_WITH_LEADING_EXPIRIES,
        opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY_PRERELEASE if !valkey => TEXT,
        opcode::TYPE_REDIS_HASH_FIELD_EXPIRY if !valkey => HASH_WITH_RELATIVE_EXPIRIES,
        opcode::TYPE_REDIS_HASH_LISTPACK_EXPIRY if !valkey => HASH_LISTPACK_WITH_EXPIRIES,
        opcode::TYPE_REDIS_STREAM_4 if !valkey => STREAM_4,
        opcode::TYPE_REDIS_STREAM_5 if !valkey => STREAM_5,
        opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK_REF if !valkey => TEXT,
        // The splitter reads the template ID itself, because the template determines the number of values.
        opcode::TYPE_REDIS_HASH_TEMPLATE_REF if !valkey => NOTHING,
        opcode::TYPE_MODULE_PRERELEASE | opcode::TYPE_MODULE => return Some(Layout::Unsupported),
        type_code => return describe_unsupported_type(type_code, valkey).map(|_| Layout::Unsupported),
    }))
}
