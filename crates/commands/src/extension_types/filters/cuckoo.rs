//! The CF.* commands.

use pycluster_protocol::{Category, CommandError, Flags};
use pycluster_resp::Reply;
use pycluster_sketch::filter::{CuckooLayout, Insertion, Layout};

use super::chunks::{loadchunk, scandump};
use super::insert::{add_many, add_one};
use super::{
    CAPACITY_MAX, EXPANSION_MAX, GROWS, Kind, NOT_FOUND, Stored, TOO_LARGE, command, edit_complete, exists,
    lookup, lookup_complete, mexists, option_value, parse_in_range, saturate,
};
use crate::Command;
use crate::call::{Call, CommandResult};

pub(in crate::extension_types) const TABLES: &[&[Command]] = &[TABLE];

const DEFAULT_CAPACITY: &[u8] = b"1024";
const DEFAULTS: Options = Options { bucket_size: 2, max_iterations: 20, expansion: 1 };

type Cuckoo = Stored<CuckooLayout>;

impl Kind for CuckooLayout {
    const CATEGORY: Category = Category::CUCKOO;
    /// The default of Redis's `cf-max-expansions`.
    const SUB_FILTERS_MAX: usize = 32;

    fn contains(filter: &Cuckoo, item: &[u8]) -> bool {
        filter.contains(item)
    }

    fn reply_end_of_dump(reply: &mut Reply) {
        reply.null();
    }
}

/// The parameters of a new filter, other than its capacity.
struct Options {
    bucket_size: u8,
    max_iterations: u16,
    expansion: u16,
}

impl Options {
    fn layout(&self, capacity: &[u8]) -> Result<CuckooLayout, CommandError> {
        let capacity = parse_in_range(capacity, "capacity", 2 * i64::from(self.bucket_size)..=CAPACITY_MAX)?;
        CuckooLayout::new(capacity as u64, self.bucket_size, self.max_iterations, self.expansion)
            .ok_or(TOO_LARGE)
    }
}

/// CF.RESERVE key capacity [BUCKETSIZE bucketsize] [MAXITERATIONS maxiterations] [EXPANSION expansion]
fn reserve(call: &mut Call<'_>) -> CommandResult {
    let mut options = DEFAULTS;
    for index in (3..call.args.len()).step_by(2) {
        let value = option_value(call, &mut { index })?;
        if call.is_keyword(index, "BUCKETSIZE") {
            options.bucket_size = parse_in_range(value, "bucket size", 1..=u8::MAX.into())? as u8;
        } else if call.is_keyword(index, "MAXITERATIONS") {
            options.max_iterations = parse_in_range(value, "max iterations", 1..=u16::MAX.into())? as u16;
        } else if call.is_keyword(index, "EXPANSION") {
            options.expansion = parse_in_range(value, "expansion", 0..=EXPANSION_MAX)? as u16;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    super::reserve(call, options.layout(call.args.get(2))?)
}

/// CF.ADD key item
fn add(call: &mut Call<'_>) -> CommandResult {
    add_one(call, || DEFAULTS.layout(DEFAULT_CAPACITY).ok(), Cuckoo::add, report_one)
}

/// CF.ADDNX key item
fn addnx(call: &mut Call<'_>) -> CommandResult {
    add_one(call, || DEFAULTS.layout(DEFAULT_CAPACITY).ok(), Cuckoo::add_if_absent, report_one)
}

/// CF.INSERT key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]
fn insert(call: &mut Call<'_>) -> CommandResult {
    let (first_item, layout) = parse_insert(call)?;
    add_many(call, first_item, layout, Cuckoo::add, |reply, insertion| {
        if insertion == Insertion::Full {
            reply.integer(-1)
        } else {
            reply.boolean(true)
        }
        Ok(())
    })
}

/// CF.INSERTNX key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]
fn insertnx(call: &mut Call<'_>) -> CommandResult {
    let (first_item, layout) = parse_insert(call)?;
    add_many(call, first_item, layout, Cuckoo::add_if_absent, |reply, insertion| {
        reply.integer(if insertion == Insertion::Full { -1 } else { (insertion == Insertion::Added).into() });
        Ok(())
    })
}

/// Returns the index of the first item, and the layout for a missing filter unless NOCREATE is given.
fn parse_insert(call: &Call<'_>) -> Result<(usize, Option<CuckooLayout>), CommandError> {
    let (mut capacity, mut may_create, mut index) = (DEFAULT_CAPACITY, true, 2);
    while index < call.args.len() && !call.is_keyword(index, "ITEMS") {
        if call.is_keyword(index, "CAPACITY") {
            capacity = option_value(call, &mut index)?;
        } else if call.is_keyword(index, "NOCREATE") {
            may_create = false;
        } else {
            return Err(CommandError::SYNTAX);
        }
        index += 1;
    }
    Ok((index + 1, may_create.then_some(DEFAULTS.layout(capacity)?)))
}

fn report_one(reply: &mut Reply, insertion: Insertion) -> CommandResult {
    if insertion == Insertion::Full {
        return Err(CommandError::from_static("ERR Filter is full"));
    }
    reply.boolean(insertion == Insertion::Added);
    Ok(())
}

/// CF.COUNT key item
fn count(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let filter = lookup_complete::<CuckooLayout>(&mut call.keys, &key)?;
    call.reply.integer(filter.map_or(0, |filter| filter.count(call.args.get(2)) as i64));
    Ok(())
}

/// CF.DEL key item
fn del(call: &mut Call<'_>) -> CommandResult {
    let (key, item) = (call.key(1), call.args.get(2));
    let is_removed =
        edit_complete(&mut call.keys, &key, |filter: &mut Cuckoo| filter.remove(item))?.ok_or(NOT_FOUND)?;
    if is_removed {
        call.record_change_without_event(&key);
    }
    call.reply.boolean(is_removed);
    Ok(())
}

/// CF.COMPACT key
fn compact(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    edit_complete(&mut call.keys, &key, Cuckoo::compact)?.ok_or(NOT_FOUND)?;
    call.record_change_without_event(&key);
    call.reply.ok();
    Ok(())
}

/// CF.INFO key
fn info(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let layout = lookup::<CuckooLayout>(&mut call.keys, &key)?.ok_or(NOT_FOUND)?.layout();
    let fields = [
        ("Size", layout.reported_bytes()),
        ("Number of buckets", layout.buckets()),
        ("Number of filters", layout.array_count() as u64),
        ("Number of items inserted", layout.items()),
        ("Number of items deleted", layout.deletions()),
        ("Bucket size", layout.bucket_size() as u64),
        ("Expansion rate", layout.expansion().into()),
        ("Max iterations", layout.max_iterations().into()),
    ];
    call.reply.map(fields.len());
    for (name, value) in fields {
        call.reply.simple(name);
        call.reply.integer(saturate(value));
    }
    Ok(())
}

const INSERT_USAGE: &str = "key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...]";

const TABLE: &[Command] = &[
    command::<CuckooLayout>("cf.add", 3, GROWS, add)
        .usage("key item")
        .with_docs("1.0.0", "Add an item to a cuckoo filter."),
    command::<CuckooLayout>("cf.addnx", 3, GROWS, addnx)
        .usage("key item")
        .with_docs("1.0.0", "Add an item to a cuckoo filter unless it seems to be present."),
    command::<CuckooLayout>("cf.compact", 2, Flags::WRITE, compact)
        .usage("key")
        .with_docs("1.0.0", "Free the unneeded sub-filters of a cuckoo filter."),
    command::<CuckooLayout>("cf.count", 3, Flags::READONLY, count)
        .usage("key item")
        .with_docs("1.0.0", "Estimate how often an item is in a cuckoo filter."),
    command::<CuckooLayout>("cf.del", 3, Flags::WRITE, del)
        .usage("key item")
        .with_docs("1.0.0", "Delete one occurrence of an item from a cuckoo filter."),
    command::<CuckooLayout>("cf.exists", 3, Flags::READONLY, exists::<CuckooLayout>)
        .usage("key item")
        .with_docs("1.0.0", "Test whether an item may be in a cuckoo filter."),
    command::<CuckooLayout>("cf.info", 2, Flags::READONLY.union(Flags::FAST), info)
        .usage("key")
        .with_docs("1.0.0", "Return the parameters and counters of a cuckoo filter."),
    command::<CuckooLayout>("cf.insert", -4, GROWS, insert)
        .usage(INSERT_USAGE)
        .with_docs("1.0.0", "Add several items to a cuckoo filter."),
    command::<CuckooLayout>("cf.insertnx", -4, GROWS, insertnx)
        .usage(INSERT_USAGE)
        .with_docs("1.0.0", "Add the items that a cuckoo filter does not seem to contain."),
    command::<CuckooLayout>("cf.loadchunk", 4, GROWS, loadchunk::<CuckooLayout>)
        .usage("key iterator data")
        .with_docs("1.0.0", "Load a chunk that CF.SCANDUMP returned."),
    command::<CuckooLayout>("cf.mexists", -3, Flags::READONLY, mexists::<CuckooLayout>)
        .usage("key item [item ...]")
        .with_docs("1.0.0", "Test whether each item may be in a cuckoo filter."),
    command::<CuckooLayout>("cf.reserve", -3, GROWS.union(Flags::FAST), reserve)
        .usage("key capacity [BUCKETSIZE bucketsize] [MAXITERATIONS maxiterations] [EXPANSION expansion]")
        .with_docs("1.0.0", "Create an empty cuckoo filter."),
    command::<CuckooLayout>("cf.scandump", 3, Flags::READONLY, scandump::<CuckooLayout>)
        .usage("key iterator")
        .with_docs("1.0.0", "Return the next chunk of a cuckoo filter."),
];
