//! The CMS.* commands.

use pycluster_config::EventClass;
use pycluster_protocol::{Category, CommandError};
use pycluster_resp::{parse_double, parse_i64};
use pycluster_sketch::count_min::{COUNTER_BYTES, CountMinSketch, MergeError, grid_for_error};
use pycluster_sketch::grid::{DEPTH_MAX, Grid, GridError};
use pycluster_store::collections::extension::{ExtensionType, ExtensionValue};
use pycluster_store::dialect::Dialect;
use pycluster_store::extension_types::count_min::TYPE;

use super::storage::{self, Sketch};
use super::{
    FAST_READ, FAST_WRITE, INSERT_KEYS, MERGE_KEYS, UPDATE_KEYS, parse_size, parse_unsigned, read_command,
    source_indexes, write_command, write_info_fields,
};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::extension_types::dialect::{ambiguous_effect, replayed_dialect};

pub(in crate::extension_types) const TABLES: &[&[Command]] = &[TABLE];

impl Sketch for CountMinSketch {
    const MISSING_KEY: CommandError = CommandError::from_static("CMS: key does not exist");
    const EXISTING_KEY: CommandError = CommandError::from_static("CMS: key already exists");

    fn extension_type() -> &'static ExtensionType {
        &TYPE
    }
}

/// CMS.INITBYDIM key width depth
fn initbydim(call: &mut Call<'_>) -> CommandResult {
    let [width, depth] = [2, 3].map(|index| parse_size(call.args.get(index)));
    let grid = Grid::new(width, depth).map_err(|error| match error {
        GridError::Width if width > 0 => storage::TOO_LARGE,
        GridError::Width => CommandError::from_static("CMS: invalid width"),
        GridError::Depth if depth > DEPTH_MAX => depth_limit_error(),
        GridError::Depth => CommandError::from_static("CMS: invalid depth"),
    })?;
    create(call, "cms.initbydim", grid)
}

/// CMS.INITBYPROB key error probability
fn initbyprob(call: &mut Call<'_>) -> CommandResult {
    let [error, probability] = [2, 3].map(|index| parse_double(call.args.get(index)).unwrap_or(0.0));
    let is_fraction = |value: f64| value > 0.0 && value < 1.0;
    let grid = grid_for_error(error, probability).map_err(|dimension| match dimension {
        GridError::Width if is_fraction(error) => storage::TOO_LARGE,
        GridError::Depth if is_fraction(probability) => depth_limit_error(),
        GridError::Width => CommandError::from_static("CMS: invalid overestimation value"),
        GridError::Depth => CommandError::from_static("CMS: invalid prob value"),
    })?;
    create(call, "cms.initbyprob", grid)
}

fn depth_limit_error() -> CommandError {
    CommandError::new(format!("CMS: invalid depth, the limit is {DEPTH_MAX}"))
}

fn create(call: &mut Call<'_>, event: &'static str, grid: Grid) -> CommandResult {
    storage::create(call, event, grid.cell_count() * COUNTER_BYTES, || CountMinSketch::new(grid))
}

/// CMS.INCRBY key item increment [item increment ...]
fn incrby(call: &mut Call<'_>) -> CommandResult {
    let (key, args) = (call.key(1), call.args);
    if !args.len().is_multiple_of(2) {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    if let Some(dialect) = replayed_dialect(call) {
        check_no_overflow(call, dialect)?;
    }
    let item_indexes = (2..args.len()).step_by(2);
    storage::edit(&mut call.keys, &key, |sketch: &mut CountMinSketch| -> CommandResult {
        // Parsing each increment twice is cheaper than allocating a list of them.
        item_indexes.clone().try_for_each(|index| parse_increment(args.get(index + 1)).map(drop))?;
        call.reply.array(item_indexes.len());
        for index in item_indexes {
            match sketch.increment(args.get(index), parse_increment(args.get(index + 1))?) {
                u32::MAX => call.reply.error("CMS: INCRBY overflow"),
                estimate => call.reply.integer(estimate.into()),
            }
        }
        Ok(())
    })??;
    call.record_change(EventClass::MODULE, "cms.incrby", &key);
    Ok(())
}

/// Rejects a replayed CMS.INCRBY that may have overflowed on a server whose counters do not saturate.
fn check_no_overflow(call: &mut Call<'_>, dialect: Dialect) -> CommandResult {
    let count_max = match dialect {
        Dialect::Pycluster | Dialect::Redis7 | Dialect::Redis8 => return Ok(()),
        Dialect::Redis8_12 | Dialect::Unknown => u32::MAX,
        Dialect::UnknownAfterRedis8_12 => u32::from(u8::MAX),
    };
    let (key, args) = (call.key(1), call.args);
    let increments = (2..args.len())
        .step_by(2)
        .map(|index| parse_increment(args.get(index + 1)).map(|increment| (args.get(index), increment)))
        .collect::<Result<Vec<_>, _>>()?;
    let sketch: &CountMinSketch = storage::read(&mut call.keys, &key)?;
    if sketch.would_exceed(&increments, count_max.min(sketch.source_count_max)) {
        return Err(ambiguous_effect(call, "a counter may overflow"));
    }
    Ok(())
}

#[inline]
fn parse_increment(text: &[u8]) -> Result<u64, CommandError> {
    let increment = parse_i64(text).ok_or(CommandError::from_static("CMS: Cannot parse number"))?;
    u64::try_from(increment).map_err(|_| CommandError::from_static("CMS: Number cannot be negative"))
}

/// CMS.QUERY key item [item ...]
fn query(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let sketch: &CountMinSketch = storage::read(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - 2);
    call.args.iter_from(2).for_each(|item| call.reply.integer(sketch.estimate(item).into()));
    Ok(())
}

/// CMS.MERGE destination numkeys source [source ...] [WEIGHTS weight [weight ...]]
fn merge(call: &mut Call<'_>) -> CommandResult {
    // With an invalid key count, the command has no slot and can run on a node that lacks the destination.
    let indexes = source_indexes(call).ok_or(CommandError::from_static("CMS: invalid numkeys"))?;
    let key = call.key(1);
    let destination: &CountMinSketch = storage::read(&mut call.keys, &key)?;
    let (grid, bytes) = (destination.grid(), destination.memory_bytes() as u64);
    let weights = parse_weights(call, indexes.end, indexes.len())?;
    // The sums are built separately, because an overflow must leave the destination unchanged.
    call.check_allocation(bytes, bytes)?;
    let sources: Vec<_> = storage::read_all(call, indexes)?.into_iter().zip(weights).collect();
    let mut merged = CountMinSketch::merge(grid, &sources).map_err(|error| match error {
        MergeError::DifferentDimensions => CommandError::from_static("CMS: width/depth is not equal"),
        MergeError::Overflow => CommandError::from_static("CMS: MERGE overflow"),
    })?;
    storage::edit(&mut call.keys, &key, |sketch: &mut CountMinSketch| {
        merged.source_count_max = sketch.source_count_max;
        *sketch = merged;
    })?;
    call.record_change(EventClass::MODULE, "cms.merge", &key);
    call.reply.ok();
    Ok(())
}

/// Parses the optional WEIGHTS clause at argument `index`.
fn parse_weights(call: &Call<'_>, index: usize, count: usize) -> Result<Vec<i64>, CommandError> {
    if index == call.args.len() {
        return Ok(vec![1; count]);
    }
    if !call.is_keyword(index, "WEIGHTS") || call.args.len() != index + 1 + count {
        return Err(CommandError::from_static("CMS: wrong number of keys/weights"));
    }
    let weights: Option<Vec<i64>> = call.args.iter_from(index + 1).map(parse_i64).collect();
    weights.ok_or(CommandError::from_static("CMS: invalid weight value"))
}

/// CMS.INFO key
fn info(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let sketch: &CountMinSketch = storage::read(&mut call.keys, &key)?;
    let grid = sketch.grid();
    let fields = [("width", grid.width().into()), ("depth", grid.depth().into()), ("count", sketch.total())];
    call.reply.map(fields.len());
    write_info_fields(call.reply, &fields);
    Ok(())
}

/// CMS.LOADCHUNK key total offset data
fn loadchunk(call: &mut Call<'_>) -> CommandResult {
    let (key, args) = (call.key(1), call.args);
    // The total is sent as a signed integer with the same bits.
    let total = call.parse_integer(2)?.cast_unsigned();
    let offset = parse_unsigned(args.get(3)).ok_or(CommandError::NOT_AN_INTEGER)? as usize;
    let load = |sketch: &mut CountMinSketch| sketch.load_chunk(total, offset, args.get(4));
    if !storage::edit(&mut call.keys, &key, load)? {
        return Err(CommandError::from_static("CMS: the chunk does not lie within the counters"));
    }
    call.record_change_without_event(&key);
    call.replicate_extended_command();
    call.reply.ok();
    Ok(())
}

const TABLE: &[Command] = &[
    write_command("cms.initbydim", 4, Category::CMS, initbydim)
        .flags(FAST_WRITE)
        .keys(INSERT_KEYS)
        .usage("key width depth")
        .with_docs("2.0.0", "Create a count-min sketch with the given dimensions."),
    write_command("cms.initbyprob", 4, Category::CMS, initbyprob)
        .flags(FAST_WRITE)
        .keys(INSERT_KEYS)
        .usage("key error probability")
        .with_docs("2.0.0", "Create a count-min sketch with the given error bound."),
    write_command("cms.incrby", -4, Category::CMS, incrby)
        .keys(UPDATE_KEYS)
        .usage("key item increment [item increment ...]")
        .with_docs("2.0.0", "Add to the counts of items in a count-min sketch."),
    write_command("cms.merge", -4, Category::CMS, merge)
        .keys(MERGE_KEYS)
        .usage("destination numkeys key [key ...] [WEIGHTS weight [weight ...]]")
        .with_docs("2.0.0", "Overwrite a count-min sketch with the weighted sum of others."),
    write_command("cms.loadchunk", 5, Category::CMS, loadchunk)
        .keys(UPDATE_KEYS)
        .usage("key total offset data")
        .with_docs("2.0.0", "Recreate a part of a count-min sketch. Internal."),
    read_command("cms.query", -3, Category::CMS, query)
        .usage("key item [item ...]")
        .with_docs("2.0.0", "Estimate the counts of items in a count-min sketch."),
    read_command("cms.info", 2, Category::CMS, info)
        .flags(FAST_READ)
        .usage("key")
        .with_docs("2.0.0", "Return the dimensions and the total count of a count-min sketch."),
];
