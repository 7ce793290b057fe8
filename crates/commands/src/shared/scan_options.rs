//! Cursor and option parsing shared by SCAN, HSCAN, SSCAN and ZSCAN.

use pycluster_protocol::CommandError;
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, glob, parse_i64, truncate_at_nul};
use pycluster_store::keyspace::type_names;

/// The default COUNT.
const COUNT_DEFAULT: usize = 10;

/// The target of a scan. Some options are valid for only one target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanTarget {
    Keys,
    /// The keys of a cluster, slot by slot.
    Slots,
    Hash,
    Set,
    SortedSet,
}

/// The parsed options of a scan.
pub(crate) struct ScanOptions<'a> {
    pub count: usize,
    /// The MATCH pattern. `None` matches all elements.
    pub pattern: Option<&'a [u8]>,
    pub(crate) type_name: Option<&'static str>,
    /// The SLOT option of CLUSTERSCAN, which restricts the scan to one slot.
    pub slot: Option<SlotIndex>,
    /// NOVALUES of HSCAN or NOSCORES of ZSCAN.
    pub(crate) names_only: bool,
}

impl<'a> ScanOptions<'a> {
    /// Parses the options starting at argument `first`.
    ///
    /// # Errors
    /// An option is unknown, lacks its argument or belongs to another command, or the count is not positive.
    pub(crate) fn parse(args: Args<'a>, first: usize, target: ScanTarget) -> Result<Self, CommandError> {
        let mut options =
            Self { count: COUNT_DEFAULT, pattern: None, type_name: None, slot: None, names_only: false };
        let mut index = first;
        while index < args.len() {
            let has_next = index + 1 < args.len();
            let is = |keyword: &[u8]| args.get(index).eq_ignore_ascii_case(keyword);
            if is(b"COUNT") && has_next {
                let count = parse_i64(args.get(index + 1)).ok_or(CommandError::NOT_AN_INTEGER)?;
                options.count =
                    usize::try_from(count).ok().filter(|count| *count > 0).ok_or(CommandError::SYNTAX)?;
            } else if is(b"MATCH") && has_next {
                options.pattern = Some(args.get(index + 1)).filter(|pattern| *pattern != b"*");
            } else if is(b"TYPE") && has_next && matches!(target, ScanTarget::Keys | ScanTarget::Slots) {
                options.type_name = Some(parse_type(args.get(index + 1))?);
            } else if is(b"SLOT") && has_next && target == ScanTarget::Slots {
                let slot = parse_i64(args.get(index + 1)).and_then(|slot| u16::try_from(slot).ok());
                options.slot = Some(slot.and_then(SlotIndex::new).ok_or(CommandError::INVALID_SLOT)?);
            } else if is(b"NOVALUES") {
                if target != ScanTarget::Hash {
                    return Err(CommandError::from_static("ERR NOVALUES option can only be used in HSCAN"));
                }
                options.names_only = true;
                index += 1;
                continue;
            } else if is(b"NOSCORES") {
                if target != ScanTarget::SortedSet {
                    return Err(CommandError::from_static("ERR NOSCORES option can only be used in ZSCAN"));
                }
                options.names_only = true;
                index += 1;
                continue;
            } else {
                return Err(CommandError::SYNTAX);
            }
            index += 2;
        }
        Ok(options)
    }

    /// Returns whether an element matches the MATCH pattern.
    #[inline]
    pub(crate) fn matches(&self, element: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, element, false))
    }
}

fn parse_type(name: &[u8]) -> Result<&'static str, CommandError> {
    type_names()
        .find(|known| known.as_bytes().eq_ignore_ascii_case(name))
        .ok_or_else(|| CommandError::new([b"ERR unknown type name '", truncate_at_nul(name), b"'"].concat()))
}
