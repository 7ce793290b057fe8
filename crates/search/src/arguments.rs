//! A reader for the arguments of a command.

use std::num::IntErrorKind;
use std::str::FromStr;

use crate::error::excerpt;
use crate::{Error, Result};

/// The arguments that have not been consumed yet. Methods take `what`, the name to use in an error.
#[derive(Clone, Copy, Debug)]
pub struct Arguments<'a>(&'a [&'a [u8]]);

impl<'a> Arguments<'a> {
    pub fn new(args: &'a [&'a [u8]]) -> Self {
        Self(args)
    }

    pub fn rest(&self) -> &'a [&'a [u8]] {
        self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Consumes the next argument if it equals `keyword`, ignoring case.
    pub fn eat(&mut self, keyword: &str) -> bool {
        let matches = self.0.first().is_some_and(|arg| arg.eq_ignore_ascii_case(keyword.as_bytes()));
        self.0 = &self.0[usize::from(matches)..];
        matches
    }

    pub fn bytes(&mut self, what: &str) -> Result<&'a [u8]> {
        let (first, rest) =
            self.0.split_first().ok_or_else(|| Error::invalid(format!("Missing argument for {what}")))?;
        self.0 = rest;
        Ok(first)
    }

    /// Consumes and parses the next argument, as a number or as a `String`.
    pub fn parse<T: FromStr>(&mut self, what: &str) -> Result<T> {
        let arg = self.bytes(what)?;
        let value = str::from_utf8(arg).ok().and_then(parse_saturating);
        value.ok_or_else(|| Error::invalid(format!("Bad argument for {what}: `{}`", excerpt(arg))))
    }

    /// Consumes a count and that many arguments.
    pub fn counted(&mut self, what: &str) -> Result<&'a [&'a [u8]]> {
        let count = self.parse(what)?;
        let too_few = || Error::invalid(format!("Bad arguments for {what}: expected {count} arguments"));
        let (taken, rest) = self.0.split_at_checked(count).ok_or_else(too_few)?;
        self.0 = rest;
        Ok(taken)
    }

    /// Returns the error for a next argument that the caller does not recognise.
    pub fn unknown(&self) -> Error {
        let arg = self.0.first().copied().unwrap_or_default();
        Error::invalid(format!("Unknown or unsupported argument `{}`", excerpt(arg)))
    }
}

/// Parses `text`. A number above 64 bits becomes `u64::MAX`, so that the caller's range check can name its limit.
pub(crate) fn parse_saturating<T: FromStr>(text: &str) -> Option<T> {
    let overflows = || text.parse::<u64>().is_err_and(|error| *error.kind() == IntErrorKind::PosOverflow);
    text.parse().ok().or_else(|| overflows().then(|| u64::MAX.to_string().parse().ok())?)
}
