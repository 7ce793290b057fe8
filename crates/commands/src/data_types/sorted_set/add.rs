//! ZADD and ZINCRBY.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::parse_score;

use super::edit::ZsetEdit;
use crate::Command;
use crate::call::{Call, CommandResult};

const NAN_SCORE_ERROR: CommandError = CommandError::from_static("ERR resulting score is not a number (NaN)");

/// The ZADD options.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ZaddOptions {
    pub(crate) only_new: bool,
    pub(crate) only_existing: bool,
    pub(crate) only_greater: bool,
    pub(crate) only_less: bool,
    /// INCR: add to the current score instead of replacing it.
    pub increment: bool,
    /// CH: the reply counts updated members as well as new ones.
    pub(crate) count_changed: bool,
}

impl ZaddOptions {
    /// Parses the options starting at argument 2 and returns the index of the first score.
    fn parse(&mut self, call: &Call<'_>) -> usize {
        let mut index = 2;
        while index < call.args.len() {
            let field = match call.args.get(index) {
                word if word.eq_ignore_ascii_case(b"NX") => &mut self.only_new,
                word if word.eq_ignore_ascii_case(b"XX") => &mut self.only_existing,
                word if word.eq_ignore_ascii_case(b"CH") => &mut self.count_changed,
                word if word.eq_ignore_ascii_case(b"INCR") => &mut self.increment,
                word if word.eq_ignore_ascii_case(b"GT") => &mut self.only_greater,
                word if word.eq_ignore_ascii_case(b"LT") => &mut self.only_less,
                _ => break,
            };
            *field = true;
            index += 1;
        }
        index
    }

    fn check(&self, pairs: usize) -> CommandResult {
        if self.only_new && self.only_existing {
            return Err(CommandError::from_static(
                "ERR XX and NX options at the same time are not compatible",
            ));
        }
        let comparisons = [self.only_new, self.only_greater, self.only_less];
        if comparisons.into_iter().filter(|given| *given).count() > 1 {
            return Err(CommandError::from_static(
                "ERR GT, LT, and/or NX options at the same time are not compatible",
            ));
        }
        if self.increment && pairs > 1 {
            return Err(CommandError::from_static(
                "ERR INCR option supports a single increment-element pair",
            ));
        }
        Ok(())
    }

    /// Decides the outcome for one member, given its `old` score, if any.
    fn apply(&self, old: Option<f64>, score: f64) -> Outcome {
        let Some(old) = old else {
            return if self.only_existing { Outcome::Skipped } else { Outcome::Added(score) };
        };
        if self.only_new {
            return Outcome::Skipped;
        }
        let score = if self.increment { old + score } else { score };
        if score.is_nan() {
            Outcome::NotANumber
        } else if (self.only_less && score >= old) || (self.only_greater && score <= old) {
            Outcome::Skipped
        } else if score == old {
            Outcome::Unchanged(score)
        } else {
            Outcome::Changed(score)
        }
    }
}

#[derive(Clone, Copy)]
enum Outcome {
    Skipped,
    Unchanged(f64),
    Added(f64),
    Changed(f64),
    NotANumber,
}

/// ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]
fn zadd(call: &mut Call<'_>) -> CommandResult {
    add(call, ZaddOptions::default())
}

/// ZINCRBY key increment member
fn zincrby(call: &mut Call<'_>) -> CommandResult {
    add(call, ZaddOptions { increment: true, ..ZaddOptions::default() })
}

fn add(call: &mut Call<'_>, mut options: ZaddOptions) -> CommandResult {
    let first = options.parse(call);
    let args = call.args;
    let rest = args.len() - first.min(args.len());
    if rest == 0 || rest % 2 == 1 {
        return Err(CommandError::SYNTAX);
    }
    let pairs = rest / 2;
    options.check(pairs)?;
    let pair_at = |index| -> Result<(f64, &[u8]), CommandError> {
        let score = parse_score(args.get(index)).ok_or(CommandError::NOT_A_FLOAT)?;
        Ok((score, args.get(index + 1)))
    };
    if pairs == 1 {
        return add_pairs(call, &options, &[pair_at(first)?]);
    }
    // Parse all scores before changing anything.
    let pairs: Result<Vec<_>, CommandError> = (0..pairs).map(|pair| pair_at(first + 2 * pair)).collect();
    add_pairs(call, &options, &pairs?)
}

/// Adds the (score, member) pairs to the sorted set in argument 1 and writes the ZADD reply.
///
/// # Errors
/// Fails if the key holds another type or an increment produces NaN.
pub(crate) fn add_pairs(call: &mut Call<'_>, options: &ZaddOptions, pairs: &[(f64, &[u8])]) -> CommandResult {
    let key = call.key(1);
    let mut set = ZsetEdit::open(&mut call.keys, &call.server.config, &key)?;
    let (mut added, mut changed) = (0, 0);
    let mut result = None;
    let mut failed = false;
    if !(set.is_missing() && options.only_existing) {
        set.prepare_for_members(pairs.len(), pairs.first().map_or(0, |(_, member)| member.len()));
        for (score, member) in pairs {
            let mut outcome = Outcome::Skipped;
            set.update(member, |old| {
                outcome = options.apply(old, *score);
                match outcome {
                    Outcome::Added(score) | Outcome::Changed(score) => Some(score),
                    Outcome::Skipped | Outcome::Unchanged(_) | Outcome::NotANumber => None,
                }
            });
            match outcome {
                Outcome::Skipped => {}
                Outcome::Unchanged(score) => result = Some(score),
                Outcome::Added(score) => (added, result) = (added + 1, Some(score)),
                Outcome::Changed(score) => (changed, result) = (changed + 1, Some(score)),
                Outcome::NotANumber => failed = true,
            }
        }
        if added == 0 {
            set.delete_if_empty();
        }
    }
    if added + changed > 0 {
        let event = if options.increment { "zincr" } else { "zadd" };
        call.record_change(EventClass::SORTED_SET, event, &key);
    }
    match (failed, options.increment, result) {
        (true, _, _) => return Err(NAN_SCORE_ERROR),
        (_, true, Some(score)) => call.reply.double(score),
        (_, true, None) => call.reply.null(),
        _ if options.count_changed => call.reply.integer(added + changed),
        _ => call.reply.integer(added),
    }
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("zadd", -4, Group::SortedSet, zadd)
        .flags(Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))])
        .usage("key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]")
        .with_docs("1.2.0", "Add members to a sorted set, or update their scores."),
    Command::new("zincrby", 4, Group::SortedSet, zincrby)
        .flags(Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))])
        .usage("key increment member")
        .with_docs("1.2.0", "Increase a sorted set member's score by a given amount."),
];
