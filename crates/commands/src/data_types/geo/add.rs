//! GEOADD.

use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::format_double;

use super::parse_point;
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::data_types::sorted_set::add::{ZaddOptions, add_pairs};

/// GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]
fn geoadd(call: &mut Call<'_>) -> CommandResult {
    let mut conditions = ZaddOptions::default();
    let mut first = 2;
    while first < call.args.len() {
        let field = match call.args.get(first) {
            word if word.eq_ignore_ascii_case(b"NX") => &mut conditions.only_new,
            word if word.eq_ignore_ascii_case(b"XX") => &mut conditions.only_existing,
            word if word.eq_ignore_ascii_case(b"CH") => &mut conditions.count_changed,
            _ => break,
        };
        *field = true;
        first += 1;
    }
    let rest = call.args.len() - first;
    if rest == 0 || !rest.is_multiple_of(3) || (conditions.only_new && conditions.only_existing) {
        return Err(CommandError::SYNTAX);
    }
    let mut pairs = Vec::with_capacity(rest / 3);
    for index in (first..call.args.len()).step_by(3) {
        pairs.push((parse_point(call, index)?.score(), call.args.get(index + 2)));
    }
    add_pairs(call, &conditions, &pairs)?;
    if call.dirty > 0 && call.is_replicated {
        replicate_added(call, first, &pairs);
    }
    Ok(())
}

/// Replicates GEOADD as ZADD, because the same coordinates might be encoded to different scores on another
/// node. `first` is the index of the first argument after the options.
fn replicate_added(call: &mut Call<'_>, first: usize, pairs: &[(f64, &[u8])]) {
    let scores: Vec<Vec<u8>> = pairs.iter().map(|(score, _)| format_double(*score).into_bytes()).collect();
    let mut args: Vec<&[u8]> = vec![b"ZADD"];
    args.extend(call.args.iter_from(1).take(first - 1));
    for (score, (_, member)) in scores.iter().zip(pairs) {
        args.extend([score, *member]);
    }
    call.replicate(&args);
}

pub(super) const TABLE: &[Command] = &[Command::new("geoadd", -5, Group::Geo, geoadd)
    .usage("key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]")
    .flags(Flags::WRITE.union(Flags::DENYOOM))
    .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))])
    .with_docs("3.2.0", "Add members with their coordinates, or update their positions.")];
