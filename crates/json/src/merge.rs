//! JSON Merge Patch (RFC 7396).

use std::collections::HashMap;

use crate::patch::PatchBuilder;
use crate::{EditError, Kind, Match, ValueRef};

/// Adds the changes that merge `patch` into each of `matches`, which are distinct and sorted by position. Returns
/// whether any match is inside another.
pub(crate) fn merge_into_all<'a>(
    builder: &mut PatchBuilder<'a>,
    mut matches: &[Match<'a>],
    patch: ValueRef<'_>,
) -> Result<bool, EditError> {
    let mut has_nested_matches = false;
    while let Some(&Match { value: outer, .. }) = matches.first() {
        let group = take_matches_in(outer, &mut matches);
        if group.len() == 1 {
            merge_into(builder, outer, patch)?;
            continue;
        }
        has_nested_matches = true;
        let mut text = Vec::new();
        write_merged(&mut text, outer, outer, group, patch)?;
        if text != outer.text {
            builder.replace(outer, &text)?;
        }
    }
    Ok(has_nested_matches)
}

/// Appends `current` after merging `patch` at the positions of `matches`, from the outside in. The matches are
/// in `original`, which the merges into outer matches have changed to `current`.
fn write_merged(
    out: &mut Vec<u8>,
    original: ValueRef<'_>,
    current: ValueRef<'_>,
    mut matches: &[Match<'_>],
    patch: ValueRef<'_>,
) -> Result<(), EditError> {
    let mut merged = None;
    if let [first, inner @ ..] = matches
        && first.value.text.as_ptr() == original.text.as_ptr()
    {
        let mut builder = PatchBuilder::new(current, patch.text.len());
        merge_into(&mut builder, current, patch)?;
        (merged, matches) = (Some(builder.finish()?.to_text(current)), inner);
    }
    let current = merged.as_deref().map_or(current, ValueRef::from_normalized);
    let mut copied = 0;
    if !matches.is_empty() && current.kind() == original.kind() {
        // A member is identified by its name, and an element by its index.
        let index_of = |position: usize| if current.kind() == Kind::Array { position } else { 0 };
        let mut matched_children = HashMap::new();
        for (position, child) in original.children().enumerate() {
            let inner = take_matches_in(child.value, &mut matches);
            if !inner.is_empty() {
                matched_children.insert((child.name, index_of(position)), (child.value, inner));
            }
        }
        for (position, child) in current.children().enumerate() {
            if let Some(&(before, inner)) = matched_children.get(&(child.name, index_of(position))) {
                let start = child.value.text.as_ptr().addr() - current.text.as_ptr().addr();
                out.extend_from_slice(&current.text[copied..start]);
                write_merged(out, before, child.value, inner, patch)?;
                copied = start + child.value.text.len();
            }
        }
    }
    out.extend_from_slice(&current.text[copied..]);
    Ok(())
}

/// Removes and returns the leading matches that are `value` or inside it.
fn take_matches_in<'m, 'a>(value: ValueRef<'_>, matches: &mut &'m [Match<'a>]) -> &'m [Match<'a>] {
    let end = value.text.as_ptr_range().end;
    let (taken, rest) = matches.split_at(matches.partition_point(|found| found.value.text.as_ptr() < end));
    *matches = rest;
    taken
}

/// Adds the changes that merge `patch` into `target`. Members that the patch does not name are not copied.
fn merge_into<'a>(
    builder: &mut PatchBuilder<'a>,
    target: ValueRef<'a>,
    patch: ValueRef<'_>,
) -> Result<(), EditError> {
    let mut added = Vec::new();
    if target.kind() != Kind::Object || patch.kind() != Kind::Object {
        write_without_nulls(&mut added, patch);
        return builder.replace(target, &added);
    }
    let mut unmatched: HashMap<_, _> = patch.children().map(|child| (child.name, child.value)).collect();
    let mut has_members = false;
    for member in target.children() {
        match unmatched.remove(member.name) {
            Some(value) if value.kind() == Kind::Null => {
                builder.remove(member.value, member.name.len());
                continue;
            }
            Some(value) => merge_into(builder, member.value, value)?,
            None if unmatched.is_empty() => return Ok(()),
            None => {}
        }
        has_members = true;
    }
    for member in patch.children().filter(|member| unmatched.contains_key(member.name)) {
        write_member(&mut added, member.name, member.value, &mut has_members);
    }
    if added.is_empty() { Ok(()) } else { builder.append(target, &[&added]) }
}

/// Appends the result of merging `patch` into a value that is not an object.
fn write_without_nulls(out: &mut Vec<u8>, patch: ValueRef<'_>) {
    if patch.kind() != Kind::Object {
        return patch.write_json(out);
    }
    let mut has_members = false;
    out.push(b'{');
    patch.children().for_each(|member| write_member(out, member.name, member.value, &mut has_members));
    out.push(b'}');
}

fn write_member(out: &mut Vec<u8>, name: &[u8], value: ValueRef<'_>, has_members: &mut bool) {
    if value.kind() == Kind::Null {
        return;
    }
    if std::mem::replace(has_members, true) {
        out.push(b',');
    }
    out.extend_from_slice(name);
    out.push(b':');
    write_without_nulls(out, value);
}
