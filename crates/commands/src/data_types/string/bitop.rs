//! BITOP.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::{HashedKey, NewExpiry, NewValue};

use crate::Command;
use crate::algorithms::bits::Operation;
use crate::call::{Call, CommandResult};
use crate::shared::string_value::{bytes_of, string_value};

/// How BITOP combines its source strings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BitOperator {
    Not,
    /// Folds the sources from left to right with the operation.
    Fold(Operation),
    /// ORs all sources except the first, then combines the result with the first.
    OthersWithFirst(Operation),
    /// The bits that are set in exactly one source.
    One,
}

impl BitOperator {
    fn parse(arg: &[u8]) -> Option<Self> {
        const KEYWORDS: [(&[u8], BitOperator); 8] = [
            (b"and", BitOperator::Fold(Operation::And)),
            (b"or", BitOperator::Fold(Operation::Or)),
            (b"xor", BitOperator::Fold(Operation::Xor)),
            (b"not", BitOperator::Not),
            (b"diff", BitOperator::Fold(Operation::AndNot)),
            (b"diff1", BitOperator::OthersWithFirst(Operation::AndNot)),
            (b"andor", BitOperator::OthersWithFirst(Operation::And)),
            (b"one", BitOperator::One),
        ];
        KEYWORDS.iter().find(|(name, _)| arg.eq_ignore_ascii_case(name)).map(|(_, operator)| *operator)
    }

    /// Returns whether every server supports this operator. The others require Redis 8.2 or later.
    fn is_backward_compatible(self) -> bool {
        match self {
            Self::Not | Self::Fold(Operation::And | Operation::Or | Operation::Xor) => true,
            Self::Fold(Operation::AndNot) | Self::OthersWithFirst(_) | Self::One => false,
        }
    }

    /// Combines the source strings. There is at least one.
    fn evaluate(self, call: &mut Call<'_>) -> Result<Vec<u8>, CommandError> {
        let (mut result, mut first, mut repeated) = (Vec::new(), Vec::new(), Vec::new());
        for index in 3..call.args.len() {
            let key = call.key(index);
            let found = call.keys.read(&key);
            let value = found.as_ref().map(string_value).transpose()?;
            let bytes = value.map(bytes_of).unwrap_or_default();
            match self {
                Self::Not => result.extend(bytes.iter().map(|byte| !byte)),
                Self::OthersWithFirst(_) if index == 3 => first.extend_from_slice(&bytes),
                Self::Fold(operation) if index > 3 => operation.combine(&mut result, &bytes),
                Self::Fold(_) => result.extend_from_slice(&bytes),
                Self::OthersWithFirst(_) => Operation::Or.combine(&mut result, &bytes),
                Self::One => {
                    let mut overlap = result.clone();
                    Operation::And.combine(&mut overlap, &bytes);
                    Operation::Or.combine(&mut repeated, &overlap);
                    Operation::Or.combine(&mut result, &bytes);
                }
            }
        }
        match self {
            Self::OthersWithFirst(operation) => operation.combine(&mut result, &first),
            Self::One => Operation::AndNot.combine(&mut result, &repeated),
            Self::Not | Self::Fold(_) => {}
        }
        Ok(result)
    }
}

/// BITOP <AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]
fn bitop(call: &mut Call<'_>) -> CommandResult {
    let arg = call.args.get(1);
    let operator = BitOperator::parse(arg).ok_or(CommandError::SYNTAX)?;
    let sources = call.args.len() - 3;
    match operator {
        BitOperator::Not if sources != 1 => {
            return Err(CommandError::from_static("ERR BITOP NOT must be called with a single source key."));
        }
        BitOperator::OthersWithFirst(_) | BitOperator::Fold(Operation::AndNot) if sources < 2 => {
            let name = String::from_utf8_lossy(arg).to_uppercase();
            let error = format!("ERR BITOP {name} must be called with at least two source keys.");
            return Err(CommandError::new(error));
        }
        _ => {}
    }
    let result = operator.evaluate(call)?;
    let target = call.key(2);
    store(call, &target, &result);
    if call.dirty > 0 && !operator.is_backward_compatible() {
        // Replicate the result, because not every replica supports this operator.
        match &result[..] {
            [] => call.replicate(&[b"DEL", target.bytes]),
            result => call.replicate(&[b"SET", target.bytes, result]),
        }
    }
    call.reply.integer(result.len() as i64);
    Ok(())
}

/// Stores the result, or deletes the key if the result is empty.
fn store(call: &mut Call<'_>, key: &HashedKey<'_>, result: &[u8]) {
    if !result.is_empty() {
        // Store as raw, so that OBJECT ENCODING matches Redis.
        call.keys.set(key, NewValue::Raw(result), NewExpiry::None);
        call.record_change(EventClass::STRING, "set", key);
    } else if call.keys.remove(key) {
        call.record_change(EventClass::GENERIC, "del", key);
    }
}

pub(super) const TABLE: &[Command] = &[Command::new("bitop", -4, Group::Bitmap, bitop)
    .flags(Flags::WRITE.union(Flags::DENYOOM))
    .keys(&[
        KeySpec::one(2, KeyFlags::OW.union(KeyFlags::UPDATE)),
        KeySpec::range(3, -1, 1, KeyFlags::RO.union(KeyFlags::ACCESS)),
    ])
    .usage("<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]")
    .with_docs("2.6.0", "Combine strings with a bitwise operator and store the result.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn bitop_diff_diff1_andor_and_one_operators_match_redis_8() {
        Node::standalone().expect(&[
            ("SET a abc", "+OK\r\n"),
            ("SET b Bb", "+OK\r\n"),
            ("SET c 1", "+OK\r\n"),
            ("BITOP DIFF d a b c", ":3\r\n"),
            ("GET d", "$3\r\n\0\0c\r\n"),
            ("BITOP diff1 d c a b", ":3\r\n"),
            ("GET d", "$3\r\nBbc\r\n"),
            ("BITOP ANDOR d a b c", ":3\r\n"),
            ("GET d", "$3\r\nab\0\r\n"),
            ("BITOP ONE d a b c", ":3\r\n"),
            ("GET d", "$3\r\n\x12\0c\r\n"),
            ("BITOP ONE d a", ":3\r\n"),
            ("BITOP DIFF d missing a", ":3\r\n"),
            ("BITOP ONE d missing", ":0\r\n"),
            ("EXISTS d", ":0\r\n"),
            ("BITOP andor d a", "-ERR BITOP ANDOR must be called with at least two source keys.\r\n"),
        ]);
    }
}
