//! Reads and validates the values that a schema selects from a document, before the index is changed.

use std::borrow::Cow;

use pycluster_json::{Kind, PathBudget, ValueRef};
use pycluster_vector::{Vector, VectorParams};

use super::keys::{Point, number_key, parse_number};
use super::record::{Entry, POSITION_LIMIT, SortValue};
use super::verbatim::capitals;
use crate::definition::{Definition, Field, FieldKind, Source};
use crate::document::Document;
use crate::error::excerpt;
use crate::text::{Language, lowercase, words};

/// The most words, tags, numbers, points and vectors in one document.
const VALUES_MAX: usize = 1 << 20;
/// The distance between the positions of two fields or array elements, so that no phrase spans both.
const POSITION_GAP: u32 = 100;
/// The buffers for the words of a text are allocated in advance for at most this much of it.
const RESERVED_BYTES_MAX: usize = 4_096;

type Outcome<T = ()> = Result<T, String>;

/// The reason why a document cannot be indexed.
pub(super) struct Failure {
    pub field: usize,
    pub message: String,
}

pub(super) struct Word {
    pub text: std::ops::Range<usize>,
    pub position: u32,
    pub text_field: u8,
    pub is_stemmed: bool,
}

pub(super) struct Tag {
    pub field: u16,
    pub text: std::ops::Range<usize>,
    /// The positions of the capital letters in a verbatim field.
    pub capitals: u32,
}

/// The indexed values of one document.
#[derive(Default)]
pub(super) struct Extracted {
    /// The bytes of all words and tags.
    pub strings: Vec<u8>,
    pub words: Vec<Word>,
    pub tags: Vec<Tag>,
    /// Numbers, points and missing fields.
    pub entries: Vec<Entry>,
    /// Sorted by field.
    pub vectors: Vec<(u16, Vector)>,
    pub sort_values: Vec<(u16, SortValue)>,
    pub score: f64,
    pub length: f64,
    pub language: Language,
    pub verbatim_fields: u64,
    next_position: u32,
}

/// A hash field's value, or a JSON value other than null.
enum Value<'a> {
    Bytes(Cow<'a, [u8]>),
    Json(ValueRef<'a>),
}

pub(super) fn extract(definition: &Definition, document: Document<'_>) -> Result<Extracted, Failure> {
    // One budget for all paths bounds the time of a write, however many fields the schema has.
    let budget = &mut PathBudget::default();
    let mut first =
        |source: &Option<Source>| select(source.as_ref()?, document, budget).ok()?.into_iter().next();
    let language =
        first(&definition.language_field).and_then(|value| Language::parse(&value.text().ok()?).ok());
    let score = first(&definition.score_field).and_then(|value| value.number().ok());
    let score = score.filter(|score| score.is_finite()).unwrap_or(definition.default_score);
    let language = language.unwrap_or(definition.language);
    let mut extracted = Extracted { score, language, ..Extracted::default() };
    let mut text_field = 0;
    for (position, field) in definition.fields.iter().enumerate() {
        let id = position as u16;
        let mut reader =
            FieldReader { definition, field, id, text_field, is_verbatim: false, out: &mut extracted };
        reader.read(document, budget).map_err(|message| Failure { field: position, message })?;
        text_field += u8::from(matches!(field.kind, FieldKind::Text { .. }));
    }
    Ok(extracted)
}

struct FieldReader<'a> {
    definition: &'a Definition,
    field: &'a Field,
    id: u16,
    text_field: u8,
    /// Whether the entries of the field can reproduce its stored value.
    is_verbatim: bool,
    out: &'a mut Extracted,
}

impl FieldReader<'_> {
    fn read(&mut self, document: Document<'_>, budget: &mut PathBudget) -> Outcome {
        if !self.field.is_indexed && !self.field.is_sortable {
            return Ok(());
        }
        let values = select(&self.field.source, document, budget)?;
        if values.is_empty() && self.field.indexes_missing {
            self.out.entries.push(Entry { field: Entry::MISSING, value: self.id.into() });
        }
        self.is_verbatim = self.field.is_indexed
            && matches!(self.field.kind, FieldKind::Tag { .. } | FieldKind::Numeric)
            && self.field.source.path().is_none_or(|path| {
                let is_scalar = |kind| matches!(kind, Kind::String | Kind::Integer | Kind::Number);
                path.is_static() && matches!(&values[..], [Value::Json(json)] if is_scalar(json.kind()))
            });
        for value in values {
            match (&self.field.kind, value) {
                (FieldKind::Vector(vector), value) => {
                    self.check_size()?;
                    self.out.vectors.push((self.id, value.vector(&vector.params)?));
                }
                (_, Value::Json(array)) if array.kind() == Kind::Array => {
                    let mut elements = array.elements().filter(|element| element.kind() != Kind::Null);
                    elements.try_for_each(|element| self.add_scalar(&Value::Json(element)))?;
                }
                (_, value) => self.add_scalar(&value)?,
            }
        }
        self.out.verbatim_fields |= u64::from(self.is_verbatim).unbounded_shl(self.id.into());
        Ok(())
    }

    fn add_scalar(&mut self, value: &Value<'_>) -> Outcome {
        self.check_size()?;
        if self.field.kind == FieldKind::Numeric {
            let number = value.number()?;
            self.add_sort_value(|| SortValue::Number(number));
            self.add_key(number_key(number));
            return Ok(());
        }
        let text = match (value, &self.field.kind) {
            (Value::Json(json), FieldKind::Tag { .. }) if json.kind() == Kind::Bool => {
                Cow::Borrowed(if json.as_bool() == Some(true) { &b"true"[..] } else { b"false" })
            }
            _ => value.text()?,
        };
        let keeps_case = self.field.is_unnormalized;
        self.add_sort_value(|| {
            SortValue::Text(if keeps_case { (*text).into() } else { lowercase(&text).into() })
        });
        match self.field.kind {
            _ if !self.field.is_indexed => Ok(()),
            FieldKind::Text { weight, is_stemmed } => self.add_text(&text, weight, is_stemmed),
            FieldKind::Tag { separator, is_case_sensitive } => {
                self.add_tags(&text, separator, is_case_sensitive)
            }
            _ => {
                let invalid = || format!("Invalid geo string: '{}'", excerpt(&text));
                self.add_key(Point::parse(&text).ok_or_else(invalid)?.key());
                Ok(())
            }
        }
    }

    /// Only the first value of a field is used for sorting.
    fn add_sort_value(&mut self, value: impl FnOnce() -> SortValue) {
        if self.field.is_sortable && self.out.sort_values.last().is_none_or(|(field, _)| *field != self.id) {
            self.out.sort_values.push((self.id, value()));
        }
    }

    fn add_key(&mut self, value: u64) {
        if self.field.is_indexed {
            self.out.entries.push(Entry { field: self.id, value });
        }
    }

    fn add_tags(&mut self, text: &[u8], separator: Option<u8>, is_case_sensitive: bool) -> Outcome {
        for tag in text.split(|&byte| Some(byte) == separator).map(<[u8]>::trim_ascii) {
            if !tag.is_empty() || self.field.indexes_empty {
                let term = if is_case_sensitive { Cow::Borrowed(tag) } else { lowercase(tag) };
                let capitals = capitals(text, &term).filter(|_| self.is_verbatim);
                self.is_verbatim = capitals.is_some();
                let text = self.store(&term)?;
                self.out.tags.push(Tag { field: self.id, text, capitals: capitals.unwrap_or(0) });
            } else {
                self.is_verbatim = false;
            }
        }
        Ok(())
    }

    fn add_text(&mut self, text: &[u8], weight: f64, is_stemmed: bool) -> Outcome {
        if text.is_empty() && self.field.indexes_empty {
            self.add_word(b"", false)?;
        }
        let expected_bytes = text.len().min(RESERVED_BYTES_MAX);
        self.out.strings.reserve(expected_bytes);
        self.out.words.reserve(expected_bytes / 4);
        let definition = self.definition;
        for word in words(text).filter(|word| !definition.is_stopword(word)) {
            self.add_word(&word, is_stemmed)?;
            self.out.length += weight;
            self.out.next_position += 1;
        }
        self.out.next_position += POSITION_GAP;
        Ok(())
    }

    fn add_word(&mut self, word: &[u8], is_stemmed: bool) -> Outcome {
        let (text, position) = (self.store(word)?, self.out.next_position);
        self.out.words.push(Word { text, position, text_field: self.text_field, is_stemmed });
        Ok(())
    }

    fn store(&mut self, text: &[u8]) -> Outcome<std::ops::Range<usize>> {
        self.check_size()?;
        let start = self.out.strings.len();
        self.out.strings.extend_from_slice(text);
        Ok(start..self.out.strings.len())
    }

    fn check_size(&self) -> Outcome {
        let out = &self.out;
        let count = out.words.len() + out.tags.len() + out.entries.len() + out.vectors.len();
        if count >= VALUES_MAX || out.next_position >= POSITION_LIMIT {
            return Err("The document has too many values to index".to_owned());
        }
        Ok(())
    }
}

fn select<'a>(source: &Source, document: Document<'a>, budget: &mut PathBudget) -> Outcome<Vec<Value<'a>>> {
    match (document, source.path()) {
        (Document::Hash(hash), _) => Ok(hash.get(&source.identifier).map(Value::Bytes).into_iter().collect()),
        (Document::Json(root), Some(path)) => {
            let matches = path.find(root, budget).map_err(|error| error.to_string())?;
            let values = matches.into_iter().map(|found| found.value);
            Ok(values.filter(|value| value.kind() != Kind::Null).map(Value::Json).collect())
        }
        (Document::Json(_), None) => Ok(Vec::new()),
    }
}

impl Value<'_> {
    fn text(&self) -> Outcome<Cow<'_, [u8]>> {
        match self {
            Self::Bytes(bytes) => Ok(Cow::Borrowed(bytes)),
            Self::Json(json) => match json.as_str().ok_or("Invalid JSON type: expected a string")? {
                Cow::Borrowed(text) => Ok(Cow::Borrowed(text.as_bytes())),
                Cow::Owned(text) => Ok(Cow::Owned(text.into_bytes())),
            },
        }
    }

    fn number(&self) -> Outcome<f64> {
        match self {
            Self::Bytes(bytes) => {
                parse_number(bytes).ok_or_else(|| format!("Invalid numeric value: '{}'", excerpt(bytes)))
            }
            Self::Json(json) => Ok(json.as_f64().ok_or("Invalid JSON type: expected a number")?),
        }
    }

    fn vector(&self, params: &VectorParams) -> Outcome<Vector> {
        let vector = match self {
            Self::Bytes(blob) => params.decode(blob),
            Self::Json(json) => {
                // One surplus element is enough to report the wrong size.
                let numbers = json.elements().take(params.dimensions + 1).map(|element| element.as_f64());
                let numbers = numbers.collect::<Option<Vec<_>>>().filter(|_| json.kind() == Kind::Array);
                params.convert(&numbers.ok_or("Invalid JSON type: expected an array of numbers")?)
            }
        };
        vector.map_err(|error| format!("Could not add vector: {error}"))
    }
}
