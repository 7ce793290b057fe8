//! The client filters of CLIENT LIST and CLIENT KILL.

use pycluster_protocol::CommandError;
use pycluster_resp::{parse_i64, truncate_at_nul};
use pycluster_server::clients::{ClientKind, Session, SessionFlags, host_of};
use pycluster_system::clock::Now;

use crate::call::Call;

/// The valid client flag letters, including those that only Valkey sets.
const FLAG_LETTERS: &[u8] = b"ABEIMNOPRSTUbcdeirtux";
/// The valid capability letters.
const CAPA_LETTERS: &[u8] = b"r";

/// A single condition on a client.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Condition<'a> {
    Ids(Vec<u64>),
    Kind(ClientKind),
    User(&'a [u8]),
    Address(&'a [u8]),
    LocalAddress(&'a [u8]),
    Host(&'a [u8]),
    Flags(&'a [u8]),
    Name(&'a [u8]),
    LibName(&'a [u8]),
    LibVersion(&'a [u8]),
    Db(usize),
    Capa(&'a [u8]),
    /// Connected for at least this many seconds.
    Age(u64),
    /// Idle for at least this many seconds.
    Idle(u64),
}

/// A set of conditions. A client matches only if it meets all of them.
#[derive(Debug)]
pub(super) struct ClientFilter<'a> {
    /// Each condition with its expected result, which is false for a `NOT-` filter. If a filter is repeated,
    /// the last one wins.
    conditions: Vec<(bool, Condition<'a>)>,
    skip_me: bool,
}

impl<'a> ClientFilter<'a> {
    /// Creates the filter for the legacy form `CLIENT KILL ip:port`.
    pub(crate) fn by_address(address: &'a [u8]) -> Self {
        Self { conditions: vec![(true, Condition::Address(address))], skip_me: false }
    }

    /// Parses the filters starting at argument `first`.
    ///
    /// # Errors
    /// A filter is unknown or has an invalid value.
    pub(super) fn parse(call: &Call<'a>, first: usize, skip_me: bool) -> Result<Self, CommandError> {
        let mut filter = Self { conditions: Vec::new(), skip_me };
        let mut index = first;
        while index < call.args.len() {
            let keyword = call.args.get(index).to_ascii_uppercase();
            let has_value = index + 1 < call.args.len();
            if keyword == b"ID" || keyword == b"NOT-ID" {
                let ids = parse_ids(call, index + 1)?;
                index += 1 + ids.len();
                filter.add_ids(keyword == b"ID", ids);
            } else if keyword == b"SKIPME" && has_value {
                filter.skip_me = match call.args.get(index + 1) {
                    value if value.eq_ignore_ascii_case(b"yes") => true,
                    value if value.eq_ignore_ascii_case(b"no") => false,
                    _ => return Err(CommandError::SYNTAX),
                };
                index += 2;
            } else if has_value {
                let condition = parse_condition(call, &keyword, call.args.get(index + 1))?;
                filter.add(!keyword.starts_with(b"NOT-"), condition);
                index += 2;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(filter)
    }

    /// Returns whether a client meets all conditions. With `SKIPME`, the calling client never matches.
    pub(super) fn matches(&self, session: &Session, is_caller: bool, now: Now) -> bool {
        let is_exempt = (is_caller && self.skip_me) || session.flags.contains(SessionFlags::HIDDEN_LINK);
        !is_exempt
            && self
                .conditions
                .iter()
                .all(|(expected, condition)| condition.matches(session, now) == *expected)
    }

    fn add(&mut self, expected: bool, condition: Condition<'a>) {
        let kind = std::mem::discriminant(&condition);
        self.conditions.retain(|(other, old)| *other != expected || std::mem::discriminant(old) != kind);
        self.conditions.push((expected, condition));
    }

    /// Adds client ids. Unlike other filters, repeated `ID` filters accumulate.
    fn add_ids(&mut self, expected: bool, mut more: Vec<u64>) {
        for (other, condition) in &mut self.conditions {
            if let Condition::Ids(ids) = condition
                && *other == expected
            {
                return ids.append(&mut more);
            }
        }
        self.conditions.push((expected, Condition::Ids(more)));
    }
}

impl Condition<'_> {
    fn matches(&self, session: &Session, now: Now) -> bool {
        // Compare as C strings, as Redis does. An unset attribute matches nothing.
        let equals = |given: &[u8], expected: &[u8]| {
            !given.is_empty() && truncate_at_nul(given) == truncate_at_nul(expected)
        };
        let seconds_since = |then_us: u64| now.monotonic_us.saturating_sub(then_us) / 1_000_000;
        match self {
            Self::Ids(ids) => ids.contains(&session.id),
            Self::Kind(kind) => session.kind() == *kind,
            Self::User(name) => session.user.name() == *name,
            Self::Address(address) => equals(session.address.as_bytes(), address),
            Self::LocalAddress(address) => equals(session.local_address.as_bytes(), address),
            Self::Host(host) => equals(host_of(&session.address).as_bytes(), host),
            Self::Flags(letters) => {
                let client_flags = session.flag_letters();
                truncate_at_nul(letters).iter().all(|letter| client_flags.as_bytes().contains(letter))
            }
            Self::Name(name) => equals(&session.name, name),
            Self::LibName(name) => equals(&session.lib_name, name),
            Self::LibVersion(version) => equals(&session.lib_version, version),
            Self::Db(db) => session.db == *db,
            Self::Capa(letters) => {
                truncate_at_nul(letters).is_empty() || session.flags.contains(SessionFlags::CAPA_REDIRECT)
            }
            Self::Age(seconds) => seconds_since(session.created.monotonic_us) >= *seconds,
            Self::Idle(seconds) => seconds_since(session.last_used_us) >= *seconds,
        }
    }
}

/// Parses consecutive client ids starting at argument `first`, up to the next filter name.
fn parse_ids(call: &Call<'_>, first: usize) -> Result<Vec<u64>, CommandError> {
    let numbers = call.args.iter_from(first).map_while(parse_i64);
    numbers
        .map(|id| u64::try_from(id).ok().filter(|id| *id > 0))
        .collect::<Option<_>>()
        .ok_or(CommandError::from_static("ERR client-id should be greater than 0"))
}

/// Parses a filter that takes one value. `keyword` is the filter name in upper case.
fn parse_condition<'a>(
    call: &Call<'a>,
    keyword: &[u8],
    value: &'a [u8],
) -> Result<Condition<'a>, CommandError> {
    let (filter, negated) = match keyword.strip_prefix(b"NOT-") {
        Some(filter) => (filter, true),
        None => (keyword, false),
    };
    Ok(match filter {
        b"TYPE" => {
            let kind = std::str::from_utf8(truncate_at_nul(value)).ok().and_then(ClientKind::from_name);
            Condition::Kind(
                kind.ok_or_else(|| CommandError::with_quoted_input("ERR Unknown client type '", value, "'"))?,
            )
        }
        b"USER" if call.server.access.users.get(value).is_some() => Condition::User(value),
        b"USER" => return Err(CommandError::with_quoted_input("ERR No such user '", value, "'")),
        b"ADDR" => Condition::Address(value),
        b"LADDR" => Condition::LocalAddress(value),
        b"IP" => Condition::Host(value),
        b"FLAGS" => Condition::Flags(check_letters(
            value,
            FLAG_LETTERS,
            "flags",
            if negated { "NOT-FLAGS" } else { "provided" },
        )?),
        b"NAME" => Condition::Name(value),
        b"LIB-NAME" => Condition::LibName(value),
        b"LIB-VER" => Condition::LibVersion(value),
        b"DB" => Condition::Db(parse_database(call, value, if negated { "NOT-DB" } else { "DB" })?),
        b"CAPA" => Condition::Capa(check_letters(
            value,
            CAPA_LETTERS,
            "capa",
            if negated { "NOT-CAPA" } else { "provided" },
        )?),
        b"MAXAGE" if !negated => Condition::Age(parse_positive(value, "maxage")?),
        b"IDLE" if !negated => Condition::Idle(parse_positive(value, "idle")?),
        _ => return Err(CommandError::SYNTAX),
    })
}

/// Checks that `value` contains only the given `letters`. `kind` and `filter_name` are used in the error
/// message.
fn check_letters<'a>(
    value: &'a [u8],
    letters: &[u8],
    kind: &str,
    filter_name: &str,
) -> Result<&'a [u8], CommandError> {
    if truncate_at_nul(value).iter().all(|letter| letters.contains(letter)) {
        return Ok(value);
    }
    Err(CommandError::with_quoted_input(
        &format!("ERR Unknown {kind} found in the {filter_name} filter: "),
        value,
        "",
    ))
}

fn parse_database(call: &Call<'_>, value: &[u8], name: &str) -> Result<usize, CommandError> {
    let number = parse_i64(value)
        .and_then(|number| i32::try_from(number).ok())
        .ok_or_else(|| CommandError::new(format!("ERR {name} is not an integer or out of range")))?;
    let count = call.keys.keyspace.database_count();
    usize::try_from(number)
        .ok()
        .filter(|number| *number < count)
        .ok_or_else(|| CommandError::new(format!("ERR {name} number should be between 0 and {}", count - 1)))
}

fn parse_positive(value: &[u8], name: &str) -> Result<u64, CommandError> {
    let number = parse_i64(value)
        .ok_or_else(|| CommandError::new(format!("ERR {name} is not an integer or out of range")))?;
    u64::try_from(number)
        .ok()
        .filter(|number| *number > 0)
        .ok_or_else(|| CommandError::new(format!("ERR {name} should be greater than 0")))
}
