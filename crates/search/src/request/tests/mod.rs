//! Tests of the query commands against in-memory shards.

mod bad_input;
mod cursors;
mod examples;
mod options;
mod properties;
mod scores;
mod shortcuts;

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashMap;
use std::sync::Arc;

use proptest::test_runner::{Config, RngSeed};

use crate::{
    Budget, Command, Definition, Document, Documents, HashFields, Index, Output, Partial, Protocol, Reply,
    Request, Result,
};

fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(39), failure_persistence: None, ..Config::default() }
}

struct Hash(Vec<(Vec<u8>, Vec<u8>)>);

impl HashFields for Hash {
    fn get(&self, field: &[u8]) -> Option<Cow<'_, [u8]>> {
        self.0.iter().find(|(name, _)| name == field).map(|(_, value)| Cow::Borrowed(&value[..]))
    }

    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        self.0.iter().for_each(|(name, value)| visit(name, value));
    }
}

enum Stored {
    Hash(Hash),
    Json(pycluster_json::Document),
}

impl Stored {
    fn document(&self) -> Document<'_> {
        match self {
            Self::Hash(hash) => Document::Hash(hash),
            Self::Json(json) => Document::Json(json.root()),
        }
    }
}

struct Shard {
    index: Index,
    documents: HashMap<Vec<u8>, Stored>,
    read_count: Cell<usize>,
}

impl Documents for Shard {
    fn has_invisible(&self) -> bool {
        false
    }

    fn is_visible(&self, _: &[u8]) -> bool {
        true
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Document<'_>)) {
        self.read_count.set(self.read_count.get() + 1);
        visit(self.documents[key].document());
    }
}

struct Cluster(Vec<Shard>);

impl Cluster {
    fn new(definition: &str, shard_count: usize) -> Self {
        let definition = Arc::new(with_args(definition, Definition::parse).unwrap());
        let shard = |_| Shard {
            index: Index::new(definition.clone()),
            documents: HashMap::new(),
            read_count: Cell::new(0),
        };
        Self((0..shard_count).map(shard).collect())
    }

    /// Stores a JSON document, or a hash that is given as the arguments of `HSET`.
    fn set(&mut self, shard: usize, key: &str, content: &str) {
        let stored = if content.starts_with('{') {
            Stored::Json(pycluster_json::Document::parse(content.as_bytes()).unwrap())
        } else {
            Stored::Hash(Hash(
                split(content).chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect(),
            ))
        };
        let shard_count = self.0.len();
        let shard = &mut self.0[shard % shard_count];
        shard.index.update(key.as_bytes(), Some(stored.document()));
        shard.documents.insert(key.into(), stored);
    }

    fn partials(&self, request: &Request) -> Result<Vec<Partial>> {
        let run = |shard: &Shard| request.run(&shard.index, shard, Protocol::Resp2, &mut Budget::unlimited());
        self.0.iter().map(|shard| Partial::decode(&run(shard)?.encode())).collect()
    }

    fn output(&self, line: &str, protocol: Protocol) -> Result<Output> {
        let request = parse(line)?;
        let run = |options: &[Vec<u8>]| {
            let options: Vec<_> = options.iter().map(|option| String::from_utf8_lossy(option)).collect();
            self.partials(&parse(&format!("{line} {}", options.join(" ")))?)
        };
        request.merge(request.collect(&mut Budget::unlimited(), run)?, protocol, &mut Budget::unlimited())
    }

    /// Returns the rendered reply or error.
    fn query_with(&self, line: &str, protocol: Protocol) -> String {
        match self.output(line, protocol) {
            Ok(Output::Reply(reply)) => render(&reply),
            Ok(Output::Cursor(_)) => "cursor".to_owned(),
            Err(error) => format!("ERR {error}"),
        }
    }

    fn query(&self, line: &str) -> String {
        self.query_with(line, Protocol::Resp2)
    }
}

/// Parses a line that starts with `SEARCH`, `AGGREGATE` or `HYBRID`.
fn parse(line: &str) -> Result<Request> {
    with_args(line, |args| {
        let command = match args[0] {
            b"SEARCH" => Command::Search,
            b"AGGREGATE" => Command::Aggregate,
            _ => Command::Hybrid,
        };
        Request::parse(command, &args[1..])
    })
}

fn with_args<T>(line: &str, use_them: impl FnOnce(&[&[u8]]) -> T) -> T {
    use_them(&split(line).iter().map(Vec::as_slice).collect::<Vec<_>>())
}

/// Splits at spaces outside of backticks. `f32:1,2` stands for a vector.
fn split(line: &str) -> Vec<Vec<u8>> {
    let arg = |word: &str| match word.strip_prefix("f32:") {
        Some(numbers) => {
            numbers.split(',').flat_map(|number| number.parse::<f32>().unwrap().to_le_bytes()).collect()
        }
        None => word.as_bytes().to_vec(),
    };
    let args = |(index, part): (usize, &str)| match index % 2 {
        0 => part.split_whitespace().map(arg).collect(),
        _ => vec![part.as_bytes().to_vec()],
    };
    line.split('`').enumerate().flat_map(args).collect()
}

/// Renders a reply as text. Integers have a `:`, doubles have a `,`, and the execution time is left out.
fn render(reply: &Reply) -> String {
    match reply {
        Reply::Null => "nil".to_owned(),
        Reply::Integer(integer) => format!(":{integer}"),
        Reply::Double(double) => format!(",{double}"),
        Reply::Simple(text) => (*text).to_owned(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Array(items) | Reply::Set(items) => {
            format!("[{}]", items.iter().map(render).collect::<Vec<_>>().join(" "))
        }
        Reply::Map(pairs) => {
            let pairs = pairs.iter().filter(|(name, _)| *name != Reply::Simple("execution_time"));
            let pairs: Vec<_> =
                pairs.map(|(name, value)| format!("{}={}", render(name), render(value))).collect();
            format!("{{{}}}", pairs.join(" "))
        }
    }
}

/// Returns four products on two shards.
fn shop() -> Cluster {
    let mut cluster = Cluster::new(
        "SCHEMA title TEXT color TAG cost AS price NUMERIC SORTABLE place GEO \
         v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
        2,
    );
    cluster.set(0, "p:1", "title `red shoes` color red cost 10 place 13.4,52.5 v f32:0,0 sizes `38, 39`");
    cluster.set(1, "p:2", "title `blue shoes` color blue cost 2.50 place 2.3,48.8 v f32:1,0 sizes 39");
    cluster.set(0, "p:9", "title `red dress` color red cost 30 v f32:2,0");
    cluster.set(1, "p:10", "title hat color red v f32:3,0");
    cluster
}
