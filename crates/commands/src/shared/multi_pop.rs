//! The arguments that LMPOP, ZMPOP and their blocking forms share.

use std::ops::Range;

use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;
use pycluster_store::keyspace::HashedKey;

use crate::call::Call;

/// The parsed arguments: pop `count` elements from one end of the first non-empty key.
pub(crate) struct MultiPop<E> {
    /// The argument indexes of the keys.
    pub keys: Range<usize>,
    end: E,
    count: usize,
}

impl<E: Copy> MultiPop<E> {
    /// Parses the arguments, starting with `numkeys` at index `first`. `parse_end` parses the argument that
    /// selects the end.
    ///
    /// # Errors
    /// Redis's errors for a count below 1 and for invalid syntax.
    pub(crate) fn parse<'a>(
        call: &Call<'a>,
        first: usize,
        parse_end: impl FnOnce(&Call<'a>, usize) -> Result<E, CommandError>,
    ) -> Result<Self, CommandError> {
        let keys = parse_key_range(call, first)?;
        if keys.end >= call.args.len() {
            return Err(CommandError::SYNTAX);
        }
        let end = parse_end(call, keys.end)?;
        let count = parse_count_option(call, keys.end + 1)?;
        Ok(Self { keys, end, count })
    }

    /// Pops from the first non-empty key. Returns false if all keys are empty. `pop_from` does the same for
    /// a single key.
    ///
    /// # Errors
    /// A key before the first non-empty one holds the wrong type.
    pub(crate) fn pop(
        &self,
        call: &mut Call<'_>,
        pop_from: impl Fn(&mut Call<'_>, &HashedKey<'_>, E, usize) -> Result<bool, CommandError>,
    ) -> Result<bool, CommandError> {
        for index in self.keys.clone() {
            let key = call.key(index);
            if pop_from(call, &key, self.end, self.count)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Parses `numkeys` at `index` and returns the range of the key arguments. The range may extend past the last
/// argument.
///
/// # Errors
/// `numkeys` is not positive.
fn parse_key_range(call: &Call<'_>, index: usize) -> Result<Range<usize>, CommandError> {
    let count = parse_positive(call.args.get(index));
    let count = count.ok_or(CommandError::from_static("ERR numkeys should be greater than 0"))?;
    Ok(index + 1..(index + 1).saturating_add(count))
}

/// Parses an optional trailing `COUNT count`. The default is 1.
///
/// # Errors
/// The count is not positive, or there are other trailing arguments.
fn parse_count_option(call: &Call<'_>, index: usize) -> Result<usize, CommandError> {
    let mut count = None;
    let mut index = index;
    while index < call.args.len() {
        if count.is_some() || !call.is_keyword(index, "COUNT") || index + 1 == call.args.len() {
            return Err(CommandError::SYNTAX);
        }
        let number = parse_positive(call.args.get(index + 1));
        count = Some(number.ok_or(CommandError::from_static("ERR count should be greater than 0"))?);
        index += 2;
    }
    Ok(count.unwrap_or(1))
}

fn parse_positive(text: &[u8]) -> Option<usize> {
    parse_i64(text).filter(|number| *number > 0).and_then(|number| usize::try_from(number).ok())
}
