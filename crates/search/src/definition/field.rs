//! One field of a schema.

use super::{KeyType, Source, VectorField};
use crate::error::excerpt;
use crate::{Arguments, Error, Result};

/// Keeps the weighted length of a document finite.
const WEIGHT_MAX: f64 = 1e9;

#[derive(Clone, Debug, PartialEq)]
pub enum FieldKind {
    Text { weight: f64, is_stemmed: bool },
    Tag { separator: Option<u8>, is_case_sensitive: bool },
    Numeric,
    Geo,
    Vector(VectorField),
}

impl FieldKind {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
            Self::Vector(_) => "VECTOR",
        }
    }

    fn parse(args: &mut Arguments<'_>, name: &[u8], key_type: KeyType) -> Result<Self> {
        if args.eat("TEXT") {
            Ok(Self::Text { weight: 1.0, is_stemmed: true })
        } else if args.eat("TAG") {
            Ok(Self::Tag { separator: (key_type == KeyType::Hash).then_some(b','), is_case_sensitive: false })
        } else if args.eat("NUMERIC") {
            Ok(Self::Numeric)
        } else if args.eat("GEO") {
            Ok(Self::Geo)
        } else if args.eat("VECTOR") {
            VectorField::parse(args).map(Self::Vector)
        } else if args.eat("GEOSHAPE") {
            Err(Error::invalid("GEOSHAPE fields are not supported"))
        } else {
            let name = excerpt(name);
            Err(Error::invalid(format!(
                "Invalid field type for field `{name}`: use TEXT, TAG, NUMERIC, GEO or VECTOR"
            )))
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// The name in queries: the `AS` alias, or else the identifier.
    pub name: Vec<u8>,
    pub source: Source,
    pub kind: FieldKind,
    pub is_sortable: bool,
    /// The sort value keeps its case: the field is `UNF`, or in a JSON index.
    pub is_unnormalized: bool,
    /// The flag `UNF`, which the encoding of the catalog contains.
    has_unf_flag: bool,
    /// False for `NOINDEX`.
    pub is_indexed: bool,
    pub indexes_missing: bool,
    pub indexes_empty: bool,
    /// Recorded and reported only. Suffix queries scan the dictionary with or without it.
    pub has_suffix_trie: bool,
}

impl Field {
    pub(super) fn parse(args: &mut Arguments<'_>, key_type: KeyType) -> Result<Self> {
        let identifier = args.bytes("SCHEMA")?;
        let name = if args.eat("AS") { args.bytes("AS")? } else { identifier };
        let mut field = Self {
            name: name.to_vec(),
            source: Source::new(identifier, key_type)?,
            kind: FieldKind::parse(args, name, key_type)?,
            is_sortable: false,
            is_unnormalized: false,
            has_unf_flag: false,
            is_indexed: true,
            indexes_missing: false,
            indexes_empty: false,
            has_suffix_trie: false,
        };
        while field.parse_kind_option(args, key_type)? || field.parse_flag(args) {}
        if field.is_sortable && matches!(field.kind, FieldKind::Vector(_)) {
            return Err(Error::invalid(format!("The VECTOR field `{}` cannot be SORTABLE", excerpt(name))));
        }
        if field.indexes_missing && !field.is_indexed {
            let name = excerpt(name);
            return Err(Error::invalid(format!("Field `{name}` cannot have both NOINDEX and INDEXMISSING")));
        }
        // As in Redis, values that are never normalized are reported as `UNF`.
        let keeps_case =
            matches!(field.kind, FieldKind::Numeric | FieldKind::Tag { is_case_sensitive: true, .. });
        field.has_unf_flag = field.is_sortable && (field.has_unf_flag || keeps_case);
        field.is_unnormalized = field.has_unf_flag || (field.is_sortable && key_type == KeyType::Json);
        Ok(field)
    }

    /// The options without a value that are set, in the order of `FT.INFO`.
    pub(crate) fn flags(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            ("CASESENSITIVE", matches!(self.kind, FieldKind::Tag { is_case_sensitive: true, .. })),
            ("SORTABLE", self.is_sortable),
            ("UNF", self.has_unf_flag),
            ("NOSTEM", matches!(self.kind, FieldKind::Text { is_stemmed: false, .. })),
            ("NOINDEX", !self.is_indexed),
            ("WITHSUFFIXTRIE", self.has_suffix_trie),
            ("INDEXEMPTY", self.indexes_empty),
            ("INDEXMISSING", self.indexes_missing),
        ];
        flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag))
    }

    pub(super) fn write_args(&self, args: &mut Vec<Vec<u8>>) {
        args.extend([
            self.source.identifier.clone(),
            "AS".into(),
            self.name.clone(),
            self.kind.name().into(),
        ]);
        match &self.kind {
            FieldKind::Text { weight, .. } => args.extend(["WEIGHT".into(), weight.to_string().into()]),
            FieldKind::Tag { separator: Some(byte), .. } => args.extend(["SEPARATOR".into(), vec![*byte]]),
            FieldKind::Vector(vector) => vector.write_args(args),
            _ => {}
        }
        // Redis accepts these flags only after all others.
        let (last, first): (Vec<_>, Vec<_>) =
            self.flags().partition(|flag| ["SORTABLE", "UNF", "NOINDEX"].contains(flag));
        args.extend(first.into_iter().chain(last).map(Vec::from));
    }

    /// Consumes one option that is specific to the field's type, if there is one.
    fn parse_kind_option(&mut self, args: &mut Arguments<'_>, key_type: KeyType) -> Result<bool> {
        match &mut self.kind {
            FieldKind::Text { weight, .. } if eat_option(args, "WEIGHT") => {
                *weight = args.parse("WEIGHT")?;
                if !(0.0..=WEIGHT_MAX).contains(weight) {
                    return Err(Error::invalid(format!("WEIGHT must be between 0 and {WEIGHT_MAX}")));
                }
            }
            FieldKind::Text { is_stemmed, .. } if eat_option(args, "NOSTEM") => *is_stemmed = false,
            FieldKind::Text { .. } if eat_option(args, "PHONETIC") => {
                return Err(Error::invalid("PHONETIC matching is not supported"));
            }
            FieldKind::Tag { separator, .. } if eat_option(args, "SEPARATOR") => {
                *separator = match args.bytes("SEPARATOR")? {
                    &[byte] => Some(byte),
                    // `FT.INFO` reports the default of a JSON index in this form.
                    [] if key_type == KeyType::Json => None,
                    _ => return Err(Error::invalid("Tag separator must be a single character")),
                };
            }
            FieldKind::Tag { is_case_sensitive, .. } if eat_option(args, "CASESENSITIVE") => {
                *is_case_sensitive = true;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn parse_flag(&mut self, args: &mut Arguments<'_>) -> bool {
        let holds_strings = matches!(self.kind, FieldKind::Text { .. } | FieldKind::Tag { .. });
        if eat_option(args, "SORTABLE") {
            self.is_sortable = true;
        } else if eat_option(args, "UNF") {
            self.has_unf_flag = true;
        } else if eat_option(args, "NOINDEX") {
            self.is_indexed = false;
        } else if eat_option(args, "INDEXMISSING") {
            self.indexes_missing = true;
        } else if holds_strings && eat_option(args, "INDEXEMPTY") {
            self.indexes_empty = true;
        } else if holds_strings && eat_option(args, "WITHSUFFIXTRIE") {
            self.has_suffix_trie = true;
        } else {
            return false;
        }
        true
    }
}

/// Consumes `option`, unless it is the name of the next field, as in `title TEXT weight NUMERIC`.
fn eat_option(args: &mut Arguments<'_>, option: &str) -> bool {
    let is_keyword = |index: usize| args.rest().get(index).is_some_and(|arg| follows_identifier(arg));
    // In `SORTABLE text TEXT`, the first keyword is itself the name of a field.
    let starts_field = is_keyword(1) && (["WEIGHT", "SEPARATOR"].contains(&option) || !is_keyword(2));
    !starts_field && args.eat(option)
}

/// True for the keywords that can follow the identifier of a field.
pub(super) fn follows_identifier(arg: &[u8]) -> bool {
    ["AS", "TEXT", "TAG", "NUMERIC", "GEO", "VECTOR"]
        .iter()
        .any(|keyword| arg.eq_ignore_ascii_case(keyword.as_bytes()))
}
