//! `FT.AGGREGATE`.
//!
//! A shard runs the leading `APPLY` and `FILTER` steps, and its share of the next step: it selects its first rows
//! for `SORTBY` or `LIMIT`, and reduces its rows for `GROUPBY`. In a KNN query, the merge runs all steps, because
//! only the merge can determine which rows are among the nearest. The same applies if a shard's steps would compute
//! with a normalised score, which depends on the scores of all shards.

use super::loader::{Loader, Selection, Shard};
use super::options::Query;
use super::{Output, Partial, replies};
use crate::pipeline::order::{self, SortKey, Top};
use crate::pipeline::{self, Builder, Groups, Meter, Pipeline, Row, Source, Step, Table, Value, value};
use crate::{Arguments, CursorOptions, CursorRows, Protocol, Result};

pub(super) struct Aggregate {
    pub pipeline: Pipeline,
    /// True if the steps that a shard would run depend on the normalised score.
    needs_merged_scores: bool,
    pub cursor: Option<CursorOptions>,
}

impl Aggregate {
    pub(super) fn parse(args: &mut Arguments, query: &mut Query) -> Result<Self> {
        let (mut builder, mut cursor) = (Builder::default(), None);
        while !args.is_empty() {
            if args.eat("WITHCURSOR") {
                cursor = Some(CursorOptions::parse(args)?);
            } else if args.eat("ADDSCORES") {
                builder.define(b"__score", Source::Score)?;
            } else if !builder.eat_step(args)?
                && !query.eat_option(args)?
                && !query.eat_paging_option(args)?
            {
                return Err(args.unknown());
            }
        }
        let pipeline = builder.finish();
        query.options.needs_scores = pipeline.columns.iter().any(|column| column.source == Source::Score);
        // Normalisation preserves the order of the scores, so a shard can still select its first rows.
        let needs_merged_scores = query.normalizes_scores()
            && !matches!(pipeline.steps.first(), Some(Step::Sort { .. }))
            && pipeline.columns.iter().any(|column| column.source == Source::Score && column.is_needed_early);
        Ok(Self { pipeline, needs_merged_scores, cursor })
    }

    pub(super) fn run(&self, query: &Query, shard: Shard, meter: &mut Meter) -> Result<Partial> {
        let loader = Loader::evaluate(shard, &query.text, &query.options, meter)?;
        let mut late = loader.selection(&self.pipeline, meter)?;
        let is_early = |(column, _): &mut (usize, _)| self.pipeline.columns[*column].is_needed_early;
        let early =
            Selection { columns: late.columns.extract_if(.., is_early).collect(), ..Selection::default() };
        if query.omits_content {
            late = Selection::default();
        }
        let defers_steps = self.needs_merged_scores || loader.nearest().is_some();
        let (steps, rest) = if defers_steps { Default::default() } else { self.pipeline.split() };
        let scan = Scan { loader: &loader, early, steps, width: self.pipeline.columns.len() };
        let Table { total, rows } = match rest.first() {
            Some(Step::Group(grouping)) => {
                let mut groups = Groups::new(grouping);
                let total = loader.group(&scan.early, scan.steps, scan.width, &mut groups, meter)?;
                Table { total, rows: groups.into_states(meter)? }
            }
            Some(Step::Sort { keys, end, .. }) => scan.first_rows(keys, *end, &late, meter)?,
            _ => scan.first_rows(&[], usize::MAX, &late, meter)?,
        };
        Ok(Partial { total, rows, ..loader.partial() })
    }

    pub(super) fn merge(
        &self,
        partials: Vec<Partial>,
        score_divisor: f64,
        protocol: Protocol,
        meter: &mut Meter,
    ) -> Result<Output> {
        let defers_steps = self.defers_steps(&partials);
        let steps = if defers_steps { &self.pipeline.steps } else { self.pipeline.split().1 };
        let (mut table, steps) = match steps {
            [Step::Group(grouping), rest @ ..] if !defers_steps => {
                let mut groups = Groups::new(grouping);
                for Row { values, .. } in Partial::combine(partials, grouping.state_width(), meter)?.rows {
                    meter.release(size_of::<Row>() + value::memory_bytes(&values));
                    groups.merge(values, meter)?;
                }
                let rows = groups.finish(meter)?;
                (Table { total: rows.len(), rows }, rest)
            }
            _ => {
                let mut table = Partial::combine(partials, self.pipeline.columns.len(), meter)?;
                self.divide_scores(&mut table.rows, score_divisor);
                (table, steps)
            }
        };
        table.process(steps, meter)?;
        let names = &self.pipeline.output_names;
        if let Some(options) = self.cursor {
            return CursorRows::new(table, names.clone(), options, protocol, meter.budget)
                .map(Output::Cursor);
        }
        replies::allocate_names(names, table.rows.len(), meter)?;
        Ok(Output::Reply(replies::aggregate(table.total, names, table.rows, protocol)))
    }

    /// Returns the offset and the count of the rows that reach the first step which can read their content.
    pub(super) fn page(&self) -> Option<(usize, usize)> {
        let steps = self.paging_steps();
        let page = steps.iter().fold((0, usize::MAX), |(offset, count): (usize, usize), step| match *step {
            Step::Sort { start, end, .. } => {
                (offset.saturating_add(start), count.min(end).saturating_sub(start))
            }
            _ => (offset, count),
        });
        (!steps.is_empty()).then_some(page)
    }

    /// Runs the steps that determine the rows of [`Self::page`].
    pub(super) fn select_page(
        &self,
        partials: Vec<Partial>,
        score_divisor: f64,
        meter: &mut Meter,
    ) -> Result<Table> {
        let shard_step_count = self.pipeline.split().0.len();
        let first = if self.defers_steps(&partials) { 0 } else { shard_step_count };
        let mut table = Partial::combine(partials, self.pipeline.columns.len(), meter)?;
        self.divide_scores(&mut table.rows, score_divisor);
        table.process(&self.pipeline.steps[first..shard_step_count + self.paging_steps().len()], meter)?;
        Ok(table)
    }

    pub(super) fn is_content(&self, column: usize) -> bool {
        self.pipeline.columns.get(column).is_some_and(|column| !column.is_needed_early)
    }

    /// Returns the sort or limit that follows the row-wise steps, and the limits directly after it.
    fn paging_steps(&self) -> &[Step] {
        match self.pipeline.split().1 {
            steps @ [Step::Sort { .. }, rest @ ..] => {
                &steps[..=rest.iter().take_while(|step| step.is_limit()).count()]
            }
            _ => &[],
        }
    }

    fn defers_steps(&self, partials: &[Partial]) -> bool {
        self.needs_merged_scores || partials.iter().any(|partial| partial.nearest.is_some())
    }

    fn divide_scores(&self, rows: &mut [Row], divisor: f64) {
        let columns = self.pipeline.columns.iter().enumerate();
        for (index, _) in columns.filter(|(_, column)| column.source == Source::Score) {
            for row in rows.iter_mut() {
                if let Value::Number(score) = row.values[index] {
                    row.values[index] = Value::number(score / divisor);
                }
            }
        }
    }
}

/// A pass over the matches of a shard that loads the `early` columns and runs the row-wise `steps`.
struct Scan<'a> {
    loader: &'a Loader<'a>,
    early: Selection<'a>,
    steps: &'a [Step],
    width: usize,
}

impl Scan<'_> {
    /// Visits the rows that pass the filters, and returns their number.
    fn for_each(
        &self,
        meter: &mut Meter,
        mut visit: impl FnMut(usize, Vec<Value>, &mut Meter) -> Result<()>,
    ) -> Result<usize> {
        let mut total = 0;
        for hit in 0..self.loader.hit_count() {
            let mut values = Loader::empty_values(self.width, meter)?;
            self.loader.load(hit, &self.early, &mut values, &mut Vec::new(), meter)?;
            if pipeline::process_row(self.steps, &mut values, meter)? {
                total += 1;
                visit(hit, values, meter)?;
            } else {
                meter.release(value::memory_bytes(&values));
            }
        }
        Ok(total)
    }

    /// Returns the first `count` rows in the order of `keys`, and loads the `late` columns for only these.
    fn first_rows(
        &self,
        keys: &[SortKey],
        count: usize,
        late: &Selection,
        meter: &mut Meter,
    ) -> Result<Table> {
        type Candidate = (Vec<Value>, usize);
        let mut top = Top::new(count, |left: &Candidate, right: &Candidate| {
            order::compare_columns(keys, &left.0, &right.0)
                .then_with(|| self.loader.position(left.1).compare(self.loader.position(right.1)))
        });
        let total = self.for_each(meter, |hit, values, meter| {
            top.push((values, hit), |(values, _)| meter.release(value::memory_bytes(&values)));
            Ok(())
        })?;
        let selected = top.into_sorted(meter.budget)?.into_iter();
        let rows =
            selected.map(|(values, hit)| self.loader.row(hit, values, late, meter)).collect::<Result<_>>()?;
        Ok(Table { total, rows })
    }
}
