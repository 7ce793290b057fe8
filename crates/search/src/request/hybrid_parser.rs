//! The arguments of `FT.HYBRID`.

use std::time::Instant;

use super::hybrid::{DISTANCE_NAME, Fusion, Hybrid};
use super::options::{Query, field_reference};
use crate::error::excerpt;
use crate::pipeline::{Builder, Source, parse_limit};
use crate::{Arguments, Error, Result};

const DEFAULT_COUNT: usize = 10;
const DEFAULT_K: usize = 10;
const DEFAULT_WINDOW: usize = 20;
const DEFAULT_FUSION: Fusion = Fusion::ReciprocalRank { constant: 60.0 };
/// The parameter that holds a vector which is not in `PARAMS`.
const VECTOR_PARAMETER: &[u8] = b"__vsim_vector";

/// The `VSIM` clause.
#[derive(Default)]
struct VectorClause<'a> {
    field: &'a [u8],
    vector: &'a [u8],
    k: Option<usize>,
    ef_runtime: Option<usize>,
    radius: Option<f64>,
    epsilon: Option<f64>,
    filter: Option<&'a [u8]>,
    /// `POLICY ADHOC`.
    is_exact: bool,
    alias: Option<&'a [u8]>,
}

/// The `COMBINE` clause.
struct CombineClause<'a> {
    fusion: Fusion,
    window: usize,
    alias: Option<&'a [u8]>,
}

/// Parses the arguments after the query of the `SEARCH` clause.
pub(super) fn parse(args: &mut Arguments, query: &mut Query) -> Result<Hybrid> {
    let started_at = Instant::now();
    query.options.dialect = 2;
    query.options.needs_scores = true;
    let mut text_alias = None;
    while eat_alias(args, &mut text_alias)? || query.eat_scorer(args)? {}
    expect(args, "VSIM")?;
    let vector = VectorClause::parse(args)?;
    let combine = CombineClause::parse(args)?;

    let mut builder = Builder::loading_first();
    let aliases = [
        (text_alias, Source::TextScore),
        (vector.alias, Source::VectorScore),
        (combine.alias, Source::Score),
    ];
    for (alias, source) in aliases {
        alias.map(|alias| builder.define(alias, source)).transpose()?;
    }
    // LIMIT applies to the final rows, wherever it stands.
    let (mut limit, mut default_count) = (None, DEFAULT_COUNT);
    while !args.is_empty() {
        if args.eat("LIMIT") {
            limit = Some(parse_limit(args)?);
        } else if args.eat("NOSORT") {
            // In Redis, the default limit belongs to the sort by score. Any order is then valid, including that one.
            default_count = usize::MAX;
        } else if !builder.eat_step(args)? && !query.eat_option(args)? {
            return Err(args.unknown());
        }
    }
    let (offset, count) = limit.unwrap_or((0, default_count));
    builder.limit(offset, count)?;
    if !builder.has_load() {
        builder.define(b"__key", Source::Key)?;
        if combine.alias.is_none() {
            builder.define(b"__score", Source::Score)?;
        }
    }

    let parameter = vector.vector.strip_prefix(b"$").filter(|name| query.has_parameter(name));
    if parameter.is_none() {
        if vector.vector.starts_with(b"$") && vector.vector.iter().all(u8::is_ascii_graphic) {
            return Err(Error::invalid(format!("No such parameter `{}`", excerpt(&vector.vector[1..]))));
        }
        query.add_parameter(VECTOR_PARAMETER, vector.vector)?;
    }
    let vector_window = if vector.radius.is_some() { usize::MAX } else { vector.k.unwrap_or(DEFAULT_K) };
    let vector_window = vector_window.min(combine.window);
    Ok(Hybrid {
        vector_field: vector.field.to_vec(),
        vector_query: vector.to_query(parameter.unwrap_or(VECTOR_PARAMETER), vector_window),
        vector_filter: vector.filter.map(<[u8]>::to_vec),
        text_window: combine.window,
        vector_window,
        fusion: combine.fusion,
        pipeline: builder.finish(),
        started_at,
    })
}

/// Consumes `SEARCH`, and the optional number of clauses before it.
pub(super) fn expect_search(args: &mut Arguments) -> Result<()> {
    let mut after_count = *args;
    match after_count.parse::<usize>("the number of subqueries") {
        Ok(2) => *args = after_count,
        Ok(_) => return Err(Error::invalid("FT.HYBRID supports only two subqueries: SEARCH and VSIM")),
        Err(_) => {}
    }
    expect(args, "SEARCH")
}

fn expect(args: &mut Arguments, keyword: &str) -> Result<()> {
    match args.eat(keyword) {
        true => Ok(()),
        false if args.is_empty() => Err(Error::invalid(format!("FT.HYBRID needs a {keyword} clause"))),
        false => Err(Error::invalid(format!("{}: expected {keyword}", args.unknown()))),
    }
}

impl<'a> VectorClause<'a> {
    fn parse(args: &mut Arguments<'a>) -> Result<Self> {
        let field = args.bytes("VSIM")?;
        let field = field.strip_prefix(b"@").ok_or(Error::invalid("The field of VSIM must start with @"))?;
        let mut clause = Self { field, vector: args.bytes("VSIM")?, ..Self::default() };
        if args.eat("KNN") {
            clause.parse_knn(Arguments::new(args.counted("KNN")?))?;
        } else if args.eat("RANGE") {
            clause.parse_range(Arguments::new(args.counted("RANGE")?))?;
        }
        loop {
            if clause.filter.is_none() && args.eat("FILTER") {
                // The count before the filter is optional.
                let mut after_count = *args;
                if let Ok(counted) = after_count.counted("FILTER") {
                    let mut counted = Arguments::new(counted);
                    clause.parse_filter(&mut counted)?;
                    *args = if counted.is_empty() { after_count } else { return Err(counted.unknown()) };
                } else {
                    clause.parse_filter(args)?;
                }
            } else if !eat_alias(args, &mut clause.alias)? {
                return Ok(clause);
            }
        }
    }

    fn parse_knn(&mut self, mut args: Arguments<'a>) -> Result<()> {
        while !args.is_empty() {
            if args.eat("K") {
                self.k = Some(args.parse("K")?);
            } else if args.eat("EF_RUNTIME") {
                self.ef_runtime = Some(args.parse("EF_RUNTIME")?);
            } else if args.eat("SHARD_K_RATIO") {
                // Each shard returns K documents, which is at least as accurate as any ratio.
                non_negative(&mut args, "SHARD_K_RATIO")?;
            } else if !eat_alias(&mut args, &mut self.alias)? {
                return Err(args.unknown());
            }
        }
        self.k.map(drop).ok_or(Error::invalid("KNN needs the argument K"))
    }

    fn parse_range(&mut self, mut args: Arguments<'a>) -> Result<()> {
        while !args.is_empty() {
            if args.eat("RADIUS") {
                self.radius = Some(non_negative(&mut args, "RADIUS")?);
            } else if args.eat("EPSILON") {
                self.epsilon = Some(non_negative(&mut args, "EPSILON")?);
            } else if !eat_alias(&mut args, &mut self.alias)? {
                return Err(args.unknown());
            }
        }
        self.radius.map(drop).ok_or(Error::invalid("RANGE needs the argument RADIUS"))
    }

    /// `POLICY BATCHES` and `BATCH_SIZE` are performance hints. The vector index chooses its own strategy.
    fn parse_filter(&mut self, args: &mut Arguments<'a>) -> Result<()> {
        self.filter = Some(args.bytes("FILTER")?);
        if args.eat("POLICY") {
            self.is_exact = args.eat("ADHOC") || args.eat("ADHOC_BF");
            if !self.is_exact && !args.eat("BATCHES") {
                return Err(args.unknown());
            }
        }
        if args.eat("BATCH_SIZE") {
            args.parse::<usize>("BATCH_SIZE")?;
        }
        Ok(())
    }

    /// Returns the clause in the query language.
    fn to_query(&self, parameter: &[u8], k: usize) -> Vec<u8> {
        let field = field_reference(self.field);
        let filter =
            self.filter.filter(|filter| filter.trim_ascii() != b"*").map(|text| [b"(", text, b")"].concat());
        if let Some(radius) = self.radius {
            let epsilon = self.epsilon.map(|epsilon| format!("; $EPSILON: {epsilon}")).unwrap_or_default();
            let start = format!(":[VECTOR_RANGE {radius} $");
            let end = format!("]=>{{$YIELD_DISTANCE_AS: {DISTANCE_NAME}{epsilon}}} ");
            return [&field, start.as_bytes(), parameter, end.as_bytes(), &filter.unwrap_or_default()]
                .concat();
        }
        let ef_runtime = self.ef_runtime.map(|ef| format!(" EF_RUNTIME {ef}")).unwrap_or_default();
        let policy = if self.is_exact { " HYBRID_POLICY ADHOC_BF" } else { "" };
        let (start, end) = (format!("=>[KNN {k} "), format!("{ef_runtime}{policy} AS {DISTANCE_NAME}]"));
        [filter.as_deref().unwrap_or(b"*"), start.as_bytes(), &field, b" $", parameter, end.as_bytes()]
            .concat()
    }
}

impl<'a> CombineClause<'a> {
    fn parse(args: &mut Arguments<'a>) -> Result<Self> {
        let mut clause = Self { fusion: DEFAULT_FUSION, window: DEFAULT_WINDOW, alias: None };
        if !args.eat("COMBINE") {
            return Ok(clause);
        }
        if args.eat("LINEAR") {
            clause.fusion = Fusion::Linear { alpha: 0.3, beta: 0.7 };
        } else if !args.eat("RRF") {
            return Err(Error::invalid("COMBINE supports the methods RRF and LINEAR"));
        }
        let mut options = Arguments::new(args.counted("COMBINE")?);
        while !options.is_empty() {
            let options = &mut options;
            match &mut clause.fusion {
                Fusion::ReciprocalRank { constant } if options.eat("CONSTANT") => {
                    *constant = non_negative(options, "CONSTANT")?;
                }
                Fusion::Linear { alpha, .. } if options.eat("ALPHA") => *alpha = finite(options, "ALPHA")?,
                Fusion::Linear { beta, .. } if options.eat("BETA") => *beta = finite(options, "BETA")?,
                _ if options.eat("WINDOW") => {
                    clause.window = options.parse::<std::num::NonZeroUsize>("WINDOW")?.get()
                }
                _ if eat_alias(options, &mut clause.alias)? => {}
                _ => return Err(options.unknown()),
            }
        }
        eat_alias(args, &mut clause.alias)?;
        Ok(clause)
    }
}

fn eat_alias<'a>(args: &mut Arguments<'a>, alias: &mut Option<&'a [u8]>) -> Result<bool> {
    let is_next = args.eat("YIELD_SCORE_AS");
    if is_next {
        *alias = Some(args.bytes("YIELD_SCORE_AS")?);
    }
    Ok(is_next)
}

fn finite(args: &mut Arguments, what: &str) -> Result<f64> {
    let number: f64 = args.parse(what)?;
    if number.is_finite() {
        Ok(number)
    } else {
        Err(Error::invalid(format!("{what} must be a finite number")))
    }
}

fn non_negative(args: &mut Arguments, what: &str) -> Result<f64> {
    let number = finite(args, what)?;
    if number >= 0.0 { Ok(number) } else { Err(Error::invalid(format!("{what} must not be negative"))) }
}
