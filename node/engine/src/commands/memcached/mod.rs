//! The commands of the memcached protocol, with one handler per command name.
//!
//! Each command has an equivalent Redis command (`like`) with the same effect on the data. It passes that
//! command's checks, is counted and logged as that command, and needs the same ACL permission. Both protocols
//! therefore share keys, expiry times and keyspace events.

mod admin;
mod arithmetic;
pub mod binary;
mod connection;
mod dump;
mod fetch;
mod lifetime;
mod meta;
mod number;
mod remove;
mod stats;
mod store;

pub use number::apply_record;

use std::sync::LazyLock;

use super::call::{Call, CommandResult};
use super::introspect::row_named;
use super::registry;
use crate::command_table::{CommandError, Entry, Flags};
use crate::resp::{Args, KEY_BYTES_MAX};

const BAD_FORMAT: CommandError = CommandError::text("CLIENT_ERROR bad command line format");

/// A request handler. `call.args` holds the arguments of the equivalent Redis command; the line's other
/// arguments are passed separately.
type Run = fn(&mut Call<'_>, Args<'_>) -> CommandResult;

/// A memcached command.
pub struct Verb {
    name: &'static str,
    /// The equivalent Redis command.
    like: Entry,
    /// Overrides `like` if a meta flag starts with one of these letters.
    like_with: &'static [(&'static [u8], &'static str)],
    /// Additional commands that the user needs permission for if a meta flag starts with one of these
    /// letters.
    also_with: &'static [(&'static [u8], &'static str)],
    /// The number of leading arguments that belong to the equivalent Redis command.
    pub args_len: usize,
    /// The minimum and maximum number of arguments, including the data block.
    words_min: usize,
    words_max: usize,
    /// The lowest index at which a final `noreply` is an option; `ANY` if the command has no such option.
    pub noreply_from: usize,
    pub flags: Flags,
    pub kind: Kind,
    run: Run,
}

/// The layout of a request's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The first argument is the key.
    Usual,
    /// Every argument is a key.
    Keys,
    /// Every argument after the first is a key, and each key runs as a separate request.
    TouchedKeys,
    /// The command has no key.
    Plain,
    /// The key is followed by flags, one of which may mark it as base64. The undecoded key is also passed
    /// with the other arguments.
    Meta,
}

impl Verb {
    fn new(name: &'static str, like: &'static str, words: (usize, usize), run: Run) -> Self {
        let (words_min, words_max) = words;
        let (flags, kind) = (Flags::empty(), Kind::Usual);
        Self {
            name,
            like: row(like),
            like_with: &[],
            also_with: &[],
            args_len: 2,
            words_min,
            words_max,
            noreply_from: ANY,
            flags,
            kind,
            run,
        }
    }

    fn like_with(self, like_with: &'static [(&'static [u8], &'static str)]) -> Self {
        Self { like_with, ..self }
    }

    fn also_with(self, also_with: &'static [(&'static [u8], &'static str)]) -> Self {
        Self { also_with, ..self }
    }

    fn args(self, args_len: usize) -> Self {
        Self { args_len, ..self }
    }

    fn noreply_from(self, noreply_from: usize) -> Self {
        Self { noreply_from, ..self }
    }

    fn kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// Marks a command that may assign a CAS token, which must be replicated.
    fn numbers(self) -> Self {
        Self { flags: Flags::MAY_REPLICATE, ..self }
    }

    /// Returns whether the number of arguments is valid for this command.
    #[inline]
    pub fn accepts(&self, words: usize) -> bool {
        (self.words_min..=self.words_max).contains(&words)
    }

    /// Returns the Redis command that is equivalent to this request.
    #[inline]
    pub fn entry(&self, args: Args<'_>) -> Entry {
        match self.kind {
            // MGET's key specification makes the checks cover every key.
            Kind::Keys if args.len() > 2 => row("mget"),
            Kind::Plain if self.name == "stats" => match args.get(1) {
                b"conns" => row("client|list"),
                b"cachedump" => row("keys"),
                b"reset" => row("config|resetstat"),
                _ => self.like,
            },
            _ => {
                let found =
                    self.like_with.iter().find(|(letters, _)| has_flag(args.skip(self.args_len), letters));
                found.map_or(self.like, |(_, like)| row(like))
            }
        }
    }

    /// Returns the commands that a meta request needs permission for in addition to [`Self::entry`]. `words`
    /// starts with the key.
    pub fn other_entries(&self, words: Args<'_>) -> impl Iterator<Item = Entry> {
        let needed = self.also_with.iter().filter(move |(letters, _)| has_flag(words.skip(1), letters));
        needed.map(|(_, name)| row(name))
    }

    /// Runs a request.
    ///
    /// # Errors
    /// The handler's error reply.
    #[inline]
    pub fn run(&self, call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
        (self.run)(call, words)
    }
}

/// Returns whether any of the meta flags starts with one of `letters`.
#[inline]
fn has_flag(flags: Args<'_>, letters: &[u8]) -> bool {
    flags.iter_from(0).any(|word| word.first().is_some_and(|letter| letters.contains(letter)))
}

/// Looks up a Redis command by name.
fn row(name: &str) -> Entry {
    let row = if name.contains('|') { row_named(name.as_bytes()) } else { registry().find(name.as_bytes()) };
    row.expect("the equivalent Redis command should be registered")
}

/// No limit on the number of arguments.
const ANY: usize = usize::MAX;

/// All text commands. The lookup is linear, so the most frequent come first.
static VERBS: LazyLock<Vec<Verb>> = LazyLock::new(|| {
    vec![
        Verb::new("get", "get", (2, ANY), fetch::get).args(ANY).kind(Kind::Keys),
        Verb::new("set", "set", (6, 7), store::set).args(3).noreply_from(2),
        Verb::new("gets", "get", (2, ANY), fetch::gets).args(ANY).kind(Kind::Keys).numbers(),
        Verb::new("mg", "get", (2, ANY), meta::get)
            .kind(Kind::Meta)
            .numbers()
            .like_with(&[(b"N", "set"), (b"T", "getex")])
            .also_with(&[(b"N", "get"), (b"T", "getex")]),
        Verb::new("ms", "set", (4, ANY), meta::set).args(3).kind(Kind::Meta),
        Verb::new("add", "set", (6, 7), store::add).args(3).noreply_from(2),
        Verb::new("cas", "set", (7, 8), store::cas).args(3).noreply_from(2),
        Verb::new("delete", "del", (2, 4), remove::delete).noreply_from(2),
        Verb::new("incr", "incrby", (3, 4), arithmetic::incr).args(3).noreply_from(2),
        Verb::new("decr", "decrby", (3, 4), arithmetic::decr).args(3).noreply_from(2),
        Verb::new("touch", "expire", (3, 4), fetch::touch).noreply_from(2),
        Verb::new("gat", "getex", (3, ANY), fetch::gat).kind(Kind::TouchedKeys),
        Verb::new("gats", "getex", (3, ANY), fetch::gats).kind(Kind::TouchedKeys),
        Verb::new("append", "append", (6, 7), store::append).args(3).noreply_from(2),
        Verb::new("prepend", "set", (6, 7), store::prepend).args(3).noreply_from(2),
        Verb::new("replace", "set", (6, 7), store::replace).args(3).noreply_from(2),
        Verb::new("md", "del", (2, ANY), meta::delete).kind(Kind::Meta).like_with(&[(b"Ix", "set")]),
        Verb::new("ma", "incrby", (2, ANY), meta::count).kind(Kind::Meta),
        Verb::new("me", "get", (2, ANY), meta::inspect).kind(Kind::Meta),
        Verb::new("mn", "hello", (1, ANY), meta::no_operation).args(1).kind(Kind::Plain),
        Verb::new("bget", "get", (2, ANY), fetch::get).args(ANY).kind(Kind::Keys),
        Verb::new("flush_all", "flushdb", (1, 3), remove::flush_all)
            .args(1)
            .kind(Kind::Plain)
            .noreply_from(1),
        Verb::new("version", "hello", (1, ANY), connection::version).args(1).kind(Kind::Plain),
        Verb::new("verbosity", "hello", (2, 3), connection::verbosity)
            .args(1)
            .kind(Kind::Plain)
            .noreply_from(1),
        Verb::new("stats", "info", (1, ANY), stats::stats).args(1).kind(Kind::Plain),
        Verb::new("cache_memlimit", "config|set", (2, 3), admin::cache_memlimit)
            .args(1)
            .kind(Kind::Plain)
            .noreply_from(1),
        Verb::new("lru_crawler", "keys", (1, ANY), admin::lru_crawler).args(1).kind(Kind::Plain),
        Verb::new("slabs", "config|set", (1, ANY), admin::slabs).args(1).kind(Kind::Plain).noreply_from(3),
        Verb::new("lru", "config|set", (2, ANY), admin::lru).args(1).kind(Kind::Plain).noreply_from(1),
        Verb::new("watch", "monitor", (1, ANY), admin::watch).args(1).kind(Kind::Plain),
        Verb::new("shutdown", "shutdown", (1, 2), admin::shutdown).args(1).kind(Kind::Plain),
        Verb::new("quit", "quit", (1, ANY), connection::quit).args(1).kind(Kind::Plain),
    ]
});

/// Looks up a text command by name.
#[inline]
pub fn find(name: &[u8]) -> Option<&'static Verb> {
    VERBS.iter().find(|verb| verb.name.as_bytes() == name)
}

/// Returns the hashed key at argument `index`.
///
/// # Errors
/// The key is too long.
#[inline]
fn checked_key<'a>(call: &Call<'a>, index: usize) -> Result<crate::keyspace::HashedKey<'a>, CommandError> {
    if call.args.get(index).len() > KEY_BYTES_MAX { Err(BAD_FORMAT) } else { Ok(call.key(index)) }
}

/// Writes a reply line followed by CRLF.
#[inline]
fn answer(call: &mut Call<'_>, line: &[u8]) -> CommandResult {
    let out = call.reply.text();
    out.extend_from_slice(line);
    out.extend_from_slice(b"\r\n");
    Ok(())
}

#[cfg(test)]
mod life_tests;
#[cfg(test)]
mod tests;
