//! VSIM.

use std::time::{Duration, Instant};

use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::{Args, Reply, parse_score};
use pycluster_vector::set::{Expression, ExpressionError, Hit, Query, VectorSet};

use super::arguments::{EF_MAX, dimension_mismatch, parse_option, parse_vector, project};
use super::{command, read};
use crate::Command;
use crate::call::{Call, CommandResult};

const COUNT_DEFAULT: usize = 10;
const EF_DEFAULT: usize = 100;
const FILTER_EF_PER_RESULT: usize = 100;
const TIME_LIMIT_MAX: Duration = Duration::from_secs(10);
const SYNTAX: CommandError = CommandError::from_static("ERR syntax error in VSIM command");
const TIMED_OUT: CommandError = CommandError::from_static(
    "ERR VSIM exceeded search-timeout; lower COUNT, EF or FILTER-EF, or raise the setting",
);

pub(crate) const TABLE: &[Command] = &[command("vsim", -4, Flags::READONLY, vsim)
    .usage(
        "key <ELE element | FP32 vector | VALUES num value [value ...]> [WITHSCORES] [WITHATTRIBS] \
     [COUNT count] [EPSILON distance] [EF effort] [FILTER expression] [FILTER-EF effort] [TRUTH] [NOTHREAD]",
    )
    .with_docs("8.0.0", "Return the elements with the most similar vectors.")];

#[derive(Default)]
struct Options<'a> {
    with_scores: bool,
    with_attributes: bool,
    is_exact: bool,
    count: Option<usize>,
    ef: Option<usize>,
    /// The largest difference between a result's score and 1.
    epsilon: Option<f64>,
    filter: Option<Expression<'a>>,
    filter_ef: Option<usize>,
}

fn vsim(call: &mut Call<'_>) -> CommandResult {
    let (key, deadline) = (call.key(1), Instant::now() + time_limit(call));
    // As in Redis, a missing key hides all errors in the arguments.
    let parsed = (!call.is_keyword(2, "ELE")).then(|| parse_vector(call, 2));
    let Some(set) = read(&mut call.keys, &key)? else {
        call.reply.array(0);
        return Ok(());
    };
    let (values, options_index) = match parsed.transpose()? {
        Some((values, next)) => (fit_to_set(set, values)?, next),
        None => (vector_of(set, call.args.get(3))?, 4),
    };
    let options = Options::parse(call.args, options_index)?;
    let count = options.count.unwrap_or(COUNT_DEFAULT);
    let query = Query {
        values: &values,
        count,
        ef: options.ef.unwrap_or(EF_DEFAULT),
        filter: options.filter.as_ref(),
        filter_ef: options.filter_ef.unwrap_or(count.saturating_mul(FILTER_EF_PER_RESULT)),
        is_exact: options.is_exact,
    };
    let mut hits = set.search(&query, &|| Instant::now() < deadline).map_err(|_| TIMED_OUT)?;
    hits.retain(|hit| options.epsilon.is_none_or(|epsilon| hit.distance / 2.0 <= epsilon));
    reply_hits(call.reply, set, &hits, &options);
    Ok(())
}

/// Returns `search-timeout`, where zero means the longest limit.
fn time_limit(call: &Call<'_>) -> Duration {
    match call.server.config.search_timeout {
        0 => TIME_LIMIT_MAX,
        limit_ms => Duration::from_millis(limit_ms as u64).min(TIME_LIMIT_MAX),
    }
}

/// Projects a query vector unless it has the set's dimensions already.
fn fit_to_set(set: &VectorSet, values: Vec<f32>) -> Result<Vec<f32>, CommandError> {
    let dimensions = set.params().dimensions;
    match set.projection() {
        Some(projection) if values.len() != dimensions || projection.input_dimensions() == dimensions => {
            project(projection, &values)
        }
        _ if values.len() == dimensions => Ok(values),
        _ => Err(dimension_mismatch(values.len(), dimensions)),
    }
}

fn vector_of(set: &VectorSet, name: &[u8]) -> Result<Vec<f32>, CommandError> {
    let position = set.position(name).ok_or(CommandError::from_static("ERR element not found in set"))?;
    Ok(set.embedding(position).decode(set.params().quantization, set.params().dimensions))
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>, first: usize) -> Result<Self, CommandError> {
        let (mut options, mut args) = (Self::default(), args.iter_from(first));
        while let Some(option) = args.next() {
            let is = |keyword: &str| option.eq_ignore_ascii_case(keyword.as_bytes());
            let mut value = || args.next().ok_or(SYNTAX);
            match () {
                () if is("WITHSCORES") => options.with_scores = true,
                () if is("WITHATTRIBS") => options.with_attributes = true,
                () if is("TRUTH") => options.is_exact = true,
                () if is("NOTHREAD") => {}
                () if is("COUNT") => options.count = Some(parse_option("COUNT", value()?, 1, usize::MAX)?),
                () if is("EF") => options.ef = Some(parse_option("EF", value()?, 1, EF_MAX)?),
                () if is("FILTER") => {
                    options.filter = Some(Expression::parse(value()?).map_err(filter_error)?)
                }
                () if is("FILTER-EF") => {
                    options.filter_ef = Some(parse_option("FILTER-EF", value()?, 1, usize::MAX)?);
                }
                () if is("EPSILON") => {
                    let epsilon = parse_score(value()?).filter(|epsilon| *epsilon > 0.0);
                    options.epsilon = Some(epsilon.ok_or(CommandError::from_static("ERR invalid EPSILON"))?);
                }
                () => return Err(SYNTAX),
            }
        }
        Ok(options)
    }
}

fn filter_error(error: ExpressionError<'_>) -> CommandError {
    match error {
        ExpressionError::Syntax { near } => {
            CommandError::new([b"ERR syntax error in FILTER expression near: ", near].concat())
        }
        ExpressionError::TooLong { limit_bytes } => {
            CommandError::new(format!("ERR the FILTER expression is longer than {limit_bytes} bytes"))
        }
    }
}

fn reply_hits(reply: &mut Reply, set: &VectorSet, hits: &[Hit], options: &Options<'_>) {
    let details = usize::from(options.with_scores) + usize::from(options.with_attributes);
    if reply.is_resp3() && details > 0 {
        reply.map(hits.len());
    } else {
        reply.array(hits.len() * (1 + details));
    }
    for hit in hits {
        reply.bulk(set.name(hit.position));
        if reply.is_resp3() && details == 2 {
            reply.array(2);
        }
        if options.with_scores {
            reply.double(hit.score());
        }
        match set.attributes(hit.position) {
            _ if !options.with_attributes => {}
            Some(attributes) => reply.bulk(attributes),
            None => reply.null(),
        }
    }
}
