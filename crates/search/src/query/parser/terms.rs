//! Words, phrases, tags and their patterns.

use std::borrow::Cow;

use super::scanner::find_unescaped;
use super::{Clause, Parser, Scope, intersection, union};
use crate::definition::{Field, FieldKind};
use crate::query::tree::{Node, Proximity, Terms, TextFields};
use crate::text::{Pattern, is_word_byte, lowercase, unescape, words};
use crate::{Error, Result};

/// The time to compare a term with a wildcard or fuzzy pattern is the product of their lengths.
const PATTERN_BYTES_MAX: usize = 256;
const FUZZY_DISTANCE_MAX: usize = 3;
const PHRASE: Proximity = Proximity { slop: Some(0), in_order: true };

/// The operand of a text clause.
enum Term<'a> {
    /// One word, without its escapes.
    Word(Cow<'a, [u8]>),
    /// A number such as `3.14`, whose groups of digits are consecutive words in a document.
    Number(&'a [u8]),
    /// Any text. It is split into words as a document is, and is never parsed as a query.
    Parameter(&'a [u8]),
}

impl Term<'_> {
    fn text(&self) -> &[u8] {
        match self {
            Self::Word(text) => text,
            Self::Number(text) | Self::Parameter(text) => text,
        }
    }
}

impl<'a> Parser<'a> {
    /// Parses one text operand. In dialect 1, adjacent words form a single operand.
    pub(super) fn text(&mut self, scope: Scope) -> Clause {
        let mut operands = Vec::new();
        loop {
            let is_word = self.scanner.is_at_word();
            operands.extend(self.text_operand(scope)?);
            self.scanner.skip_separators();
            if !(self.is_dialect_1 && is_word && self.scanner.is_at_word()) || self.is_at_ismissing() {
                return Ok(intersection(operands, self.proximity()));
            }
            self.count_clause()?;
        }
    }

    /// Parses what follows `@field:{`.
    pub(super) fn tags(&mut self, field: Option<(u16, &Field)>) -> Result<Node> {
        let keeps_case = match field {
            Some((_, Field { kind: FieldKind::Tag { is_case_sensitive, .. }, .. })) => *is_case_sensitive,
            Some((_, field)) => return Err(self.wrong_type(field, "TAG")),
            None => true,
        };
        let mut patterns = vec![self.tag(keeps_case)?];
        while self.scanner.eat("|") {
            self.count_clause()?;
            patterns.push(self.tag(keeps_case)?);
        }
        self.scanner.expect("}")?;
        let Some((position, field)) = field else { return Ok(Node::Nothing) };
        if !field.indexes_empty && patterns.contains(&Pattern::Exact(Vec::new())) {
            return Err(needs_indexempty());
        }
        Ok(Node::Tag { field: position, terms: Terms::new(patterns) })
    }

    fn text_operand(&mut self, scope: Scope) -> Clause {
        let mut fields = self.default_fields & scope.unwrap_or(TextFields::MAX);
        if fields != 0 && self.definition.storage.no_fields {
            fields = TextFields::MAX;
        }
        if let Some(pattern) = self.wildcard(false)? {
            return Ok(Some(text_node(fields, pattern, false)));
        }
        if self.scanner.rest().starts_with(b"%") {
            return self.fuzzy(fields);
        }
        let has_leading_star = self.scanner.eat_adjacent("*");
        let quoted = self.scanner.quoted()?;
        let term = match quoted {
            Some(text) => Term::Word(unescape(text)),
            None if has_leading_star
                && !self.scanner.is_at_word()
                && !self.scanner.rest().starts_with(b"$") =>
            {
                return if scope.is_some() {
                    Err(self.scanner.error("expected a term"))
                } else {
                    Ok(Some(Node::All))
                };
            }
            None => self.term()?,
        };
        let has_trailing_star = self.scanner.eat_adjacent("*");
        let is_affix = has_leading_star || has_trailing_star;
        match quoted {
            _ if !is_affix && term.text().is_empty() => {
                if fields & self.text_fields(|field| field.indexes_empty) == 0 {
                    return Err(needs_indexempty());
                }
                Ok(Some(text_node(fields, Pattern::Exact(Vec::new()), false)))
            }
            Some(text) if !is_affix => self.phrase(fields, text),
            _ => self.term_node(fields, &term, |word, is_first, is_last| {
                Pattern::affix(word, has_leading_star && is_first, has_trailing_star && is_last)
            }),
        }
    }

    /// Consumes a word, a number or a parameter.
    fn term(&mut self) -> Result<Term<'a>> {
        if self.scanner.eat_adjacent("$") {
            return self.param().map(Term::Parameter);
        }
        match number_len(self.scanner.rest()) {
            Some(len) => Ok(Term::Number(self.scanner.take(len))),
            None => self.scanner.word("a term").map(unescape).map(Term::Word),
        }
    }

    /// Matches all words of a term. `pattern` receives each word, and whether it is the first and the last.
    fn term_node(
        &mut self,
        fields: TextFields,
        term: &Term<'_>,
        pattern: impl Fn(Vec<u8>, bool, bool) -> Pattern,
    ) -> Clause {
        let unsplit = lowercase(term.text());
        let unsplit_pattern = pattern(unsplit.to_vec(), true, true);
        let proximity = match term {
            Term::Word(_) => return self.word_node(fields, unsplit_pattern),
            Term::Number(_) => PHRASE,
            Term::Parameter(_) => self.proximity(),
        };
        let (mut children, mut words) = (Vec::new(), words(term.text()).enumerate().peekable());
        while let Some((index, word)) = words.next() {
            if index > 0 {
                self.count_clause()?;
            }
            match pattern(word.to_vec(), index == 0, words.peek().is_none()) {
                Pattern::Fuzzy { .. } if word != unsplit && self.is_dropped(&word) => {}
                pattern => children.extend(self.word_node(fields, pattern)?),
            }
        }
        let mut forms = Vec::from_iter(intersection(children, proximity));
        // A document can escape its separators, as in `3\.14`, and then has the entire term as one word.
        if !unsplit.iter().copied().all(is_word_byte) {
            forms.push(text_node(fields, unsplit_pattern, true));
        }
        // Omitting the clause, as for a stopword in the query, would let a parameter remove a restriction.
        Ok(union(forms).or(matches!(term, Term::Parameter(_)).then_some(Node::Nothing)))
    }

    fn word_node(&mut self, fields: TextFields, pattern: Pattern) -> Clause {
        match pattern {
            Pattern::Exact(word) => self.expanded_word(fields, word),
            pattern => Ok(Some(text_node(fields, pattern, false))),
        }
    }

    /// Matches the word, its synonyms, the other words with its stem, and the stem itself as a word.
    fn expanded_word(&mut self, fields: TextFields, word: Vec<u8>) -> Clause {
        if self.is_dropped(&word) {
            return Ok(None);
        }
        let mut forms = vec![text_node(fields, Pattern::Exact(word.clone()), false)];
        let options = self.options;
        if !options.verbatim {
            // The word is among its own synonyms, so a document that has the word itself scores higher.
            for synonym in options.synonyms.of(&word) {
                self.count_clause()?;
                self.count_bytes(synonym.len())?;
                forms.push(text_node(fields, Pattern::Exact(synonym.to_vec()), true));
            }
        }
        let fields = fields & self.stemmed_fields;
        if fields != 0 && !self.options.verbatim {
            let term = self.options.language.unwrap_or(self.definition.language).stem_term(&word);
            let stem = (term[1..] != word).then(|| term[1..].to_vec());
            forms.extend(
                [term].into_iter().chain(stem).map(|form| text_node(fields, Pattern::Exact(form), true)),
            );
        }
        Ok(union(forms))
    }

    fn phrase(&mut self, fields: TextFields, text: &[u8]) -> Clause {
        let mut children = Vec::new();
        for word in words(text) {
            self.count_clause()?;
            if !self.is_dropped(&word) {
                children.push(text_node(fields, Pattern::Exact(word.into_owned()), false));
            }
        }
        Ok(intersection(children, PHRASE))
    }

    fn is_dropped(&self, word: &[u8]) -> bool {
        !self.options.no_stopwords && self.definition.is_stopword(word)
    }

    fn fuzzy(&mut self, fields: TextFields) -> Clause {
        let distance = self.scanner.take_while(|byte| byte == b'%').len();
        if distance > FUZZY_DISTANCE_MAX {
            return Err(self
                .scanner
                .error(format_args!("a fuzzy term has at most {FUZZY_DISTANCE_MAX} `%`")));
        }
        let term = self.term()?;
        (0..distance).try_for_each(|_| self.scanner.expect("%"))?;
        check_pattern_size(term.text())?;
        self.term_node(fields, &term, |word, _, _| Pattern::Fuzzy {
            word: String::from_utf8_lossy(&word).chars().collect(),
            distance,
        })
    }

    /// Consumes `w'pattern'`, also in double quotes, if it comes next.
    fn wildcard(&mut self, keeps_case: bool) -> Result<Option<Pattern>> {
        let mut ahead = self.scanner;
        let is_double_quoted = ahead.eat_adjacent("\"");
        if !(ahead.eat_adjacent("w") && ahead.rest().starts_with(b"'")) {
            return Ok(None);
        }
        let Ok(Some(mut text)) = ahead.quoted() else { return Ok(None) };
        if is_double_quoted && !ahead.eat_adjacent("\"") {
            return Ok(None);
        }
        self.scanner = ahead;
        if let Some(value) = text.strip_prefix(b"$").and_then(|name| self.options.params.get(name)) {
            text = value;
        }
        check_pattern_size(text)?;
        Ok(Some(Pattern::wildcard(&normalize(text, keeps_case))))
    }

    fn tag(&mut self, keeps_case: bool) -> Result<Pattern> {
        self.scanner.skip_spaces();
        if let Some(pattern) = self.wildcard(keeps_case)? {
            return Ok(pattern);
        }
        let has_leading_star = self.scanner.eat_adjacent("*");
        let text = if let Some(text) = self.scanner.quoted()? {
            unescape_tag(text)
        } else if self.scanner.eat_adjacent("$") {
            Cow::Borrowed(self.param()?)
        } else {
            self.bare_tag()?
        };
        Ok(Pattern::affix(normalize(&text, keeps_case), has_leading_star, self.scanner.eat("*")))
    }

    /// Unlike Redis, this accepts punctuation without an escape, such as the hyphens of a UUID.
    fn bare_tag(&mut self) -> Result<Cow<'a, [u8]>> {
        let rest = self.scanner.rest();
        let text = &rest[..find_unescaped(rest, b"|{}*").unwrap_or(rest.len())];
        let trimmed = text.trim_ascii_end();
        let escapes_space = trimmed.iter().rev().take_while(|&&byte| byte == b'\\').count() % 2 == 1;
        match text.len().min(trimmed.len() + usize::from(escapes_space)) {
            0 => Err(self.scanner.error("expected a tag")),
            len => Ok(unescape_tag(self.scanner.take(len))),
        }
    }
}

/// The length of the number at the start of `text`, such as `-20` or `3.14`, which is one term as in Redis.
pub(super) fn number_len(text: &[u8]) -> Option<usize> {
    let digits_end = |start: usize| {
        let count = text[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(start + count)
    };
    let mut end = digits_end(usize::from(text.starts_with(b"-")))?;
    if text[end..].starts_with(b".") {
        end = digits_end(end + 1).unwrap_or(end);
    }
    text.get(end).is_none_or(|&byte| byte != b'\\' && !is_word_byte(byte)).then_some(end)
}

/// Removes each backslash, except before an ASCII letter or digit. Redis also keeps it before a non-ASCII character, but
/// programs for release 0.4.0 may escape those.
fn unescape_tag(mut text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut tag = Vec::with_capacity(text.len());
    loop {
        let (byte, rest) = match text {
            [b'\\', byte, rest @ ..] if !byte.is_ascii_alphanumeric() => (byte, rest),
            [byte, rest @ ..] => (byte, rest),
            [] => return Cow::Owned(tag),
        };
        tag.push(*byte);
        text = rest;
    }
}

fn text_node(fields: TextFields, pattern: Pattern, is_expansion: bool) -> Node {
    Node::Text { fields, terms: Terms::new(vec![pattern]), is_expansion }
}

fn normalize(text: &[u8], keeps_case: bool) -> Vec<u8> {
    if keeps_case { text.to_vec() } else { lowercase(text).into_owned() }
}

fn check_pattern_size(text: &[u8]) -> Result<()> {
    if text.len() > PATTERN_BYTES_MAX {
        return Err(Error::invalid(format!(
            "A wildcard or fuzzy term is limited to {PATTERN_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

fn needs_indexempty() -> Error {
    Error::invalid("Use `INDEXEMPTY` in field creation in order to index and query for empty strings")
}
