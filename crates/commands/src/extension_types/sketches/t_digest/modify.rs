//! The commands that create and modify t-digests.

use pycluster_config::EventClass;
use pycluster_protocol::{Category, CommandError, Flags, KeyFlags, KeySpec};
use pycluster_resp::{parse_double, parse_saturating};
use pycluster_sketch::t_digest::{COMPRESSION_MAX, Centroid, Compression, LimitError, TDigest};
use pycluster_store::keyspace::NewExpiry;

use super::error;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::extension_types::sketches::{
    FAST_WRITE, INSERT_KEYS, MERGE_KEYS, source_indexes, storage, write_command,
};

/// TDIGEST.CREATE key [COMPRESSION compression]
fn create(call: &mut Call<'_>) -> CommandResult {
    let compression = match call.args.len() {
        2 => Compression::default(),
        4 if call.is_keyword(2, "COMPRESSION") => parse_compression(call.args.get(3))?,
        4 => return Err(error("wrong keyword")),
        _ => return Err(CommandError::wrong_arity(call.spec.name)),
    };
    storage::create(call, "tdigest.create", compression.capacity_bytes(), || TDigest::new(compression))
}

/// TDIGEST.RESET key
fn reset(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    storage::edit(&mut call.keys, &key, |digest: &mut TDigest| *digest = TDigest::new(digest.compression()))?;
    call.record_change(EventClass::MODULE, "tdigest.reset", &key);
    call.reply.ok();
    Ok(())
}

/// TDIGEST.ADD key value [value ...]
fn add(call: &mut Call<'_>) -> CommandResult {
    let (key, args) = (call.key(1), call.args);
    storage::edit(&mut call.keys, &key, |digest: &mut TDigest| {
        let values: Vec<f64> = args.iter_from(2).map(parse_observation).collect::<Result<_, _>>()?;
        digest.add(&values).map_err(limit_error)
    })??;
    call.record_change(EventClass::MODULE, "tdigest.add", &key);
    call.reply.ok();
    Ok(())
}

/// TDIGEST.MERGE destination numkeys source [source ...] [COMPRESSION compression] [OVERRIDE]
fn merge(call: &mut Call<'_>) -> CommandResult {
    let indexes = source_indexes(call)
        .ok_or_else(|| error("numkeys needs to be a positive integer, followed by that many keys"))?;
    let options = MergeOptions::parse(call, indexes.end)?;
    let key = call.key(1);
    let exists = call.keys.read_for_write(&key).is_some();
    let destination = if exists { Some(storage::read::<TDigest>(&mut call.keys, &key)?) } else { None };
    let kept_compression = destination.filter(|_| !options.overrides).map(TDigest::compression);
    // A destination that is not overridden is the first source.
    let indexes = kept_compression.map(|_| 1).into_iter().chain(indexes);
    let sources: Vec<&TDigest> = storage::read_all(call, indexes.clone())?;
    let largest = sources.iter().map(|source| source.compression()).max();
    let compression = options.compression.or(kept_compression).or(largest).unwrap_or_default();
    let centroid_count: usize = sources.iter().map(|source| source.centroids().len()).sum();
    let added_bytes = centroid_count.min(compression.capacity()) * size_of::<Centroid>();
    call.check_allocation(compression.capacity_bytes() as u64, added_bytes as u64)?;
    let merged = TDigest::merge(compression, &storage::read_all(call, indexes)?).map_err(limit_error)?;
    call.keys.set_extension(&key, merged, if exists { NewExpiry::Keep } else { NewExpiry::None });
    call.record_change(EventClass::MODULE, "tdigest.merge", &key);
    call.reply.ok();
    Ok(())
}

#[derive(Default)]
struct MergeOptions {
    compression: Option<Compression>,
    overrides: bool,
}

impl MergeOptions {
    fn parse(call: &Call<'_>, first: usize) -> Result<Self, CommandError> {
        let (mut options, mut args) = (Self::default(), call.args.iter_from(first));
        while let Some(keyword) = args.next() {
            if keyword.eq_ignore_ascii_case(b"COMPRESSION") {
                let value = args.next().ok_or_else(|| CommandError::wrong_arity(call.spec.name))?;
                options.compression = Some(parse_compression(value)?);
            } else if keyword.eq_ignore_ascii_case(b"OVERRIDE") {
                options.overrides = true;
            } else {
                return Err(error("wrong keyword"));
            }
        }
        Ok(options)
    }
}

fn parse_compression(text: &[u8]) -> Result<Compression, CommandError> {
    let value = parse_saturating(text).ok_or_else(|| error("error parsing compression parameter"))?;
    u64::try_from(value).ok().and_then(Compression::new).ok_or_else(|| {
        error(&format!("compression parameter needs to be a positive integer of at most {COMPRESSION_MAX}"))
    })
}

fn parse_observation(text: &[u8]) -> Result<f64, CommandError> {
    let value = parse_double(text).ok_or_else(|| error("error parsing val parameter"))?;
    if value.is_finite() { Ok(value) } else { Err(error("val parameter needs to be a finite number")) }
}

fn limit_error(limit: LimitError) -> CommandError {
    error(match limit {
        LimitError::Weight => "overflow detected: a t-digest holds at most 2^52 observations",
        LimitError::MergedCentroids => "the sources have too many centroids; merge fewer of them at a time",
    })
}

pub(crate) const TABLE: &[Command] = &[
    write_command("tdigest.create", -2, Category::TDIGEST, create)
        .flags(FAST_WRITE)
        .keys(INSERT_KEYS)
        .usage("key [COMPRESSION compression]")
        .with_docs("2.4.0", "Create an empty t-digest."),
    write_command("tdigest.reset", 2, Category::TDIGEST, reset)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
        .usage("key")
        .with_docs("2.4.0", "Remove all observations from a t-digest."),
    write_command("tdigest.add", -3, Category::TDIGEST, add)
        .keys(INSERT_KEYS)
        .usage("key value [value ...]")
        .with_docs("2.4.0", "Add observations to a t-digest."),
    write_command("tdigest.merge", -4, Category::TDIGEST, merge)
        .keys(MERGE_KEYS)
        .usage("destination numkeys key [key ...] [COMPRESSION compression] [OVERRIDE]")
        .with_docs("2.4.0", "Add the observations of several t-digests to another."),
];
