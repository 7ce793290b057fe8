//! One shard's part of a result.

use super::codec::{self, Reader, malformed};
use super::profile::ShardProfile;
use crate::pipeline::order::sort_and_truncate;
use crate::pipeline::{Meter, Row, Table};
use crate::{Budget, Result};

const FORMAT_VERSION: usize = 2;

/// The rows that a shard contributes to a result. Only the request that produced them can interpret them.
#[derive(Clone, Debug, Default)]
pub struct Partial {
    /// The number of matches, of which `rows` may be only the best.
    pub(super) total: usize,
    /// The `k` of a KNN query. The `rank` of each row is then its distance.
    pub(super) nearest: Option<usize>,
    /// The highest text score among the matches, and at least 0.
    pub(super) score_max: f64,
    pub(super) rows: Vec<Row>,
    /// Only for `FT.PROFILE`. It follows the rows in the encoding.
    pub(super) profile: Option<Box<ShardProfile>>,
}

impl Partial {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let nearest = self.nearest.map_or(0, |k| k.saturating_add(1));
        for count in [FORMAT_VERSION, self.total, nearest, self.rows.len()] {
            codec::write_count(&mut out, count);
        }
        out.extend(self.score_max.to_le_bytes());
        self.rows.iter().for_each(|row| codec::write_row(&mut out, row));
        self.profile.iter().for_each(|profile| profile.encode(&mut out));
        out
    }

    /// Decodes the result of [`Self::encode`]. The bytes are untrusted.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut budget = Budget::unlimited();
        let mut reader = Reader { rest: bytes, meter: Meter::new(&mut budget) };
        if reader.count()? != FORMAT_VERSION {
            return Err(malformed());
        }
        let (total, nearest) = (reader.count()?, reader.count()?.checked_sub(1));
        let (row_count, score_max) = (reader.count()?, reader.float()?);
        let rows = (0..row_count).map(|_| reader.row()).collect::<Result<_>>()?;
        let profile =
            if reader.rest.is_empty() { None } else { Some(Box::new(ShardProfile::decode(&mut reader)?)) };
        if reader.rest.is_empty() {
            Ok(Self { total, nearest, score_max, rows, profile })
        } else {
            Err(malformed())
        }
    }

    /// Returns the highest score of all shards, or 1 if no score is positive.
    ///
    /// In a KNN query, only the nearest documents of the cluster count, so each shard must send its `k` rows.
    pub(super) fn score_divisor(partials: &[Self], budget: &mut Budget) -> Result<f64> {
        let max = match partials.iter().find_map(|partial| partial.nearest) {
            Some(k) => {
                let mut rows: Vec<_> = partials.iter().flat_map(|partial| &partial.rows).collect();
                sort_and_truncate(
                    &mut rows,
                    k,
                    |left, right| left.position().compare(right.position()),
                    budget,
                )?;
                rows.iter().map(|row| row.score).fold(0.0, f64::max)
            }
            None => partials.iter().map(|partial| partial.score_max).fold(0.0, f64::max),
        };
        Ok(if max > 0.0 { max } else { 1.0 })
    }

    /// Concatenates the rows of all shards, which must have `width` values. Of a KNN query, the nearest remain.
    pub(super) fn combine(partials: Vec<Self>, width: usize, meter: &mut Meter) -> Result<Table> {
        let nearest = partials.iter().find_map(|partial| partial.nearest);
        let mut table = Table::default();
        for mut partial in partials {
            for row in &partial.rows {
                if row.values.len() != width {
                    return Err(malformed());
                }
                meter.allocate(row.memory_bytes())?;
            }
            table.total = table.total.saturating_add(partial.total);
            if table.rows.is_empty() {
                table.rows = partial.rows;
            } else {
                table.rows.append(&mut partial.rows);
            }
        }
        if let Some(k) = nearest {
            table.total = table.total.min(k);
            table.sort(&[], k, meter)?;
        }
        Ok(table)
    }
}
