//! The commands of the memcached protocol, with one handler per command name.
//!
//! Each command has an equivalent Redis command (`equivalent`) with the same effect on the data. The
//! memcached command goes through the Redis command's checks, is counted and logged as the Redis command, and
//! needs the same ACL permission. Both protocols therefore share keys, expiry times and keyspace events.

mod admin;
mod arithmetic;
pub mod binary;
mod cas_token;
mod connection;
mod dump;
mod exptime;
mod fetch;
mod meta;
mod remove;
mod stats;
mod store;

pub use cas_token::apply_metadata_record;

use std::sync::LazyLock;

use super::call::{Call, CommandResult};
use super::introspect::find_by_full_name;
use super::registry;
use crate::command_table::{CommandError, Entry, Flags};
use crate::resp::{Args, KEY_BYTES_MAX};

const BAD_FORMAT_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR bad command line format");

/// A request handler. `call.args` holds the arguments of the equivalent Redis command; the line's other
/// arguments are passed separately.
type VerbHandler = fn(&mut Call<'_>, Args<'_>) -> CommandResult;

/// A memcached command.
pub struct Verb {
    pub name: &'static str,
    /// The equivalent Redis command.
    equivalent: Entry,
    /// Overrides `equivalent` if a meta flag starts with one of these letters.
    equivalent_by_flag: &'static [(&'static [u8], &'static str)],
    /// If a meta flag starts with one of these letters, the user also needs permission for these commands.
    extra_permissions_by_flag: &'static [(&'static [u8], &'static str)],
    /// The number of leading arguments that belong to the equivalent Redis command.
    pub args_len: usize,
    /// The minimum and maximum number of arguments, including the data block.
    args_min: usize,
    args_max: usize,
    /// The lowest index at which a final `noreply` is an option; `UNLIMITED_ARGS` if the command has no such
    /// option.
    pub noreply_from: usize,
    pub flags: Flags,
    pub kind: Kind,
    run: VerbHandler,
}

/// The layout of a request's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The first argument is the key.
    SingleKey,
    /// Every argument is a key.
    MultiKey,
    /// Every argument after the first is a key, and each key runs as a separate request.
    TouchedKeys,
    /// The command has no key.
    Keyless,
    /// The key is followed by flags, one of which may mark it as base64. The undecoded key is also passed
    /// with the other arguments.
    Meta,
}

impl Verb {
    fn new(
        name: &'static str,
        equivalent: &'static str,
        arg_range: (usize, usize),
        run: VerbHandler,
    ) -> Self {
        let (args_min, args_max) = arg_range;
        let (flags, kind) = (Flags::empty(), Kind::SingleKey);
        Self {
            name,
            equivalent: find_redis_command(equivalent),
            equivalent_by_flag: &[],
            extra_permissions_by_flag: &[],
            args_len: 2,
            args_min,
            args_max,
            noreply_from: UNLIMITED_ARGS,
            flags,
            kind,
            run,
        }
    }

    fn equivalent_by_flag(self, equivalent_by_flag: &'static [(&'static [u8], &'static str)]) -> Self {
        Self { equivalent_by_flag, ..self }
    }

    fn extra_permissions_by_flag(
        self,
        extra_permissions_by_flag: &'static [(&'static [u8], &'static str)],
    ) -> Self {
        Self { extra_permissions_by_flag, ..self }
    }

    fn with_args_len(self, args_len: usize) -> Self {
        Self { args_len, ..self }
    }

    fn noreply_from(self, noreply_from: usize) -> Self {
        Self { noreply_from, ..self }
    }

    fn kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// Marks a command that may assign a CAS token, which must be replicated.
    fn assigns_cas(self) -> Self {
        Self { flags: Flags::MAY_REPLICATE, ..self }
    }

    /// Returns whether the number of arguments is valid for this command.
    #[inline]
    pub fn accepts_arg_count(&self, arg_count: usize) -> bool {
        (self.args_min..=self.args_max).contains(&arg_count)
    }

    /// Returns the Redis command that is equivalent to this request.
    #[inline]
    pub fn equivalent_command(&self, args: Args<'_>) -> Entry {
        match self.kind {
            // MGET's key specification makes the checks cover every key.
            Kind::MultiKey if args.len() > 2 => find_redis_command("mget"),
            Kind::Keyless if self.name == "stats" => match args.get(1) {
                b"conns" => find_redis_command("client|list"),
                b"cachedump" => find_redis_command("keys"),
                b"reset" => find_redis_command("config|resetstat"),
                _ => self.equivalent,
            },
            _ => {
                let found = self
                    .equivalent_by_flag
                    .iter()
                    .find(|(letters, _)| has_flag(args.skip(self.args_len), letters));
                found.map_or(self.equivalent, |(_, equivalent)| find_redis_command(equivalent))
            }
        }
    }

    /// Returns the additional commands, besides [`Self::equivalent_command`], for which a meta request needs
    /// permission. `extra_args` starts with the key.
    pub fn extra_permissions(&self, extra_args: Args<'_>) -> impl Iterator<Item = Entry> {
        let needed = self
            .extra_permissions_by_flag
            .iter()
            .filter(move |(letters, _)| has_flag(extra_args.skip(1), letters));
        needed.map(|(_, name)| find_redis_command(name))
    }

    /// Runs a request.
    ///
    /// # Errors
    /// The handler's error reply.
    #[inline]
    pub fn run(&self, call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
        (self.run)(call, extra_args)
    }
}

/// Returns whether any of the meta flags starts with one of `letters`.
#[inline]
fn has_flag(flags: Args<'_>, letters: &[u8]) -> bool {
    flags.iter_from(0).any(|flag| flag.first().is_some_and(|letter| letters.contains(letter)))
}

/// Looks up a Redis command by name.
fn find_redis_command(name: &str) -> Entry {
    let row = if name.contains('|') {
        find_by_full_name(name.as_bytes())
    } else {
        registry().find(name.as_bytes())
    };
    row.expect("the equivalent Redis command should be registered")
}

/// No limit on the number of arguments.
const UNLIMITED_ARGS: usize = usize::MAX;

/// All text commands. The lookup is linear, so the most frequent come first.
static VERBS: LazyLock<Vec<Verb>> = LazyLock::new(|| {
    vec![
        Verb::new("get", "get", (2, UNLIMITED_ARGS), fetch::get)
            .with_args_len(UNLIMITED_ARGS)
            .kind(Kind::MultiKey),
        Verb::new("set", "set", (6, 7), store::set).with_args_len(3).noreply_from(2),
        Verb::new("gets", "get", (2, UNLIMITED_ARGS), fetch::gets)
            .with_args_len(UNLIMITED_ARGS)
            .kind(Kind::MultiKey)
            .assigns_cas(),
        Verb::new("mg", "get", (2, UNLIMITED_ARGS), meta::get)
            .kind(Kind::Meta)
            .assigns_cas()
            .equivalent_by_flag(&[(b"N", "set"), (b"T", "getex")])
            .extra_permissions_by_flag(&[(b"N", "get"), (b"T", "getex")]),
        Verb::new("ms", "set", (4, UNLIMITED_ARGS), meta::set).with_args_len(3).kind(Kind::Meta),
        Verb::new("add", "set", (6, 7), store::add).with_args_len(3).noreply_from(2),
        Verb::new("cas", "set", (7, 8), store::cas).with_args_len(3).noreply_from(2),
        Verb::new("delete", "del", (2, 4), remove::delete).noreply_from(2),
        Verb::new("incr", "incrby", (3, 4), arithmetic::incr).with_args_len(3).noreply_from(2),
        Verb::new("decr", "decrby", (3, 4), arithmetic::decr).with_args_len(3).noreply_from(2),
        Verb::new("touch", "expire", (3, 4), fetch::touch).noreply_from(2),
        Verb::new("gat", "getex", (3, UNLIMITED_ARGS), fetch::gat).kind(Kind::TouchedKeys),
        Verb::new("gats", "getex", (3, UNLIMITED_ARGS), fetch::gats).kind(Kind::TouchedKeys),
        Verb::new("append", "append", (6, 7), store::append).with_args_len(3).noreply_from(2),
        Verb::new("prepend", "set", (6, 7), store::prepend).with_args_len(3).noreply_from(2),
        Verb::new("replace", "set", (6, 7), store::replace).with_args_len(3).noreply_from(2),
        Verb::new("md", "del", (2, UNLIMITED_ARGS), meta::delete)
            .kind(Kind::Meta)
            .equivalent_by_flag(&[(b"Ix", "set")]),
        Verb::new("ma", "incrby", (2, UNLIMITED_ARGS), meta::arithmetic).kind(Kind::Meta),
        Verb::new("me", "get", (2, UNLIMITED_ARGS), meta::inspect).kind(Kind::Meta),
        Verb::new("mn", "hello", (1, UNLIMITED_ARGS), meta::no_operation)
            .with_args_len(1)
            .kind(Kind::Keyless),
        Verb::new("bget", "get", (2, UNLIMITED_ARGS), fetch::get)
            .with_args_len(UNLIMITED_ARGS)
            .kind(Kind::MultiKey),
        Verb::new("flush_all", "flushdb", (1, 3), remove::flush_all)
            .with_args_len(1)
            .kind(Kind::Keyless)
            .noreply_from(1),
        Verb::new("version", "hello", (1, UNLIMITED_ARGS), connection::version)
            .with_args_len(1)
            .kind(Kind::Keyless),
        Verb::new("verbosity", "hello", (2, 3), connection::verbosity)
            .with_args_len(1)
            .kind(Kind::Keyless)
            .noreply_from(1),
        Verb::new("stats", "info", (1, UNLIMITED_ARGS), stats::stats).with_args_len(1).kind(Kind::Keyless),
        Verb::new("cache_memlimit", "config|set", (2, 3), admin::cache_memlimit)
            .with_args_len(1)
            .kind(Kind::Keyless)
            .noreply_from(1),
        Verb::new("lru_crawler", "keys", (1, UNLIMITED_ARGS), admin::lru_crawler)
            .with_args_len(1)
            .kind(Kind::Keyless),
        Verb::new("slabs", "config|set", (1, UNLIMITED_ARGS), admin::slabs)
            .with_args_len(1)
            .kind(Kind::Keyless)
            .noreply_from(3),
        Verb::new("lru", "config|set", (2, UNLIMITED_ARGS), admin::lru)
            .with_args_len(1)
            .kind(Kind::Keyless)
            .noreply_from(1),
        Verb::new("watch", "monitor", (1, UNLIMITED_ARGS), admin::watch).with_args_len(1).kind(Kind::Keyless),
        Verb::new("shutdown", "shutdown", (1, 2), admin::shutdown).with_args_len(1).kind(Kind::Keyless),
        Verb::new("quit", "quit", (1, UNLIMITED_ARGS), connection::quit).with_args_len(1).kind(Kind::Keyless),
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
    if call.args.get(index).len() > KEY_BYTES_MAX { Err(BAD_FORMAT_ERROR) } else { Ok(call.key(index)) }
}

/// Writes a reply line followed by CRLF.
#[inline]
fn reply_line(call: &mut Call<'_>, line: &[u8]) -> CommandResult {
    let out = call.reply.raw_buffer();
    out.extend_from_slice(line);
    out.extend_from_slice(b"\r\n");
    Ok(())
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
