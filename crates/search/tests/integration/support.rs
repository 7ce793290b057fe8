//! An index with convenient methods for tests.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use pycluster_search::{
    Budget, Definition, Document, Documents, HashFields, Index, Matches, QueryOptions, Result,
};

use crate::random::Random;

pub(crate) struct Fixture {
    pub index: Index,
    pub options: QueryOptions,
    /// The keys that count as expired.
    pub invisible: BTreeSet<String>,
}

impl Fixture {
    /// Takes the arguments of `FT.CREATE`, separated by spaces. Queries use dialect 2 and compute scores.
    pub(crate) fn new(args: &str) -> Self {
        Self::with_definition(define(args).unwrap())
    }

    pub(crate) fn with_definition(definition: Definition) -> Self {
        Self {
            index: Index::new(Arc::new(definition)),
            options: QueryOptions { dialect: 2, needs_scores: true, ..QueryOptions::default() },
            invisible: BTreeSet::new(),
        }
    }

    pub(crate) fn set_hash(&mut self, key: &str, fields: &[(&str, impl AsRef<[u8]>)]) {
        let hash = Hash(fields.iter().map(|(name, value)| (name.as_bytes(), value.as_ref())).collect());
        self.index.update(key.as_bytes(), Some(Document::Hash(&hash)));
    }

    pub(crate) fn set_json(&mut self, key: &str, text: &str) {
        let document = pycluster_json::Document::parse(text.as_bytes()).unwrap();
        self.index.update(key.as_bytes(), Some(Document::Json(document.root())));
    }

    pub(crate) fn delete(&mut self, key: &str) {
        self.index.update(key.as_bytes(), None);
    }

    pub(crate) fn set_param(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.options.params.insert(name.into(), value.as_ref().to_vec());
    }

    pub(crate) fn evaluate(&self, query: impl AsRef<[u8]>) -> Result<Matches> {
        self.index.evaluate(query.as_ref(), &self.options, self, &mut Budget::unlimited())
    }

    /// The keys and scores of the matches, in the order of the hits.
    pub(crate) fn hits(&self, query: &str) -> Vec<(String, f64)> {
        let matches = self.evaluate(query).unwrap_or_else(|error| panic!("{query}: {error}"));
        let key = |doc| String::from_utf8(self.index.key(doc).to_vec()).unwrap();
        matches.hits.iter().map(|hit| (key(hit.doc), hit.score)).collect()
    }

    /// The keys of the matches, sorted and separated by spaces.
    pub(crate) fn keys(&self, query: &str) -> String {
        let mut keys: Vec<_> = self.hits(query).into_iter().map(|(key, _)| key).collect();
        keys.sort();
        keys.join(" ")
    }

    /// Asserts the result of [`Self::keys`] for each query.
    #[track_caller]
    pub(crate) fn check(&self, cases: &[(&str, &str)]) {
        for (query, keys) in cases {
            assert_eq!(self.keys(query), *keys, "{query}");
        }
    }

    #[track_caller]
    pub(crate) fn check_error(&self, query: &str, expected: &str) {
        let error = self.evaluate(query).map_or_else(|error| error.to_string(), |_| "no error".to_owned());
        assert!(error.contains(expected), "{query:.80}: {error}");
    }
}

impl Documents for Fixture {
    fn has_invisible(&self) -> bool {
        !self.invisible.is_empty()
    }

    fn is_visible(&self, key: &[u8]) -> bool {
        !self.invisible.contains(str::from_utf8(key).unwrap())
    }

    fn read(&self, _: &[u8], _: &mut dyn FnMut(Document<'_>)) {
        panic!("a query must be evaluated without reading documents");
    }
}

struct Hash<'a>(Vec<(&'a [u8], &'a [u8])>);

impl HashFields for Hash<'_> {
    fn get(&self, field: &[u8]) -> Option<Cow<'_, [u8]>> {
        self.0.iter().find(|(name, _)| *name == field).map(|(_, value)| Cow::Borrowed(*value))
    }

    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        self.0.iter().for_each(|(name, value)| visit(name, value));
    }
}

pub(crate) fn split(args: &str) -> Vec<&[u8]> {
    args.split_whitespace().map(str::as_bytes).collect()
}

pub(crate) fn define(args: &str) -> Result<Definition> {
    Definition::parse(&split(args))
}

/// Parses the canonical arguments of `definition`.
pub(crate) fn reparse(definition: &Definition) -> Result<Definition> {
    Definition::parse(&definition.to_args().iter().map(Vec::as_slice).collect::<Vec<_>>())
}

/// A FLOAT32 vector.
pub(crate) fn blob(numbers: &[f32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

pub(crate) fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len())]
}

/// Up to `count_max` values.
pub(crate) fn some<T>(
    random: &mut Random,
    count_max: usize,
    mut make: impl FnMut(&mut Random) -> T,
) -> Vec<T> {
    (0..random.below(count_max + 1)).map(|_| make(random)).collect()
}
