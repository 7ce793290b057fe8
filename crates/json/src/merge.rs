//! JSON Merge Patch (RFC 7396).

use std::collections::HashMap;

use crate::patch::PatchBuilder;
use crate::{EditError, Kind, ValueRef};

/// Adds the changes that merge `patch` into `target`. Members that the patch does not name are not copied.
pub(crate) fn merge_into<'a>(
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
