//! Parses the steps of a pipeline and resolves property names to columns.

use super::order::SortKey;
use super::reducer::{Reducer, generated_alias};
use super::{Column, Grouping, NameCount, Pipeline, Source, Step, Value};
use crate::error::excerpt;
use crate::expression::Expression;
use crate::{Arguments, Error, Result};

/// The most properties that a request may name in one list or row.
pub(crate) const PROPERTIES_MAX: usize = 1_024;
const STEPS_MAX: usize = 1_024;
/// The longest total text of the expressions in a request.
const EXPRESSION_BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct Builder {
    columns: Vec<Column>,
    loads_all: bool,
    has_load: bool,
    /// True if `LOAD` applies before all steps, wherever it stands.
    loads_first: bool,
    steps: Vec<Step>,
    /// The names of the columns after the latest `GROUPBY`.
    group_names: Option<Vec<Vec<u8>>>,
    /// True after the first step that needs the rows of all shards.
    is_past_shard_steps: bool,
    expression_bytes: usize,
    name_count: NameCount,
}

impl Builder {
    /// Returns a builder in which `LOAD` applies before all steps, as in `FT.HYBRID`.
    pub(crate) fn loading_first() -> Self {
        Self { loads_first: true, ..Self::default() }
    }

    /// Consumes a step if one is next.
    pub(crate) fn eat_step(&mut self, args: &mut Arguments) -> Result<bool> {
        if args.eat("LOAD") {
            self.load(args)?;
        } else if args.eat("APPLY") {
            let text = args.bytes("APPLY")?;
            let expression = self.expression(text)?;
            let column = self.target(if args.eat("AS") { args.bytes("AS")? } else { text })?;
            self.push(Step::Apply { expression, column })?;
        } else if args.eat("FILTER") {
            let expression = self.expression(args.bytes("FILTER")?)?;
            self.push(Step::Filter(expression))?;
        } else if args.eat("SORTBY") {
            self.sort(args)?;
        } else if args.eat("LIMIT") {
            let (offset, count) = parse_limit(args)?;
            // As in Redis, LIMIT replaces the MAX of the preceding SORTBY.
            if let Some(Step::Sort { keys, end, .. }) = self.last_step_except_apply()
                && !keys.is_empty()
            {
                *end = usize::MAX;
            }
            self.limit(offset, count)?;
        } else if args.eat("GROUPBY") {
            self.group(args)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    pub(crate) fn has_load(&self) -> bool {
        self.has_load
    }

    /// Adds a column to the rows of documents, or sets the source of the column with that name.
    pub(crate) fn define(&mut self, name: &[u8], source: Source) -> Result<usize> {
        let Some(index) = self.find_column(name) else { return self.add_column(name, source) };
        self.columns[index].source = source;
        Ok(index)
    }

    pub(crate) fn limit(&mut self, offset: usize, count: usize) -> Result<()> {
        let limit_end = offset.saturating_add(count);
        // The preceding sort need not order the rows that this step drops.
        if let Some(Step::Sort { start, end, .. }) = self.last_step_except_apply() {
            *end = start.saturating_add(limit_end).min(*end);
        }
        self.push(Step::Sort { keys: Vec::new(), start: offset, end: limit_end })
    }

    pub(crate) fn finish(mut self) -> Pipeline {
        // In `SORTBY ... APPLY ... LIMIT`, the limit runs first, so that the dropped rows need no content.
        if let Some(first) = self.steps.iter().position(|step| !step.is_row_wise()) {
            let rest = &mut self.steps[first + 1..];
            let applied = rest.iter().take_while(|step| matches!(step, Step::Apply { .. })).count();
            if rest.get(applied).is_some_and(Step::is_limit) {
                rest[..=applied].rotate_right(1);
            }
        }
        let names = || self.columns.iter().map(|column| column.name.clone()).collect();
        let output_names = self.group_names.unwrap_or_else(names);
        Pipeline { columns: self.columns, loads_all: self.loads_all, steps: self.steps, output_names }
    }

    fn load(&mut self, args: &mut Arguments) -> Result<()> {
        if self.group_names.is_some() {
            return Err(Error::invalid("LOAD must come before GROUPBY"));
        }
        self.has_load = true;
        if args.eat("*") {
            let earlier_count = if self.loads_first || self.loads_all { 0 } else { self.columns.len() };
            for index in 0..earlier_count {
                let name = self.columns[index].name.clone();
                self.reload(index, &name)?;
            }
            self.loads_all = true;
            return Ok(());
        }
        let fields = args.counted("LOAD")?;
        check_count(fields.len() / 3)?;
        let mut fields = Arguments::new(fields);
        while !fields.is_empty() {
            let field = without_sigil(fields.bytes("LOAD")?);
            let name = if fields.eat("AS") { fields.bytes("AS")? } else { field };
            self.name_count.add(if name.len() > field.len() { name } else { field })?;
            // A score that the request has named already is not a field of the document.
            let is_score =
                |source: &Source| matches!(source, Source::Score | Source::TextScore | Source::VectorScore);
            let score = self.columns.iter().find(|column| column.name == field && is_score(&column.source));
            let source = score.map(|column| column.source.clone()).or_else(|| reserved_source(field));
            match (self.find_column(name), source) {
                (Some(index), None | Some(Source::Key)) if !self.loads_first => self.reload(index, field)?,
                (_, source) => {
                    self.define(name, source.unwrap_or_else(|| Source::Loaded(field.to_vec())))?;
                }
            }
        }
        Ok(())
    }

    /// Loads `field` under the name of an existing column, for the later steps only. As in Redis, a value that was
    /// loaded or computed before stays.
    fn reload(&mut self, index: usize, field: &[u8]) -> Result<()> {
        if self.loads_all || self.columns[index].source != Source::Implicit {
            return Ok(());
        }
        self.columns[index].source = Source::BeforeLoad(field.to_vec());
        if self.steps.iter().any(|step| matches!(step, Step::Apply { column, .. } if *column == index)) {
            return Ok(());
        }
        let name = self.columns[index].name.clone();
        self.add_column(&name, Source::Loaded(field.to_vec()))?;
        // Replies omit a missing value, so they contain the name only once.
        self.push(Step::Apply { expression: Expression::Literal(Value::Missing), column: index })
    }

    fn sort(&mut self, args: &mut Arguments) -> Result<()> {
        // As in Redis, a LIMIT directly before SORTBY applies to the sorted rows, and MAX replaces its count.
        let limit = self.steps.pop_if(|step| step.is_limit());
        self.is_past_shard_steps = !self.steps.iter().all(Step::is_row_wise);
        let mut properties = Arguments::new(args.counted("SORTBY")?);
        let mut keys: Vec<SortKey> = Vec::new();
        while !properties.is_empty() {
            let column = self.resolve(properties.bytes("SORTBY")?)?;
            let is_descending = !properties.eat("ASC") && properties.eat("DESC");
            // A repeated key cannot change the order, but would multiply the cost of each comparison.
            if keys.iter().all(|key| key.column != column) {
                keys.push(SortKey { column, is_descending });
            }
        }
        let max = if args.eat("MAX") { args.parse("MAX")? } else { 0 };
        let max = (max > 0).then_some(max);
        let Some(Step::Sort { start, end, .. }) = limit else {
            return self.push(Step::Sort { keys, start: 0, end: max.unwrap_or(usize::MAX) });
        };
        self.push(Step::Sort { keys, start: 0, end: usize::MAX })?;
        self.limit(start, max.unwrap_or(end - start))
    }

    fn group(&mut self, args: &mut Arguments) -> Result<()> {
        let (mut keys, mut reducers, mut names) = (Vec::new(), Vec::new(), Vec::new());
        let mut add_name = |name: Vec<u8>| {
            if names.contains(&name) {
                return Err(Error::invalid(format!(
                    "Property `{}` specified more than once",
                    excerpt(&name)
                )));
            }
            names.push(name);
            check_count(names.len())
        };
        for property in args.counted("GROUPBY")? {
            keys.push(self.resolve(property)?);
            add_name(without_sigil(property).to_vec())?;
        }
        while args.eat("REDUCE") {
            let (function, arguments) = (args.bytes("REDUCE")?, args.counted("REDUCE")?);
            reducers.push(Reducer::parse(function, arguments, |property| self.resolve(property))?);
            let name = if args.eat("AS") {
                args.bytes("AS")?.to_vec()
            } else {
                generated_alias(function, arguments)
            };
            self.name_count.add(&name)?;
            add_name(name)?;
        }
        self.push(Step::Group(Grouping { keys, reducers, width: names.len() }))?;
        self.group_names = Some(names);
        Ok(())
    }

    fn expression(&mut self, text: &[u8]) -> Result<Expression> {
        self.expression_bytes += text.len();
        if self.expression_bytes > EXPRESSION_BYTES_MAX {
            let limit = EXPRESSION_BYTES_MAX >> 10;
            return Err(Error::invalid(format!("The expressions of a request may have at most {limit} KiB")));
        }
        Expression::parse(text, &mut |name| self.resolve(name))
    }

    /// Returns the column that a step reads. Before `GROUPBY`, an unknown name is loaded implicitly.
    fn resolve(&mut self, property: &[u8]) -> Result<usize> {
        let name = without_sigil(property);
        self.name_count.add(name)?;
        match &self.group_names {
            Some(names) => names.iter().position(|known| known == name).ok_or_else(|| {
                Error::invalid(format!(
                    "Property `{}` is not a key or a reducer of the GROUPBY",
                    excerpt(name)
                ))
            }),
            None => self.use_column(name, reserved_source(name).unwrap_or(Source::Implicit)),
        }
    }

    /// Returns the column that an `APPLY` step writes.
    fn target(&mut self, name: &[u8]) -> Result<usize> {
        self.name_count.add(name)?;
        let Some(names) = &mut self.group_names else { return self.use_column(name, Source::Computed) };
        if let Some(index) = names.iter().position(|known| known == name) {
            return Ok(index);
        }
        names.push(name.to_vec());
        check_count(names.len())?;
        if let Some(Step::Group(grouping)) =
            self.steps.iter_mut().rfind(|step| matches!(step, Step::Group(_)))
        {
            grouping.width = names.len();
        }
        Ok(names.len() - 1)
    }

    fn use_column(&mut self, name: &[u8], source_if_new: Source) -> Result<usize> {
        let index = match self.find_column(name) {
            Some(index) => index,
            None => self.add_column(name, source_if_new)?,
        };
        self.columns[index].is_needed_early |= !self.is_past_shard_steps;
        Ok(index)
    }

    fn last_step_except_apply(&mut self) -> Option<&mut Step> {
        self.steps.iter_mut().rfind(|step| !matches!(step, Step::Apply { .. }))
    }

    /// Returns the latest column with this name.
    fn find_column(&self, name: &[u8]) -> Option<usize> {
        self.columns.iter().rposition(|column| column.name == name)
    }

    fn add_column(&mut self, name: &[u8], source: Source) -> Result<usize> {
        check_count(self.columns.len() + 1)?;
        self.columns.push(Column { name: name.to_vec(), source, is_needed_early: false });
        Ok(self.columns.len() - 1)
    }

    fn push(&mut self, step: Step) -> Result<()> {
        if self.steps.len() == STEPS_MAX {
            return Err(Error::invalid(format!("A pipeline may have at most {STEPS_MAX} steps")));
        }
        self.is_past_shard_steps |= !step.is_row_wise();
        self.steps.push(step);
        Ok(())
    }
}

/// Consumes the offset and the count of `LIMIT`.
pub(crate) fn parse_limit(args: &mut Arguments) -> Result<(usize, usize)> {
    match (args.parse("LIMIT")?, args.parse("LIMIT")?) {
        (1.., 0) => Err(Error::invalid("The offset of LIMIT must be 0 when its count is 0")),
        limit => Ok(limit),
    }
}

fn reserved_source(name: &[u8]) -> Option<Source> {
    match name {
        b"__key" => Some(Source::Key),
        b"__score" | b"__combined_score" => Some(Source::Score),
        _ => None,
    }
}

fn without_sigil(property: &[u8]) -> &[u8] {
    property.strip_prefix(b"@").unwrap_or(property)
}

fn check_count(properties: usize) -> Result<()> {
    if properties > PROPERTIES_MAX {
        return Err(Error::invalid(format!("A step or a row may have at most {PROPERTIES_MAX} properties")));
    }
    Ok(())
}
