//! Compares an index with a linear scan, under random inserts, updates and deletes.

use std::collections::{BTreeMap, BTreeSet};

use pycluster_search::{Budget, SortValue};

use crate::model::{Model, Query, vector};
use crate::random::Random;
use crate::support::{Fixture, blob, pick};

#[test]
fn index_of_hashes_agrees_with_a_linear_scan() {
    Simulation::new(1, false).run(12, 3);
    Simulation::new(2, false).run(500, 60);
}

#[test]
fn index_of_json_documents_agrees_with_a_linear_scan() {
    Simulation::new(3, true).run(12, 3);
    Simulation::new(4, true).run(500, 60);
}

struct Simulation {
    random: Random,
    is_json: bool,
    fixture: Fixture,
    models: BTreeMap<String, Model>,
}

impl Simulation {
    fn new(seed: u64, is_json: bool) -> Self {
        let fixture = Fixture::new(&Model::schema(is_json));
        Self { random: Random::new(seed), is_json, fixture, models: BTreeMap::new() }
    }

    fn run(mut self, key_count: usize, writes_per_round: usize) {
        for round in 0..40 {
            // The index grows for 25 rounds and then shrinks.
            let delete_percent = if round < 25 { 10 } else { 80 };
            (0..writes_per_round).for_each(|_| self.write(key_count, delete_percent));
            let invisible_percent = pick(&mut self.random, &[0, 0, 10, 95]);
            let invisible = self.models.keys().filter(|_| self.random.below(100) < invisible_percent);
            self.fixture.invisible = invisible.cloned().collect();
            self.check_contents();
            (0..10).for_each(|_| self.check_query());
        }
        self.check_equals_rebuilt_index();
        self.models.keys().for_each(|key| self.fixture.delete(key));
        assert!(self.fixture.index.is_empty());
        assert_eq!(
            self.fixture.index.tag_values(b"tag", &self.fixture, &mut Budget::unlimited()),
            Ok(Vec::new())
        );
    }

    fn write(&mut self, key_count: usize, delete_percent: usize) {
        let key = format!("k{}", self.random.below(key_count));
        if self.random.below(100) >= delete_percent {
            let model = Model::random(&mut self.random, self.is_json);
            model.store(&mut self.fixture, &key, self.is_json);
            self.models.insert(key, model);
            return;
        }
        // An invalid value and a value of the other type also remove the key.
        match self.random.below(3) {
            0 => self.fixture.delete(&key),
            1 => self.fixture.set_hash(&key, &[("title", "run"), ("n", "many")]),
            _ => self.fixture.set_json(&key, r#"{"title":["run"],"n":["many"]}"#),
        }
        self.models.remove(&key);
    }

    fn check_contents(&self) {
        let index = &self.fixture.index;
        assert_eq!(index.len(), self.models.len());
        assert!(BTreeSet::from_iter(index.keys()).into_iter().eq(self.models.keys().map(String::as_bytes)));
        assert!(self.models.keys().all(|key| index.contains(key.as_bytes())));
        let visible = self.models.iter().filter(|(key, _)| !self.fixture.invisible.contains(*key));
        let tags: BTreeSet<_> =
            visible.flat_map(|(_, model)| model.tags()).map(|&tag| Vec::from(tag)).collect();
        assert_eq!(
            index.tag_values(b"tag", &self.fixture, &mut Budget::unlimited()),
            Ok(Vec::from_iter(tags))
        );
        for hit in self.fixture.evaluate("*").unwrap().hits {
            let expected = self.models[str::from_utf8(index.key(hit.doc)).unwrap()].first_number();
            assert_eq!(index.sort_value(hit.doc, 3), expected.map(SortValue::Number).as_ref());
        }
    }

    fn check_query(&mut self) {
        let depth = self.random.below(4);
        let (query, origin) = (Query::random(&mut self.random, depth), vector(&mut self.random));
        self.fixture.set_param("vector", blob(&origin));
        self.fixture.options.dialect = pick(&mut self.random, &[1, 2]);
        let matching: BTreeMap<_, _> = (self.models.iter())
            .filter(|(key, model)| !self.fixture.invisible.contains(*key) && query.matches(model, origin))
            .map(|(key, model)| (key.as_str(), model))
            .collect();
        assert_eq!(
            self.fixture.keys(&query.to_string()),
            Vec::from_iter(matching.keys().copied()).join(" "),
            "{query}"
        );

        let k = pick(&mut self.random, &[0, 1, 5, 1_000]);
        let nearest = self.fixture.evaluate(format!("({query})=>[KNN {k} @v $vector]")).unwrap();
        let mut expected: Vec<_> = matching.values().filter_map(|model| model.distance(origin)).collect();
        expected.sort_by(f64::total_cmp);
        expected.truncate(k);
        assert_eq!(
            BTreeSet::from_iter(nearest.hits.iter().map(|hit| hit.doc)).len(),
            expected.len(),
            "{query}"
        );
        for (position, hit) in nearest.hits.iter().enumerate() {
            let model = matching[str::from_utf8(self.fixture.index.key(hit.doc)).unwrap()];
            assert_eq!(nearest.distance(position, 0), Some(expected[position]), "{query}");
            assert_eq!(model.distance(origin), Some(expected[position]), "{query}");
        }
    }

    /// Scores depend on totals that every write adjusts, so they reveal what a delete left behind.
    fn check_equals_rebuilt_index(&mut self) {
        let mut rebuilt = Fixture::new(&Model::schema(self.is_json));
        self.models.iter().for_each(|(key, model)| model.store(&mut rebuilt, key, self.is_json));
        self.fixture.invisible.clear();
        for query in ["running", "cached | node", "*"] {
            assert_eq!(
                BTreeMap::from_iter(self.fixture.hits(query)),
                BTreeMap::from_iter(rebuilt.hits(query))
            );
        }
    }
}
