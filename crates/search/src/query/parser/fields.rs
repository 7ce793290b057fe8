//! Clauses that name a field: modifiers, numeric and geo ranges, comparisons and `ismissing`.

use std::collections::HashSet;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use super::scanner::Scanner;
use super::{Clause, Parser, Scope};
use crate::definition::{Field, FieldKind};
use crate::error::excerpt;
use crate::index::{Circle, Point, parse_number};
use crate::query::tree::{Node, NumberRange, TextFields};
use crate::text::is_word_byte;
use crate::{Error, Result};

const COMPARISONS: [&str; 6] = ["==", "!=", ">=", "<=", ">", "<"];
const METERS_PER_UNIT: [(&str, f64); 4] = [("m", 1.0), ("km", 1_000.0), ("mi", 1_609.34), ("ft", 0.3048)];

impl<'a> Parser<'a> {
    /// Parses the clause after a `@`.
    pub(super) fn field_clause(&mut self, scope: Scope) -> Clause {
        let start = self.scanner;
        let field = self.field()?;
        let node = if let Some(operator) = COMPARISONS.into_iter().find(|operator| self.scanner.eat(operator))
        {
            self.comparison(field, operator)?
        } else if self.scanner.eat_pair(":", "{") {
            self.tags(field)?
        } else if self.scanner.eat_pair(":", "[") {
            self.range(field)?
        } else {
            let fields = self.modifier_fields(field)? & scope.unwrap_or(TextFields::MAX);
            return if self.is_dialect_1 {
                self.tight_union(Some(fields), true)
            } else {
                self.unary(Some(fields))
            };
        };
        if scope.is_some() && !self.is_dialect_1 {
            return Err(start.error("only text can follow the modifier of a TEXT field"));
        }
        Ok(Some(node))
    }

    pub(super) fn is_at_ismissing(&self) -> bool {
        let mut ahead = self.scanner;
        ahead.eat_keyword("ismissing") && ahead.eat_pair("(", "@")
    }

    pub(super) fn ismissing(&mut self) -> Result<Node> {
        self.scanner.eat_keyword("ismissing");
        self.scanner.eat_pair("(", "@");
        let field = self.field()?;
        self.scanner.expect(")")?;
        match field {
            Some((position, field)) if field.indexes_missing => Ok(Node::Missing { field: position }),
            _ => Err(Error::invalid("`ismissing` requires a field that was defined with `INDEXMISSING`")),
        }
    }

    pub(super) fn select_default_fields(&mut self) -> Result<()> {
        let unstemmed =
            self.text_fields(|field| matches!(field.kind, FieldKind::Text { is_stemmed: false, .. }));
        self.stemmed_fields =
            if unstemmed == 0 { TextFields::MAX } else { self.text_fields(|_| true) & !unstemmed };
        if let Some(names) = self.options.in_fields.as_ref().filter(|names| !names.is_empty()) {
            self.count_bytes(names.iter().map(|name| name.len() + 1).sum())?;
            let names: HashSet<_> = names.iter().collect();
            self.default_fields = self.text_fields(|field| names.contains(&field.name));
        }
        Ok(())
    }

    pub(super) fn text_fields(&self, accept: impl Fn(&Field) -> bool) -> TextFields {
        let fields = self.definition.text_fields().enumerate().filter(|(_, field)| accept(field));
        fields.fold(0, |set, (ordinal, _)| set | 1 << ordinal)
    }

    pub(super) fn wrong_type(&self, field: &Field, expected: &str) -> Error {
        let (name, kind) = (excerpt(&field.name), field.kind.name());
        self.scanner.error(format_args!("Expected a {expected} field, but `{name}` is a {kind} field"))
    }

    /// Consumes a number or a parameter that holds one, with an optional sign.
    pub(super) fn number(&mut self) -> Result<f64> {
        self.scanner.skip_spaces();
        let start = self.scanner;
        let sign = if self.scanner.eat_pair("-", "$") { -1.0 } else { 1.0 };
        let is_param = sign < 0.0 || self.scanner.eat_pair("+", "$") || self.scanner.eat("$");
        let text = if is_param { self.param()? } else { number_text(&mut self.scanner) };
        Ok(sign * parse_number(text).ok_or_else(|| start.error("expected a number"))?)
    }

    /// Consumes the rest of `first|second|third:`.
    fn modifier_fields(&mut self, mut next: Option<(u16, &'a Field)>) -> Result<TextFields> {
        let mut fields = 0;
        loop {
            if let Some((_, field)) = next {
                if !matches!(field.kind, FieldKind::Text { .. }) {
                    return Err(self.wrong_type(field, "TEXT"));
                }
                fields |= self.text_fields(|other| std::ptr::eq(other, field));
            }
            if !self.scanner.eat("|") {
                return self.scanner.expect(":").map(|()| fields);
            }
            self.count_clause()?;
            self.scanner.eat("@");
            next = self.field()?;
        }
    }

    fn comparison(&mut self, field: Option<(u16, &Field)>, operator: &str) -> Result<Node> {
        let number = self.number()?;
        let (min, max) = match operator {
            ">" => (Excluded(number), Unbounded),
            ">=" => (Included(number), Unbounded),
            "<" => (Unbounded, Excluded(number)),
            "<=" => (Unbounded, Included(number)),
            _ => (Included(number), Included(number)),
        };
        let node = match field {
            Some((field, Field { kind: FieldKind::Numeric, .. })) => {
                Node::Numeric { field, range: NumberRange { min, max } }
            }
            Some((_, field)) => return Err(self.wrong_type(field, "NUMERIC")),
            None => Node::Nothing,
        };
        Ok(if operator == "!=" { Node::Not(Box::new(node)) } else { node })
    }

    /// Parses what follows `@field:[`.
    fn range(&mut self, field: Option<(u16, &'a Field)>) -> Result<Node> {
        let node = match field {
            None => {
                self.scanner.take_while(|byte| byte != b']');
                Node::Nothing
            }
            Some(field) if self.scanner.eat_keyword("VECTOR_RANGE") => self.vector_range(field)?,
            Some((field, Field { kind: FieldKind::Numeric, .. })) => {
                Node::Numeric { field, range: self.number_range()? }
            }
            Some((field, Field { kind: FieldKind::Geo, .. })) => Node::Geo { field, circle: self.circle()? },
            Some((_, field)) => return Err(self.wrong_type(field, "NUMERIC or GEO")),
        };
        self.scanner.expect("]")?;
        Ok(node)
    }

    fn number_range(&mut self) -> Result<NumberRange> {
        let min = self.bound()?;
        self.scanner.eat(",");
        let is_single = matches!(min, Included(_)) && self.scanner.rest().starts_with(b"]");
        Ok(NumberRange { min, max: if is_single { min } else { self.bound()? } })
    }

    fn bound(&mut self) -> Result<Bound<f64>> {
        Ok(if self.scanner.eat("(") { Excluded(self.number()?) } else { Included(self.number()?) })
    }

    fn circle(&mut self) -> Result<Circle> {
        let mut numbers = [0.0; 3];
        for number in &mut numbers {
            *number = self.number()?;
            self.scanner.eat(",");
        }
        let [longitude, latitude, radius] = numbers;
        let unit = if self.scanner.eat("$") { self.param()? } else { self.scanner.word("a unit")? };
        let unit = METERS_PER_UNIT.iter().find(|(name, _)| unit.eq_ignore_ascii_case(name.as_bytes()));
        let (_, meters) =
            unit.ok_or_else(|| self.scanner.error("Invalid GeoFilter unit: use m, km, mi or ft"))?;
        let center =
            Point::new(longitude, latitude).ok_or_else(|| self.scanner.error("Invalid GeoFilter lat/lon"))?;
        if radius < 0.0 {
            return Err(self.scanner.error("Invalid GeoFilter radius"));
        }
        Ok(Circle { center, radius_m: radius * meters })
    }
}

/// Consumes the bytes that can be part of a number. A sign belongs to it only at the start or in the exponent.
fn number_text<'a>(scanner: &mut Scanner<'a>) -> &'a [u8] {
    let text = scanner.rest();
    let is_part = |&(position, &byte): &(usize, &u8)| match byte {
        b'+' | b'-' => matches!(text[..position].last(), None | Some(b'e' | b'E')),
        _ => byte == b'.' || is_word_byte(byte),
    };
    scanner.take(text.iter().enumerate().take_while(is_part).count())
}
