//! BITFIELD and BITFIELD_RO.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, InvalidKeysError, KeyFlags, KeySpec};
use pycluster_resp::{Args, parse_i64};

use super::bitmap::{checked_offset, parse_bit_offset};
use crate::Command;
use crate::algorithms::bits::{read_field, write_field};
use crate::call::{Call, CommandResult};
use crate::shared::string_value::{bytes_of, length_of, string_value};

const INVALID_TYPE_ERROR: CommandError = CommandError::from_static(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
);

/// An integer type: its signedness and its width in bits.
#[derive(Clone, Copy)]
struct FieldType {
    signed: bool,
    width: u32,
}

impl FieldType {
    /// Parses `i1` to `i64` or `u1` to `u63`.
    fn parse(text: &[u8]) -> Result<Self, CommandError> {
        let (signed, digits) = match text {
            [b'i', digits @ ..] => (true, digits),
            [b'u', digits @ ..] => (false, digits),
            _ => return Err(INVALID_TYPE_ERROR),
        };
        let width_max = if signed { 64 } else { 63 };
        match parse_i64(digits) {
            Some(width) if (1..=width_max).contains(&width) => Ok(Self { signed, width: width as u32 }),
            _ => Err(INVALID_TYPE_ERROR),
        }
    }

    /// Interprets the low `width` bits as an integer of this type.
    fn decode(self, bits: u64) -> i64 {
        let unused = 64 - self.width;
        if self.signed { (bits << unused) as i64 >> unused } else { (bits << unused >> unused) as i64 }
    }

    /// Fits `value` into this type according to `overflow`. Returns `None` if it overflows under
    /// `OVERFLOW FAIL`.
    fn fit(self, value: i128, overflow: Overflow) -> Option<i64> {
        let (min, max) = if self.signed {
            (-1i128 << (self.width - 1), (1i128 << (self.width - 1)) - 1)
        } else {
            (0, (1i128 << self.width) - 1)
        };
        match overflow {
            _ if (min..=max).contains(&value) => Some(value as i64),
            Overflow::Wrap => Some(self.decode(value as u64)),
            Overflow::Saturate => Some(value.clamp(min, max) as i64),
            Overflow::Fail => None,
        }
    }
}

/// The OVERFLOW behaviour for out-of-range results.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64),
    IncrementBy(i64),
}

/// One GET, SET or INCRBY operation of a command.
#[derive(Clone, Copy)]
struct Operation {
    field: FieldType,
    offset: u64,
    action: Action,
    overflow: Overflow,
}

impl Operation {
    /// Returns the string length in bytes needed to hold the field.
    fn required_length(&self) -> usize {
        ((self.offset + u64::from(self.field.width) - 1) / 8 + 1) as usize
    }

    fn read(&self, bytes: &[u8]) -> i64 {
        self.field.decode(read_field(bytes, self.offset, self.field.width))
    }

    /// Executes the operation on a string that is long enough. Returns the reply value (`None` on an overflow
    /// under FAIL) and whether the field changed.
    fn run(&self, bytes: &mut [u8]) -> (Option<i64>, bool) {
        let old = self.read(bytes);
        let new = match self.action {
            Action::Get => return (Some(old), false),
            // For an unsigned field, a negative value is reinterpreted as a large `u64`.
            Action::Set(value) if self.field.signed => i128::from(value),
            Action::Set(value) => i128::from(value as u64),
            Action::IncrementBy(increment) => i128::from(old) + i128::from(increment),
        };
        let Some(new) = self.field.fit(new, self.overflow) else { return (None, false) };
        write_field(bytes, self.offset, self.field.width, new as u64);
        let answer = if matches!(self.action, Action::Set(_)) { old } else { new };
        (Some(answer), old != new)
    }
}

/// Parses the operations.
fn parse(call: &Call<'_>) -> Result<Vec<Operation>, CommandError> {
    let mut operations = Vec::new();
    let mut overflow = Overflow::Wrap;
    let mut index = 2;
    while index < call.args.len() {
        let remaining = call.args.len() - index - 1;
        let is = |word: &str, arguments: usize| remaining >= arguments && call.is_keyword(index, word);
        if is("overflow", 1) {
            overflow = match call.args.get(index + 1) {
                word if word.eq_ignore_ascii_case(b"wrap") => Overflow::Wrap,
                word if word.eq_ignore_ascii_case(b"sat") => Overflow::Saturate,
                word if word.eq_ignore_ascii_case(b"fail") => Overflow::Fail,
                _ => return Err(CommandError::from_static("ERR Invalid OVERFLOW type specified")),
            };
            index += 2;
            continue;
        }
        let (is_get, is_set) = (is("get", 2), is("set", 3));
        if !is_get && !is_set && !is("incrby", 3) {
            return Err(CommandError::SYNTAX);
        }
        let field = FieldType::parse(call.args.get(index + 1))?;
        let offset = parse_field_offset(call, index + 2, field)?;
        let action = match is_get {
            true => Action::Get,
            false if is_set => Action::Set(call.parse_integer(index + 3)?),
            false => Action::IncrementBy(call.parse_integer(index + 3)?),
        };
        operations.push(Operation { field, offset, action, overflow });
        index += if is_get { 3 } else { 4 };
    }
    Ok(operations)
}

/// Parses argument `index` as a bit offset. With a `#` prefix, the number is multiplied by the field width.
fn parse_field_offset(call: &Call<'_>, index: usize, field: FieldType) -> Result<u64, CommandError> {
    match call.args.get(index) {
        [b'#', digits @ ..] => {
            // As in Redis, the product wraps at 64 bits.
            let offset = parse_i64(digits).map(|number| number.wrapping_mul(i64::from(field.width)));
            checked_offset(call, offset)
        }
        _ => parse_bit_offset(call, index),
    }
}

/// BITFIELD key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset value | INCRBY
/// encoding offset increment> ...]
fn bitfield(call: &mut Call<'_>) -> CommandResult {
    let operations = parse(call)?;
    let writes = |operation: &&Operation| !matches!(operation.action, Action::Get);
    match operations.iter().filter(writes).map(Operation::required_length).max() {
        Some(length) => run_writes(call, &operations, length),
        None => read(call, &operations),
    }
}

/// BITFIELD_RO key [GET encoding offset ...]
fn bitfield_ro(call: &mut Call<'_>) -> CommandResult {
    let operations = parse(call)?;
    if operations.iter().any(|operation| !matches!(operation.action, Action::Get)) {
        return Err(CommandError::from_static("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    read(call, &operations)
}

/// Executes operations that are all GETs.
fn read(call: &mut Call<'_>, operations: &[Operation]) -> CommandResult {
    let key = call.key(1);
    let found = call.keys.read(&key);
    let value = found.as_ref().map(string_value).transpose()?;
    let bytes = value.map(bytes_of).unwrap_or_default();
    call.reply.array(operations.len());
    operations.iter().for_each(|operation| call.reply.integer(operation.read(&bytes)));
    Ok(())
}

/// Grows the string to at least `length` bytes, then executes the operations.
fn run_writes(call: &mut Call<'_>, operations: &[Operation], length: usize) -> CommandResult {
    let key = call.key(1);
    let old_length = match call.keys.read_for_write(&key) {
        Some(entry) => length_of(string_value(&entry)?),
        None => 0,
    };
    call.check_memory(length as u64, length.saturating_sub(old_length) as u64)?;
    let reply = &mut *call.reply;
    reply.array(operations.len());
    let changes = call.keys.database_mut().edit_bytes(&key, length, |bytes| {
        let mut changes = 0;
        for operation in operations {
            // Only a GET can extend past the end of the string, where it reads zeros.
            let (answer, changed) = match operation.action {
                Action::Get => (Some(operation.read(bytes)), false),
                _ => operation.run(bytes),
            };
            let writes = !matches!(operation.action, Action::Get) && answer.is_some();
            changes += u64::from(changed || (writes && length > old_length));
            match answer {
                Some(answer) => reply.integer(answer),
                None => reply.null(),
            }
        }
        changes
    });
    if changes > 0 {
        call.record_change(EventClass::STRING, "setbit", &key);
        call.dirty += changes - 1;
    }
    Ok(())
}

const READ_KEY_FLAGS: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const READ_WRITE_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);

/// Returns the key, as read-only if every operation is a GET. Malformed arguments count as a write.
fn find_bitfield_key(args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    let mut index = 2;
    while index < args.len() {
        let word = args.get(index);
        let remaining = args.len() - index - 1;
        index += match () {
            () if word.eq_ignore_ascii_case(b"GET") && remaining >= 2 => 3,
            () if word.eq_ignore_ascii_case(b"OVERFLOW") && remaining >= 1 => 2,
            () => return Ok(vec![(1, READ_WRITE_KEY_FLAGS)]),
        };
    }
    Ok(vec![(1, READ_KEY_FLAGS)])
}

pub(super) const TABLE: &[Command] = &[
    Command::new("bitfield", -2, Group::Bitmap, bitfield)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(&[
            KeySpec::one(1, READ_WRITE_KEY_FLAGS.union(KeyFlags::VARIABLE_FLAGS)).notes("The key is not modified if all operations are GET.")
        ])
        .with_key_finder(find_bitfield_key)
        .usage(
            "key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset value | INCRBY encoding offset \
             increment> [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset value | INCRBY encoding offset \
             increment> ...]]",
        )
        .with_docs("3.2.0", "Get, set or increment integer fields of any bit width in a string."),
    Command::new("bitfield_ro", -2, Group::Bitmap, bitfield_ro)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::one(1, READ_KEY_FLAGS)])
        .usage("key [GET encoding offset [GET encoding offset ...]]")
        .with_docs("6.0.0", "Get integer fields of any bit width from a string (read-only)."),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overflow_modes_wrap_saturate_or_fail() {
        let fit = |text: &str, value: i128, overflow| {
            FieldType::parse(text.as_bytes()).unwrap().fit(value, overflow)
        };
        for (text, value, wrapped, saturated) in [
            ("u8", 300, 44, 255),
            ("u8", -1, 255, 0),
            ("i8", 128, -128, 127),
            ("i8", -129, 127, -128),
            ("u63", i128::from(u64::MAX), i64::MAX, i64::MAX),
            ("i64", 1 << 63, i64::MIN, i64::MAX),
            ("i1", 1, -1, 0),
        ] {
            assert_eq!(fit(text, value, Overflow::Wrap), Some(wrapped), "{text} {value}");
            assert_eq!(fit(text, value, Overflow::Saturate), Some(saturated), "{text} {value}");
            assert_eq!(fit(text, value, Overflow::Fail), None, "{text} {value}");
            assert_eq!(fit(text, i128::from(saturated), Overflow::Fail), Some(saturated), "{text} {value}");
        }
        for text in ["", "i", "u", "i0", "i65", "u64", "u0", "I8", "8", "u08", "u-1"] {
            assert!(FieldType::parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
