//! Attributes of a clause: `=>{$name: value; ...}`.

use std::borrow::Cow;
use std::str::FromStr;

use super::{Clause, Parser};
use crate::error::excerpt;
use crate::query::tree::Node;
use crate::text::unescape;
use crate::{Error, Result};

const WEIGHT_MAX: f64 = 1e9;

pub(super) struct Attribute<'a> {
    name: &'a [u8],
    pub value: Cow<'a, [u8]>,
}

impl Attribute<'_> {
    pub(super) fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name.as_bytes())
    }

    /// Parses the value, which `is_valid` must accept.
    pub(super) fn parse<T: FromStr>(&self, is_valid: impl Fn(&T) -> bool) -> Result<T> {
        let value = str::from_utf8(&self.value).ok().and_then(crate::arguments::parse_saturating);
        value.filter(is_valid).ok_or_else(|| self.invalid_value())
    }

    pub(super) fn parse_bool(&self) -> Result<bool> {
        match &self.value.to_ascii_lowercase()[..] {
            b"true" | b"1" => Ok(true),
            b"false" | b"0" => Ok(false),
            _ => Err(self.invalid_value()),
        }
    }

    pub(super) fn invalid_value(&self) -> Error {
        Error::invalid(format!("Invalid value `{}` for `{}`", excerpt(&self.value), excerpt(self.name)))
    }

    pub(super) fn unknown(&self) -> Error {
        Error::invalid(format!("Invalid or unsupported attribute `{}`", excerpt(self.name)))
    }
}

impl<'a> Parser<'a> {
    /// Applies the attributes that follow `node`, if there are any.
    pub(super) fn with_attributes(&mut self, mut node: Option<Node>) -> Clause {
        let mut weight = None;
        for attribute in self.attributes()? {
            let proximity = node.as_mut().and_then(Node::proximity_mut);
            if attribute.is("weight") {
                weight = Some(attribute.parse(|weight| (0.0..=WEIGHT_MAX).contains(weight))?);
            } else if attribute.is("slop") {
                let slop = attribute.parse(|&slop: &i32| slop >= -1)?;
                proximity.into_iter().for_each(|proximity| proximity.slop = slop.try_into().ok());
            } else if attribute.is("inorder") {
                let in_order = attribute.parse_bool()?;
                proximity.into_iter().for_each(|proximity| proximity.in_order = in_order);
            } else if let Some(Node::VectorRange { clause, .. }) = &mut node {
                self.set_vector_attribute(clause, &attribute)?;
            } else if !attribute.is("phonetic") || attribute.parse_bool()? {
                return Err(attribute.unknown());
            }
        }
        Ok(match weight {
            Some(weight) => node.map(|node| Node::Weighted(weight, Box::new(node))),
            None => node,
        })
    }

    /// Consumes a list of attributes if one comes next.
    pub(super) fn attributes(&mut self) -> Result<Vec<Attribute<'a>>> {
        let mut attributes = Vec::new();
        if self.scanner.eat_pair("=>", "{") {
            while !self.scanner.eat("}") {
                self.scanner.expect("$")?;
                let name = self.scanner.word("an attribute name")?;
                self.scanner.expect(":")?;
                attributes.push(self.attribute_value(name)?);
                self.scanner.eat(";");
            }
        }
        Ok(attributes)
    }

    /// Consumes the value of the attribute `name`, which may be a parameter.
    pub(super) fn attribute_value(&mut self, name: &'a [u8]) -> Result<Attribute<'a>> {
        self.count_clause()?;
        if self.scanner.eat("$") {
            return Ok(Attribute { name, value: Cow::Borrowed(self.param()?) });
        }
        let value = match self.scanner.quoted()? {
            Some(text) => text,
            None => self.scanner.take_while(|byte| !byte.is_ascii_whitespace() && !b";}]$@".contains(&byte)),
        };
        if value.is_empty() {
            return Err(self.scanner.error("expected a value"));
        }
        Ok(Attribute { name, value: unescape(value) })
    }
}
