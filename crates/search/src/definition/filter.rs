//! The `FILTER` of `FT.CREATE`: an expression that selects the documents of an index.

use std::sync::Arc;

use super::{Definition, FieldKind, KeyType};
use crate::error::excerpt;
use crate::expression::Expression;
use crate::pipeline::{Meter, Value};
use crate::request::stored::Stored;
use crate::{Budget, Document, Error, Result};

/// Every write evaluates the filter, without a time limit.
const FILTER_BYTES_MAX: usize = 4_096;
const KEY: &[u8] = b"__key";

#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub text: Vec<u8>,
    expression: Arc<Expression>,
    /// The property of each column of the expression.
    names: Vec<Vec<u8>>,
}

impl Filter {
    pub(super) fn parse(text: &[u8]) -> Result<Self> {
        if text.len() > FILTER_BYTES_MAX {
            return Err(Error::invalid(format!("FILTER is limited to {FILTER_BYTES_MAX} bytes")));
        }
        let mut names: Vec<Vec<u8>> = Vec::new();
        let expression = Expression::parse_index_filter(text, &mut |name| {
            Ok(names.iter().position(|known| known == name).unwrap_or_else(|| {
                names.push(name.to_vec());
                names.len() - 1
            }))
        })?;
        Ok(Self { text: text.to_vec(), expression: Arc::new(expression), names })
    }

    /// Rejects a property that no document can have. In a hash, any field can be a property.
    pub(super) fn check(&self, definition: &Definition) -> Result<()> {
        match self.names.iter().find(|name| *name != KEY && definition.field(name).is_none()) {
            Some(name) if definition.key_type == KeyType::Json => Err(Error::invalid(format!(
                "Property `{}` of FILTER is not in the schema: add its JSON path with AS",
                excerpt(name)
            ))),
            _ => Ok(()),
        }
    }

    pub(super) fn uses(&self, name: &[u8]) -> bool {
        self.names.iter().any(|known| known == name)
    }

    /// As in Redis, a document for which the expression fails does not pass.
    pub(super) fn passes(&self, definition: &Definition, key: &[u8], document: Document<'_>) -> bool {
        self.evaluate(definition, key, document, &mut Meter::new(&mut Budget::unlimited())) == Ok(true)
    }

    fn evaluate(
        &self,
        definition: &Definition,
        key: &[u8],
        document: Document<'_>,
        meter: &mut Meter,
    ) -> Result<bool> {
        let mut row = Vec::with_capacity(self.names.len());
        for name in &self.names {
            row.push(match definition.field(name) {
                Some((_, field)) => {
                    let parses_numbers = field.kind == FieldKind::Numeric || field.source.path().is_some();
                    Stored::at(&field.source, parses_numbers).read(document, false, meter)?
                }
                None if name == KEY => Value::Text(key.to_vec()),
                None => Stored::hash_field(name).read(document, false, meter)?,
            });
        }
        Ok(self.expression.evaluate(&row, meter)?.is_true())
    }
}

impl PartialEq for Filter {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}
