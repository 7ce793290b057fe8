//! `FT.SEARCH`, `FT.AGGREGATE` and `FT.HYBRID`.
//!
//! Each shard calls [`Request::run`], and one node passes the results to [`Request::merge`]. Apart from text
//! scores, the reply does not depend on how the documents are distributed over the shards.

mod aggregate;
pub(crate) mod codec;
mod hybrid;
mod hybrid_parser;
mod loader;
mod options;
mod partial;
pub(crate) mod replies;
mod search;
mod stored;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use partial::Partial;

use crate::pipeline::Meter;
use crate::{Arguments, Budget, CursorOptions, CursorRows, Documents, Index, Protocol, Reply, Result};
use aggregate::Aggregate;
use hybrid::Hybrid;
use options::Query;
use search::Search;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Search,
    Aggregate,
    Hybrid,
}

/// A parsed query command. It does not depend on the definition of the index.
pub struct Request {
    query: Query,
    plan: Plan,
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
        if command == Command::Hybrid {
            hybrid_parser::expect(&mut args, "SEARCH")?;
        }
        let mut query = Query::new(args.bytes("the query")?);
        let plan = match command {
            Command::Search => Plan::Search(Search::parse(&mut args, &mut query)?),
            Command::Aggregate => Plan::Aggregate(Aggregate::parse(&mut args, &mut query)?),
            Command::Hybrid => Plan::Hybrid(Box::new(hybrid_parser::parse(&mut args, &mut query)?)),
        };
        Ok(Self { query, plan })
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

    /// Returns whether the query searches a field that `index` has in addition to those of `older`.
    pub fn searches_added_field(&self, index: &Index, older: &Index) -> Result<bool> {
        index.definition().searches_added_field(older.definition(), &self.query.text, &self.query.options)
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
        match &self.plan {
            Plan::Search(search) => search.run(&self.query, shard, meter),
            Plan::Aggregate(aggregate) => aggregate.run(&self.query, shard, meter),
            Plan::Hybrid(hybrid) => hybrid.run(&self.query, shard, meter),
        }
    }

    /// Combines the parts of all shards, in any order.
    pub fn merge(&self, partials: Vec<Partial>, protocol: Protocol, budget: &mut Budget) -> Result<Output> {
        let meter = &mut Meter::new(budget);
        let score_divisor = if self.query.normalizes_scores() {
            Partial::score_divisor(&partials, meter.budget)?
        } else {
            1.0
        };
        match &self.plan {
            Plan::Search(search) => search.merge(partials, score_divisor, protocol, meter).map(Output::Reply),
            Plan::Aggregate(aggregate) => aggregate.merge(partials, score_divisor, protocol, meter),
            Plan::Hybrid(hybrid) => hybrid.merge(partials, score_divisor, meter).map(Output::Reply),
        }
    }
}
