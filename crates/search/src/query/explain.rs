//! The text of `FT.EXPLAIN`.

use std::ops::Bound;

use super::QueryOptions;
use super::parser::parse;
use super::tree::{Node, NumberRange, Proximity, Query, TextFields, VectorClause};
use crate::definition::Definition;
use crate::error::excerpt;
use crate::index::Index;
use crate::text::{Pattern, is_stem};
use crate::{Error, Result};

const EXPLANATION_BYTES_MAX: usize = 16 << 20;

impl Index {
    /// Describes how `query` is parsed, with one clause per line.
    pub fn explain(&self, query: &[u8], options: &QueryOptions) -> Result<String> {
        let Query { filter, knn } = parse(query, self.definition(), options)?;
        let mut writer = Writer { definition: self.definition(), text: String::new() };
        match knn {
            Some((k, clause)) => {
                writer.line(0, "VECTOR {")?;
                writer.node(1, &filter)?;
                writer.line(0, &format!("}} => {{K={k} nearest vectors {}}}", writer.vector(&clause)))?;
            }
            None => writer.node(0, &filter)?,
        }
        Ok(writer.text)
    }
}

/// Describes a node without its children.
pub(super) fn describe(definition: &Definition, node: &Node) -> String {
    Writer { definition, text: String::new() }.heading(node)
}

struct Writer<'a> {
    definition: &'a Definition,
    text: String,
}

impl Writer<'_> {
    fn node(&mut self, depth: usize, node: &Node) -> Result<()> {
        let heading = self.heading(node);
        if !matches!(node, Node::Tag { .. }) && node.children().is_empty() {
            return self.line(depth, &heading);
        }
        self.line(depth, &format!("{heading} {{"))?;
        if let Node::Tag { terms, .. } = node {
            terms.patterns.iter().try_for_each(|pattern| self.line(depth + 1, &pattern.to_string()))?;
        }
        node.children().iter().try_for_each(|child| self.node(depth + 1, child))?;
        self.line(depth, "}")
    }

    fn heading(&self, node: &Node) -> String {
        match node {
            Node::All => "<WILDCARD>".to_owned(),
            Node::Nothing => "<empty>".to_owned(),
            Node::Text { fields, terms, is_expansion } => {
                let term = |pattern: &Pattern| match pattern {
                    Pattern::Exact(term) if is_stem(term) => {
                        format!("+{}", String::from_utf8_lossy(&term[1..]))
                    }
                    _ => pattern.to_string(),
                };
                let terms: String = terms.patterns.iter().map(term).collect();
                format!("{}{terms}{}", self.modifier(*fields), if *is_expansion { "(expanded)" } else { "" })
            }
            Node::Tag { field, .. } => format!("TAG:@{}", self.name(*field)),
            Node::Numeric { field, range: NumberRange { min, max } } => {
                let side = |bound: &Bound<f64>, infinity| match *bound {
                    Bound::Included(number) => (number, "<="),
                    Bound::Excluded(number) => (number, "<"),
                    Bound::Unbounded => (infinity, "<="),
                };
                let ((min, below), (max, above)) = (side(min, f64::NEG_INFINITY), side(max, f64::INFINITY));
                format!("NUMERIC {{{min:.6} {below} @{} {above} {max:.6}}}", self.name(*field))
            }
            Node::Geo { field, circle } => {
                let (x, y) = circle.center.radians();
                let (x, y) = (x.to_degrees(), y.to_degrees());
                format!("GEO {}:{{{x:.6},{y:.6} --> {:.6} m}}", self.name(*field), circle.radius_m)
            }
            Node::VectorRange { radius, clause } => {
                format!("VECTOR {{vectors within distance {radius} {}}}", self.vector(clause))
            }
            Node::Missing { field } => format!("ISMISSING{{{}}}", self.name(*field)),
            Node::And { proximity, .. } => match proximity {
                Proximity { slop: None, in_order: false } => "INTERSECT".to_owned(),
                Proximity { slop: Some(0), in_order: true } => "EXACT".to_owned(),
                Proximity { slop, in_order } => {
                    format!("INTERSECT (slop {}, inorder {in_order})", slop.map_or(-1, i64::from))
                }
            },
            Node::Or(_) => "UNION".to_owned(),
            Node::Not(_) => "NOT".to_owned(),
            Node::Optional(_) => "OPTIONAL".to_owned(),
            Node::Weighted(weight, _) => format!("WEIGHT {weight}"),
        }
    }

    /// Returns `@first|second:`, or nothing if all TEXT fields are selected.
    fn modifier(&self, fields: TextFields) -> String {
        if fields == TextFields::MAX {
            return String::new();
        }
        let selected =
            self.definition.text_fields().enumerate().filter(|(ordinal, _)| fields >> ordinal & 1 == 1);
        format!("@{}:", selected.map(|(_, field)| excerpt(&field.name)).collect::<Vec<_>>().join("|"))
    }

    fn vector(&self, clause: &VectorClause) -> String {
        let yields =
            clause.distance_name.as_ref().map(|name| format!(", yields distance as `{}`", excerpt(name)));
        format!("in @{}{}", self.name(clause.field), yields.unwrap_or_default())
    }

    fn name(&self, field: u16) -> String {
        excerpt(&self.definition.fields[usize::from(field)].name)
    }

    fn line(&mut self, depth: usize, line: &str) -> Result<()> {
        self.text.extend(std::iter::repeat_n("  ", depth).chain([line, "\n"]));
        if self.text.len() > EXPLANATION_BYTES_MAX {
            return Err(Error::invalid(format!(
                "An explanation is limited to {EXPLANATION_BYTES_MAX} bytes"
            )));
        }
        Ok(())
    }
}
