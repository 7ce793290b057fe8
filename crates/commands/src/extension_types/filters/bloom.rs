//! The BF.* commands.

use pycluster_protocol::{Category, CommandError, Flags};
use pycluster_resp::{Reply, parse_double};
use pycluster_sketch::filter::{BloomLayout, Insertion, Layout};

use super::chunks::{loadchunk, scandump};
use super::insert::{add_many, add_one};
use super::{
    CAPACITY_MAX, EXPANSION_MAX, GROWS, Kind, NOT_FOUND, Stored, TOO_LARGE, command, exists, lookup, mexists,
    option_value, parse_in_range, saturate,
};
use crate::Command;
use crate::call::{Call, CommandResult};

pub(in crate::extension_types) const TABLES: &[&[Command]] = &[TABLE];

const DEFAULT_EXPANSION: i64 = 2;
const DEFAULTS: Options = Options { capacity: 100, error_rate: 0.01, expansion: None, is_non_scaling: false };
/// As in Redis, a higher error rate is reduced to this one.
const ERROR_RATE_MAX: f64 = 0.25;

type Bloom = Stored<BloomLayout>;

impl Kind for BloomLayout {
    const CATEGORY: Category = Category::BLOOM;
    const SUB_FILTERS_MAX: usize = usize::MAX;

    #[inline]
    fn contains(filter: &Bloom, item: &[u8]) -> bool {
        filter.contains(item)
    }

    fn reply_end_of_dump(reply: &mut Reply) {
        reply.bulk(b"");
    }
}

/// The parameters of a new filter.
struct Options {
    capacity: i64,
    error_rate: f64,
    expansion: Option<i64>,
    is_non_scaling: bool,
}

impl Options {
    /// Parses EXPANSION or NONSCALING at `index`, and advances `index` to the option's last argument.
    fn parse_scaling(&mut self, call: &Call<'_>, index: &mut usize) -> CommandResult {
        if call.is_keyword(*index, "NONSCALING") {
            self.is_non_scaling = true;
        } else if call.is_keyword(*index, "EXPANSION") {
            self.expansion =
                Some(parse_in_range(option_value(call, index)?, "expansion", 0..=EXPANSION_MAX)?);
        } else {
            return Err(CommandError::SYNTAX);
        }
        Ok(())
    }

    fn layout(&self) -> Option<BloomLayout> {
        let expansion = self.expansion.unwrap_or(DEFAULT_EXPANSION) as u32;
        BloomLayout::new(
            self.capacity as u64,
            self.error_rate,
            expansion,
            !self.is_non_scaling && expansion > 0,
        )
    }
}

/// BF.RESERVE key error_rate capacity [EXPANSION expansion] [NONSCALING]
fn reserve(call: &mut Call<'_>) -> CommandResult {
    let (error_rate, capacity) = (parse_error_rate(call.args.get(2))?, parse_capacity(call.args.get(3))?);
    let (mut options, mut index) = (Options { capacity, error_rate, ..DEFAULTS }, 4);
    while index < call.args.len() {
        options.parse_scaling(call, &mut index)?;
        index += 1;
    }
    if options.is_non_scaling && options.expansion.is_some_and(|expansion| expansion > 0) {
        return Err(CommandError::from_static("ERR Nonscaling filters cannot expand"));
    }
    super::reserve(call, options.layout().ok_or(TOO_LARGE)?)
}

/// BF.ADD key item
fn add(call: &mut Call<'_>) -> CommandResult {
    add_one(call, || DEFAULTS.layout(), Bloom::add, report)
}

/// BF.MADD key item [item ...]
fn madd(call: &mut Call<'_>) -> CommandResult {
    add_many(call, 2, DEFAULTS.layout(), Bloom::add, report)
}

/// BF.INSERT key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] ITEMS item
/// [item ...]
fn insert(call: &mut Call<'_>) -> CommandResult {
    let (mut options, mut may_create, mut index) = (DEFAULTS, true, 2);
    while index < call.args.len() && !call.is_keyword(index, "ITEMS") {
        if call.is_keyword(index, "CAPACITY") {
            options.capacity = parse_capacity(option_value(call, &mut index)?)?;
        } else if call.is_keyword(index, "ERROR") {
            options.error_rate = parse_error_rate(option_value(call, &mut index)?)?;
        } else if call.is_keyword(index, "NOCREATE") {
            may_create = false;
        } else {
            options.parse_scaling(call, &mut index)?;
        }
        index += 1;
    }
    let layout = options.layout().ok_or(TOO_LARGE)?;
    add_many(call, index + 1, may_create.then_some(layout), Bloom::add, report)
}

/// BF.CARD key
fn card(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let filter = lookup::<BloomLayout>(&mut call.keys, &key)?;
    call.reply.integer(filter.map_or(0, |filter| saturate(filter.layout().items())));
    Ok(())
}

/// BF.INFO key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]
fn info(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() > 3 {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    let (key, wanted) = (call.key(1), call.args.iter_from(2).next());
    let layout = lookup::<BloomLayout>(&mut call.keys, &key)?.ok_or(NOT_FOUND)?.layout();
    let mut fields = vec![
        ("CAPACITY", "Capacity", Some(layout.capacity())),
        ("SIZE", "Size", Some(layout.reported_bytes())),
        ("FILTERS", "Number of filters", Some(layout.array_count() as u64)),
        ("ITEMS", "Number of items inserted", Some(layout.items())),
        ("EXPANSION", "Expansion rate", layout.expansion().map(u64::from)),
    ];
    fields.retain(|(option, ..)| wanted.is_none_or(|wanted| wanted.eq_ignore_ascii_case(option.as_bytes())));
    if fields.is_empty() {
        return Err(CommandError::from_static("ERR Invalid information value"));
    }
    let has_names = wanted.is_none() || call.reply.is_resp3();
    if has_names {
        call.reply.map(fields.len())
    } else {
        call.reply.array(1)
    }
    for (_, name, value) in fields {
        if has_names {
            call.reply.simple(name);
        }
        match value {
            Some(value) => call.reply.integer(saturate(value)),
            None => call.reply.null(),
        }
    }
    Ok(())
}

#[inline]
fn report(reply: &mut Reply, insertion: Insertion) -> CommandResult {
    if insertion == Insertion::Full {
        return Err(CommandError::from_static("ERR non scaling filter is full"));
    }
    reply.boolean(insertion == Insertion::Added);
    Ok(())
}

fn parse_capacity(text: &[u8]) -> Result<i64, CommandError> {
    parse_in_range(text, "capacity", 1..=CAPACITY_MAX)
}

fn parse_error_rate(text: &[u8]) -> Result<f64, CommandError> {
    match parse_double(text) {
        Some(rate) if rate > 0.0 && rate < 1.0 => Ok(rate.min(ERROR_RATE_MAX)),
        Some(_) => Err(CommandError::from_static("ERR error rate must be in the range (0, 1)")),
        None => Err(CommandError::from_static("ERR bad error rate")),
    }
}

const INSERT_USAGE: &str = "key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] ITEMS item [item ...]";
const FAST_READ: Flags = Flags::READONLY.union(Flags::FAST);

const TABLE: &[Command] = &[
    command::<BloomLayout>("bf.add", 3, GROWS.union(Flags::FAST), add)
        .usage("key item")
        .with_docs("1.0.0", "Add an item to a Bloom filter."),
    command::<BloomLayout>("bf.card", 2, FAST_READ, card)
        .usage("key")
        .with_docs("2.4.4", "Return the number of items added to a Bloom filter."),
    command::<BloomLayout>("bf.exists", 3, FAST_READ, exists::<BloomLayout>)
        .usage("key item")
        .with_docs("1.0.0", "Test whether an item may be in a Bloom filter."),
    command::<BloomLayout>("bf.info", -2, FAST_READ, info)
        .usage("key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION]")
        .with_docs("1.0.0", "Return the parameters and counters of a Bloom filter."),
    command::<BloomLayout>("bf.insert", -4, GROWS, insert)
        .usage(INSERT_USAGE)
        .with_docs("1.0.0", "Add items to a Bloom filter, with options for creating it."),
    command::<BloomLayout>("bf.loadchunk", 4, GROWS, loadchunk::<BloomLayout>)
        .usage("key iterator data")
        .with_docs("1.0.0", "Load a chunk that BF.SCANDUMP returned."),
    command::<BloomLayout>("bf.madd", -3, GROWS, madd)
        .usage("key item [item ...]")
        .with_docs("1.0.0", "Add several items to a Bloom filter."),
    command::<BloomLayout>("bf.mexists", -3, Flags::READONLY, mexists::<BloomLayout>)
        .usage("key item [item ...]")
        .with_docs("1.0.0", "Test whether each item may be in a Bloom filter."),
    command::<BloomLayout>("bf.reserve", -4, GROWS.union(Flags::FAST), reserve)
        .usage("key error_rate capacity [EXPANSION expansion] [NONSCALING]")
        .with_docs("1.0.0", "Create an empty Bloom filter."),
    command::<BloomLayout>("bf.scandump", 3, Flags::READONLY, scandump::<BloomLayout>)
        .usage("key iterator")
        .with_docs("1.0.0", "Return the next chunk of a Bloom filter."),
];
