//! JSON.SET, JSON.MSET and JSON.MERGE, which can create documents. All keep the TTL of an existing key.

use std::collections::HashMap;

use pycluster_config::EventClass;
use pycluster_json::edit::{self, Condition, NestedMatches};
use pycluster_json::{Document, Draft, Patch, PathBudget, ValueRef};
use pycluster_protocol::{CommandError, KeySpec};
use pycluster_store::dialect::Dialect;

use super::arguments::{NOT_AT_ROOT, PathArg};
use super::{GROWS, WRITE_KEY, storage, write_command};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::extension_types::dialect::{ambiguous_effect, replayed_dialect};

/// JSON.SET key path json [NX | XX]
fn set(call: &mut Call<'_>) -> CommandResult {
    let condition = match call.args.len() {
        4 => Condition::Always,
        5 if call.is_keyword(4, "nx") => Condition::IfMissing,
        5 if call.is_keyword(4, "xx") => Condition::IfExists,
        _ => return Err(CommandError::SYNTAX),
    };
    let (key, path, json) = (call.key(1), PathArg::parse(call.args.get(2))?.path, call.args.get(3));
    let root = storage::read_for_write(&mut call.keys, &key)?;
    let is_set = match (root, condition) {
        (None, Condition::IfExists) => Document::parse(json).map(|_| false)?,
        (Some(_), Condition::IfMissing) if path.is_root() => Document::parse(json).map(|_| false)?,
        _ if path.is_root() => {
            let exists = root.is_some();
            storage::store_json(call, &key, json, exists)?;
            call.record_change(EventClass::MODULE, "json.set", &key);
            true
        }
        (None, _) => return Err(NOT_AT_ROOT),
        (Some(root), _) => {
            let (value, old_len) = (Document::parse(json)?, root.as_json().len());
            let patch = edit::set(root, &path, value.root(), condition, &mut PathBudget::default())?;
            storage::commit(call, &key, old_len, &patch, "json.set")?;
            !patch.is_empty()
        }
    };
    if is_set {
        call.reply.ok()
    } else {
        call.reply.null()
    }
    Ok(())
}

/// JSON.MERGE key path json
fn merge(call: &mut Call<'_>) -> CommandResult {
    let (key, path, json) = (call.key(1), PathArg::parse(call.args.get(2))?.path, call.args.get(3));
    let dialect = replayed_dialect(call);
    let nested = if dialect == Some(Dialect::Pycluster) { NestedMatches::Skip } else { NestedMatches::Merge };
    match storage::read_for_write(&mut call.keys, &key)? {
        None if path.is_root() => {
            storage::store_json(call, &key, json, false)?;
            call.record_change(EventClass::MODULE, "json.merge", &key);
        }
        None => return Err(NOT_AT_ROOT),
        Some(root) => {
            let old_len = root.as_json().len();
            let Some(merged) = edit::merge(root, &path, Document::parse(json)?.root(), nested)? else {
                call.reply.null();
                return Ok(());
            };
            let is_ambiguous = merged.has_nested_matches && !merged.patch.is_empty();
            if is_ambiguous && dialect.is_some_and(|dialect| !dialect.is_known()) {
                return Err(ambiguous_effect(call, "the path has nested matches"));
            }
            storage::commit(call, &key, old_len, &merged.patch, "json.merge")?;
            let may_have_skipped =
                nested == NestedMatches::Skip && call.args.get(2).windows(2).any(|pair| pair == b"..");
            if is_ambiguous || may_have_skipped {
                storage::replicate_document(call, &key)?;
            }
        }
    }
    call.reply.ok();
    Ok(())
}

/// The pending change of one key in a JSON.MSET.
enum Staged {
    Patch(Patch),
    Draft(Draft),
}

impl Staged {
    fn len(&self) -> usize {
        match self {
            Self::Patch(patch) => patch.new_len(),
            Self::Draft(draft) => draft.text_bytes(),
        }
    }
}

/// JSON.MSET key path json [key path json ...]
///
/// All changes are staged first, so that an error leaves every key unchanged.
fn mset(call: &mut Call<'_>) -> CommandResult {
    if !(call.args.len() - 1).is_multiple_of(3) {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    let mut changes = HashMap::<&[u8], (Staged, bool)>::new();
    let (budget, mut added_bytes) = (&mut PathBudget::default(), 0_usize);
    let mut added_bytes_max = pycluster_json::output_bytes_max(0);
    for index in (1..call.args.len()).step_by(3) {
        let (key, path) = (call.key(index), PathArg::parse(call.args.get(index + 1))?);
        let value = Document::parse(call.args.get(index + 2))?;
        let root = storage::read_for_write(&mut call.keys, &key)?;
        let (earlier, exists) = (changes.remove(key.bytes).map(|(staged, _)| staged), root.is_some());
        let old_len = earlier.as_ref().map_or(root.map_or(0, |root| root.as_json().len()), Staged::len);
        added_bytes_max += value.root().as_json().len() + path.text.len();
        let staged = stage(root, earlier, &path, value, budget)?;
        added_bytes += staged.len().saturating_sub(old_len);
        if added_bytes > added_bytes_max {
            return Err(pycluster_json::EditError::TooLarge.into());
        }
        call.check_allocation(staged.len() as u64, added_bytes as u64)?;
        changes.insert(key.bytes, (staged, exists));
    }
    for name in call.args.iter_from(1).step_by(3) {
        let key = call.hash_key(name);
        match changes.remove(name) {
            Some((Staged::Patch(patch), _)) => storage::apply(&mut call.keys, &key, &patch)?,
            Some((Staged::Draft(draft), exists)) => {
                storage::store(&mut call.keys, &key, draft.into_document(), exists)
            }
            None => continue,
        }
        call.record_change(EventClass::MODULE, "json.mset", &key);
    }
    call.reply.ok();
    Ok(())
}

/// Plans one assignment of a JSON.MSET. A key that has an `earlier` change is modified in a copy.
fn stage(
    stored: Option<ValueRef<'_>>,
    earlier: Option<Staged>,
    path: &PathArg<'_>,
    value: Document,
    budget: &mut PathBudget,
) -> Result<Staged, CommandError> {
    if path.path.is_root() {
        return Ok(Staged::Draft(Draft::new(value)));
    }
    let mut draft = match (earlier, stored) {
        (Some(Staged::Draft(draft)), _) => draft,
        (_, None) => return Err(NOT_AT_ROOT),
        (None, Some(root)) => {
            let patch = edit::set(root, &path.path, value.root(), Condition::Always, budget)?;
            return if patch.is_empty() { Err(path.missing()) } else { Ok(Staged::Patch(patch)) };
        }
        (Some(Staged::Patch(patch)), Some(root)) => Draft::new(patch.to_document(root)),
    };
    if draft.set(&path.path, &value, budget)? { Ok(Staged::Draft(draft)) } else { Err(path.missing()) }
}

pub(crate) const TABLE: &[Command] = &[
    write_command("json.set", -4, GROWS, set)
        .usage("key path json [NX | XX]")
        .with_docs("1.0.0", "Create a JSON document, or set the values at a path."),
    write_command("json.mset", -4, GROWS, mset)
        .keys(&[KeySpec::range(1, -1, 3, WRITE_KEY)])
        .usage("key path json [key path json ...]")
        .with_docs("2.6.0", "Set values in several JSON documents atomically."),
    write_command("json.merge", 4, GROWS, merge)
        .usage("key path json")
        .with_docs("2.6.0", "Apply a JSON Merge Patch to the values at a path."),
];
