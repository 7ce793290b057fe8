//! `FT.SEARCH`, `FT.AGGREGATE`, `FT.HYBRID` and `FT.PROFILE`.
//!
//! Each shard calls [`Request::run`], and one node passes the results to [`Request::merge`]. Apart from text
//! scores, the reply does not depend on how the documents are distributed over the shards.

mod aggregate;
pub(crate) mod codec;
mod hybrid;
mod hybrid_parser;
mod loader;
mod markup;
mod options;
mod paging;
mod partial;
mod profile;
pub(crate) mod replies;
mod search;
pub(crate) mod stored;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

pub use partial::Partial;

use crate::pipeline::Meter;
use crate::{
    Arguments, Budget, CursorOptions, CursorRows, Documents, Error, Field, Index, Protocol, Reply, Result,
    Synonyms,
};
use aggregate::Aggregate;
use hybrid::Hybrid;
use options::Query;
use profile::Profile;
use search::Search;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Search,
    Aggregate,
    Hybrid,
    Profile,
}

/// A parsed query command. It does not depend on the definition of the index.
pub struct Request {
    query: Query,
    plan: Plan,
    profile: Option<Profile>,
}

enum Plan {
    Search(Search),
    Aggregate(Aggregate),
    Hybrid(Box<Hybrid>),
}

#[derive(Debug)]
pub enum Output {
    Reply(Reply),
    /// Rows for [`Cursors::open`](crate::Cursors::open).
    Cursor(CursorRows),
}

impl Request {
    /// Parses the arguments after the name of the index.
    pub fn parse(command: Command, args: &[&[u8]]) -> Result<Self> {
        let mut args = Arguments::new(args);
        match command {
            Command::Profile => return Self::parse_profile(args),
            Command::Hybrid => hybrid_parser::expect_search(&mut args)?,
            Command::Search | Command::Aggregate => {}
        }
        let mut query = Query::new(args.bytes("the query")?);
        let plan = match command {
            Command::Aggregate => Plan::Aggregate(Aggregate::parse(&mut args, &mut query)?),
            Command::Hybrid => Plan::Hybrid(Box::new(hybrid_parser::parse(&mut args, &mut query)?)),
            _ => Plan::Search(Search::parse(&mut args, &mut query)?),
        };
        Ok(Self { query, plan, profile: None })
    }

    fn parse_profile(mut args: Arguments) -> Result<Self> {
        let (command, profile) = Profile::parse(&mut args)?;
        let request = Self::parse(command, args.rest())?;
        if request.cursor().is_some() {
            return Err(Error::invalid("FT.PROFILE does not support cursors"));
        }
        Ok(Self { profile: Some(profile.end_parsing()), ..request })
    }

    /// Sets the synonyms of the index, which [`Self::run`] and [`Self::explain`] use.
    pub fn with_synonyms(mut self, synonyms: Arc<Synonyms>) -> Self {
        self.query.options.synonyms = synonyms;
        self
    }

    /// Returns the `TIMEOUT` of the request. `TIMEOUT 0`, which disables the limit, is [`Duration::MAX`].
    pub fn timeout(&self) -> Option<Duration> {
        self.query.timeout
    }

    pub fn cursor(&self) -> Option<CursorOptions> {
        match &self.plan {
            Plan::Aggregate(aggregate) => aggregate.cursor,
            _ => None,
        }
    }

    /// Returns whether the request searches a field that `index` has in addition to those of `older`, or loads one
    /// by a name that `older` cannot resolve.
    pub fn searches_added_field(&self, index: &Index, older: &Index) -> Result<bool> {
        let (definition, older) = (index.definition(), older.definition());
        let is_loaded = |field: &Field| {
            (field.name != field.source.identifier || field.source.path().is_some())
                && match &self.plan {
                    Plan::Search(search) => search.returns(&field.name),
                    Plan::Aggregate(aggregate) => aggregate.pipeline.reads(&field.name),
                    Plan::Hybrid(hybrid) => hybrid.pipeline.reads(&field.name),
                }
        };
        Ok(definition.fields.iter().skip(older.fields.len()).any(is_loaded)
            || definition.searches_added_field(older, &self.query.text, &self.query.options)?)
    }

    /// Returns the text of `FT.EXPLAIN`.
    pub fn explain(&self, index: &Index) -> Result<String> {
        index.explain(&self.query.text, &self.query.options)
    }

    /// Computes one shard's part of the result, which is the same in both protocols.
    pub fn run(
        &self,
        index: &Index,
        documents: &dyn Documents,
        _: Protocol,
        budget: &mut Budget,
    ) -> Result<Partial> {
        let shard = loader::Shard { index, documents };
        let meter = &mut Meter::new(budget);
        let started_at = Instant::now();
        let mut partial = match &self.plan {
            Plan::Search(search) => search.run(&self.query, shard, meter),
            Plan::Aggregate(aggregate) => aggregate.run(&self.query, shard, meter),
            Plan::Hybrid(hybrid) => hybrid.run(&self.query, shard, meter),
        }?;
        if let Some(profile) = &self.profile {
            let profile = profile.measure(&self.query, index, started_at, partial.rows.len(), meter)?;
            partial.profile = Some(Box::new(profile));
        }
        Ok(partial)
    }

    /// Combines the parts of all shards, in any order.
    pub fn merge(
        &self,
        mut partials: Vec<Partial>,
        protocol: Protocol,
        budget: &mut Budget,
    ) -> Result<Output> {
        let meter = &mut Meter::new(budget);
        let started_at = Instant::now();
        let shard_profiles: Vec<_> =
            partials.iter_mut().filter_map(|partial| Some(*partial.profile.take()?)).collect();
        let score_divisor = self.score_divisor(&partials, meter.budget)?;
        let output = match &self.plan {
            Plan::Search(search) => search.merge(partials, score_divisor, protocol, meter).map(Output::Reply),
            Plan::Aggregate(aggregate) => aggregate.merge(partials, score_divisor, protocol, meter),
            Plan::Hybrid(hybrid) => hybrid.merge(partials, score_divisor, meter).map(Output::Reply),
        }?;
        Ok(match (output, &self.profile) {
            (Output::Reply(results), Some(profile)) => {
                Output::Reply(profile.reply(results, &shard_profiles, started_at, protocol))
            }
            (output, _) => output,
        })
    }

    fn score_divisor(&self, partials: &[Partial], budget: &mut Budget) -> Result<f64> {
        if self.query.normalizes_scores() { Partial::score_divisor(partials, budget) } else { Ok(1.0) }
    }
}
