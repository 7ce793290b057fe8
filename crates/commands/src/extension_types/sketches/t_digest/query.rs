//! The commands that read t-digests.

use pycluster_protocol::{Category, CommandError};
use pycluster_resp::{parse_double, parse_i64};
use pycluster_sketch::t_digest::{Distribution, TDigest};
use pycluster_store::collections::extension::ExtensionValue;

use super::error;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::extension_types::sketches::{FAST_READ, read_command, storage, write_info_fields};

/// The reply of RANK and REVRANK for an empty digest.
const RANK_IF_EMPTY: i64 = -2;

/// TDIGEST.MIN key
fn min(call: &mut Call<'_>) -> CommandResult {
    let range = read(call)?.range();
    call.reply.double(range.map_or(f64::NAN, |(min, _)| min));
    Ok(())
}

/// TDIGEST.MAX key
fn max(call: &mut Call<'_>) -> CommandResult {
    let range = read(call)?.range();
    call.reply.double(range.map_or(f64::NAN, |(_, max)| max));
    Ok(())
}

/// TDIGEST.QUANTILE key quantile [quantile ...]
fn quantile(call: &mut Call<'_>) -> CommandResult {
    reply_with_doubles(call, |text| parse_fraction(text, "quantile"), Distribution::quantile)
}

/// TDIGEST.CDF key value [value ...]
fn cdf(call: &mut Call<'_>) -> CommandResult {
    reply_with_doubles(call, |text| parse_number(text, "cdf"), Distribution::cdf)
}

/// TDIGEST.BYRANK key rank [rank ...]
fn byrank(call: &mut Call<'_>) -> CommandResult {
    reply_with_doubles(call, parse_rank, Distribution::value_by_rank)
}

/// TDIGEST.BYREVRANK key reverse_rank [reverse_rank ...]
fn byrevrank(call: &mut Call<'_>) -> CommandResult {
    reply_with_doubles(call, parse_rank, Distribution::value_by_reverse_rank)
}

/// TDIGEST.RANK key value [value ...]
fn rank(call: &mut Call<'_>) -> CommandResult {
    reply_with_ranks(call, Distribution::rank)
}

/// TDIGEST.REVRANK key value [value ...]
fn revrank(call: &mut Call<'_>) -> CommandResult {
    reply_with_ranks(call, Distribution::reverse_rank)
}

/// TDIGEST.TRIMMED_MEAN key low_cut_quantile high_cut_quantile
fn trimmed_mean(call: &mut Call<'_>) -> CommandResult {
    let distribution = read(call)?.distribution();
    let low = parse_fraction(call.args.get(2), "low_cut_percentile")?;
    let high = parse_fraction(call.args.get(3), "high_cut_percentile")?;
    if low >= high {
        return Err(error("low_cut_percentile should be lower than high_cut_percentile"));
    }
    call.reply.double(distribution.map_or(f64::NAN, |distribution| distribution.trimmed_mean(low, high)));
    Ok(())
}

/// TDIGEST.INFO key
fn info(call: &mut Call<'_>) -> CommandResult {
    let digest = read(call)?;
    // There is no separate buffer of unmerged centroids, so all count as unmerged until the first compression.
    let size = (digest.centroids().len() as u64, digest.weight());
    let (merged, unmerged) = if digest.compression_count() > 0 { (size, (0, 0)) } else { ((0, 0), size) };
    let fields = [
        ("Compression", digest.compression().get().into()),
        ("Capacity", digest.compression().capacity() as u64),
        ("Merged nodes", merged.0),
        ("Unmerged nodes", unmerged.0),
        ("Merged weight", merged.1),
        ("Unmerged weight", unmerged.1),
        ("Observations", digest.weight()),
        ("Total compressions", digest.compression_count()),
        ("Memory usage", digest.memory_bytes() as u64),
    ];
    call.reply.map(fields.len());
    write_info_fields(call.reply, &fields);
    Ok(())
}

fn read<'c>(call: &'c mut Call<'_>) -> Result<&'c TDigest, CommandError> {
    let key = call.key(1);
    storage::read(&mut call.keys, &key)
}

/// Replies with the `estimate` for each argument after the key, or with NaNs if the digest is empty.
fn reply_with_doubles<T>(
    call: &mut Call<'_>,
    parse: fn(&[u8]) -> Result<T, CommandError>,
    estimate: fn(&Distribution, T) -> f64,
) -> CommandResult {
    let distribution = read(call)?.distribution();
    let inputs: Vec<T> = call.args.iter_from(2).map(parse).collect::<Result<_, _>>()?;
    call.reply.array(inputs.len());
    for input in inputs {
        call.reply
            .double(distribution.as_ref().map_or(f64::NAN, |distribution| estimate(distribution, input)));
    }
    Ok(())
}

/// Replies with the `rank` of each argument after the key.
fn reply_with_ranks(call: &mut Call<'_>, rank: fn(&Distribution, f64) -> i64) -> CommandResult {
    let distribution = read(call)?.distribution();
    let values: Vec<f64> =
        call.args.iter_from(2).map(|text| parse_number(text, "value")).collect::<Result<_, _>>()?;
    call.reply.array(values.len());
    for value in values {
        call.reply
            .integer(distribution.as_ref().map_or(RANK_IF_EMPTY, |distribution| rank(distribution, value)));
    }
    Ok(())
}

fn parse_number(text: &[u8], name: &str) -> Result<f64, CommandError> {
    parse_double(text).ok_or_else(|| error(&format!("error parsing {name}")))
}

fn parse_fraction(text: &[u8], name: &str) -> Result<f64, CommandError> {
    let value = parse_number(text, name)?;
    if (0.0..=1.0).contains(&value) { Ok(value) } else { Err(error(&format!("{name} should be in [0,1]"))) }
}

fn parse_rank(text: &[u8]) -> Result<u64, CommandError> {
    let rank = parse_i64(text).ok_or_else(|| error("error parsing rank"))?;
    u64::try_from(rank).map_err(|_| error("rank needs to be non negative"))
}

pub(crate) const TABLE: &[Command] = &[
    read_command("tdigest.min", 2, Category::TDIGEST, min)
        .flags(FAST_READ)
        .usage("key")
        .with_docs("2.4.0", "Return the smallest observation in a t-digest."),
    read_command("tdigest.max", 2, Category::TDIGEST, max)
        .flags(FAST_READ)
        .usage("key")
        .with_docs("2.4.0", "Return the largest observation in a t-digest."),
    read_command("tdigest.quantile", -3, Category::TDIGEST, quantile)
        .usage("key quantile [quantile ...]")
        .with_docs("2.4.0", "Estimate the values at the given quantiles."),
    read_command("tdigest.cdf", -3, Category::TDIGEST, cdf)
        .usage("key value [value ...]")
        .with_docs("2.4.0", "Estimate the fraction of observations below each value."),
    read_command("tdigest.rank", -3, Category::TDIGEST, rank)
        .usage("key value [value ...]")
        .with_docs("2.4.0", "Estimate the number of observations below each value."),
    read_command("tdigest.revrank", -3, Category::TDIGEST, revrank)
        .usage("key value [value ...]")
        .with_docs("2.4.0", "Estimate the number of observations above each value."),
    read_command("tdigest.byrank", -3, Category::TDIGEST, byrank)
        .usage("key rank [rank ...]")
        .with_docs("2.4.0", "Estimate the values at the given ranks, counted from the smallest."),
    read_command("tdigest.byrevrank", -3, Category::TDIGEST, byrevrank)
        .usage("key rank [rank ...]")
        .with_docs("2.4.0", "Estimate the values at the given ranks, counted from the largest."),
    read_command("tdigest.trimmed_mean", 4, Category::TDIGEST, trimmed_mean)
        .usage("key low-quantile high-quantile")
        .with_docs("2.4.0", "Estimate the mean of the observations between two quantiles."),
    read_command("tdigest.info", 2, Category::TDIGEST, info)
        .flags(FAST_READ)
        .usage("key")
        .with_docs("2.4.0", "Return the size and the statistics of a t-digest."),
];
