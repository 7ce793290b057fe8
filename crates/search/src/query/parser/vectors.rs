//! KNN and `VECTOR_RANGE` clauses.

use pycluster_vector::EF_RUNTIME_MAX;

use super::Parser;
use super::attributes::Attribute;
use crate::definition::{Field, FieldKind};
use crate::error::excerpt;
use crate::query::tree::{Node, VectorClause};
use crate::{Error, Result};

/// Each clause holds a copy of its vector, and can yield one distance per hit.
const VECTOR_CLAUSES_MAX: usize = 32;

impl<'a> Parser<'a> {
    /// Parses what follows `=>[`.
    pub(super) fn knn(&mut self) -> Result<(usize, VectorClause)> {
        self.is_dialect_1 = false;
        if !self.scanner.eat_keyword("KNN") {
            return Err(self.scanner.error("expected `KNN`"));
        }
        let k = self.attribute_value(b"KNN")?.parse(|_| true)?;
        self.scanner.expect("@")?;
        let field = self.field()?.ok_or_else(|| self.scanner.error("Unknown field"))?;
        let mut clause = self.vector_clause(field)?;
        clause.distance_name = Some([b"__", &field.1.name[..], b"_score"].concat());
        while !self.scanner.eat("]") {
            let name = self.scanner.word("`]` or an attribute")?;
            let attribute = self.attribute_value(name)?;
            self.set_vector_attribute(&mut clause, &attribute)?;
        }
        for attribute in self.attributes()? {
            self.set_vector_attribute(&mut clause, &attribute)?;
        }
        Ok((k, clause))
    }

    /// Parses what follows `VECTOR_RANGE`.
    pub(super) fn vector_range(&mut self, field: (u16, &Field)) -> Result<Node> {
        let radius = self.number()?;
        if radius < 0.0 {
            return Err(self.scanner.error("the radius of a vector range must not be negative"));
        }
        Ok(Node::VectorRange { radius, clause: Box::new(self.vector_clause(field)?) })
    }

    pub(super) fn set_vector_attribute(
        &self,
        clause: &mut VectorClause,
        attribute: &Attribute<'_>,
    ) -> Result<()> {
        let is_one_of =
            |names: &[&str]| names.iter().any(|name| attribute.value.eq_ignore_ascii_case(name.as_bytes()));
        if attribute.is("AS") || attribute.is("YIELD_DISTANCE_AS") {
            if self.definition.field(&attribute.value).is_some() {
                let name = excerpt(&attribute.value);
                return Err(Error::invalid(format!("Property `{name}` already exists in schema")));
            }
            clause.distance_name = Some(attribute.value.to_vec());
        } else if attribute.is("EF_RUNTIME") || attribute.is("SEARCH_WINDOW_SIZE") {
            let ef = attribute.parse(|ef: &usize| *ef > 0)?;
            if ef > EF_RUNTIME_MAX {
                return Err(Error::invalid(format!(
                    "{}: the limit is {EF_RUNTIME_MAX}",
                    attribute.invalid_value()
                )));
            }
            clause.ef = Some(ef);
        } else if attribute.is("EPSILON") {
            clause.epsilon = Some(attribute.parse(|epsilon| (0.0..f64::INFINITY).contains(epsilon))?);
        } else if attribute.is("HYBRID_POLICY") {
            is_one_of(&["BATCHES", "ADHOC_BF"]).then_some(()).ok_or_else(|| attribute.invalid_value())?;
            clause.is_exact = is_one_of(&["ADHOC_BF"]);
        } else if attribute.is("BATCH_SIZE") || attribute.is("SEARCH_BUFFER_CAPACITY") {
            // This attribute and the following ones tune Redis's search strategy. They are only validated.
            attribute.parse(|&size: &u64| size > 0)?;
        } else if attribute.is("SHARD_K_RATIO") {
            attribute.parse(|&ratio: &f64| ratio > 0.0 && ratio <= 1.0)?;
        } else if attribute.is("USE_SEARCH_HISTORY") {
            is_one_of(&["ON", "OFF", "AUTO"]).then_some(()).ok_or_else(|| attribute.invalid_value())?;
        } else {
            return Err(attribute.unknown());
        }
        Ok(())
    }

    /// Consumes the parameter that holds the vector.
    fn vector_clause(&mut self, (position, field): (u16, &Field)) -> Result<VectorClause> {
        let FieldKind::Vector(vector_field) = &field.kind else {
            return Err(self.wrong_type(field, "VECTOR"));
        };
        self.vector_clauses += 1;
        if self.vector_clauses > VECTOR_CLAUSES_MAX {
            return Err(Error::invalid(format!("A query is limited to {VECTOR_CLAUSES_MAX} vector clauses")));
        }
        self.scanner.expect("$")?;
        let vector = vector_field.params.decode(self.uncounted_param()?);
        let vector = vector
            .map_err(|error| Error::invalid(format!("Error parsing vector similarity query: {error}")))?;
        Ok(VectorClause {
            field: position,
            vector,
            distance_name: None,
            ef: None,
            epsilon: None,
            is_exact: false,
        })
    }
}
