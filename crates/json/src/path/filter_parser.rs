//! Parses filter expressions, such as `@.price < 10 && @.name =~ "^a"`.

use super::filter::{Comparison, Filter, Operand, Pattern, REGEX_SOURCE_BYTES_MAX};
use super::parser::{Parsed, Parser, quoted};
use crate::{Normalizer, ValueRef};

/// Maximum nesting of filters, parentheses and negations, which bounds the stack.
const NESTING_MAX: usize = 32;
/// Maximum number of literal regular expressions in one path.
const REGEX_COUNT_MAX: usize = 32;
/// An operator precedes any other that is its prefix.
const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

impl Parser<'_> {
    pub(super) fn filter(&mut self) -> Parsed<Filter> {
        self.nested(|parser| {
            parser.list("||", Filter::Any, |parser| parser.list("&&", Filter::All, Self::term))
        })
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Parsed<Filter>) -> Parsed<Filter> {
        if self.nesting == NESTING_MAX {
            return self.fail("the filter is nested more than 32 levels deep");
        }
        self.nesting += 1;
        let filter = parse(self);
        self.nesting -= 1;
        filter
    }

    fn list(
        &mut self,
        operator: &str,
        combine: fn(Vec<Filter>) -> Filter,
        parse: fn(&mut Self) -> Parsed<Filter>,
    ) -> Parsed<Filter> {
        let mut terms = vec![parse(self)?];
        while self.accept_token(operator) {
            terms.push(parse(self)?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { combine(terms) })
    }

    fn term(&mut self) -> Parsed<Filter> {
        if self.accept_token("!") {
            return Ok(Filter::Not(Box::new(self.nested(Self::term)?)));
        }
        if self.accept_token("(") {
            let filter = self.filter()?;
            return if self.accept_token(")") {
                Ok(filter)
            } else {
                self.fail("expected `)` or a supported operator")
            };
        }
        let left = self.operand()?;
        if self.accept_token("=~") {
            return self.regex_match(left);
        }
        match COMPARISONS.iter().find(|(operator, _)| self.accept_token(operator)) {
            Some((_, comparison)) => Ok(Filter::Compare(left, *comparison, self.operand()?)),
            None if matches!(left, Operand::Literal(_)) => self.fail("expected a comparison operator"),
            None => Ok(Filter::Exists(left)),
        }
    }

    fn regex_match(&mut self, left: Operand) -> Parsed<Filter> {
        let right = self.operand()?;
        let Operand::Literal(text) = &right else {
            return Ok(Filter::Compare(left, Comparison::Matches, right));
        };
        self.regex_count += 1;
        if self.regex_count > REGEX_COUNT_MAX {
            return self.fail("the path has more than 32 regular expressions");
        }
        let source = ValueRef::from_normalized(text).as_str();
        if source.as_ref().is_some_and(|source| source.len() > REGEX_SOURCE_BYTES_MAX) {
            return self.fail("the regular expression is longer than 4 KiB");
        }
        match source.and_then(|source| Pattern::compile(&source)) {
            Some(pattern) => Ok(Filter::Matches(left, pattern)),
            None => self.fail("the regular expression is invalid or too large"),
        }
    }

    fn operand(&mut self) -> Parsed<Operand> {
        if self.accept_token("@") {
            return self.segments(Vec::new()).map(Operand::Relative);
        } else if self.accept_token("$") {
            self.refers_to_root = true;
            return self.segments(Vec::new()).map(Operand::Absolute);
        } else if let Some(content) = self.string()? {
            return Ok(Operand::Literal(quoted(&content)));
        }
        let mut text = Vec::new();
        let Ok(length) = Normalizer::new().normalize_prefix(self.rest().as_bytes(), &mut text) else {
            return self.fail("expected `@`, `$` or a JSON value");
        };
        self.at += length;
        Ok(Operand::Literal(text))
    }
}
