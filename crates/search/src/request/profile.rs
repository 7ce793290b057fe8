//! `FT.PROFILE`: the reply of a query, with the time that each shard has spent on it.

use std::time::{Duration, Instant};

use super::codec::{Reader, malformed, write_bytes, write_count};
use super::options::Query;
use super::{Command, replies};
use crate::pipeline::Meter;
use crate::query::ClauseProfile;
use crate::{Arguments, Error, Index, Protocol, Reply, Result};

pub(super) struct Profile {
    /// `LIMITED`: the alternatives of a union are not listed.
    is_limited: bool,
    started_at: Instant,
    parsing_time: Duration,
}

/// The measurements of one shard. Times are in milliseconds.
#[derive(Clone, Debug)]
pub(super) struct ShardProfile {
    parsing_ms: f64,
    index_ms: f64,
    /// Everything after the matches have been found: sorting, loading and the steps of an aggregation.
    pipeline_ms: f64,
    match_count: usize,
    row_count: usize,
    root: ClauseProfile,
}

impl Profile {
    /// Consumes the arguments up to `QUERY`, and returns the command that they select.
    pub(super) fn parse(args: &mut Arguments) -> Result<(Command, Self)> {
        let started_at = Instant::now();
        let commands =
            [("SEARCH", Command::Search), ("AGGREGATE", Command::Aggregate), ("HYBRID", Command::Hybrid)];
        let command = commands.into_iter().find(|(name, _)| args.eat(name));
        let (_, command) = command.ok_or(Error::invalid("FT.PROFILE needs SEARCH, AGGREGATE or HYBRID"))?;
        let is_limited = args.eat("LIMITED");
        if !args.eat("QUERY") {
            return Err(Error::invalid("The QUERY keyword is expected"));
        }
        Ok((command, Self { is_limited, started_at, parsing_time: Duration::ZERO }))
    }

    pub(super) fn end_parsing(self) -> Self {
        Self { parsing_time: self.started_at.elapsed(), ..self }
    }

    /// Describes a shard's run that began at `started_at` and has just ended.
    pub(super) fn measure(
        &self,
        query: &Query,
        index: &Index,
        started_at: Instant,
        row_count: usize,
        meter: &mut Meter,
    ) -> Result<ShardProfile> {
        Ok(ShardProfile {
            parsing_ms: to_ms(self.parsing_time),
            index_ms: to_ms(meter.index_time),
            pipeline_ms: to_ms(started_at.elapsed().saturating_sub(meter.index_time)),
            match_count: meter.match_count,
            row_count,
            root: index.profile_clauses(&query.text, &query.options, self.is_limited, meter.budget)?,
        })
    }

    pub(super) fn reply(
        &self,
        results: Reply,
        shards: &[ShardProfile],
        merge_started_at: Instant,
        protocol: Protocol,
    ) -> Reply {
        let coordinator = map([
            ("Total Coordinator time", Reply::Double(to_ms(self.started_at.elapsed()))),
            ("Post-Processing time", Reply::Double(to_ms(merge_started_at.elapsed()))),
        ]);
        let shards = Reply::Array(shards.iter().map(ShardProfile::to_reply).collect());
        let profile = map([("Shards", shards), ("Coordinator", coordinator)]);
        match protocol {
            Protocol::Resp2 => Reply::Array(vec![results, profile]),
            Protocol::Resp3 => map([("Results", results), ("Profile", profile)]),
        }
    }
}

impl ShardProfile {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend([self.parsing_ms, self.index_ms, self.pipeline_ms].into_iter().flat_map(f64::to_le_bytes));
        write_count(out, self.match_count);
        write_count(out, self.row_count);
        write_clause(out, &self.root);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self> {
        Ok(Self {
            parsing_ms: reader.float()?,
            index_ms: reader.float()?,
            pipeline_ms: reader.float()?,
            match_count: reader.count()?,
            row_count: reader.count()?,
            root: read_clause(reader, 0)?,
        })
    }

    fn to_reply(&self) -> Reply {
        let processor = |name, time_ms, count| {
            map([
                ("Type", Reply::Simple(name)),
                ("Time", Reply::Double(time_ms)),
                ("Results processed", replies::count(count)),
            ])
        };
        let processors = vec![
            processor("Index", self.index_ms, self.match_count),
            processor("Pipeline", self.pipeline_ms, self.row_count),
        ];
        map([
            ("Total profile time", Reply::Double(self.parsing_ms + self.index_ms + self.pipeline_ms)),
            ("Parsing time", Reply::Double(self.parsing_ms)),
            ("Warning", Reply::Array(vec![Reply::Simple("None")])),
            ("Iterators profile", clause_reply(&self.root)),
            ("Result processors profile", Reply::Array(processors)),
        ])
    }
}

fn write_clause(out: &mut Vec<u8>, clause: &ClauseProfile) {
    write_bytes(out, &clause.kind);
    write_bytes(out, &clause.term);
    out.extend(clause.time_ms.to_le_bytes());
    write_count(out, clause.match_count);
    write_count(out, clause.children.len());
    clause.children.iter().for_each(|child| write_clause(out, child));
}

fn read_clause(reader: &mut Reader, depth: usize) -> Result<ClauseProfile> {
    if depth > ClauseProfile::DEPTH_MAX {
        return Err(malformed());
    }
    reader.meter.allocate(size_of::<ClauseProfile>())?;
    Ok(ClauseProfile {
        kind: reader.bytes()?,
        term: reader.bytes()?,
        time_ms: reader.float()?,
        match_count: reader.count()?,
        children: (0..reader.count()?).map(|_| read_clause(reader, depth + 1)).collect::<Result<_>>()?,
    })
}

fn clause_reply(clause: &ClauseProfile) -> Reply {
    let children = || Reply::Array(clause.children.iter().map(clause_reply).collect());
    let pairs = [
        Some(("Type", Reply::bulk(&clause.kind))),
        (!clause.term.is_empty()).then(|| ("Term", Reply::bulk(&clause.term))),
        Some(("Time", Reply::Double(clause.time_ms))),
        Some(("Estimated number of matches", replies::count(clause.match_count))),
        (!clause.children.is_empty()).then(|| ("Child iterators", children())),
    ];
    map(pairs.into_iter().flatten())
}

fn map(pairs: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    Reply::Map(pairs.into_iter().map(|(name, value)| (Reply::Simple(name), value)).collect())
}

fn to_ms(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e6
}
