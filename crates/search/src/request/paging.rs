//! Reads a page with a large offset without loading the documents before it.
//!
//! A shard cannot know which of its first `offset + count` rows are in the page. So a first round returns these
//! rows without their content, and a second round, which is restricted to the keys of the page, adds it.

use std::collections::HashMap;

use super::{Partial, Plan, Request};
use crate::pipeline::{Meter, Row};
use crate::{Budget, Error, Result};

/// The internal option for the first round.
pub(super) const WITHOUT_CONTENT_OPTION: &str = "_WITHOUTCONTENT";
/// Fewer documents than this are cheaper to load than a second round.
const OFFSET_MIN: usize = 32;
/// An attempt fails if a document of the page stops matching between the rounds.
const ATTEMPTS_MAX: usize = 3;

impl Request {
    /// Returns the parts for [`Self::merge`]. `run` must run the request on all shards, with the given options
    /// appended to its arguments.
    pub fn collect<E: From<Error>>(
        &self,
        budget: &mut Budget,
        mut run: impl FnMut(&[Vec<u8>]) -> std::result::Result<Vec<Partial>, E>,
    ) -> std::result::Result<Vec<Partial>, E> {
        let page = match &self.plan {
            Plan::Search(search) => search.page(),
            Plan::Aggregate(aggregate) => aggregate.page(),
            Plan::Hybrid(_) => None,
        };
        if page.is_some_and(|(offset, count)| offset >= count.max(OFFSET_MIN)) {
            for _ in 0..ATTEMPTS_MAX {
                let mut partials = run(&[WITHOUT_CONTENT_OPTION.into()])?;
                let keys = self.page_keys(partials.clone(), &mut Meter::new(budget))?;
                let options =
                    [&[b"INKEYS".to_vec(), keys.len().to_string().into_bytes()], &keys[..]].concat();
                if keys.is_empty() || self.add_content(&mut partials, run(&options)?) == keys.len() {
                    return Ok(partials);
                }
            }
        }
        run(&[])
    }

    fn page_keys(&self, partials: Vec<Partial>, meter: &mut Meter) -> Result<Vec<Vec<u8>>> {
        let score_divisor = self.score_divisor(&partials, meter.budget)?;
        let table = match &self.plan {
            Plan::Search(search) => search.select_page(partials, meter)?,
            Plan::Aggregate(aggregate) => aggregate.select_page(partials, score_divisor, meter)?,
            Plan::Hybrid(_) => return Ok(Vec::new()),
        };
        Ok(table.rows.into_iter().map(|row| row.key).collect())
    }

    /// Moves the content of `loaded` into the rows with the same keys, and returns the number of these rows.
    /// The values that have determined their order stay.
    fn add_content(&self, partials: &mut [Partial], loaded: Vec<Partial>) -> usize {
        let is_content = |column| match &self.plan {
            Plan::Search(search) => search.is_content(column),
            Plan::Aggregate(aggregate) => aggregate.is_content(column),
            Plan::Hybrid(_) => false,
        };
        let loaded = loaded.into_iter().flat_map(|partial| partial.rows);
        let mut loaded: HashMap<Vec<u8>, Row> =
            loaded.map(|mut row| (std::mem::take(&mut row.key), row)).collect();
        let loaded_count = loaded.len();
        for row in partials.iter_mut().flat_map(|partial| &mut partial.rows) {
            let Some(content) = loaded.remove(&row.key) else { continue };
            row.named = content.named;
            for (column, (value, content)) in row.values.iter_mut().zip(content.values).enumerate() {
                if is_content(column) {
                    *value = content;
                }
            }
        }
        loaded_count - loaded.len()
    }
}
