//! Turns the matches of a query on one shard into rows.

mod shortcuts;

use std::borrow::Cow;
use std::time::Instant;

use pycluster_json::Path;
use pycluster_vector::Metric;

use super::Partial;
use super::stored::{Location, Stored, first_json_value, json_value};
use crate::error::excerpt;
use crate::pipeline::{Column, Meter, Pipeline, Position, Row, Source, Value, property_bytes};
use crate::{
    DocId, Document, Documents, Error, FieldKind, Index, KeyType, Matches, QueryOptions, Result, SortValue,
};

#[derive(Clone, Copy)]
pub(super) struct Shard<'a> {
    pub index: &'a Index,
    pub documents: &'a dyn Documents,
}

impl Shard<'_> {
    pub(super) fn vector_metric(&self, name: &[u8]) -> Option<Metric> {
        match &self.index.definition().field(name)?.1.kind {
            FieldKind::Vector(vector) => Some(vector.params.metric),
            _ => None,
        }
    }
}

/// The origin of a value, resolved against the schema and the query.
pub(super) enum Field<'a> {
    Absent,
    Key,
    Score,
    /// A column of the distances in [`Matches`].
    Distance(usize),
    /// The value that the index holds for the `SORTABLE` field with this number.
    Sortable(usize),
    /// The sort value of a JSON field that is not `SORTABLE`.
    FirstJsonValue(&'a Path),
    Stored(Stored<'a>),
}

impl Field<'_> {
    fn needs_document(&self) -> bool {
        matches!(self, Self::FirstJsonValue(_) | Self::Stored(_))
    }
}

/// The values to load into a row.
#[derive(Default)]
pub(super) struct Selection<'a> {
    pub columns: Vec<(usize, Field<'a>)>,
    pub named: Vec<(&'a [u8], Field<'a>)>,
    /// Also load every field of a hash, or the entire JSON document as `$`.
    pub loads_all: bool,
    /// The columns whose names `loads_all` must not repeat.
    pub known: &'a [Column],
}

/// The matches of a query. A `hit` is an index into them.
pub(super) struct Loader<'a> {
    shard: Shard<'a>,
    matches: Matches,
    returns_arrays: bool,
}

impl<'a> Loader<'a> {
    pub(super) fn evaluate(
        shard: Shard<'a>,
        query: &[u8],
        options: &QueryOptions,
        meter: &mut Meter,
    ) -> Result<Self> {
        let started_at = Instant::now();
        let matches = shard.index.evaluate(query, options, shard.documents, meter.budget)?;
        meter.index_time += started_at.elapsed();
        meter.match_count += matches.hits.len();
        Ok(Self { shard, matches, returns_arrays: options.dialect >= 3 })
    }

    pub(super) fn hit_count(&self) -> usize {
        self.matches.hits.len()
    }

    /// Returns the `k` of a KNN query.
    pub(super) fn nearest(&self) -> Option<usize> {
        self.matches.knn.as_ref().map(|knn| knn.k)
    }

    pub(super) fn key(&self, hit: usize) -> &'a [u8] {
        self.shard.index.key(self.matches.hits[hit].doc)
    }

    pub(super) fn doc(&self, hit: usize) -> DocId {
        self.matches.hits[hit].doc
    }

    pub(super) fn score(&self, hit: usize) -> f64 {
        self.matches.hits[hit].score
    }

    /// Returns a result without rows that describes all matches.
    pub(super) fn partial(&self) -> Partial {
        let score_max = self.matches.hits.iter().map(|hit| hit.score).fold(0.0, f64::max);
        Partial { total: self.hit_count(), nearest: self.nearest(), score_max, ..Partial::default() }
    }

    /// Returns NaN if the hit has no such distance.
    pub(super) fn distance(&self, hit: usize, column: usize) -> f64 {
        self.matches.distance(hit, column).unwrap_or(f64::NAN)
    }

    pub(super) fn position(&self, hit: usize) -> Position<'a> {
        let rank = self.matches.knn.as_ref().map_or(0.0, |knn| self.distance(hit, knn.column) + 0.0);
        Position { rank, key: self.key(hit) }
    }

    pub(super) fn distance_index(&self, name: &[u8]) -> Option<usize> {
        self.matches.distance_names.iter().position(|known| known == name)
    }

    pub(super) fn is_knn_distance(&self, field: &Field) -> bool {
        matches!((field, &self.matches.knn), (Field::Distance(column), Some(knn)) if *column == knn.column)
    }

    /// Returns the distances that the query yields.
    pub(super) fn distances(&self) -> impl Iterator<Item = (&[u8], Field<'_>)> {
        self.matches
            .distance_names
            .iter()
            .enumerate()
            .map(|(column, name)| (&name[..], Field::Distance(column)))
    }

    /// Resolves a distance or an attribute that is used without `LOAD`. As in Redis, a `SORTABLE` field of a hash
    /// then has the value that the index holds, which is in lower case unless the field is `UNF`.
    pub(super) fn property(&self, name: &[u8], is_sort_key: bool) -> Result<Field<'a>> {
        let field = self.shard.index.definition().field(name);
        let is_sort_key = is_sort_key || field.is_some_and(|(_, field)| field.source.path().is_none());
        self.find_property(name, true, is_sort_key)
            .ok_or_else(|| Error::invalid(format!("Property `{}` not loaded nor in schema", excerpt(name))))
    }

    /// Resolves a distance, an attribute, `__key`, a hash field or a JSON path.
    pub(super) fn field(&self, name: &'a [u8], parses_numbers: bool, meter: &mut Meter) -> Result<Field<'a>> {
        if let Some(field) = self.find_property(name, parses_numbers, false) {
            return Ok(field);
        }
        Ok(Field::Stored(match self.shard.index.definition().key_type {
            _ if name == b"__key" => return Ok(Field::Key),
            KeyType::Hash => Stored::hash_field(name),
            KeyType::Json if name.starts_with(b"$") => {
                // Parsing a path compiles its regular expressions.
                meter.budget.check()?;
                let path = crate::Source::parse_path(name)?;
                Stored { location: Location::Json(Cow::Owned(path)), parses_numbers }
            }
            KeyType::Json => return Ok(Field::Absent),
        }))
    }

    fn find_property(&self, name: &[u8], parses_numbers: bool, is_sort_key: bool) -> Option<Field<'a>> {
        if let Some(column) = self.distance_index(name) {
            return Some(Field::Distance(column));
        }
        let (number, field) = self.shard.index.definition().field(name)?;
        let is_number = parses_numbers && field.kind == FieldKind::Numeric;
        if field.is_sortable && (is_sort_key || (is_number && !self.returns_arrays)) {
            return Some(Field::Sortable(number));
        }
        Some(Field::Stored(match field.source.path() {
            Some(path) if is_sort_key => return Some(Field::FirstJsonValue(path)),
            Some(_) => Stored::at(&field.source, parses_numbers),
            None => Stored::at(&field.source, is_number),
        }))
    }

    /// Resolves all that a pipeline reads from a document.
    pub(super) fn selection<'b>(
        &'b self,
        pipeline: &'b Pipeline,
        meter: &mut Meter,
    ) -> Result<Selection<'b>> {
        let known = &pipeline.columns[..];
        let mut columns = Vec::new();
        for (index, Column { name, source, .. }) in known.iter().enumerate() {
            let field = match source {
                Source::Computed | Source::TextScore | Source::VectorScore => continue,
                Source::Key => Field::Key,
                Source::Score => Field::Score,
                Source::Loaded(field) => self.field(field, true, meter)?,
                Source::BeforeLoad(field) => {
                    self.property(name, false).or_else(|_| self.field(field, true, meter))?
                }
                Source::Implicit if pipeline.loads_all => self.field(name, true, meter)?,
                Source::Implicit => self.property(name, false)?,
            };
            columns.push((index, field));
        }
        let named =
            self.distances().filter(|(name, _)| known.iter().all(|column| column.name != *name)).collect();
        Ok(Selection { columns, named, loads_all: pipeline.loads_all, known })
    }

    pub(super) fn empty_values(width: usize, meter: &mut Meter) -> Result<Vec<Value>> {
        meter.allocate(width * size_of::<Value>())?;
        Ok(vec![Value::Missing; width])
    }

    /// Completes `values` with `selection`, and returns them as the row of a hit.
    pub(super) fn row(
        &self,
        hit: usize,
        mut values: Vec<Value>,
        selection: &Selection,
        meter: &mut Meter,
    ) -> Result<Row> {
        let (Position { rank, key }, mut named) = (self.position(hit), Vec::new());
        meter.allocate(size_of::<Row>() + key.len())?;
        self.load(hit, selection, &mut values, &mut named, meter)?;
        Ok(Row { key: key.to_vec(), score: self.score(hit), rank, values, named })
    }

    /// Loads a selection, with at most one lookup in the keyspace.
    pub(super) fn load(
        &self,
        hit: usize,
        selection: &Selection,
        values: &mut [Value],
        named: &mut Vec<(Vec<u8>, Value)>,
        meter: &mut Meter,
    ) -> Result<()> {
        let mut fields =
            selection.columns.iter().map(|(_, f)| f).chain(selection.named.iter().map(|(_, f)| f));
        let needs_document = selection.loads_all || fields.any(Field::needs_document);
        self.with_document(hit, needs_document, |document| {
            for (column, field) in &selection.columns {
                values[*column] = self.read(hit, field, document, meter)?;
                meter.allocate(values[*column].memory_bytes() - size_of::<Value>())?;
            }
            for (name, field) in &selection.named {
                push_named(named, name, self.read(hit, field, document, meter)?, meter)?;
            }
            match document {
                Some(document) if selection.loads_all => self.load_all(document, selection, named, meter),
                _ => Ok(()),
            }
        })
    }

    pub(super) fn value(&self, hit: usize, field: &Field, meter: &mut Meter) -> Result<Value> {
        self.with_document(hit, field.needs_document(), |document| self.read(hit, field, document, meter))
    }

    fn with_document<T>(
        &self,
        hit: usize,
        is_needed: bool,
        mut use_it: impl FnMut(Option<Document>) -> T,
    ) -> T {
        let mut result = None;
        if is_needed {
            self.shard.documents.read(self.key(hit), &mut |document| result = Some(use_it(Some(document))));
        }
        result.unwrap_or_else(|| use_it(None))
    }

    fn read(
        &self,
        hit: usize,
        field: &Field,
        document: Option<Document>,
        meter: &mut Meter,
    ) -> Result<Value> {
        Ok(match (field, document) {
            (Field::Key, _) => Value::Text(self.key(hit).to_vec()),
            (Field::Score, _) => Value::number(self.score(hit)),
            (Field::Distance(column), _) => {
                self.matches.distance(hit, *column).map_or(Value::Missing, Value::number)
            }
            (Field::Sortable(number), _) => match self.sort_value(hit, *number) {
                Some(SortValue::Number(number)) => Value::number(*number),
                Some(SortValue::Text(text)) => Value::Text(text.to_vec()),
                None => Value::Missing,
            },
            (Field::Stored(stored), Some(document)) => stored.read(document, self.returns_arrays, meter)?,
            (Field::FirstJsonValue(path), Some(Document::Json(root))) => first_json_value(path, root, meter)?,
            (Field::FirstJsonValue(_) | Field::Stored(_) | Field::Absent, _) => Value::Missing,
        })
    }

    fn load_all(
        &self,
        document: Document,
        selection: &Selection,
        named: &mut Vec<(Vec<u8>, Value)>,
        meter: &mut Meter,
    ) -> Result<()> {
        let is_new = |name: &[u8]| {
            selection.known.iter().all(|column| column.name != name)
                && selection.named.iter().all(|(known, _)| *known != name)
        };
        let mut result = Ok(());
        match document {
            Document::Json(root) if is_new(b"$") => {
                push_named(named, b"$", json_value(&[root], false, self.returns_arrays, meter)?, meter)?;
            }
            Document::Json(_) => {}
            Document::Hash(hash) => hash.for_each(&mut |name, text| {
                if result.is_ok() && is_new(name) {
                    result = (meter.budget.charge(selection.known.len() / 32))
                        .and_then(|()| meter.check_capacity(text.len()))
                        .and_then(|()| push_named(named, name, Value::Text(text.to_vec()), meter));
                }
            }),
        }
        result
    }
}

fn push_named(named: &mut Vec<(Vec<u8>, Value)>, name: &[u8], value: Value, meter: &mut Meter) -> Result<()> {
    meter.allocate(property_bytes(name, &value))?;
    named.push((name.to_vec(), value));
    Ok(())
}
