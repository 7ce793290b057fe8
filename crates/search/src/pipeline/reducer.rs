//! The reducers of `GROUPBY` and their arguments.

use super::order::SortKey;
use super::value::parse_number;
use crate::error::excerpt;
use crate::{Error, Result};

/// The largest size of a `RANDOM_SAMPLE`.
const SAMPLE_SIZE_MAX: usize = 1_000;

/// A reducer and the columns that it reads.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reducer {
    Count,
    CountDistinct(usize),
    ToList(usize),
    Sum(usize),
    Average(usize),
    StandardDeviation(usize),
    Min(usize),
    Max(usize),
    Quantile { column: usize, quantile: f64 },
    FirstValue { column: usize, by: Option<SortKey> },
    RandomSample { column: usize, size: usize },
}

impl Reducer {
    /// Parses the name and the arguments of a `REDUCE` clause. `resolve` returns the column of a property.
    pub(crate) fn parse(
        name: &[u8],
        args: &[&[u8]],
        mut resolve: impl FnMut(&[u8]) -> Result<usize>,
    ) -> Result<Self> {
        let usage = |expected: &str| {
            Error::invalid(format!("Bad arguments for the reducer {}: expected {expected}", excerpt(name)))
        };
        let mut unary = |build: fn(usize) -> Self| match args {
            [property] => resolve(property).map(build),
            _ => Err(usage("one property")),
        };
        match name.to_ascii_uppercase().as_slice() {
            b"COUNT" if args.is_empty() => Ok(Self::Count),
            b"COUNT" => Err(usage("no arguments")),
            b"COUNT_DISTINCT" | b"COUNT_DISTINCTISH" => unary(Self::CountDistinct),
            b"TOLIST" => unary(Self::ToList),
            b"SUM" => unary(Self::Sum),
            b"AVG" => unary(Self::Average),
            b"STDDEV" => unary(Self::StandardDeviation),
            b"MIN" => unary(Self::Min),
            b"MAX" => unary(Self::Max),
            b"QUANTILE" => {
                // The optional resolution has no effect on an exact quantile.
                if let [property, quantile] | [property, quantile, _] = args
                    && let Some(quantile) = parse_number(quantile).filter(|q| (0.0..=1.0).contains(q))
                {
                    return Ok(Self::Quantile { column: resolve(property)?, quantile });
                }
                Err(usage("a property and a number from 0 to 1"))
            }
            b"RANDOM_SAMPLE" => {
                if let [property, size] = args
                    && let Some(size) = str::from_utf8(size).ok().and_then(|size| size.parse().ok())
                    && size <= SAMPLE_SIZE_MAX
                {
                    return Ok(Self::RandomSample { column: resolve(property)?, size });
                }
                Err(usage(&format!("a property and a size of at most {SAMPLE_SIZE_MAX}")))
            }
            b"FIRST_VALUE" => {
                let is = |arg: &[u8], keyword: &str| arg.eq_ignore_ascii_case(keyword.as_bytes());
                let (property, by, is_descending) = match args {
                    [property] => (property, None, false),
                    [property, word, by] if is(word, "BY") => (property, Some(by), false),
                    [property, word, by, order]
                        if is(word, "BY") && (is(order, "ASC") || is(order, "DESC")) =>
                    {
                        (property, Some(by), is(order, "DESC"))
                    }
                    _ => return Err(usage("property [BY property [ASC | DESC]]")),
                };
                let column = resolve(property)?;
                let by = by.map(|by| resolve(by)).transpose()?;
                Ok(Self::FirstValue { column, by: by.map(|column| SortKey { column, is_descending }) })
            }
            _ => Err(Error::invalid(format!("Unknown or unsupported reducer `{}`", excerpt(name)))),
        }
    }
}

/// Returns the name that Redis gives to the result of a reducer without `AS`.
pub(super) fn generated_alias(name: &[u8], args: &[&[u8]]) -> Vec<u8> {
    let args: Vec<_> = args.iter().map(|arg| arg.strip_prefix(b"@").unwrap_or(arg)).collect();
    [b"__generated_alias", name, &args.join(&b',')].concat().to_ascii_lowercase()
}
