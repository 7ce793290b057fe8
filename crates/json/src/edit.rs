//! Plans the modifications of the JSON commands. Nothing here changes a document.

use std::collections::HashSet;
use std::ops::Range;

use crate::merge::merge_into_all;
use crate::patch::{PatchBuilder, keep_outermost};
use crate::{
    DEPTH_MAX, EditError, Kind, Match, Number, Patch, Path, PathBudget, PathError, ValueRef, output_bytes_max,
};

/// A patch with one result for each matched value. The result is `None` for a value of the wrong type.
pub type Planned<T> = Result<(Patch, Vec<Option<T>>), EditError>;

/// The precondition of [`set`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Always,
    IfMissing,
    IfExists,
}

/// Replaces the matched values, or adds the member that `path` names. The patch is empty if the condition is
/// not met, or if the member's parent is not an existing object.
pub fn set(
    root: ValueRef<'_>,
    path: &Path,
    value: ValueRef<'_>,
    condition: Condition,
    budget: &mut PathBudget,
) -> Result<Patch, EditError> {
    let matches = path.find(root, budget)?;
    match (matches.is_empty(), condition) {
        (true, Condition::IfExists) | (false, Condition::IfMissing) => Ok(Patch::default()),
        (true, _) => add_member(root, path, value, budget),
        (false, _) => replace_matches(PatchBuilder::new(root, value.text.len()), matches, value, 0),
    }
}

/// Replaces the matches inside a value that is itself inside `outer_depth` containers.
pub(crate) fn replace_matches<'a>(
    mut builder: PatchBuilder<'a>,
    mut matches: Vec<Match<'a>>,
    value: ValueRef<'_>,
    outer_depth: usize,
) -> Result<Patch, EditError> {
    keep_outermost(&mut matches);
    let depth = outer_depth + value.depth();
    for found in matches {
        check_depth(found.depth() + depth)?;
        builder.replace(found.value, value.text)?;
    }
    builder.finish()
}

/// The treatment of a match inside another match by [`merge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NestedMatches {
    /// The value is merged into it after the outer match, unless that has removed it.
    Merge,
    Skip,
}

/// The result of [`merge`].
#[derive(Debug)]
pub struct Merged {
    pub patch: Patch,
    /// Whether the patch may differ from the one for [`NestedMatches::Skip`].
    pub has_nested_matches: bool,
}

/// Merges `value` into the matched values, or adds the member that `path` names. Returns `None` if the
/// member's parent is not an existing object.
pub fn merge(
    root: ValueRef<'_>,
    path: &Path,
    value: ValueRef<'_>,
    nested: NestedMatches,
) -> Result<Option<Merged>, EditError> {
    let budget = &mut PathBudget::default();
    let mut matches = path.find(root, budget)?;
    if matches.is_empty() {
        let patch = add_member(root, path, value, budget)?;
        return Ok((!patch.is_empty()).then_some(Merged { patch, has_nested_matches: false }));
    }
    // A value that is not an object replaces the outer match with everything inside it.
    if nested == NestedMatches::Skip || value.kind() != Kind::Object {
        keep_outermost(&mut matches);
    } else {
        matches.sort_unstable_by_key(|found| found.value.text.as_ptr());
        matches.dedup_by_key(|found| found.value.text.as_ptr());
    }
    // The value is read once for each match, even if it adds nothing.
    let read_bytes = matches.len().saturating_mul(value.text.len());
    // A value is copied once for each match that contains it.
    let copied_bytes: usize = matches.iter().map(|found| found.value.text.len()).sum();
    if read_bytes.max(copied_bytes) > output_bytes_max(root.text.len() + value.text.len()) {
        return Err(EditError::TooLarge);
    }
    let depth = value.depth();
    matches.iter().try_for_each(|found| check_depth(found.depth() + depth))?;
    let mut builder = PatchBuilder::new(root, value.text.len());
    let has_nested_matches = merge_into_all(&mut builder, &matches, value)?;
    Ok(Some(Merged { patch: builder.finish()?, has_nested_matches }))
}

fn add_member(
    root: ValueRef<'_>,
    path: &Path,
    value: ValueRef<'_>,
    budget: &mut PathBudget,
) -> Result<Patch, EditError> {
    if !path.is_static() {
        return Err(EditError::AmbiguousPath);
    }
    let name = path.last_name().ok_or(EditError::IndexOutOfRange)?;
    let mut builder = PatchBuilder::new(root, name.len() + value.text.len());
    if let Some(parent) = path.find_parent(root, budget)?.filter(|parent| parent.value.kind() == Kind::Object)
    {
        check_depth(parent.depth() + 1 + value.depth())?;
        builder.append(parent.value, &[separator(parent.value), name, b":", value.text])?;
    }
    builder.finish()
}

/// Removes the matched values, except the root. Returns their number, without those inside another.
pub fn delete(root: ValueRef<'_>, path: &Path) -> Result<(Patch, usize), EditError> {
    let mut matches = path.find(root, &mut PathBudget::default())?;
    matches.retain(|found| found.depth() > 0);
    keep_outermost(&mut matches);
    let mut builder = PatchBuilder::new(root, 0);
    matches.iter().for_each(|found| builder.remove(found.value, found.name_bytes()));
    Ok((builder.finish()?, matches.len()))
}

/// Empties the matched containers and sets the matched numbers to 0. Returns the number of changed values.
pub fn clear(root: ValueRef<'_>, path: &Path) -> Result<(Patch, usize), EditError> {
    let mut matches = path.find(root, &mut PathBudget::default())?;
    keep_outermost(&mut matches);
    let (mut builder, mut count) = (PatchBuilder::new(root, 0), 0);
    for Match { value, .. } in matches {
        let cleared: &[u8] = match value.kind() {
            Kind::Array => b"[]",
            Kind::Object => b"{}",
            Kind::Integer | Kind::Number if value.as_f64() != Some(0.0) => b"0",
            _ => continue,
        };
        if value.text != cleared {
            builder.replace(value, cleared)?;
            count += 1;
        }
    }
    Ok((builder.finish()?, count))
}

/// Negates the matched booleans. The results are the new values.
pub fn toggle(root: ValueRef<'_>, path: &Path) -> Planned<bool> {
    for_each_match(root, path, &[Kind::Bool], 0, |builder, found| {
        let value = found.value.as_bool() == Some(false);
        builder.replace(found.value, if value { b"true" } else { b"false" })?;
        Ok(value)
    })
}

/// Replaces the matched numbers with the results of `operation`, which returns `None` on overflow.
pub fn update_numbers(
    root: ValueRef<'_>,
    path: &Path,
    operation: impl Fn(Number) -> Option<Number>,
) -> Planned<Number> {
    let mut text = Vec::new();
    for_each_match(root, path, &[Kind::Integer, Kind::Number], 0, |builder, found| {
        let number = found.value.as_number().and_then(&operation).ok_or(EditError::NotFinite)?;
        text.clear();
        number.write_json(&mut text);
        builder.replace(found.value, &text)?;
        Ok(number)
    })
}

/// Appends `suffix`, which must be a string, to the matched strings. The results are their lengths in bytes.
pub fn append_string(root: ValueRef<'_>, path: &Path, suffix: ValueRef<'_>) -> Planned<usize> {
    let length = |string: ValueRef<'_>| string.as_str().map_or(0, |content| content.len());
    let added = length(suffix);
    for_each_match(root, path, &[Kind::String], suffix.text.len(), |builder, found| {
        builder.append(found.value, &[&suffix.text[1..suffix.text.len() - 1]])?;
        Ok(length(found.value) + added)
    })
}

/// Inserts at least one value into the matched arrays, before `index` or at the end. A negative index counts
/// from the end. The results are the new lengths.
pub fn insert_elements(
    root: ValueRef<'_>,
    path: &Path,
    index: Option<i64>,
    values: &[ValueRef<'_>],
) -> Planned<usize> {
    let text = values.iter().map(|value| value.text).collect::<Vec<_>>().join(&b',');
    let depth = values.iter().map(|value| value.depth()).max().unwrap_or(0);
    for_each_match(root, path, &[Kind::Array], text.len(), |builder, found| {
        let (array, len) = (found.value, found.value.child_count());
        let index = index.map_or(len as i64, |index| from_end(index, len));
        check_depth(found.depth() + 1 + depth)?;
        if !(0..=len as i64).contains(&index) {
            return Err(EditError::IndexOutOfRange);
        } else if index == len as i64 {
            builder.append(array, &[separator(array), &text])?;
        } else {
            let start = builder.range_of(element(array, index as usize)).start;
            builder.splice(start..start, &[&text, b","])?;
        }
        Ok(len + values.len())
    })
}

/// Removes the element nearest to `index` from the matched arrays. The results are the removed elements, or
/// `None` for an empty array.
pub fn pop_element(root: ValueRef<'_>, path: &Path, index: i64) -> Planned<Option<Vec<u8>>> {
    let mut remaining_bytes = output_bytes_max(root.text.len());
    for_each_match(root, path, &[Kind::Array], 0, |builder, found| {
        let len = found.value.child_count();
        if len == 0 {
            return Ok(None);
        }
        let popped = element(found.value, from_end(index, len).clamp(0, len as i64 - 1) as usize);
        remaining_bytes = remaining_bytes.checked_sub(popped.text.len()).ok_or(PathError::TooManyMatches)?;
        builder.remove(popped, 0);
        Ok(Some(popped.text.to_vec()))
    })
}

/// Keeps only the elements from `start` to `stop`, inclusive, of the matched arrays. The results are the new
/// lengths.
pub fn trim_arrays(root: ValueRef<'_>, path: &Path, start: i64, stop: i64) -> Planned<usize> {
    for_each_match(root, path, &[Kind::Array], 0, |builder, found| {
        let (array, len) = (found.value, found.value.child_count());
        let (first, last) =
            (from_end(start, len).max(0), from_end(stop, len).clamp(0, len.max(1) as i64 - 1));
        let Range { start, end } = builder.range_of(array);
        if len == 0 || first > last {
            builder.splice(start + 1..end - 1, &[])?;
            return Ok(0);
        }
        builder.splice(start + 1..builder.range_of(element(array, first as usize)).start, &[])?;
        builder.splice(builder.range_of(element(array, last as usize)).end..end - 1, &[])?;
        Ok((last - first + 1) as usize)
    })
}

/// Calls `plan` once for each distinct matched value of one of the `kinds`.
fn for_each_match<'a, T>(
    root: ValueRef<'a>,
    path: &Path,
    kinds: &[Kind],
    argument_bytes: usize,
    mut plan: impl FnMut(&mut PatchBuilder<'a>, Match<'a>) -> Result<T, EditError>,
) -> Planned<T> {
    let mut matches = path.find(root, &mut PathBudget::default())?;
    if matches.len() > 1 {
        let mut seen = HashSet::new();
        matches.retain(|found| seen.insert(found.value.text.as_ptr()));
    }
    let mut builder = PatchBuilder::new(root, argument_bytes);
    let results = matches
        .into_iter()
        .map(|found| kinds.contains(&found.value.kind()).then(|| plan(&mut builder, found)).transpose())
        .collect::<Result<_, _>>()?;
    Ok((builder.finish()?, results))
}

fn from_end(index: i64, len: usize) -> i64 {
    if index < 0 { index + len as i64 } else { index }
}

fn element(array: ValueRef<'_>, index: usize) -> ValueRef<'_> {
    array.elements_from(index).next().expect("the index is below the array's length")
}

/// Returns the text that must precede a new last child.
fn separator(container: ValueRef<'_>) -> &'static [u8] {
    if container.is_empty_container() { b"" } else { b"," }
}

pub(crate) fn check_depth(depth: usize) -> Result<(), EditError> {
    if depth > DEPTH_MAX { Err(EditError::TooDeep) } else { Ok(()) }
}
