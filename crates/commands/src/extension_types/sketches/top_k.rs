//! The TOPK.* commands.

use pycluster_config::EventClass;
use pycluster_protocol::{Category, CommandError};
use pycluster_resp::parse_double;
use pycluster_sketch::grid::{DEPTH_MAX, Grid, GridError};
use pycluster_sketch::top_k::{K_MAX, ParameterError, Parameters, TopK};
use pycluster_store::collections::extension::ExtensionType;
use pycluster_store::extension_types::top_k::TYPE;

use super::storage::{self, Sketch};
use super::{
    FAST_READ, FAST_WRITE, INSERT_KEYS, UPDATE_KEYS, parse_size, parse_unsigned, read_command, write_command,
    write_info_fields,
};
use crate::Command;
use crate::call::{Call, CommandResult};

pub(in crate::extension_types) const TABLES: &[&[Command]] = &[TABLE];

const DEFAULT_WIDTH: u64 = 8;
const DEFAULT_DEPTH: u64 = 7;
const DEFAULT_DECAY: f64 = 0.9;
const INCREMENT_MAX: u64 = 100_000;
const INVALID_INCREMENT: CommandError = CommandError::from_static(
    "TopK: increment must be an integer greater or equal to 0 and smaller or equal to 100,000",
);

impl Sketch for TopK {
    const MISSING_KEY: CommandError = CommandError::from_static("TopK: key does not exist");
    const EXISTING_KEY: CommandError = CommandError::from_static("TopK: key already exists");

    fn extension_type() -> &'static ExtensionType {
        &TYPE
    }
}

/// TOPK.RESERVE key topk [width depth decay]
fn reserve(call: &mut Call<'_>) -> CommandResult {
    let integer = |index| parse_size(call.args.get(index));
    let (width, depth, decay) = match call.args.len() {
        3 => (DEFAULT_WIDTH, DEFAULT_DEPTH, DEFAULT_DECAY),
        6 => (integer(3), integer(4), parse_double(call.args.get(5)).unwrap_or(0.0)),
        _ => return Err(CommandError::wrong_arity(call.spec.name)),
    };
    let grid = Grid::new(width, depth).map_err(|error| match error {
        GridError::Width if width > 0 => storage::TOO_LARGE,
        GridError::Width => CommandError::from_static("TopK: invalid width"),
        GridError::Depth if depth > DEPTH_MAX => {
            CommandError::new(format!("TopK: invalid depth, the limit is {DEPTH_MAX}"))
        }
        GridError::Depth => CommandError::from_static("TopK: invalid depth"),
    })?;
    let parameters = Parameters::new(integer(2), grid, decay).map_err(|error| match error {
        ParameterError::K if integer(2) > K_MAX => {
            CommandError::new(format!("TopK: invalid k, the limit is {K_MAX}"))
        }
        ParameterError::K => CommandError::from_static("TopK: invalid k"),
        ParameterError::Decay => {
            CommandError::from_static("TopK: invalid decay value. must be '<= 1' & '> 0'")
        }
    })?;
    storage::create(call, "topk.reserve", parameters.allocated_bytes(), || TopK::new(parameters))
}

/// TOPK.ADD key item [item ...]
fn add(call: &mut Call<'_>) -> CommandResult {
    let items = call.args.iter_from(2).map(|item| (item, 1));
    increment_items(call, "topk.add", items)
}

/// TOPK.INCRBY key item increment [item increment ...]
fn incrby(call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    if !args.len().is_multiple_of(2) {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    let parse_pair = |index: usize| {
        let increment =
            parse_unsigned(args.get(index + 1)).filter(|increment| *increment <= INCREMENT_MAX)?;
        Some((args.get(index), increment as u32))
    };
    let items: Option<Vec<_>> = (2..args.len()).step_by(2).map(parse_pair).collect();
    increment_items(call, "topk.incrby", items.ok_or(INVALID_INCREMENT)?.into_iter())
}

/// Counts the items, and replies with the item that each has displaced.
fn increment_items<'a>(
    call: &mut Call<'_>,
    event: &'static str,
    items: impl ExactSizeIterator<Item = (&'a [u8], u32)>,
) -> CommandResult {
    let key = call.key(1);
    storage::edit(&mut call.keys, &key, |sketch: &mut TopK| {
        call.reply.array(items.len());
        for (item, increment) in items {
            match sketch.increment(item, increment) {
                Some(displaced) => call.reply.bulk(&displaced),
                None => call.reply.null(),
            }
        }
    })?;
    call.record_change(EventClass::MODULE, event, &key);
    Ok(())
}

/// TOPK.QUERY key item [item ...]
fn query(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let sketch: &TopK = storage::read(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - 2);
    call.args.iter_from(2).for_each(|item| call.reply.boolean(sketch.contains(item)));
    Ok(())
}

/// TOPK.COUNT key item [item ...]
fn count(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let sketch: &TopK = storage::read(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - 2);
    call.args.iter_from(2).for_each(|item| call.reply.integer(sketch.estimate(item).into()));
    Ok(())
}

/// TOPK.LIST key [WITHCOUNT]
fn list(call: &mut Call<'_>) -> CommandResult {
    let with_count = match call.args.len() {
        2 => false,
        3 if call.is_keyword(2, "WITHCOUNT") => true,
        3 => return Err(CommandError::from_static("WITHCOUNT keyword expected")),
        _ => return Err(CommandError::wrong_arity(call.spec.name)),
    };
    let key = call.key(1);
    let items = storage::read::<TopK>(&mut call.keys, &key)?.list();
    call.reply.array(if with_count { 2 * items.len() } else { items.len() });
    for (item, count) in items {
        call.reply.bulk(item);
        if with_count {
            call.reply.integer(count.into());
        }
    }
    Ok(())
}

/// TOPK.INFO key
fn info(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let parameters = storage::read::<TopK>(&mut call.keys, &key)?.parameters();
    let grid = parameters.grid();
    let integers =
        [("k", parameters.k() as u64), ("width", grid.width().into()), ("depth", grid.depth().into())];
    call.reply.map(integers.len() + 1);
    write_info_fields(call.reply, &integers);
    call.reply.simple("decay");
    call.reply.double(parameters.decay());
    Ok(())
}

const TABLE: &[Command] = &[
    write_command("topk.reserve", -3, Category::TOPK, reserve)
        .flags(FAST_WRITE)
        .keys(INSERT_KEYS)
        .usage("key topk [width depth decay]")
        .with_docs("2.0.0", "Create a sketch that tracks the k most frequent items."),
    write_command("topk.add", -3, Category::TOPK, add)
        .keys(UPDATE_KEYS)
        .usage("key item [item ...]")
        .with_docs("2.0.0", "Count one occurrence of each item in a top-k sketch."),
    write_command("topk.incrby", -4, Category::TOPK, incrby)
        .keys(UPDATE_KEYS)
        .usage("key item increment [item increment ...]")
        .with_docs("2.0.0", "Add to the counts of items in a top-k sketch."),
    read_command("topk.query", -3, Category::TOPK, query)
        .usage("key item [item ...]")
        .with_docs("2.0.0", "Check whether items are among the k most frequent."),
    read_command("topk.count", -3, Category::TOPK, count)
        .usage("key item [item ...]")
        .with_docs("2.0.0", "Estimate the counts of items in a top-k sketch."),
    read_command("topk.list", -2, Category::TOPK, list)
        .usage("key [WITHCOUNT]")
        .with_docs("2.0.0", "Return the k most frequent items."),
    read_command("topk.info", 2, Category::TOPK, info)
        .flags(FAST_READ)
        .usage("key")
        .with_docs("2.0.0", "Return the parameters of a top-k sketch."),
];
