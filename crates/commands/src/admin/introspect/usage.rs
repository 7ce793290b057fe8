//! Parses a command's usage line into the argument tree of COMMAND DOCS.

/// The kind of an argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A literal keyword.
    Token,
    /// A named value.
    Value(&'static str),
    /// A choice of one of several arguments.
    OneOf(Vec<Argument>),
    /// A sequence of arguments that belong together.
    Block(Vec<Argument>),
}

/// One argument in a command's syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Argument {
    pub kind: Kind,
    /// The keyword that precedes the argument, or the keyword itself for `Kind::Token`.
    pub token: Option<&'static str>,
    pub(crate) optional: bool,
    pub(crate) multiple: bool,
    /// The keyword is repeated with every repetition of the argument.
    pub(crate) multiple_token: bool,
}

impl Argument {
    fn new(kind: Kind) -> Self {
        Self { kind, token: None, optional: false, multiple: false, multiple_token: false }
    }

    /// Returns the nested arguments of a choice or a block.
    pub(super) fn parts(&self) -> &[Argument] {
        match &self.kind {
            Kind::OneOf(parts) | Kind::Block(parts) => parts,
            Kind::Token | Kind::Value(_) => &[],
        }
    }
}

/// Parses a usage line.
pub(super) fn parse(usage: &'static str) -> Vec<Argument> {
    let mut parser = UsageParser { rest: usage };
    parser.parse_alternatives(None).pop().unwrap_or_default()
}

/// A parser that holds the unread rest of a usage line.
struct UsageParser {
    rest: &'static str,
}

impl UsageParser {
    /// Returns the next bracket or word.
    fn next(&mut self) -> Option<&'static str> {
        self.rest = self.rest.trim_start();
        let length = match self.rest.as_bytes().first()? {
            b'[' | b']' | b'<' | b'>' => 1,
            _ => self.rest.find([' ', '[', ']', '<', '>']).unwrap_or(self.rest.len()),
        };
        let (word, rest) = self.rest.split_at(length);
        self.rest = rest;
        Some(word)
    }

    /// Parses sequences separated by `|`, up to the closing bracket or the end of the line.
    fn parse_alternatives(&mut self, closing: Option<&'static str>) -> Vec<Vec<Argument>> {
        let mut all = Vec::new();
        let mut sequence: Vec<Argument> = Vec::new();
        let mut all_repeated = false;
        while let Some(word) = self.next() {
            match word {
                _ if Some(word) == closing => break,
                "|" => all.push(attach_tokens(std::mem::take(&mut sequence))),
                "[" => match self.parse_alternatives(Some("]")) {
                    // `x | y [x | y ...]`: everything parsed so far repeats.
                    repeated
                        if repeated.len() > 1 && repeated.last().is_some_and(|last| is_repetition(last)) =>
                    {
                        all_repeated = true;
                    }
                    // `x [x ...]`: the bracketed part repeats the arguments before it.
                    mut repeated if repeated.last().is_some_and(|last| is_repetition(last)) => {
                        let body = repeated.pop().unwrap_or_default();
                        mark_repeated(&mut sequence, &body[..body.len() - 1]);
                    }
                    choices => sequence.push(Argument { optional: true, ..into_one_of(choices) }),
                },
                "<" => sequence.push(into_one_of(self.parse_alternatives(Some(">")))),
                _ => sequence.push(Argument::from(word)),
            }
        }
        all.push(attach_tokens(sequence));
        if all_repeated {
            return vec![vec![Argument { multiple: true, ..into_one_of(all) }]];
        }
        all
    }
}

impl From<&'static str> for Argument {
    /// Converts a single word: a named value if it starts in lower case, otherwise a literal keyword.
    fn from(word: &'static str) -> Self {
        if word.starts_with(|first: char| first.is_ascii_lowercase()) {
            return Self::new(Kind::Value(word));
        }
        Self { token: Some(word), ..Self::new(Kind::Token) }
    }
}

fn is_repetition(sequence: &[Argument]) -> bool {
    sequence.last().is_some_and(|last| last.token == Some("..."))
}

/// Marks the tail of `sequence` that matches `body` as repeatable.
fn mark_repeated(sequence: &mut Vec<Argument>, body: &[Argument]) {
    // Keywords are already attached to their values in `body` but not in `sequence`, so count the original
    // elements.
    let length: usize = body.iter().map(element_count).sum();
    let repeated = sequence.split_off(sequence.len().saturating_sub(length));
    let multiple_token = repeated.first().is_some_and(|first| first.kind == Kind::Token);
    sequence.push(Argument { multiple: true, multiple_token, ..into_block(attach_tokens(repeated)) });
}

/// Returns how many elements an argument occupied before [`attach_tokens`] attached its keyword.
fn element_count(argument: &Argument) -> usize {
    let is_token_separate = argument.kind != Kind::Token && !argument.multiple_token && !argument.optional;
    1 + usize::from(is_token_separate && argument.token.is_some())
}

/// If a keyword precedes a required value, attaches the keyword to the value.
fn attach_tokens(sequence: Vec<Argument>) -> Vec<Argument> {
    let takes_token = |argument: &Argument| {
        !argument.optional && argument.token.is_none() && !matches!(argument.kind, Kind::Token)
    };
    let mut arguments: Vec<Argument> = Vec::new();
    for argument in sequence {
        match arguments.last() {
            Some(Argument { kind: Kind::Token, token, optional: false, .. }) if takes_token(&argument) => {
                let token = *token;
                arguments.pop();
                arguments.push(Argument { token, ..argument });
            }
            _ => arguments.push(argument),
        }
    }
    arguments
}

/// Combines several arguments into one block.
fn into_block(mut arguments: Vec<Argument>) -> Argument {
    if arguments.len() == 1 && !arguments[0].optional {
        return arguments.remove(0);
    }
    // The leading keyword belongs to the whole block.
    let token = match arguments.first_mut() {
        Some(Argument { kind: Kind::Value(_), token, optional: false, multiple: false, .. }) => token.take(),
        _ => None,
    };
    Argument { token, ..Argument::new(Kind::Block(arguments)) }
}

fn into_one_of(mut choices: Vec<Vec<Argument>>) -> Argument {
    if choices.len() == 1 {
        return into_block(choices.remove(0));
    }
    Argument::new(Kind::OneOf(choices.into_iter().map(into_block).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Renders arguments as a usage line, the way a client does from COMMAND DOCS.
    fn render(arguments: &[Argument], separator: &str) -> String {
        arguments.iter().map(render_one).collect::<Vec<_>>().join(separator)
    }

    fn render_one(argument: &Argument) -> String {
        let mut body = match &argument.kind {
            Kind::Token => String::new(),
            Kind::Value(name) => (*name).to_owned(),
            Kind::Block(parts) => render(parts, " "),
            Kind::OneOf(parts) if argument.optional && argument.token.is_none() => render(parts, " | "),
            Kind::OneOf(parts) => format!("<{}>", render(parts, " | ")),
        };
        let with_token = [argument.token.unwrap_or_default(), body.as_str()].join(" ").trim().to_owned();
        let repeated = if argument.multiple_token { with_token.clone() } else { body };
        body = if argument.multiple { format!("{with_token} [{repeated} ...]") } else { with_token };
        if argument.optional { format!("[{body}]") } else { body }
    }

    #[test]
    fn usage_line_round_trips_through_the_parser() {
        for usage in [
            "",
            "key value [NX | XX | IFEQ comparison-value] [GET] [EX seconds | PX milliseconds | KEEPTTL]",
            "numkeys key value [key value ...] [NX | XX]",
            "[key [key ...]]",
            "[ID client-id [client-id ...]]",
            "<AND | OR> destkey key [key ...]",
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC]",
            "key [NOMKSTREAM] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]",
            "key [GET offset | [OVERFLOW <WRAP | SAT>] <SET offset value | INCRBY offset increment> [GET offset | [OVERFLOW <WRAP | SAT>] <SET offset value | INCRBY offset increment> ...]]",
            "key [FULL [COUNT count]]",
            "<host port | NO ONE>",
            "GROUP group consumer STREAMS key [key ...] id [id ...]",
            "path [CONFIG name value [CONFIG name value ...]] [ARGS args [args ...]]",
            "key FIELDS numfields field value [field value ...]",
            "SLOTSRANGE start-slot end-slot [start-slot end-slot ...] NODE node-id",
            "<key | \"\"> destination-db",
            "[[NOSAVE | SAVE] [NOW] | ABORT]",
        ] {
            assert_eq!(render(&parse(usage), " "), usage);
        }
    }

    #[test]
    fn usage_keyword_is_the_token_of_the_following_argument() {
        let arguments = parse("[COUNT count] [LIMIT offset count] GET pattern [GET pattern ...]");
        assert_eq!(arguments.len(), 3);
        assert_eq!((arguments[0].token, &arguments[0].kind), (Some("COUNT"), &Kind::Value("count")));
        assert_eq!(arguments[1].token, Some("LIMIT"));
        assert_eq!(arguments[1].parts().len(), 2);
        assert!(arguments[2].multiple && arguments[2].multiple_token && !arguments[2].optional);
    }

    #[test]
    fn every_command_usage_line_round_trips() {
        for spec in crate::registry().all() {
            assert_eq!(render(&parse(spec.usage), " "), spec.usage, "{}", spec.name);
        }
    }
}
