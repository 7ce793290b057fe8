//! A recursive-descent parser that also resolves fields and parameters.
//!
//! A rule returns `None` for a clause that consists only of stopwords, and its parent omits that clause.

mod attributes;
mod fields;
mod scanner;
mod terms;
mod vectors;

use scanner::Scanner;

use super::QueryOptions;
use super::tree::{Node, Proximity, Query, TextFields};
use crate::definition::{Definition, Field};
use crate::error::excerpt;
use crate::text::unescape;
use crate::{Error, Result};

/// Includes the parameters that are substituted, except for vectors.
const QUERY_BYTES_MAX: usize = 1 << 20;
/// Each word, tag and range counts as a clause.
const CLAUSES_MAX: usize = 32_768;
const DEPTH_MAX: usize = 128;

type Clause = Result<Option<Node>>;

/// The TEXT fields that the enclosing `@field:` modifiers select, if there are any.
type Scope = Option<TextFields>;

pub(super) fn parse(text: &[u8], definition: &Definition, options: &QueryOptions) -> Result<Query> {
    let mut parser = Parser {
        scanner: Scanner::new(text),
        definition,
        options,
        is_dialect_1: options.dialect <= 1,
        default_fields: TextFields::MAX,
        stemmed_fields: 0,
        bytes: 0,
        clauses: 0,
        vector_clauses: 0,
        depth: 0,
    };
    parser.select_default_fields()?;
    let mut filters = Vec::from_iter(parser.expression(text)?);
    let knn = if parser.scanner.eat_pair("=>", "[") { Some(parser.knn()?) } else { None };
    parser.expect_end()?;
    if filters.is_empty() {
        filters.push(Node::Nothing);
    }
    parser.is_dialect_1 = false;
    for filter in &options.filters {
        filters.extend(parser.expression(filter)?);
        parser.expect_end()?;
    }
    Ok(Query { filter: intersection(filters, Proximity::default()).unwrap_or(Node::Nothing), knn })
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    definition: &'a Definition,
    options: &'a QueryOptions,
    is_dialect_1: bool,
    /// The fields that a word without a modifier is searched in.
    default_fields: TextFields,
    stemmed_fields: TextFields,
    bytes: usize,
    clauses: usize,
    vector_clauses: usize,
    depth: usize,
}

impl<'a> Parser<'a> {
    fn expression(&mut self, text: &'a [u8]) -> Clause {
        self.count_bytes(text.len())?;
        self.scanner = Scanner::new(text);
        self.scanner.skip_separators();
        if self.scanner.rest().is_empty() { Ok(None) } else { self.boolean(None) }
    }

    fn expect_end(&mut self) -> Result<()> {
        self.scanner.skip_spaces();
        if self.scanner.rest().is_empty() { Ok(()) } else { Err(self.scanner.error("unexpected input")) }
    }

    /// `a b | c d` is `(a b) | (c d)`. In dialect 1, `|` binds more tightly than the intersection.
    fn boolean(&mut self, scope: Scope) -> Clause {
        let (mut alternatives, mut operands) = (Vec::new(), Vec::new());
        loop {
            operands.extend(if self.is_dialect_1 {
                self.tight_union(scope, false)
            } else {
                self.unary(scope)
            }?);
            self.scanner.skip_separators();
            let is_last = matches!(self.scanner.rest(), [] | [b')' | b'=', ..]);
            if is_last || self.scanner.eat("|") {
                alternatives.extend(intersection(std::mem::take(&mut operands), self.proximity()));
            }
            if is_last {
                return Ok(union(alternatives));
            }
        }
    }

    /// The union of dialect 1. Directly after a modifier, it ends where another modifier follows.
    fn tight_union(&mut self, scope: Scope, follows_modifier: bool) -> Clause {
        let mut alternatives = Vec::new();
        loop {
            alternatives.extend(self.unary(scope)?);
            self.scanner.skip_separators();
            let mut ahead = self.scanner;
            if !ahead.eat("|") {
                return Ok(union(alternatives));
            }
            let mut operand = ahead;
            operand.take_while(|byte| b"(-~ ".contains(&byte));
            if follows_modifier && operand.eat("@") {
                return Ok(union(alternatives));
            }
            self.scanner = ahead;
        }
    }

    fn unary(&mut self, scope: Scope) -> Clause {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Error::invalid(format!("A query may be nested at most {DEPTH_MAX} levels deep")));
        }
        self.scanner.skip_separators();
        let node = if self.scanner.eat("~") {
            self.unary(scope)?.map(|child| Node::Optional(Box::new(child)))
        } else if terms::number_len(self.scanner.rest()).is_none() && self.scanner.eat("-") {
            self.unary(scope)?.map(|child| Node::Not(Box::new(child)))
        } else {
            let node = self.atom(scope)?;
            self.with_attributes(node)?
        };
        self.depth -= 1;
        Ok(node)
    }

    fn atom(&mut self, scope: Scope) -> Clause {
        self.count_clause()?;
        if self.scanner.eat("(") {
            let node = self.boolean(scope)?;
            self.scanner.expect(")")?;
            Ok(node)
        } else if self.scanner.eat("@") {
            self.field_clause(scope)
        } else if self.is_at_ismissing() {
            self.ismissing().map(Some)
        } else {
            self.text(scope)
        }
    }

    fn proximity(&self) -> Proximity {
        Proximity { slop: self.options.slop, in_order: self.options.in_order }
    }

    /// Consumes the name after a `@`. An unknown field is an error, except that it is `None` in dialect 1.
    fn field(&mut self) -> Result<Option<(u16, &'a Field)>> {
        let start = self.scanner;
        let name = unescape(self.scanner.word("a field name")?);
        match self.definition.field(&name) {
            None if !self.is_dialect_1 => {
                Err(start.error(format_args!("Unknown field `{}`", excerpt(&name))))
            }
            field => Ok(field.map(|(position, field)| (position as u16, field))),
        }
    }

    /// Consumes the name after a `$` and returns the parameter's value.
    fn uncounted_param(&mut self) -> Result<&'a [u8]> {
        let start = self.scanner;
        let name = unescape(self.scanner.word("a parameter name")?);
        let missing = || start.error(format_args!("No such parameter `{}`", excerpt(&name)));
        Ok(self.options.params.get(&*name).ok_or_else(missing)?)
    }

    fn param(&mut self) -> Result<&'a [u8]> {
        let value = self.uncounted_param()?;
        self.count_bytes(value.len())?;
        Ok(value)
    }

    fn count_bytes(&mut self, len: usize) -> Result<()> {
        self.bytes += len;
        if self.bytes > QUERY_BYTES_MAX {
            return Err(Error::invalid(format!("A query is limited to {QUERY_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    fn count_clause(&mut self) -> Result<()> {
        self.clauses += 1;
        if self.clauses > CLAUSES_MAX {
            return Err(Error::invalid(format!("A query is limited to {CLAUSES_MAX} clauses")));
        }
        Ok(())
    }
}

fn intersection(mut children: Vec<Node>, proximity: Proximity) -> Option<Node> {
    if children.len() > 1 { Some(Node::And { children, proximity }) } else { children.pop() }
}

fn union(mut children: Vec<Node>) -> Option<Node> {
    if children.len() > 1 { Some(Node::Or(children)) } else { children.pop() }
}
