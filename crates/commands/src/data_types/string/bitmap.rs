//! Bitmap commands: SETBIT, GETBIT, BITCOUNT and BITPOS.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::parse_i64;

use crate::Command;
use crate::algorithms::bits;
use crate::call::{Call, CommandResult};
use crate::shared::string_value::{bytes_of, length_of, string_value};

const INVALID_OFFSET_ERROR: CommandError =
    CommandError::from_static("ERR bit offset is not an integer or out of range");

/// Parses argument `index` as a bit offset.
pub(super) fn parse_bit_offset(call: &Call<'_>, index: usize) -> Result<u64, CommandError> {
    checked_offset(call, parse_i64(call.args.get(index)))
}

/// Checks that `offset` is non-negative and lies within a string of at most `proto-max-bulk-len` bytes.
pub(super) fn checked_offset(call: &Call<'_>, offset: Option<i64>) -> Result<u64, CommandError> {
    let offset = offset.and_then(|offset| u64::try_from(offset).ok()).ok_or(INVALID_OFFSET_ERROR)?;
    let bytes_max = call.server.config.string_bytes_max(call.keys.is_replaying());
    if offset / 8 < bytes_max { Ok(offset) } else { Err(INVALID_OFFSET_ERROR) }
}

/// SETBIT key offset value
fn setbit(call: &mut Call<'_>) -> CommandResult {
    let offset = parse_bit_offset(call, 2)?;
    let bit = match call.args.get(3) {
        b"0" => false,
        b"1" => true,
        _ => return Err(CommandError::from_static("ERR bit is not an integer or out of range")),
    };
    let key = call.key(1);
    let length = match call.keys.read_for_write(&key) {
        Some(entry) => length_of(string_value(&entry)?) as u64,
        None => 0,
    };
    let (index, mask) = ((offset / 8) as usize, 0x80u8 >> (offset % 8));
    call.check_memory(index as u64 + 1, (index as u64 + 1).saturating_sub(length))?;
    let previous = call.keys.database_mut().edit_bytes(&key, index + 1, |bytes| {
        let previous = bytes[index] & mask != 0;
        if bit {
            bytes[index] |= mask;
        } else {
            bytes[index] &= !mask;
        }
        previous
    });
    if previous != bit || index as u64 >= length {
        call.record_change(EventClass::STRING, "setbit", &key);
    }
    call.reply.integer(i64::from(previous));
    Ok(())
}

/// GETBIT key offset
fn getbit(call: &mut Call<'_>) -> CommandResult {
    let offset = parse_bit_offset(call, 2)?;
    let key = call.key(1);
    let bit = match call.keys.read(&key) {
        Some(entry) => {
            let bytes = bytes_of(string_value(&entry)?);
            bytes.get((offset / 8) as usize).is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
        }
        None => false,
    };
    call.reply.integer(i64::from(bit));
    Ok(())
}

/// The range argument of BITCOUNT and BITPOS.
#[derive(Clone, Copy)]
struct Range {
    start: i64,
    end: i64,
    /// True if `start` and `end` are bit indexes rather than byte indexes.
    in_bits: bool,
}

impl Range {
    /// Parses `[start [end [BYTE | BIT]]]` starting at argument `first`.
    fn parse(call: &Call<'_>, first: usize) -> Result<Self, CommandError> {
        let has = |index: usize| index < call.args.len();
        if has(first + 3) {
            return Err(CommandError::SYNTAX);
        }
        let mut range = Self { start: 0, end: -1, in_bits: false };
        if has(first) {
            range.start = call.parse_integer(first)?;
        }
        if has(first + 2) {
            range.in_bits = call.is_keyword(first + 2, "bit");
            if !range.in_bits && !call.is_keyword(first + 2, "byte") {
                return Err(CommandError::SYNTAX);
            }
        }
        if has(first + 1) {
            range.end = call.parse_integer(first + 1)?;
        }
        Ok(range)
    }

    /// Returns the first and last bit of the range in a string of `length` bytes, or `None` if the range is
    /// empty.
    fn bit_bounds(self, length: usize) -> Option<(u64, u64)> {
        let total = if self.in_bits { 8 * length as i64 } else { length as i64 };
        let from_start = |index: i64| if index < 0 { total.saturating_add(index).max(0) } else { index };
        let (start, end) = (from_start(self.start), from_start(self.end).min(total - 1));
        if start > end {
            return None;
        }
        let (start, end) = (start as u64, end as u64);
        Some(if self.in_bits { (start, end) } else { (8 * start, 8 * end + 7) })
    }
}

/// BITCOUNT key [start [end [BYTE | BIT]]]
fn bitcount(call: &mut Call<'_>) -> CommandResult {
    let range = Range::parse(call, 2)?;
    let key = call.key(1);
    let count = match call.keys.read(&key) {
        Some(entry) => {
            let bytes = bytes_of(string_value(&entry)?);
            // A reversed negative range is empty here. BITPOS instead clamps it to the first byte if both
            // indexes are out of range.
            let is_reversed = range.start < 0 && range.end < 0 && range.start > range.end;
            let bits = range.bit_bounds(bytes.len()).filter(|_| !is_reversed);
            bits.map_or(0, |(first, last)| bits::popcount_in_range(&bytes, first, last))
        }
        None => 0,
    };
    call.reply.integer(count as i64);
    Ok(())
}

/// BITPOS key bit [start [end [BYTE | BIT]]]
fn bitpos(call: &mut Call<'_>) -> CommandResult {
    let bit = match call.parse_integer(2)? {
        0 => false,
        1 => true,
        _ => return Err(CommandError::from_static("ERR The bit argument must be 1 or 0.")),
    };
    let range = Range::parse(call, 3)?;
    let has_end = call.args.len() > 4;
    let key = call.key(1);
    let Some(entry) = call.keys.read(&key) else {
        // A missing key acts as an infinite string of zeros.
        call.reply.integer(if bit { -1 } else { 0 });
        return Ok(());
    };
    let bytes = bytes_of(string_value(&entry)?);
    let position = range.bit_bounds(bytes.len()).and_then(|(first, last)| {
        // Without an explicit end, the string is treated as padded with zeros.
        let past_end = (!bit && !has_end).then_some(last + 1);
        bits::find_bit_in_range(&bytes, bit, first, last).or(past_end)
    });
    call.reply.integer(position.map_or(-1, |position| position as i64));
    Ok(())
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

pub(super) const TABLE: &[Command] = &[
    Command::new("setbit", 4, Group::Bitmap, setbit)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))])
        .usage("key offset value")
        .with_docs(
            "2.2.0",
            "Set or clear one bit of a string, growing the string if needed, and return the previous bit.",
        ),
    Command::new("getbit", 3, Group::Bitmap, getbit)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(READ_KEY)
        .usage("key offset")
        .with_docs("2.2.0", "Return one bit of a string."),
    Command::new("bitcount", -2, Group::Bitmap, bitcount)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key [start [end [BYTE | BIT]]]")
        .with_docs("2.6.0", "Count the 1 bits in a string or in a range of it."),
    Command::new("bitpos", -3, Group::Bitmap, bitpos)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key bit [start [end [BYTE | BIT]]]")
        .with_docs("2.8.7", "Find the first 1 or 0 bit in a string or in a range of it."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn bit_commands_work_at_the_end_of_a_512_mib_string() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SETBIT k 4294967295 1", ":0\r\n"),
            ("STRLEN k", ":536870912\r\n"),
            ("GETBIT k 4294967295", ":1\r\n"),
            ("BITCOUNT k -100", ":1\r\n"),
            ("BITPOS k 1 -100", ":4294967295\r\n"),
            ("SETBIT k 4294967296 1", "-ERR bit offset is not an integer or out of range\r\n"),
        ]);
    }

    #[test]
    fn setbit_copies_a_string_that_is_shared_with_a_pending_reply() {
        let mut node = Node::standalone();
        node.run(&format!("SET k {}", "a".repeat(20_000)));
        let key = node.core.keyspace.hash_key(b"k");
        let sent = match node.core.keyspace.database(0).find(&key).unwrap().value() {
            pycluster_store::keyspace::Value::Large(bytes) => std::sync::Arc::clone(bytes),
            other => panic!("stored as {other:?}"),
        };
        node.expect(&[("SETBIT k 0 1", ":0\r\n"), ("BITCOUNT k 0 0", ":4\r\n")]);
        assert_eq!(sent[0], b'a');
    }
}
