//! The commands of the memcached protocol, with one handler per command name.
//!
//! Each command has an equivalent Redis command (`equivalent`) with the same effect on the data. The
//! memcached command goes through the Redis command's checks, is counted and logged as the Redis command, and
//! needs the same ACL permission. Both protocols therefore share keys, expiry times and keyspace events.

mod admin;
mod arithmetic;
pub(crate) mod binary;
mod cas_token;
mod connection;
mod dump;
mod exptime;
mod fetch;
mod meta;
mod remove;
mod stats;
mod store;

pub(crate) use cas_token::apply_metadata_record;

use std::ops::Deref;
use std::sync::LazyLock;

use pycluster_protocol::memcached::{Kind, UNLIMITED_ARGS, VerbSpec};
use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::{Args, KEY_BYTES_MAX};

use super::call::{Call, CommandResult};
use super::registry;

const BAD_FORMAT_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR bad command line format");

/// A request handler. `call.args` holds the arguments of the equivalent Redis command; the line's other
/// arguments are passed separately.
type VerbHandler = fn(&mut Call<'_>, Args<'_>) -> CommandResult;

/// A memcached command: its metadata and its handler.
pub struct Verb {
    pub spec: VerbSpec,
    run: VerbHandler,
}

impl Deref for Verb {
    type Target = VerbSpec;

    #[inline]
    fn deref(&self) -> &VerbSpec {
        &self.spec
    }
}

impl Verb {
    fn new(name: &'static str, equivalent: &str, arg_range: (usize, usize), run: VerbHandler) -> Self {
        Self { spec: VerbSpec::new(registry(), name, equivalent, arg_range), run }
    }

    fn equivalent_by_flag(mut self, equivalent_by_flag: &'static [(&'static [u8], &'static str)]) -> Self {
        self.spec.equivalent_by_flag = equivalent_by_flag;
        self
    }

    fn extra_permissions_by_flag(
        mut self,
        extra_permissions_by_flag: &'static [(&'static [u8], &'static str)],
    ) -> Self {
        self.spec.extra_permissions_by_flag = extra_permissions_by_flag;
        self
    }

    fn with_args_len(mut self, args_len: usize) -> Self {
        self.spec.args_len = args_len;
        self
    }

    fn noreply_from(mut self, noreply_from: usize) -> Self {
        self.spec.noreply_from = noreply_from;
        self
    }

    fn kind(mut self, kind: Kind) -> Self {
        self.spec.kind = kind;
        self
    }

    /// Marks a command that may assign a CAS token, which must be replicated.
    fn assigns_cas(mut self) -> Self {
        self.spec.flags = Flags::MAY_REPLICATE;
        self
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
fn checked_key<'a>(
    call: &Call<'a>,
    index: usize,
) -> Result<pycluster_store::keyspace::HashedKey<'a>, CommandError> {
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
