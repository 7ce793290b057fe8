//! `FT.HYBRID`.
//!
//! A shard returns the union of its text window and its vector window. A row's `score` is its text score and its
//! `rank` is its vector score; either is NaN if the document is outside that window. The merge selects the two
//! windows again, fuses them and runs the pipeline.

use std::collections::BTreeMap;
use std::time::Instant;

use pycluster_vector::Metric;

use super::loader::{Loader, Shard};
use super::options::Query;
use super::{Partial, replies};
use crate::error::excerpt;
use crate::pipeline::order::Top;
use crate::pipeline::{Meter, Pipeline, Position, Row, Source, Value};
use crate::{Error, Reply, Result};

/// The name under which the vector query yields its distances.
pub(super) const DISTANCE_NAME: &str = "__vsim_distance";

pub(super) struct Hybrid {
    pub vector_field: Vec<u8>,
    pub vector_query: Vec<u8>,
    /// The `FILTER` of `VSIM`, which is part of `vector_query`.
    pub vector_filter: Option<Vec<u8>>,
    pub text_window: usize,
    pub vector_window: usize,
    pub fusion: Fusion,
    pub pipeline: Pipeline,
    pub started_at: Instant,
}

#[derive(Clone, Copy)]
pub(super) enum Fusion {
    ReciprocalRank { constant: f64 },
    Linear { alpha: f64, beta: f64 },
}

/// A document's place in one window.
#[derive(Clone, Copy)]
struct Ranked {
    /// The best document has rank 1.
    rank: usize,
    score: f64,
}

impl Hybrid {
    pub(super) fn run(&self, query: &Query, shard: Shard, meter: &mut Meter) -> Result<Partial> {
        let text = Loader::evaluate(shard, &query.text, &query.options, meter)?;
        if text.distances().next().is_some() {
            return Err(Error::invalid(
                "The SEARCH clause of FT.HYBRID cannot contain a vector query: use VSIM",
            ));
        }
        let metric = shard.vector_metric(&self.vector_field).ok_or_else(|| {
            Error::invalid(format!(
                "VSIM needs a VECTOR field, but `{}` is not one",
                excerpt(&self.vector_field)
            ))
        })?;
        let vectors =
            Loader::evaluate(shard, &self.vector_query, &query.options, meter).map_err(|error| {
                // A syntax error must quote the client's filter, not the generated query.
                let filter = self.vector_filter.as_ref().filter(|_| error != Error::Timeout);
                filter.and_then(|filter| shard.index.explain(filter, &query.options).err()).unwrap_or(error)
            })?;
        let distance = vectors.distance_index(DISTANCE_NAME.as_bytes());
        let distance = distance.ok_or(Error::invalid("The FILTER of VSIM must be a complete query"))?;
        let similarity = |hit| match (metric, vectors.distance(hit, distance)) {
            (Metric::L2, distance) => 1.0 / (1.0 + distance),
            (Metric::Cosine | Metric::InnerProduct, distance) => 1.0 - distance / 2.0,
        };
        let selection = text.selection(&self.pipeline, meter)?;
        let load = |loader: &Loader, hit, meter: &mut Meter| {
            let values = Loader::empty_values(self.pipeline.columns.len(), meter)?;
            Ok(Row { score: f64::NAN, rank: f64::NAN, ..loader.row(hit, values, &selection, meter)? })
        };
        let mut rows = BTreeMap::new();
        for (score, hit) in
            window(text.hit_count(), self.text_window, |hit| text.score(hit), |hit| text.key(hit), meter)?
        {
            rows.insert(text.key(hit), Row { score, ..load(&text, hit, meter)? });
        }
        for (rank, hit) in
            window(vectors.hit_count(), self.vector_window, similarity, |hit| vectors.key(hit), meter)?
        {
            let row =
                rows.remove(vectors.key(hit)).map_or_else(|| load(&vectors, hit, meter), Ok::<_, Error>)?;
            rows.insert(vectors.key(hit), Row { rank, ..row });
        }
        Ok(Partial { total: rows.len(), rows: rows.into_values().collect(), ..text.partial() })
    }

    pub(super) fn merge(
        &self,
        partials: Vec<Partial>,
        score_divisor: f64,
        meter: &mut Meter,
    ) -> Result<Reply> {
        let mut table = Partial::combine(partials, self.pipeline.columns.len(), meter)?;
        let mut text = ranks(&table.rows, self.text_window, |row| row.score, meter)?;
        text.iter_mut().flatten().for_each(|ranked| ranked.score /= score_divisor);
        let vectors = ranks(&table.rows, self.vector_window, |row| row.rank, meter)?;
        let candidates = std::mem::take(&mut table.rows).into_iter().zip(text).zip(vectors);
        table.rows = candidates.filter_map(|((row, text), vector)| self.fuse(row, text, vector)).collect();
        table.total = table.rows.len();
        table.process(&self.pipeline.steps, meter)?;

        let names = &self.pipeline.output_names;
        replies::allocate_names(names, table.rows.len(), meter)?;
        let results = table.rows.into_iter().map(|row| replies::properties(names, row)).collect();
        Ok(Reply::Map(vec![
            (Reply::Simple("total_results"), replies::count(table.total)),
            (Reply::Simple("results"), Reply::Array(results)),
            (Reply::Simple("warnings"), Reply::Array(Vec::new())),
            (
                Reply::Simple("execution_time"),
                Reply::Double(self.started_at.elapsed().as_nanos() as f64 / 1e6),
            ),
        ]))
    }

    /// Sets the scores of a row and orders it by its combined score. Returns `None` for a row in neither window.
    fn fuse(&self, mut row: Row, text: Option<Ranked>, vector: Option<Ranked>) -> Option<Row> {
        text.or(vector)?;
        let combined = match self.fusion {
            Fusion::ReciprocalRank { constant } => {
                text.iter().chain(&vector).map(|ranked| 1.0 / (constant + ranked.rank as f64)).sum()
            }
            Fusion::Linear { alpha, beta } => {
                text.map_or(0.0, |text| alpha * text.score) + vector.map_or(0.0, |vector| beta * vector.score)
            }
        };
        let score =
            |ranked: Option<Ranked>| ranked.map_or(Value::Missing, |ranked| Value::number(ranked.score));
        for (value, column) in row.values.iter_mut().zip(&self.pipeline.columns) {
            match column.source {
                Source::Score => *value = Value::number(combined),
                Source::TextScore => *value = score(text),
                Source::VectorScore => *value = score(vector),
                _ => {}
            }
        }
        Some(Row { rank: 0.0 - combined, ..row })
    }
}

/// Returns the place of each row in the window of the `size` highest scores.
fn ranks(
    rows: &[Row],
    size: usize,
    score: fn(&Row) -> f64,
    meter: &mut Meter,
) -> Result<Vec<Option<Ranked>>> {
    let mut ranks = vec![None; rows.len()];
    let best = window(rows.len(), size, |index| score(&rows[index]), |index| &rows[index].key, meter)?;
    for (rank, (score, index)) in (1..).zip(best) {
        ranks[index] = Some(Ranked { rank, score });
    }
    Ok(ranks)
}

/// Returns the scores and indexes of the best `size` of `count` documents, highest first. NaN scores are skipped.
fn window<'a>(
    count: usize,
    size: usize,
    score: impl Fn(usize) -> f64,
    key: impl Fn(usize) -> &'a [u8],
    meter: &mut Meter,
) -> Result<Vec<(f64, usize)>> {
    let position = |index| Position { rank: 0.0, key: key(index) };
    let mut top = Top::new(size, |left: &(f64, usize), right: &(f64, usize)| {
        right.0.total_cmp(&left.0).then_with(|| position(left.1).compare(position(right.1)))
    });
    for index in 0..count {
        meter.budget.charge(1)?;
        let score = score(index);
        if !score.is_nan() {
            top.push((score, index), drop);
        }
    }
    top.into_sorted(meter.budget)
}
