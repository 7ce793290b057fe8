//! Generates commands from arbitrary bytes. The command table provides the grammar, and the bytes make the
//! choices.

use pycluster_commands::registry;
use pycluster_protocol::CommandSpec;

/// A command as a list of arguments, starting with its name.
pub(crate) type Command = Vec<Vec<u8>>;

/// Maximum number of arguments appended beyond those in the command's usage line.
const EXTRA_ARGS_MAX: usize = 3;

const KEYS: &[&[u8]] = &[b"a", b"b", b"c", b"{a}1", b"", b"k\r\n\x00\xff"];
// Values between a million and the 64-bit limits are avoided, because as counts or offsets they would only
// waste time.
const NUMBERS: &[&[u8]] = &[
    b"0",
    b"1",
    b"-1",
    b"2",
    b"3",
    b"10",
    b"-100",
    b"65536",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    b"18446744073709551615",
    b"0.5",
    b"-1e300",
    b"inf",
    b"nan",
    b"0x10",
    b"01",
    b"4102444800",
    b"4102444800000",
];
const SMALL_NUMBERS: &[&[u8]] = &[b"0", b"1", b"2", b"3", b"10", b"-1"];
/// Substrings that mark an argument name as numeric.
const NUMERIC_ARG_NAMES: &[&str] = &[
    "count",
    "cursor",
    "db",
    "end",
    "increment",
    "decrement",
    "index",
    "len",
    "limit",
    "offset",
    "rank",
    "score",
    "seconds",
    "start",
    "stop",
    "time",
    "ttl",
];
const VALUES: &[&[u8]] = &[
    b"",
    b"x",
    b"hello",
    b"12",
    b"*",
    b"[a-z]*",
    b"\x00\xff\r\n",
    b"(1",
    b"[a",
    b"+",
    b"-",
    b"$",
    b">",
    b"0-1",
    b"1-*",
    b"#",
    b"i8",
    b"u63",
    b"yes",
    b"noeviction",
    b"allkeys-lru",
    b"maxmemory-policy",
    b"0123456789012345678901234567890123456789012345678901234567890123456789",
];
/// Collection members and stream ids. There are few, so that commands often find data from earlier commands.
const MEMBERS: &[&[u8]] = &[b"x", b"y", b"12", b""];
const STREAM_IDS: &[&[u8]] = &[b"*", b">", b"0", b"0-1", b"1-1", b"1-*", b"5", b"$", b"-", b"+"];
const JSON_PATHS: &[&[u8]] = &[b"$", b"$", b".", b"$..*", b"$.x", b"x[-1]", b"$..[?(@ > 0)]"];
const JSON_VALUES: &[&[u8]] = &[br#"{"x":[1,true,"y",{"x":[]}]}"#, br#"{"x":null}"#, br#""y""#, b"1e308"];
const LONG_VALUE_BYTES: usize = 40_000;

/// A deterministic source of choices, driven by input bytes.
pub(crate) struct Choices<'a> {
    bytes: &'a [u8],
}

impl<'a> Choices<'a> {
    /// Creates a source from `bytes`. Once they are exhausted, every choice is the first option.
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Returns true if input bytes remain.
    pub(crate) fn has_remaining(&self) -> bool {
        !self.bytes.is_empty()
    }

    /// Chooses a number in `0..count`.
    pub(crate) fn choose_below(&mut self, count: usize) -> usize {
        let two = [self.byte(), if count > 256 { self.byte() } else { 0 }];
        usize::from(u16::from_le_bytes(two)) % count.max(1)
    }

    fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.bytes.split_first() else { return 0 };
        self.bytes = rest;
        *first
    }

    /// Chooses one element of `all`.
    pub(crate) fn choose<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.choose_below(all.len())]
    }

    /// Generates a command from the command table, valid or not.
    pub(crate) fn generate_command(&mut self) -> Command {
        // Prefer commands with keys, so that they operate on data from earlier commands.
        let on_keys = self.choose_below(4) > 0;
        let specs = registry().all().filter(|spec| !on_keys || !spec.key_specs.is_empty());
        let spec = self.choose(&specs.collect::<Vec<&CommandSpec>>());
        self.generate_command_for(spec)
    }

    /// Generates an invocation of `spec`, valid or not.
    pub(crate) fn generate_command_for(&mut self, spec: &CommandSpec) -> Command {
        let mut args: Command = spec.name.split('|').map(|word| word.as_bytes().to_vec()).collect();
        self.generate_arguments(spec.usage, &mut args);
        let extra = self.choose_below(4 * EXTRA_ARGS_MAX);
        for _ in 0..extra.min(EXTRA_ARGS_MAX) * usize::from(extra > 2 * EXTRA_ARGS_MAX) {
            args.push(self.generate_value());
        }
        args
    }

    /// Generates arguments from a usage line or part of one. Picks one alternative and sometimes includes
    /// optional parts.
    fn generate_arguments(&mut self, usage: &str, args: &mut Command) {
        let alternatives = split_alternatives(usage);
        let mut rest = alternatives[self.choose_below(alternatives.len())].trim_start();
        while !rest.is_empty() {
            let closing = match rest.as_bytes()[0] {
                b'[' | b'<' => find_closing_bracket(rest),
                _ => None,
            };
            let length = closing.map_or_else(|| rest.find(' ').unwrap_or(rest.len()), |end| end + 1);
            let (part, after) = rest.split_at(length);
            rest = after.trim_start();
            match closing {
                Some(end) if part.starts_with('<') || self.choose_below(3) == 0 => {
                    self.generate_arguments(&part[1..end], args)
                }
                Some(_) => {}
                None if part == "..." => {}
                None => self.push_token(part, args),
            }
        }
    }

    /// Generates the argument for one usage token. Occasionally substitutes a random value or omits it.
    fn push_token(&mut self, word: &str, args: &mut Command) {
        match self.choose_below(24) {
            0 => args.push(self.generate_value()),
            1 => {}
            _ if word.starts_with(|first: char| first.is_ascii_lowercase()) => {
                args.push(self.generate_value_for(word))
            }
            _ => args.push(word.trim_matches('"').as_bytes().to_vec()),
        }
    }

    /// Generates a plausible value for the argument called `name`.
    fn generate_value_for(&mut self, name: &str) -> Vec<u8> {
        let is = |args: &[&str]| args.iter().any(|word| name.contains(word));
        if name == "path" || name == "json" {
            return self.choose(if name == "path" { JSON_PATHS } else { JSON_VALUES }).to_vec();
        }
        if is(&["num"]) {
            return self.choose(&NUMBERS[..4]).to_vec();
        }
        if is(&["key", "source", "destination", "dst", "src"]) {
            return self.choose(KEYS).to_vec();
        }
        if is(&["group", "consumer", "field", "member", "element"]) && self.choose_below(8) > 0 {
            return self.choose(MEMBERS).to_vec();
        }
        if (name == "id" || name.ends_with("-id")) && self.choose_below(8) > 0 {
            return self.choose(STREAM_IDS).to_vec();
        }
        if is(NUMERIC_ARG_NAMES) {
            let small = self.choose_below(2) == 0;
            return self.choose(if small { SMALL_NUMBERS } else { NUMBERS }).to_vec();
        }
        self.generate_value()
    }

    fn generate_value(&mut self) -> Vec<u8> {
        match self.choose_below(16) {
            0..6 => self.choose(VALUES).to_vec(),
            6..10 => self.choose(NUMBERS).to_vec(),
            10..13 => self.choose(KEYS).to_vec(),
            13 => vec![self.byte(), self.byte(), self.byte()],
            14 => vec![b'y'; LONG_VALUE_BYTES],
            _ => {
                let specs: Vec<&CommandSpec> = registry().all().collect();
                self.choose(&specs).name.as_bytes().to_vec()
            }
        }
    }
}

/// Splits a usage line at each `|` outside brackets.
fn split_alternatives(usage: &str) -> Vec<&str> {
    let mut depth = 0;
    usage
        .split(|letter: char| {
            depth += i32::from(matches!(letter, '[' | '<')) - i32::from(matches!(letter, ']' | '>'));
            letter == '|' && depth == 0
        })
        .collect()
}

/// Returns the index of the bracket that closes the opening bracket at the start of `text`.
fn find_closing_bracket(text: &str) -> Option<usize> {
    let mut depth = 0;
    text.find(|letter: char| {
        depth += i32::from(matches!(letter, '[' | '<')) - i32::from(matches!(letter, ']' | '>'));
        depth == 0
    })
}
