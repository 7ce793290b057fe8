//! Index definitions: the arguments of `FT.CREATE` and `FT.ALTER`.

mod field;
mod filter;
mod source;
mod storage;
mod vector_field;

pub use field::{Field, FieldKind};
pub use source::Source;
pub use vector_field::{VamanaOptions, VectorField};

use crate::error::excerpt;
use crate::text::{Language, is_default_stopword, lowercase};
use crate::{Arguments, Document, Error, Result};
use filter::Filter;
use storage::StorageOptions;

const FIELDS_MAX: usize = 1_024;
/// A word occurrence stores the ordinal of its TEXT field in seven bits.
const TEXT_FIELDS_MAX: usize = 128;
const PREFIXES_MAX: usize = 1_024;
const STOPWORDS_MAX: usize = 1_024;
const DEFINITION_BYTES_MAX: usize = 1 << 20;

const UNSUPPORTED_OPTIONS: [&str; 2] = ["TEMPORARY", "PAYLOAD_FIELD"];

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Hash,
    Json,
}

impl KeyType {
    pub fn name(self) -> &'static str {
        match self {
            Self::Hash => "HASH",
            Self::Json => "JSON",
        }
    }
}

/// The keys that an index covers, and its schema.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    pub key_type: KeyType,
    /// Never empty: an index without `PREFIX` has one empty prefix.
    pub prefixes: Vec<Vec<u8>>,
    pub skips_initial_scan: bool,
    pub fields: Vec<Field>,
    pub(crate) filter: Option<Filter>,
    /// `INDEXALL ENABLE`. It is only reported, because every index can list its documents.
    pub(crate) indexes_all: Option<bool>,
    pub(crate) default_score: f64,
    pub(crate) score_field: Option<Source>,
    pub(crate) language: Language,
    pub(crate) language_field: Option<Source>,
    /// Sorted and in lower case. `None` selects the default list.
    pub(crate) stopwords: Option<Vec<Vec<u8>>>,
    pub(crate) storage: StorageOptions,
}

impl Definition {
    /// Parses the arguments of `FT.CREATE` that follow the index name.
    pub fn parse(args: &[&[u8]]) -> Result<Self> {
        Self::parse_unchecked(args)?.check_round_trip()
    }

    /// Returns this definition with the fields of an `FT.ALTER`, given the arguments after the index name.
    pub fn altered(&self, args: &[&[u8]]) -> Result<Self> {
        check_size(args)?;
        let mut args = Arguments::new(args);
        // The scan is never skipped here, because an index is rebuilt when its definition changes.
        args.eat("SKIPINITIALSCAN");
        if !(args.eat("SCHEMA") && args.eat("ADD")) {
            return Err(Error::invalid("FT.ALTER must be followed by an index name and SCHEMA ADD"));
        }
        let mut definition = self.clone();
        definition.add_fields(&mut args)?;
        definition.check_round_trip()
    }

    /// Returns the canonical arguments from which [`Self::parse`] builds an equal definition.
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let mut args: Vec<Vec<u8>> = vec!["ON".into(), self.key_type.name().into()];
        for (keyword, list) in [("PREFIX", Some(&self.prefixes)), ("STOPWORDS", self.stopwords.as_ref())] {
            if let Some(list) = list {
                args.extend([keyword.into(), list.len().to_string().into()]);
                args.extend(list.iter().cloned());
            }
        }
        if let Some(filter) = &self.filter {
            args.extend(["FILTER".into(), filter.text.clone()]);
        }
        if let Some(is_enabled) = self.indexes_all {
            args.extend(["INDEXALL".into(), if is_enabled { "ENABLE" } else { "DISABLE" }.into()]);
        }
        args.extend(["SCORE".into(), self.default_score.to_string().into()]);
        args.extend(["LANGUAGE".into(), self.language.name().into()]);
        for (keyword, source) in
            [("SCORE_FIELD", &self.score_field), ("LANGUAGE_FIELD", &self.language_field)]
        {
            if let Some(source) = source {
                args.extend([keyword.into(), source.identifier.clone()]);
            }
        }
        args.extend(self.storage.given_names().into_iter().map(Vec::from));
        args.extend(self.skips_initial_scan.then(|| "SKIPINITIALSCAN".into()));
        args.push("SCHEMA".into());
        self.fields.iter().for_each(|field| field.write_args(&mut args));
        args
    }

    pub fn matches_key(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// True if a document has the type of the index and passes its filter. The caller checks the key's prefix.
    pub fn accepts(&self, key: &[u8], document: Document<'_>) -> bool {
        matches!(
            (document, self.key_type),
            (Document::Hash(_), KeyType::Hash) | (Document::Json(_), KeyType::Json)
        ) && self.filter.as_ref().is_none_or(|filter| filter.passes(self, key, document))
    }

    /// Finds a field and its position in the schema by the name that queries use.
    pub fn field(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name == name)
    }

    /// True if this definition equals `older`, except for appended fields that its filter does not use.
    pub fn extends(&self, older: &Self) -> bool {
        let mut truncated = self.clone();
        truncated.fields.truncate(older.fields.len());
        let added = &self.fields[truncated.fields.len()..];
        truncated == *older
            && self.filter.as_ref().is_none_or(|filter| !added.iter().any(|field| filter.uses(&field.name)))
    }

    /// `word` must be in lower case.
    pub(crate) fn is_stopword(&self, word: &[u8]) -> bool {
        match &self.stopwords {
            Some(words) => words.binary_search_by(|other| other.as_slice().cmp(word)).is_ok(),
            None => is_default_stopword(word),
        }
    }

    fn parse_unchecked(args: &[&[u8]]) -> Result<Self> {
        check_size(args)?;
        let mut args = Arguments::new(args);
        let mut definition = Self::parse_options(&mut args)?;
        definition.add_fields(&mut args)?;
        definition.filter.iter().try_for_each(|filter| filter.check(&definition))?;
        Ok(definition)
    }

    /// The canonical form is what is persisted and replicated, so it must parse to the same definition.
    fn check_round_trip(self) -> Result<Self> {
        let args = self.to_args();
        let args: Vec<_> = args.iter().map(Vec::as_slice).collect();
        check_size(&args)?;
        if Self::parse_unchecked(&args).as_ref() != Ok(&self) {
            return Err(Error::invalid(
                "The schema is ambiguous, because fields are named like its keywords",
            ));
        }
        Ok(self)
    }

    /// Parses everything up to and including `SCHEMA`.
    fn parse_options(args: &mut Arguments<'_>) -> Result<Self> {
        let mut definition = Self {
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            skips_initial_scan: false,
            fields: Vec::new(),
            filter: None,
            indexes_all: None,
            default_score: 1.0,
            score_field: None,
            language: Language::default(),
            language_field: None,
            stopwords: None,
            storage: StorageOptions::default(),
        };
        let (mut score_field, mut language_field) = (None, None);
        while !args.eat("SCHEMA") {
            if args.eat("SCORE_FIELD") {
                score_field = Some(args.bytes("SCORE_FIELD")?);
            } else if args.eat("LANGUAGE_FIELD") {
                language_field = Some(args.bytes("LANGUAGE_FIELD")?);
            } else if !definition.storage.eat(args) {
                definition.parse_option(args)?;
            }
        }
        // `ON` may follow these options, so their paths are parsed last.
        let source = |identifier| Source::new(identifier, definition.key_type);
        definition.score_field = score_field.map(source).transpose()?;
        definition.language_field = language_field.map(source).transpose()?;
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        Ok(definition)
    }

    fn parse_option(&mut self, args: &mut Arguments<'_>) -> Result<()> {
        if args.eat("ON") {
            let key_type = [KeyType::Hash, KeyType::Json].into_iter().find(|kind| args.eat(kind.name()));
            self.key_type = key_type.ok_or(Error::invalid("Invalid index type: use ON HASH or ON JSON"))?;
        } else if args.eat("PREFIX") {
            self.prefixes = bounded_list(args, "PREFIX", PREFIXES_MAX)?.iter().map(|p| p.to_vec()).collect();
        } else if args.eat("FILTER") {
            self.filter = Some(Filter::parse(args.bytes("FILTER")?)?);
        } else if args.eat("INDEXALL") {
            let is_enabled = args.eat("ENABLE");
            if !is_enabled && !args.eat("DISABLE") {
                return Err(Error::invalid("INDEXALL must be followed by ENABLE or DISABLE"));
            }
            self.indexes_all = Some(is_enabled);
        } else if args.eat("STOPWORDS") {
            let words = bounded_list(args, "STOPWORDS", STOPWORDS_MAX)?;
            let mut words: Vec<_> = words.iter().map(|word| lowercase(word).into_owned()).collect();
            words.sort_unstable();
            words.dedup();
            self.stopwords = Some(words);
        } else if args.eat("SCORE") {
            self.default_score = args.parse("SCORE")?;
            if !(0.0..=1.0).contains(&self.default_score) {
                return Err(Error::invalid("Invalid score: SCORE must be between 0 and 1"));
            }
        } else if args.eat("LANGUAGE") {
            self.language = Language::parse(args.bytes("LANGUAGE")?)?;
        } else if args.eat("SKIPINITIALSCAN") {
            self.skips_initial_scan = true;
        } else if let Some(option) = UNSUPPORTED_OPTIONS.into_iter().find(|option| args.eat(option)) {
            return Err(Error::invalid(format!("The {option} option of FT.CREATE is not supported")));
        } else if args.is_empty() {
            return Err(Error::invalid("No schema found: add SCHEMA and at least one field"));
        } else {
            return Err(args.unknown());
        }
        Ok(())
    }

    fn add_fields(&mut self, args: &mut Arguments<'_>) -> Result<()> {
        if args.is_empty() {
            return Err(Error::invalid("Fields arguments are missing"));
        }
        while !args.is_empty() {
            let field = Field::parse(args, self.key_type)?;
            if self.field(&field.name).is_some() {
                return Err(Error::invalid(format!("Duplicate field in schema - {}", excerpt(&field.name))));
            }
            if self.fields.len() == FIELDS_MAX {
                return Err(Error::invalid(format!("Schema is limited to {FIELDS_MAX} fields")));
            }
            self.fields.push(field);
            if self.text_fields().count() > TEXT_FIELDS_MAX {
                return Err(Error::invalid(format!("Schema is limited to {TEXT_FIELDS_MAX} TEXT fields")));
            }
        }
        Ok(())
    }

    /// The TEXT fields, in the order of their ordinals.
    pub(crate) fn text_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| matches!(field.kind, FieldKind::Text { .. }))
    }
}

fn bounded_list<'a>(args: &mut Arguments<'a>, what: &str, count_max: usize) -> Result<&'a [&'a [u8]]> {
    let mut lookahead = *args;
    if lookahead.parse::<usize>(what)? > count_max {
        return Err(Error::invalid(format!("{what} is limited to {count_max} arguments")));
    }
    args.counted(what)
}

fn check_size(args: &[&[u8]]) -> Result<()> {
    if args.iter().map(|arg| arg.len() + 1).sum::<usize>() > DEFINITION_BYTES_MAX {
        return Err(Error::invalid(format!(
            "An index definition is limited to {DEFINITION_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}
