//! Option parsing and key extraction for SORT.

use std::ops::Range;

use pycluster_protocol::{CommandError, InvalidKeysError, KeyFlags};
use pycluster_resp::Args;
use pycluster_resp::slot::{key_slot, pattern_slot};

use super::sort_pattern::Pattern;
use crate::call::Call;

const BY_CROSS_SLOT_ERROR: CommandError = CommandError::from_static(
    "ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
);
const GET_CROSS_SLOT_ERROR: CommandError = CommandError::from_static(
    "ERR GET option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
);

const BY_ACL_DENIED_ERROR: CommandError =
    CommandError::from_static("ERR BY option of SORT denied due to insufficient ACL permissions.");
const GET_ACL_DENIED_ERROR: CommandError =
    CommandError::from_static("ERR GET option of SORT denied due to insufficient ACL permissions.");

/// The SORT arguments that follow the key.
pub(super) struct SortOptions<'a> {
    pub by: Option<Pattern<'a>>,
    /// The BY pattern has no `*`, so the elements keep their current order.
    pub(crate) unsorted: bool,
    pub get: Vec<Pattern<'a>>,
    pub(crate) descending: bool,
    pub(crate) alpha: bool,
    /// Index of the destination argument.
    pub store: Option<usize>,
    offset: i64,
    count: i64,
}

impl<'a> SortOptions<'a> {
    /// Parses the options.
    ///
    /// # Errors
    /// Fails on a syntax error, a non-integer LIMIT, or a pattern that the ACL denies. In cluster mode, also
    /// fails on a pattern whose keys may be in other slots.
    pub(super) fn parse(call: &Call<'a>, may_store: bool) -> Result<Self, CommandError> {
        let mut options = Self {
            by: None,
            unsorted: false,
            get: Vec::new(),
            descending: false,
            alpha: false,
            store: None,
            offset: 0,
            count: -1,
        };
        let mut index = 2;
        while index < call.args.len() {
            let is = |word, values| index + values < call.args.len() && call.is_keyword(index, word);
            let mut consumed = 1;
            if is("ASC", 0) {
                options.descending = false;
            } else if is("DESC", 0) {
                options.descending = true;
            } else if is("ALPHA", 0) {
                options.alpha = true;
            } else if is("LIMIT", 2) {
                (options.offset, options.count) =
                    (call.parse_integer(index + 1)?, call.parse_integer(index + 2)?);
                consumed = 3;
            } else if may_store && is("STORE", 1) {
                options.store = Some(index + 1);
                consumed = 2;
            } else if is("BY", 1) {
                options.sort_by(call, call.args.get(index + 1))?;
                consumed = 2;
            } else if is("GET", 1) {
                let text = call.args.get(index + 1);
                let pattern = Pattern::parse(text);
                if pattern != Pattern::Element && may_cross_slots(call, text) {
                    return Err(GET_CROSS_SLOT_ERROR);
                }
                if !call.may_read_all_keys() {
                    return Err(GET_ACL_DENIED_ERROR);
                }
                options.get.push(pattern);
                consumed = 2;
            } else {
                return Err(CommandError::SYNTAX);
            }
            index += consumed;
        }
        Ok(options)
    }

    fn sort_by(&mut self, call: &Call<'a>, text: &'a [u8]) -> Result<(), CommandError> {
        let pattern = Pattern::parse(text);
        self.by = Some(pattern);
        if !matches!(pattern, Pattern::Key { .. }) {
            self.unsorted = true;
        } else if may_cross_slots(call, text) {
            return Err(BY_CROSS_SLOT_ERROR);
        } else if !call.may_read_all_keys() {
            return Err(BY_ACL_DENIED_ERROR);
        }
        Ok(())
    }

    /// Returns whether a replica with the same data could produce a different result. Elements whose string
    /// sort keys are equal keep the set's iteration order, and hash fields may have expired on one node but
    /// not on the other.
    pub(crate) fn is_nondeterministic(&self) -> bool {
        let by_field = |pattern: &Pattern<'_>| matches!(pattern, Pattern::Key { field: Some(_), .. });
        let by_string_keys = self.alpha && matches!(self.by, Some(Pattern::Key { .. }));
        by_string_keys || self.by.iter().chain(&self.get).any(by_field)
    }

    /// Returns the range that LIMIT selects out of `length` elements.
    pub(crate) fn limit_range(&self, length: usize) -> Range<usize> {
        let start = usize::try_from(self.offset.max(0)).map_or(length, |start| start.min(length));
        let count = usize::try_from(self.count).unwrap_or(length);
        start..start.saturating_add(count).min(length)
    }
}

/// Returns whether, in cluster mode, `pattern` may produce keys outside the slot of the sorted key.
fn may_cross_slots(call: &Call<'_>, pattern: &[u8]) -> bool {
    call.server.identity.cluster && pattern_slot(pattern) != Some(key_slot(call.args.get(1)))
}

/// Returns the source key and the destination of the last STORE option, at any position.
pub(super) fn find_sort_keys(args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    let is = |index, word: &str| args.get(index).eq_ignore_ascii_case(word.as_bytes());
    let mut keys = vec![(1, KeyFlags::RO.union(KeyFlags::ACCESS))];
    let mut index = 2;
    while index < args.len() {
        if is(index, "LIMIT") {
            index += 2;
        } else if is(index, "GET") || is(index, "BY") {
            index += 1;
        } else if is(index, "STORE") && index + 1 < args.len() {
            keys.truncate(1);
            keys.push((index + 1, KeyFlags::OW.union(KeyFlags::UPDATE)));
        }
        index += 1;
    }
    Ok(keys)
}

/// Returns the source key. The keys that the patterns produce cannot be known in advance.
pub(super) fn find_sort_ro_keys(_args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    Ok(vec![(1, KeyFlags::RO.union(KeyFlags::ACCESS))])
}
