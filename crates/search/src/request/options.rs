//! The query and the options that the three commands share.

use std::time::Duration;

use crate::error::excerpt;
use crate::pipeline::value::parse_number;
use crate::{Arguments, Error, Language, QueryOptions, Result, Scorer};

/// The most `FILTER` and `GEOFILTER` options of one `FT.SEARCH`.
const FILTERS_MAX: usize = 256;

/// Options of Redis that are not implemented.
const UNSUPPORTED: [&str; 6] =
    ["EXPANDER", "EXPLAINSCORE", "FORMAT", "PAYLOAD", "WITHPAYLOADS", "WITHSCHEMA"];
/// `FT.SEARCH` consumes these options before the shared ones.
const ONLY_IN_SEARCH: [&str; 2] = ["HIGHLIGHT", "SUMMARIZE"];

pub(super) struct Query {
    pub text: Vec<u8>,
    pub options: QueryOptions,
    pub timeout: Option<Duration>,
    /// The rows get only the values that determine their order. See `paging.rs`.
    pub omits_content: bool,
    /// `BM25STD_TANH_FACTOR`, which may come before or after `SCORER`.
    tanh_factor: Option<f64>,
}

impl Query {
    pub(super) fn new(text: &[u8]) -> Self {
        Self {
            text: text.to_vec(),
            options: QueryOptions::default(),
            timeout: None,
            omits_content: false,
            tanh_factor: None,
        }
    }

    /// Consumes a shared option if one is next.
    pub(super) fn eat_option(&mut self, args: &mut Arguments) -> Result<bool> {
        if args.eat("PARAMS") {
            let (pairs, []) = args.counted("PARAMS")?.as_chunks() else {
                return Err(Error::invalid("PARAMS needs pairs of a name and a value"));
            };
            pairs.iter().try_for_each(|[name, value]| self.add_parameter(name, value))?;
        } else if args.eat("DIALECT") {
            let dialect = args.parse("DIALECT").ok().filter(|dialect| (1..=4).contains(dialect));
            self.options.dialect = dialect.ok_or(Error::invalid("DIALECT must be 1, 2, 3 or 4"))?;
        } else if args.eat("TIMEOUT") {
            let limit_ms = args.parse("TIMEOUT")?;
            self.timeout = Some(if limit_ms == 0 { Duration::MAX } else { Duration::from_millis(limit_ms) });
        } else if args.eat("VERBATIM") {
            self.options.verbatim = true;
        } else if args.eat("NOSTOPWORDS") {
            self.options.no_stopwords = true;
        } else if args.eat("INORDER") {
            self.options.in_order = true;
        } else if args.eat("SLOP") {
            // A negative slop means no limit.
            self.options.slop = u32::try_from(args.parse::<i64>("SLOP")?).ok();
        } else if args.eat("LANGUAGE") {
            self.options.language = Some(Language::parse(args.bytes("LANGUAGE")?)?);
        } else if args.eat("WITHCOUNT") || args.eat("WITHOUTCOUNT") {
            // The count is always exact.
        } else if let Some(option) = UNSUPPORTED.iter().find(|option| args.eat(option)) {
            return Err(Error::invalid(format!("The option {option} is not supported")));
        } else if let Some(option) = ONLY_IN_SEARCH.iter().find(|option| args.eat(option)) {
            return Err(Error::invalid(format!(
                "The option {option} is not supported by this command: use FT.SEARCH"
            )));
        } else {
            return self.eat_scorer(args);
        }
        Ok(true)
    }

    /// Consumes one of the options with which a deep page is read, if one is next.
    pub(super) fn eat_paging_option(&mut self, args: &mut Arguments) -> Result<bool> {
        if args.eat("INKEYS") {
            self.options.in_keys = to_list(args.counted("INKEYS")?);
        } else if args.eat(super::paging::WITHOUT_CONTENT_OPTION) {
            self.omits_content = true;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    pub(super) fn eat_scorer(&mut self, args: &mut Arguments) -> Result<bool> {
        if args.eat("SCORER") {
            self.options.scorer = Scorer::parse(args.bytes("SCORER")?)?;
        } else if args.eat("BM25STD_TANH_FACTOR") {
            self.tanh_factor = Some(args.parse::<std::num::NonZeroU32>("BM25STD_TANH_FACTOR")?.get().into());
        } else {
            return Ok(false);
        }
        if let (Scorer::Bm25StdTanh { factor }, Some(requested)) =
            (&mut self.options.scorer, self.tanh_factor)
        {
            *factor = requested;
        }
        Ok(true)
    }

    /// Consumes one of the options with which `FT.SEARCH` restricts the matches, if one is next.
    pub(super) fn eat_search_filter(&mut self, args: &mut Arguments) -> Result<bool> {
        if args.eat("INFIELDS") {
            self.options.in_fields = to_list(args.counted("INFIELDS")?);
        } else if args.eat("FILTER") {
            let field = args.bytes("FILTER")?;
            self.add_filter(field, &[bound(args, "FILTER")?, bound(args, "FILTER")?])?;
        } else if args.eat("GEOFILTER") {
            let field = args.bytes("GEOFILTER")?;
            let circle = [bound(args, "GEOFILTER")?, bound(args, "GEOFILTER")?, bound(args, "GEOFILTER")?];
            let unit = ["m", "km", "mi", "ft"].into_iter().find(|unit| args.eat(unit));
            let unit = unit.ok_or(Error::invalid("The unit of GEOFILTER must be m, km, mi or ft"))?;
            self.add_filter(field, &[&circle[..], &[unit.as_bytes()]].concat())?;
        } else {
            return self.eat_paging_option(args);
        }
        Ok(true)
    }

    /// True if the merge must divide the scores by [`Partial::score_divisor`](super::Partial::score_divisor).
    pub(super) fn normalizes_scores(&self) -> bool {
        self.options.needs_scores && self.options.scorer == Scorer::Bm25StdNorm
    }

    pub(super) fn has_parameter(&self, name: &[u8]) -> bool {
        self.options.params.contains_key(name)
    }

    pub(super) fn add_parameter(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        match self.options.params.insert(name.to_vec(), value.to_vec()) {
            Some(_) => Err(Error::invalid(format!("Duplicate parameter `{}`", excerpt(name)))),
            None => Ok(()),
        }
    }

    fn add_filter(&mut self, field: &[u8], range: &[&[u8]]) -> Result<()> {
        if self.options.filters.len() == FILTERS_MAX {
            return Err(Error::invalid(format!("A query may have at most {FILTERS_MAX} filters")));
        }
        self.options.filters.push([&field_reference(field)[..], b":[", &range.join(&b' '), b"]"].concat());
        Ok(())
    }
}

fn to_list(items: &[&[u8]]) -> Option<Vec<Vec<u8>>> {
    (!items.is_empty()).then(|| items.iter().map(|item| item.to_vec()).collect())
}

/// Returns `@name` in the query language.
pub(super) fn field_reference(name: &[u8]) -> Vec<u8> {
    let mut reference = vec![b'@'];
    for &byte in name {
        if byte.is_ascii() && !byte.is_ascii_alphanumeric() && byte != b'_' {
            reference.push(b'\\');
        }
        reference.push(byte);
    }
    reference
}

/// Consumes a number, which a leading `(` makes exclusive.
fn bound<'a>(args: &mut Arguments<'a>, what: &str) -> Result<&'a [u8]> {
    let arg = args.bytes(what)?;
    match parse_number(arg.strip_prefix(b"(").unwrap_or(arg)) {
        Some(_) => Ok(arg),
        None => Err(Error::invalid(format!("Bad argument for {what}: `{}` is not a number", excerpt(arg)))),
    }
}
