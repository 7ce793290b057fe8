//! `HIGHLIGHT` and `SUMMARIZE`. The matching words are found in the loaded text, so the index stores no offsets.

use std::collections::HashSet;

use super::loader::{Field, Loader, Shard};
use super::options::Query;
use super::stored::Stored;
use crate::error::excerpt;
use crate::index::TermId;
use crate::pipeline::{Meter, NameCount, Row, Value};
use crate::query::BoundQuery;
use crate::text::{Match, Pattern, Summary, Tags, highlight, read_word, words};
use crate::{Arguments, Definition, Error, FieldKind, Index, KeyType, Language, Result, Scorer};

/// The `HIGHLIGHT` and `SUMMARIZE` options of a request, each with its `FIELDS`.
#[derive(Default)]
pub(super) struct Markup {
    highlights: Vec<(Names, Tags)>,
    summaries: Vec<(Names, Summary)>,
    name_count: NameCount,
}

/// Empty for all fields.
type Names = Vec<Vec<u8>>;

/// A [`Markup`], resolved against the schema and the query.
pub(super) struct Marker<'a> {
    index: &'a Index,
    query: BoundQuery<'a>,
    targets: Vec<Target<'a>>,
}

/// A returned TEXT field that is highlighted, summarized or both.
struct Target<'a> {
    field: &'a crate::Field,
    /// The column of `RETURN`, or `None` if the entire hash is returned.
    column: Option<usize>,
    tags: Option<&'a Tags>,
    summary: Option<&'a Summary>,
}

/// The patterns through which one document matches.
struct Patterns<'a> {
    /// Words and stems.
    exact: HashSet<&'a [u8]>,
    others: Vec<&'a Pattern>,
    language: Language,
}

impl Markup {
    /// Consumes `HIGHLIGHT` or `SUMMARIZE` if one is next.
    pub(super) fn eat_option(&mut self, args: &mut Arguments) -> Result<bool> {
        if args.eat("HIGHLIGHT") {
            let (names, mut tags) =
                (self.parse_names(args)?, Tags { open: "<b>".into(), close: "</b>".into() });
            if args.eat("TAGS") {
                tags = Tags { open: args.bytes("TAGS")?.to_vec(), close: args.bytes("TAGS")?.to_vec() };
            }
            self.highlights.push((names, tags));
        } else if args.eat("SUMMARIZE") {
            let names = self.parse_names(args)?;
            self.summaries.push((names, parse_summary(args)?));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn parse_names(&mut self, args: &mut Arguments) -> Result<Names> {
        self.name_count.add(b"")?;
        let names = if args.eat("FIELDS") { args.counted("FIELDS")? } else { &[] };
        names.iter().map(|name| self.name_count.add(name).map(|()| name.to_vec())).collect()
    }

    /// Returns `None` if the request has neither option. `returned` are the fields of `RETURN`.
    pub(super) fn prepare<'a>(
        &'a self,
        query: &Query,
        shard: Shard<'a>,
        returned: &[Vec<u8>],
        meter: &mut Meter,
    ) -> Result<Option<Marker<'a>>> {
        if self.highlights.is_empty() && self.summaries.is_empty() {
            return Ok(None);
        }
        let definition: &Definition = shard.index.definition();
        self.check(definition, query, returned, meter)?;
        let mut fields: Vec<(Option<usize>, &crate::Field)> = Vec::new();
        if returned.is_empty() {
            fields.extend(definition.text_fields().map(|field| (None, field)));
        }
        for (column, name) in returned.iter().enumerate() {
            let by_identifier = || definition.text_fields().find(|field| field.source.identifier == *name);
            let field = definition.field(name).map(|(_, field)| field).or_else(by_identifier);
            fields.extend(field.map(|field| (Some(column), field)));
        }
        let mut targets: Vec<Target> = Vec::new();
        for (column, field) in fields {
            meter.budget.check()?;
            let (tags, summary) =
                (select(&self.highlights, &field.name), select(&self.summaries, &field.name));
            // Several attributes can index the same field of a hash.
            let is_repeated =
                targets.iter().any(|other| other.column == column && other.field.source == field.source);
            if !matches!(field.kind, FieldKind::Text { .. })
                || (tags.is_none() && summary.is_none())
                || is_repeated
            {
                continue;
            }
            if field.source.path().is_some_and(|path| !path.is_static()) {
                return Err(Error::invalid(
                    "HIGHLIGHT/SUMMARIZE is not supported for JSON fields with multi-value JSONPath",
                ));
            }
            targets.push(Target { field, column, tags, summary });
        }
        let query = shard.index.bind_query(&query.text, &query.options, meter.budget)?;
        Ok(Some(Marker { index: shard.index, query, targets }))
    }

    fn check(
        &self,
        definition: &Definition,
        query: &Query,
        returned: &[Vec<u8>],
        meter: &mut Meter,
    ) -> Result<()> {
        if !definition.storage.allows_highlights() {
            return Err(Error::invalid(
                "Cannot use HIGHLIGHT/SUMMARIZE because the index has NOHL or NOOFFSETS",
            ));
        }
        if definition.key_type == KeyType::Json && (returned.is_empty() || query.options.dialect >= 3) {
            return Err(Error::invalid(
                "HIGHLIGHT/SUMMARIZE on JSON indexes requires RETURN with explicit field names, and dialect 1 or 2",
            ));
        }
        let highlighted = self.highlights.iter().flat_map(|(names, _)| names);
        for name in highlighted.chain(self.summaries.iter().flat_map(|(names, _)| names)) {
            meter.budget.charge(1 + definition.fields.len() / 32)?;
            if definition.field(name).is_none() {
                return Err(Error::invalid(format!(
                    "Property `{}` is not in schema: name a field as in a query, by its alias if it has one",
                    excerpt(name)
                )));
            }
        }
        Ok(())
    }
}

fn parse_summary(args: &mut Arguments) -> Result<Summary> {
    let mut summary = Summary { fragment_count: 3, context_words: 20, separator: "... ".into() };
    loop {
        if args.eat("FRAGS") {
            summary.fragment_count = args.parse("FRAGS")?;
        } else if args.eat("LEN") {
            summary.context_words = args.parse("LEN")?;
        } else if args.eat("SEPARATOR") {
            summary.separator = args.bytes("SEPARATOR")?.to_vec();
        } else {
            return Ok(summary);
        }
    }
}

/// Returns the last option that names a field, or else the last option for all fields.
fn select<'a, T>(options: &'a [(Names, T)], name: &[u8]) -> Option<&'a T> {
    let named = options.iter().rfind(|(names, _)| names.iter().any(|other| other == name));
    named.or_else(|| options.iter().rfind(|(names, _)| names.is_empty())).map(|(_, option)| option)
}

impl Marker<'_> {
    /// Replaces the texts in the row of a hit.
    pub(super) fn mark(&self, loader: &Loader, hit: usize, row: &mut Row, meter: &mut Meter) -> Result<()> {
        let patterns = self.patterns(loader, hit, meter)?;
        for target in &self.targets {
            let source = &target.field.source;
            meter.budget.charge(1 + row.named.len() / 16)?;
            let value = match target.column {
                Some(column) => row.values.get_mut(column),
                None => {
                    row.named.iter_mut().find(|(name, _)| *name == source.identifier).map(|(_, value)| value)
                }
            };
            let Some(Value::Text(text)) = value else { continue };
            // The text of a JSON array must stay valid JSON.
            if let Some(path) = source.path()
                && loader.value(hit, &Field::FirstJsonValue(path), meter)?.as_text().as_deref()
                    != Some(&text[..])
            {
                continue;
            }
            let matches = self.find_matches(text, target.field, &patterns, meter)?;
            let marked = target.apply(text, &matches, meter)?;
            meter.release(text.len() + size_of_val(&matches[..]));
            meter.allocate(marked.len())?;
            *text = marked;
        }
        Ok(())
    }

    fn patterns(&self, loader: &Loader, hit: usize, meter: &mut Meter) -> Result<Patterns<'_>> {
        let definition = self.index.definition();
        let mut patterns =
            Patterns { exact: HashSet::new(), others: Vec::new(), language: definition.language };
        if let Some(source) = &definition.language_field
            && let Value::Text(name) = loader.value(hit, &Field::Stored(Stored::at(source, false)), meter)?
        {
            patterns.language = Language::parse(&name).unwrap_or(patterns.language);
        }
        for pattern in self.query.matching_patterns(loader.doc(hit), meter.budget)? {
            if let Pattern::Exact(term) = pattern {
                patterns.exact.insert(term);
            } else {
                patterns.others.push(pattern);
            }
        }
        Ok(patterns)
    }

    fn find_matches(
        &self,
        text: &[u8],
        field: &crate::Field,
        patterns: &Patterns,
        meter: &mut Meter,
    ) -> Result<Vec<Match>> {
        let is_stemmed = matches!(field.kind, FieldKind::Text { is_stemmed: true, .. });
        let (mut matches, mut at, mut position) = (Vec::new(), 0, 0);
        while field.is_indexed && at < text.len() {
            let bytes = at..at + read_word(&text[at..]).len();
            at += bytes.len().max(1);
            meter.budget.charge(1 + bytes.len() / 4)?;
            let word = words(&text[bytes.clone()]).next();
            let Some(word) = word.filter(|word| !self.index.definition().is_stopword(word)) else { continue };
            if let Some(term) = patterns.find(&word, is_stemmed, self.index, meter)? {
                let count = self.index.words.postings(term).len().max(1);
                let rarity = Scorer::TfIdf.idf(count as f64, self.index.len() as f64) as u32;
                meter.allocate(size_of::<Match>())?;
                matches.push(Match { bytes, position, term, rarity });
            }
            position += 1;
        }
        Ok(matches)
    }
}

impl Patterns<'_> {
    /// Returns the term through which a word matches: the word itself, or else its stem.
    fn find(
        &self,
        word: &[u8],
        is_stemmed: bool,
        index: &Index,
        meter: &mut Meter,
    ) -> Result<Option<TermId>> {
        if self.exact.contains(word) {
            return Ok(index.words.find(word));
        }
        for pattern in &self.others {
            meter.budget.charge(pattern.cost(word))?;
            if pattern.matches(word) {
                return Ok(index.words.find(word));
            }
        }
        let stem = if is_stemmed { self.language.distinct_stem_term(word) } else { None };
        Ok(stem.filter(|stem| self.exact.contains(&stem[..])).and_then(|stem| index.words.find(&stem)))
    }
}

impl Target<'_> {
    fn apply(&self, text: &[u8], matches: &[Match], meter: &Meter) -> Result<Vec<u8>> {
        let no_tags = Tags::default();
        let tags = self.tags.unwrap_or(&no_tags);
        let added_bytes =
            tags.open.len() + tags.close.len() + self.summary.map_or(0, |summary| summary.separator.len());
        meter.check_capacity(added_bytes.saturating_mul(matches.len()))?;
        Ok(match self.summary {
            Some(summary) if !matches.is_empty() => summary.fragments(text, matches, tags),
            Some(summary) if self.tags.is_none() => summary.head(text),
            _ => highlight(text, 0..text.len(), matches, tags),
        })
    }
}
