//! Extracts the keys from a command's arguments.

use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, parse_i64};

use super::key_spec::{BeginSearch, FindKeys, KeyFlags, KeySpec};
use super::spec::CommandSpec;

/// A command's first key, hashed before the command runs.
#[derive(Clone, Copy, Debug)]
pub struct FirstKey {
    pub index: usize,
    pub slot: SlotIndex,
    pub hash: u64,
}

/// The keys of a command cannot be located: its key count is not a valid number or exceeds the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidKeysError;

/// Calls `visit` with the flags and argument index of every key of a command, in the order of its key
/// specifications.
///
/// # Errors
/// [`InvalidKeysError`] if a key count in the arguments is invalid.
#[inline]
pub fn for_each_key(
    spec: &CommandSpec,
    args: Args<'_>,
    mut visit: impl FnMut(KeyFlags, usize),
) -> Result<(), InvalidKeysError> {
    // Prefer the key finder if there are several key specifications or the first key has no fixed index: the
    // key finder is more precise.
    if let Some(find) = spec.key_finder
        && (spec.key_specs.len() > 1 || spec.first_key_index.is_none())
    {
        find(args)?.into_iter().for_each(|(index, flags)| visit(flags, index));
        return Ok(());
    }
    for key_spec in spec.key_specs {
        match (key_spec.begin, key_spec.find) {
            // Fast path for nearly all commands: a single key at a fixed index.
            (BeginSearch::Index(index), FindKeys::Range { last: 0, .. }) => {
                if index < args.len() {
                    visit(key_spec.flags, index);
                }
            }
            (BeginSearch::Unknown, _) | (_, FindKeys::Unknown) => {
                for (index, flags) in spec.key_finder.map_or(Ok(Vec::new()), |find| find(args))? {
                    visit(flags, index);
                }
            }
            _ => {
                for index in key_positions(key_spec, args)? {
                    visit(key_spec.flags, index);
                }
            }
        }
    }
    Ok(())
}

/// Returns the argument index of a command's first key, if it has one. The index does not depend on the
/// arguments, but a particular call may have no keys.
pub fn first_key_position(spec: &CommandSpec) -> Option<usize> {
    let KeySpec { begin: BeginSearch::Index(index), find, .. } = *spec.key_specs.first()? else {
        return None;
    };
    match find {
        FindKeys::Count { first, .. } => Some(index + first),
        FindKeys::Range { .. } | FindKeys::Unknown => Some(index),
    }
}

/// Returns every key of a command with its access flags, as reported by COMMAND GETKEYSANDFLAGS.
///
/// # Errors
/// [`InvalidKeysError`] if a key count in the arguments is invalid.
pub fn keys_and_flags(
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    if let Some(find) = spec.key_finder {
        let mut found = find(args)?;
        found.retain(|(_, flags)| !flags.contains(KeyFlags::NOT_KEY));
        return Ok(found);
    }
    let mut found = Vec::new();
    for_each_key(spec, args, |flags, index| {
        if !flags.contains(KeyFlags::NOT_KEY) {
            found.push((index, flags));
        }
    })?;
    Ok(found)
}

/// Returns the argument indexes of the keys that match one key specification.
fn key_positions(spec: &KeySpec, args: Args<'_>) -> Result<Vec<usize>, InvalidKeysError> {
    let Some(begin) = search_start(spec.begin, args) else {
        return Ok(Vec::new());
    };
    let count = args.len();
    Ok(match spec.find {
        FindKeys::Range { last, step, limit } => {
            let end = if last >= 0 {
                begin + last as usize
            } else if limit > 1 {
                begin + ((count - begin) / limit).saturating_sub(1)
            } else {
                count.saturating_sub(last.unsigned_abs() as usize)
            };
            (begin..=end.min(count.saturating_sub(1))).step_by(step.max(1)).collect()
        }
        FindKeys::Count { count: at, first, step } => {
            let keys = parse_i64(args.get(begin + at))
                .and_then(|keys| usize::try_from(keys).ok())
                .ok_or(InvalidKeysError)?;
            let start = begin + first;
            let last = keys.checked_sub(1).and_then(|keys| keys.checked_mul(step)).map(|span| start + span);
            match last {
                None => Vec::new(),
                Some(last) if last < count => (start..=last).step_by(step).collect(),
                Some(_) => return Err(InvalidKeysError),
            }
        }
        FindKeys::Unknown => Vec::new(),
    })
}

fn search_start(begin: BeginSearch, args: Args<'_>) -> Option<usize> {
    let count = args.len();
    match begin {
        BeginSearch::Index(index) => (index < count).then_some(index),
        BeginSearch::Keyword(word, from) => {
            let is_keyword = |index: &usize| args.get(*index).eq_ignore_ascii_case(word.as_bytes());
            let found = if from >= 0 {
                (from as usize..count).find(is_keyword)
            } else {
                (2..=count.saturating_sub(from.unsigned_abs() as usize)).rev().find(is_keyword)
            };
            found.map(|index| index + 1).filter(|index| *index < count)
        }
        BeginSearch::Unknown => None,
    }
}

#[cfg(test)]
mod tests {
    use pycluster_resp::Arg;

    use super::super::spec::{CommandSpec, Group};
    use super::*;

    fn keys(specs: &'static [KeySpec], command: &str) -> Result<Vec<usize>, InvalidKeysError> {
        let args: Vec<Arg> = command.split(' ').map(|word| Arg::from(word.as_bytes().to_vec())).collect();
        let spec = CommandSpec { key_specs: specs, ..CommandSpec::new("x", -1, Group::Generic) };
        let mut found = Vec::new();
        for_each_key(&spec, Args::from_owned(&args), |_, index| found.push(index))?;
        Ok(found)
    }

    #[test]
    fn key_ranges_support_negative_end_and_step() {
        const ALL_ARGS_SPEC: &[KeySpec] = &[KeySpec::range(1, -1, 1, KeyFlags::RO)];
        const PAIRS_SPEC: &[KeySpec] = &[KeySpec::range(1, -1, 2, KeyFlags::OW)];
        assert_eq!(keys(ALL_ARGS_SPEC, "MGET a b c"), Ok(vec![1, 2, 3]));
        assert_eq!(keys(PAIRS_SPEC, "MSET a 1 b 2"), Ok(vec![1, 3]));
    }

    #[test]
    fn invalid_key_count_is_rejected() {
        const NUMKEYS_SPEC: &[KeySpec] = &[KeySpec::with_numkeys(1, 2, KeyFlags::OW)];
        assert_eq!(keys(NUMKEYS_SPEC, "MSETEX 2 a 1 b 2 EX 5"), Ok(vec![2, 4]));
        for command in ["MSETEX 9 a 1", "MSETEX x a 1", "MSETEX -1 a 1", "MSETEX 9223372036854775807 a 1"] {
            assert_eq!(keys(NUMKEYS_SPEC, command), Err(InvalidKeysError), "{command}");
        }
    }
}
