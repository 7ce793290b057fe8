//! INCREX: an increment with bounds and an expiry, as used by rate limiters.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::long_double::LongDouble;
use pycluster_resp::{Args, parse_i64};
use pycluster_store::keyspace::{HashedKey, NewExpiry, NewValue, Value};

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::expiry::{ExpiryOption, TimeFormat, remove_as_expired};
use crate::shared::options::Condition;
use crate::shared::string_value::{integer_of, string_value};

const ENX_WITHOUT_EXPIRY_ERROR: CommandError =
    CommandError::from_static("ERR ENX flag requires an expiration");
const INVERTED_BOUNDS_ERROR: CommandError =
    CommandError::from_static("ERR LBOUND can't be greater than UBOUND");
const INVALID_INTEGER_INCREMENT_ERROR: CommandError =
    CommandError::from_static("ERR Increment is not an integer or out of range");
const INVALID_FLOAT_INCREMENT_ERROR: CommandError =
    CommandError::from_static("ERR Increment is not a valid float");
const INFINITE_INCREMENT_ERROR: CommandError =
    CommandError::from_static("ERR BYFLOAT increment cannot be Infinity");
const NON_FINITE_RESULT_ERROR: CommandError =
    CommandError::from_static("ERR increment would produce NaN or Infinity");

/// The parsed INCREX options.
#[derive(Default)]
struct Options<'a> {
    condition: Condition<'a>,
    by_int: Option<i64>,
    by_float: Option<LongDouble>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// SATURATE: clamp an out-of-bounds result instead of rejecting the increment.
    saturate: bool,
    expiry: ExpiryOption,
    /// ENX: set the expiry only if the key has none.
    only_if_no_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = 2;
        while index < args.len() {
            let value = (index + 1 < args.len()).then_some(index + 1);
            index += options.parse_option(args, args.get(index), value)?;
        }
        if options.only_if_no_expiry && options.expiry == ExpiryOption::Persist {
            return Err(CommandError::SYNTAX);
        }
        Ok(options)
    }

    /// Parses one option and returns the number of arguments consumed. `value` is the index of the next
    /// argument, if any.
    fn parse_option(
        &mut self,
        args: Args<'a>,
        arg: &[u8],
        value: Option<usize>,
    ) -> Result<usize, CommandError> {
        let value = value.ok_or(CommandError::SYNTAX);
        if let Some(form) = TimeFormat::from_keyword(arg) {
            if self.expiry != ExpiryOption::Unspecified {
                return Err(CommandError::SYNTAX);
            }
            self.expiry = ExpiryOption::At { format: form, index: value? };
            return Ok(2);
        }
        let has_increment = self.by_int.is_some() || self.by_float.is_some();
        match arg.to_ascii_uppercase().as_slice() {
            b"BYINT" if !has_increment => {
                self.by_int = Some(parse_i64(args.get(value?)).ok_or(INVALID_INTEGER_INCREMENT_ERROR)?);
            }
            b"BYFLOAT" if !has_increment => {
                let increment = LongDouble::parse(args.get(value?)).ok_or(INVALID_FLOAT_INCREMENT_ERROR)?;
                if !increment.is_finite() {
                    return Err(INFINITE_INCREMENT_ERROR);
                }
                self.by_float = Some(increment);
            }
            b"LBOUND" if self.lower.is_none() => self.lower = Some(args.get(value?)),
            b"UBOUND" if self.upper.is_none() => self.upper = Some(args.get(value?)),
            flag => {
                self.parse_flag(flag)?;
                return Ok(1);
            }
        }
        Ok(2)
    }

    /// Parses an uppercased option that takes no value. Each may appear only once.
    fn parse_flag(&mut self, flag: &[u8]) -> Result<(), CommandError> {
        match flag {
            b"NX" if self.condition == Condition::default() => self.condition = Condition::Missing,
            b"XX" if self.condition == Condition::default() => self.condition = Condition::Exists,
            b"SATURATE" if !self.saturate => self.saturate = true,
            b"ENX" if !self.only_if_no_expiry => self.only_if_no_expiry = true,
            b"PERSIST" if self.expiry == ExpiryOption::Unspecified => self.expiry = ExpiryOption::Persist,
            _ => return Err(CommandError::SYNTAX),
        }
        Ok(())
    }
}

/// The arithmetic that INCREX needs, for integers and for floating-point numbers.
trait Number: Copy + Ord {
    const LOWEST: Self;
    const HIGHEST: Self;
    const INVALID_VALUE_ERROR: CommandError;
    const INVALID_LBOUND_ERROR: CommandError;
    const INVALID_UBOUND_ERROR: CommandError;
    /// The error for an applied increment that is too large to represent in the reply.
    const DELTA_OVERFLOW_ERROR: CommandError;

    fn zero() -> Self;
    fn parse(text: &[u8]) -> Option<Self>;
    fn from_value(value: Value<'_>) -> Option<Self>;
    /// Returns the sum or, on overflow, `Err` with the type's limit in that direction.
    fn add(self, other: Self) -> Result<Self, Self>;
    fn difference(self, other: Self) -> Option<Self>;
    fn to_bytes(self) -> Vec<u8>;
}

impl Number for i64 {
    const LOWEST: Self = Self::MIN;
    const HIGHEST: Self = Self::MAX;
    const INVALID_VALUE_ERROR: CommandError = CommandError::NOT_AN_INTEGER;
    const INVALID_LBOUND_ERROR: CommandError =
        CommandError::from_static("ERR LBOUND is not an integer or out of range");
    const INVALID_UBOUND_ERROR: CommandError =
        CommandError::from_static("ERR UBOUND is not an integer or out of range");
    const DELTA_OVERFLOW_ERROR: CommandError = CommandError::OVERFLOW;

    fn zero() -> Self {
        0
    }

    fn parse(text: &[u8]) -> Option<Self> {
        parse_i64(text)
    }

    fn from_value(value: Value<'_>) -> Option<Self> {
        integer_of(value)
    }

    fn add(self, other: Self) -> Result<Self, Self> {
        self.checked_add(other).ok_or(if other < 0 { Self::MIN } else { Self::MAX })
    }

    fn difference(self, other: Self) -> Option<Self> {
        self.checked_sub(other)
    }

    fn to_bytes(self) -> Vec<u8> {
        itoa::Buffer::new().format(self).as_bytes().to_vec()
    }
}

impl Number for LongDouble {
    const LOWEST: Self = Self::MIN;
    const HIGHEST: Self = Self::MAX;
    const INVALID_VALUE_ERROR: CommandError = CommandError::NOT_A_FLOAT;
    const INVALID_LBOUND_ERROR: CommandError = CommandError::from_static("ERR LBOUND is not a valid float");
    const INVALID_UBOUND_ERROR: CommandError = CommandError::from_static("ERR UBOUND is not a valid float");
    const DELTA_OVERFLOW_ERROR: CommandError = NON_FINITE_RESULT_ERROR;

    fn zero() -> Self {
        Self::from(0)
    }

    fn parse(text: &[u8]) -> Option<Self> {
        Self::parse(text)
    }

    fn from_value(value: Value<'_>) -> Option<Self> {
        match value {
            Value::Int(value) => Some(Self::from(value)),
            Value::Bytes { bytes, .. } => Self::parse(bytes),
            Value::Large(_) => None,
            Value::Compressed(_) => value.with_uncompressed(Self::from_value),
        }
    }

    fn add(self, other: Self) -> Result<Self, Self> {
        self.checked_add(other).ok_or(if other < Self::from(0) { Self::MIN } else { Self::MAX })
    }

    fn difference(self, other: Self) -> Option<Self> {
        self.checked_add(-other)
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut text = Vec::new();
        self.write_decimal(&mut text);
        text
    }
}

/// INCREX key [NX | XX] [BYINT increment | BYFLOAT increment] [LBOUND lowerbound] [UBOUND upperbound]
/// [SATURATE] [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST] [ENX]
fn increx(call: &mut Call<'_>) -> CommandResult {
    let options = Options::parse(call.args)?;
    match options.by_float {
        Some(increment) => apply_increment(call, &options, increment, "incrbyfloat"),
        None => apply_increment(call, &options, options.by_int.unwrap_or(1), "incrby"),
    }
}

fn apply_increment<N: Number>(
    call: &mut Call<'_>,
    options: &Options<'_>,
    increment: N,
    event: &'static str,
) -> CommandResult {
    let lower = options.lower.map_or(Some(N::LOWEST), N::parse).ok_or(N::INVALID_LBOUND_ERROR)?;
    let upper = options.upper.map_or(Some(N::HIGHEST), N::parse).ok_or(N::INVALID_UBOUND_ERROR)?;
    if lower > upper {
        return Err(INVERTED_BOUNDS_ERROR);
    }
    let requested_expiry = match options.expiry {
        ExpiryOption::Unspecified if options.only_if_no_expiry => return Err(ENX_WITHOUT_EXPIRY_ERROR),
        ExpiryOption::Unspecified => NewExpiry::Keep,
        other => other.for_new_value(call)?,
    };
    let key = call.key(1);
    let found = call.keys.read_for_write(&key);
    let exists = found.is_some();
    if options.condition == if exists { Condition::Missing } else { Condition::Exists } {
        call.reply.null();
        return Ok(());
    }
    let (old, expires) = match found {
        Some(entry) => {
            (N::from_value(string_value(&entry)?).ok_or(N::INVALID_VALUE_ERROR)?, entry.expiry_ms().is_some())
        }
        None => (N::zero(), false),
    };
    let sum = old.add(increment);
    let new = match sum {
        Ok(new) if (lower..=upper).contains(&new) => new,
        Ok(out_of_bounds) | Err(out_of_bounds) if options.saturate => out_of_bounds.clamp(lower, upper),
        Ok(_) | Err(_) => {
            reply(call, &old.to_bytes(), &N::zero().to_bytes(), options);
            return Ok(());
        }
    };
    let applied = new.difference(old).ok_or(N::DELTA_OVERFLOW_ERROR)?;
    let text = new.to_bytes();
    let expiry = match requested_expiry {
        NewExpiry::At(_) if options.only_if_no_expiry && expires => NewExpiry::Keep,
        other => other,
    };
    reply(call, &text, &applied.to_bytes(), options);
    match expiry {
        NewExpiry::At(deadline_ms) if call.keys.is_already_expired(deadline_ms) => {
            remove_as_expired(call, &key)
        }
        _ => store(call, &key, &text, expiry, event),
    }
    if expiry == NewExpiry::None && expires {
        call.record_extra_event(EventClass::GENERIC, "persist", &key);
    }
    Ok(())
}

/// Stores the result and replicates it as a plain SET: floating-point addition may round differently on a
/// replica, and not every replica supports INCREX.
fn store(call: &mut Call<'_>, key: &HashedKey<'_>, text: &[u8], expiry: NewExpiry, event: &'static str) {
    let value = parse_i64(text).map_or(NewValue::Bytes(text), NewValue::Int);
    call.keys.database_mut().set(key, value, expiry);
    call.record_change(EventClass::STRING, event, key);
    match expiry {
        NewExpiry::Keep => call.replicate(&[b"SET", key.bytes, text, b"KEEPTTL"]),
        NewExpiry::None => call.replicate(&[b"SET", key.bytes, text]),
        NewExpiry::At(deadline_ms) => {
            call.record_extra_event(EventClass::GENERIC, "expire", key);
            let mut digits = itoa::Buffer::new();
            call.replicate(&[b"SET", key.bytes, text, b"PXAT", digits.format(deadline_ms).as_bytes()]);
        }
    }
}

/// Replies with the key's current value and the increment that was applied.
fn reply(call: &mut Call<'_>, value: &[u8], applied: &[u8], options: &Options<'_>) {
    call.reply.array(2);
    for text in [value, applied] {
        match parse_i64(text) {
            Some(number) if options.by_float.is_none() => call.reply.integer(number),
            _ if call.reply.is_resp3() => call.reply.raw(&[b",", text, b"\r\n"].concat()),
            _ => call.reply.bulk(text),
        }
    }
}

pub(super) const TABLE: &[Command] = &[Command::new("increx", -2, Group::String, increx)
    .flags(Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
    .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))])
    .usage(
        "key [NX | XX] [BYFLOAT increment | BYINT increment] [LBOUND lowerbound] [UBOUND upperbound] [SATURATE] \
         [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]",
    )
    .with_docs("8.8.0", "Increment a number within optional bounds and optionally set its expiry; a missing key counts \
         as 0.")];

#[cfg(test)]
mod tests {
    use pycluster_resp::Protocol;

    use crate::testing::Node;

    #[test]
    fn rate_limiter_counts_up_to_its_bound_within_a_window() {
        let mut node = Node::standalone();
        node.expect(&[
            ("INCREX n UBOUND 2 EX 60 ENX", "*2\r\n:1\r\n:1\r\n"),
            ("INCREX n UBOUND 2 EX 90 ENX", "*2\r\n:2\r\n:1\r\n"),
            ("INCREX n UBOUND 2 EX 90", "*2\r\n:2\r\n:0\r\n"),
            ("TTL n", ":60\r\n"),
            ("OBJECT ENCODING n", "$3\r\nint\r\n"),
        ]);
        node.advance_ms(60_001);
        node.expect(&[("INCREX n UBOUND 2 EX 60 ENX", "*2\r\n:1\r\n:1\r\n")]);
    }

    #[test]
    fn out_of_bounds_increment_is_rejected_or_saturates() {
        Node::standalone().expect(&[
            ("INCREX n BYINT 5 UBOUND 4", "*2\r\n:0\r\n:0\r\n"),
            ("EXISTS n", ":0\r\n"),
            ("INCREX n BYINT 5 UBOUND 4 SATURATE", "*2\r\n:4\r\n:4\r\n"),
            ("INCREX n BYINT -9 LBOUND -3 SATURATE", "*2\r\n:-3\r\n:-7\r\n"),
            ("SET n 9223372036854775807", "+OK\r\n"),
            ("INCREX n", "*2\r\n:9223372036854775807\r\n:0\r\n"),
            ("INCREX n SATURATE", "*2\r\n:9223372036854775807\r\n:0\r\n"),
            ("INCREX n UBOUND -2 SATURATE", "-ERR increment or decrement would overflow\r\n"),
            ("INCREX n UBOUND 1 LBOUND 2", "-ERR LBOUND can't be greater than UBOUND\r\n"),
        ]);
    }

    #[test]
    fn increx_byfloat_matches_incrbyfloat() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SET n 10", "+OK\r\n"),
            ("INCREX n BYFLOAT 0.1 UBOUND 10.5", "*2\r\n$4\r\n10.1\r\n$3\r\n0.1\r\n"),
            ("INCREX n BYFLOAT 1 UBOUND 10.5", "*2\r\n$4\r\n10.1\r\n$1\r\n0\r\n"),
            ("INCREX n", "-ERR value is not an integer or out of range\r\n"),
            ("INCREX n BYFLOAT inf", "-ERR BYFLOAT increment cannot be Infinity\r\n"),
            ("INCREX n BYFLOAT x", "-ERR Increment is not a valid float\r\n"),
            ("INCREX n BYFLOAT 1 UBOUND x", "-ERR UBOUND is not a valid float\r\n"),
            ("INCREX n LBOUND x", "-ERR LBOUND is not an integer or out of range\r\n"),
        ]);
        node.protocol = Protocol::Resp3;
        node.expect(&[("INCREX n BYFLOAT -0.1", "*2\r\n,10\r\n,-0.1\r\n")]);
    }

    #[test]
    fn expiry_and_condition_options_behave_like_set() {
        Node::standalone().expect(&[
            ("INCREX n XX", "$-1\r\n"),
            ("INCREX n NX EX 100", "*2\r\n:1\r\n:1\r\n"),
            ("INCREX n NX", "$-1\r\n"),
            ("INCREX n", "*2\r\n:2\r\n:1\r\n"),
            ("TTL n", ":100\r\n"),
            ("INCREX n PERSIST", "*2\r\n:3\r\n:1\r\n"),
            ("TTL n", ":-1\r\n"),
            ("INCREX n EXAT 1", "*2\r\n:4\r\n:1\r\n"),
            ("EXISTS n", ":0\r\n"),
            ("INCREX n EX 0", "-ERR invalid expire time in 'increx' command\r\n"),
            ("INCREX n ENX", "-ERR ENX flag requires an expiration\r\n"),
            ("INCREX n ENX PERSIST", "-ERR syntax error\r\n"),
            ("INCREX n EX 5 PERSIST", "-ERR syntax error\r\n"),
            ("INCREX n BYINT 1 BYFLOAT 1", "-ERR syntax error\r\n"),
            ("INCREX n LBOUND", "-ERR syntax error\r\n"),
            ("INCREX n NX XX", "-ERR syntax error\r\n"),
            ("INCREX n SATURATE SATURATE", "-ERR syntax error\r\n"),
        ]);
    }
}
