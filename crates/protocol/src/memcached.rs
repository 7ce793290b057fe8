//! The metadata of memcached commands, and the parts of a request that both a node and the proxy interpret.

use std::borrow::Cow;

use base64ct::{Base64, Encoding};
use pycluster_resp::Args;
use pycluster_resp::memcached_binary::{Header, HeaderError, Operation, Status};

use super::{CommandError, Entry, Flags, Registry};

/// The metadata of a memcached command.
pub struct VerbSpec {
    pub name: &'static str,
    /// The equivalent Redis command.
    equivalent: Entry,
    /// Overrides `equivalent` if a meta flag starts with one of these letters.
    pub equivalent_by_flag: &'static [(&'static [u8], &'static str)],
    /// If a meta flag starts with one of these letters, the user also needs permission for these commands.
    pub extra_permissions_by_flag: &'static [(&'static [u8], &'static str)],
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
    registry: &'static Registry,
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

/// Returns whether any of the meta flags starts with one of `letters`.
#[inline]
fn has_flag(flags: Args<'_>, letters: &[u8]) -> bool {
    flags.iter_from(0).any(|flag| flag.first().is_some_and(|letter| letters.contains(letter)))
}

/// No limit on the number of arguments.
pub const UNLIMITED_ARGS: usize = usize::MAX;

impl VerbSpec {
    /// Creates the metadata of a command with one key. `equivalent` names a command of `registry`.
    pub fn new(
        registry: &'static Registry,
        name: &'static str,
        equivalent: &str,
        (args_min, args_max): (usize, usize),
    ) -> Self {
        Self {
            name,
            equivalent: registry.find_by_full_name(equivalent.as_bytes()).expect(UNREGISTERED),
            equivalent_by_flag: &[],
            extra_permissions_by_flag: &[],
            args_len: 2,
            args_min,
            args_max,
            noreply_from: UNLIMITED_ARGS,
            flags: Flags::empty(),
            kind: Kind::SingleKey,
            registry,
        }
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
            Kind::MultiKey if args.len() > 2 => self.find_redis_command("mget"),
            Kind::Keyless if self.name == "stats" => match args.get(1) {
                b"conns" => self.find_redis_command("client|list"),
                b"cachedump" => self.find_redis_command("keys"),
                b"reset" => self.find_redis_command("config|resetstat"),
                _ => self.equivalent,
            },
            _ => {
                let found = self
                    .equivalent_by_flag
                    .iter()
                    .find(|(letters, _)| has_flag(args.skip(self.args_len), letters));
                found.map_or(self.equivalent, |(_, equivalent)| self.find_redis_command(equivalent))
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
        needed.map(|(_, name)| self.find_redis_command(name))
    }

    fn find_redis_command(&self, name: &str) -> Entry {
        self.registry.find_by_full_name(name.as_bytes()).expect(UNREGISTERED)
    }
}

const UNREGISTERED: &str = "the equivalent Redis command should be registered";

/// Returns whether a meta command's key is base64-encoded.
#[inline]
pub fn has_base64_key(args: Args<'_>, verb: &VerbSpec) -> bool {
    args.iter_from(verb.args_len).any(|arg| arg == b"b")
}

/// Returns whether a request has the `noreply` option. As in memcached, an unknown command or a wrong
/// argument count always gets a reply.
#[inline]
pub fn is_noreply(verb: Option<&VerbSpec>, args: Args<'_>) -> bool {
    let ends_with_noreply = || args.get(args.len() - 1) == b"noreply";
    match verb {
        Some(verb) => {
            args.len() > verb.noreply_from && ends_with_noreply() && verb.accepts_arg_count(args.len())
        }
        // The parser has replaced the name of a malformed storage command with the error message.
        None => args.get(0).contains(&b' ') && ends_with_noreply(),
    }
}

/// Returns the key of a single-key or meta request, or `None` if its base64 encoding is invalid.
#[inline]
pub fn request_key<'a>(args: Args<'a>, verb: &VerbSpec) -> Option<Cow<'a, [u8]>> {
    let is_encoded = verb.kind == Kind::Meta && has_base64_key(args, verb);
    if is_encoded { decoded_key(args).map(Cow::Owned) } else { Some(Cow::Borrowed(args.get(1))) }
}

/// Decodes a request's base64 key.
pub fn decoded_key(args: Args<'_>) -> Option<Vec<u8>> {
    let key = std::str::from_utf8(args.get(1)).ok()?;
    Base64::decode_vec(key).ok().filter(|key| !key.is_empty())
}

/// Splits the value of a `set` into user name and password.
pub fn parse_credentials(args: Args<'_>) -> Option<(&[u8], &[u8])> {
    let value = args.get(2);
    let space = memchr::memchr(b' ', value)?;
    Some((&value[..space], &value[space + 1..]))
}

/// Returns the user name and password of a binary SASL request.
///
/// # Errors
/// The status with which to respond if the request has no PLAIN credentials.
pub fn parse_sasl_plain<'a>(header: &Header, args: Args<'a>) -> Result<(&'a [u8], &'a [u8]), Status> {
    let mut fields = args.get(2).splitn(3, |byte| *byte == 0).skip(1);
    match (args.get(1), fields.next(), fields.next()) {
        (b"PLAIN", Some(name), Some(password)) => Ok((name, password)),
        (b"PLAIN", ..) if args.get(2).is_empty() && header.operation == Some(Operation::SaslAuth) => {
            Err(Status::AuthContinue)
        }
        _ => Err(Status::AuthFailure),
    }
}

/// Returns the error for a text request that is no login, from a client that must log in.
pub fn text_login_error(args: Args<'_>) -> CommandError {
    match args.get(0) {
        b"set" => CommandError::from_static("CLIENT_ERROR bad authentication token format"),
        _ => CommandError::NO_AUTH,
    }
}

/// Returns whether an unauthenticated client may send this request.
pub fn is_allowed_before_login(header: &Header) -> bool {
    use Operation::{SaslAuth, SaslListMechanisms, SaslStep, Version};
    matches!(header.operation, Some(SaslListMechanisms | SaslAuth | SaslStep | Version))
}

/// Returns the response to a malformed or unauthenticated request, if it gets one.
pub fn rejection_status(header: &Header, needs_login: bool) -> Option<Status> {
    match header.validation_error() {
        Some(HeaderError::Magic) => None,
        Some(HeaderError::Lengths) => Some(Status::UnknownCommand),
        Some(HeaderError::Arguments) if !needs_login || is_allowed_before_login(header) => {
            Some(Status::InvalidArguments)
        }
        Some(HeaderError::Arguments) | None => Some(Status::AuthFailure),
    }
}
