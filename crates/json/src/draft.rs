//! A document that receives many assignments before its text is rewritten once.

use std::collections::BTreeMap;

use crate::edit::{check_depth, replace_matches};
use crate::member_index::MemberIndex;
use crate::patch::PatchBuilder;
use crate::path::Step;
use crate::{DOCUMENT_BYTES_MAX, Document, EditError, Kind, Path, PathBudget, ValueRef};

/// A document with a tree of pending assignments. Each assignment sees the results of the earlier ones.
#[derive(Debug)]
pub struct Draft {
    document: Document,
    changes: Changes,
}

/// The pending changes inside one value.
#[derive(Debug, Default)]
struct Changes {
    /// The number of bytes by which the changes lengthen the value.
    growth: isize,
    members: MemberIndex,
    /// The value's own children on the paths of assignments, by offset.
    children: BTreeMap<usize, Child>,
    /// The new members by quoted name, each with its position among them.
    added: BTreeMap<Vec<u8>, (usize, Draft)>,
}

#[derive(Debug)]
enum Child {
    Changed(Changes),
    Replaced(Draft),
}

struct Assignment<'a> {
    path: &'a Path,
    value: &'a Document,
    /// The length of the entire document before the assignment.
    document_bytes: usize,
    budget: &'a mut PathBudget,
}

/// The number of bytes by which an assignment has lengthened a value, or `None` if its path has no target.
type Growth = Result<Option<isize>, EditError>;

impl Draft {
    pub fn new(document: Document) -> Self {
        Self { document, changes: Changes::default() }
    }

    /// Returns the length of the text that [`Self::into_document`] produces.
    pub fn text_bytes(&self) -> usize {
        self.changes.text_bytes(self.document.root())
    }

    /// Assigns `value` like [`crate::edit::set`] without a condition. Returns false if the path names a member
    /// whose parent is not an existing object.
    ///
    /// # Errors
    /// Fails like [`crate::edit::set`]. The draft must then be discarded.
    pub fn set(&mut self, path: &Path, value: &Document, budget: &mut PathBudget) -> Result<bool, EditError> {
        let document_bytes = self.text_bytes();
        match self.assign(0, &mut Assignment { path, value, document_bytes, budget })? {
            Some(_) if self.text_bytes() > DOCUMENT_BYTES_MAX => Err(EditError::TooLarge),
            Some(_) => Ok(true),
            None if !path.is_static() => Err(EditError::AmbiguousPath),
            None => path.last_name().map(|_| false).ok_or(EditError::IndexOutOfRange),
        }
    }

    /// Returns the document with all assignments applied.
    pub fn into_document(mut self) -> Document {
        self.apply_changes();
        self.document
    }

    fn apply_changes(&mut self) {
        let root = self.document.root();
        let mut builder = PatchBuilder::new(root, DOCUMENT_BYTES_MAX);
        let patch =
            std::mem::take(&mut self.changes).plan(root, &mut builder).and_then(|()| builder.finish());
        self.document.apply(&patch.expect("each assignment has checked the document's length"));
    }

    /// Assigns to the part of the path after `depth` segments, which have led to this value.
    fn assign(&mut self, depth: usize, assignment: &mut Assignment<'_>) -> Growth {
        if let Some(step) = assignment.path.step(depth) {
            return self.changes.assign(self.document.root(), step, depth, assignment);
        }
        let old_bytes = self.text_bytes();
        let Assignment { path, value, document_bytes, budget } = assignment;
        if depth == path.segment_count() {
            check_depth(depth + value.root().depth())?;
            *self = Self::new(Document::clone(value));
        } else {
            // A segment that can match several values needs the current text of this value.
            self.apply_changes();
            let root = self.document.root();
            let matches = path.find_below(depth, root, *document_bytes, budget)?;
            if matches.is_empty() {
                return Ok(None);
            }
            let builder = PatchBuilder::new(root, *document_bytes - old_bytes + value.root().text.len());
            let patch = replace_matches(builder, matches, value.root(), depth)?;
            self.document.apply(&patch);
        }
        Ok(Some(self.text_bytes() as isize - old_bytes as isize))
    }
}

impl Changes {
    fn text_bytes(&self, value: ValueRef<'_>) -> usize {
        value.text.len().saturating_add_signed(self.growth)
    }

    /// Assigns to the child of `value` that `step` selects, or to a value inside that child.
    fn assign(
        &mut self,
        value: ValueRef<'_>,
        step: Step<'_>,
        depth: usize,
        assignment: &mut Assignment<'_>,
    ) -> Growth {
        let found = match (step, value.kind()) {
            (Step::Name(name), Kind::Object) => self.members.find(value, name),
            (Step::Index(index), Kind::Array) => value.element_at(index),
            _ => return Ok(None),
        };
        let growth = match (found, step) {
            (Some(found), _) => {
                let child = self.children.entry(value.offset_of(found));
                child.or_insert_with(|| Child::Changed(Self::default())).assign(
                    found.value,
                    depth + 1,
                    assignment,
                )?
            }
            (None, Step::Name(name)) => self.assign_to_added(value, name, depth + 1, assignment)?,
            (None, Step::Index(_)) => None,
        };
        self.growth += growth.unwrap_or(0);
        Ok(growth)
    }

    /// Assigns to a member that the text of `object` lacks, or to a value inside that member.
    fn assign_to_added(
        &mut self,
        object: ValueRef<'_>,
        name: &[u8],
        depth: usize,
        assignment: &mut Assignment<'_>,
    ) -> Growth {
        if let Some((_, member)) = self.added.get_mut(name) {
            return member.assign(depth, assignment);
        }
        if depth < assignment.path.segment_count() {
            return Ok(None);
        }
        let (value, position) = (assignment.value, self.added.len());
        check_depth(depth + value.root().depth())?;
        self.added.insert(name.to_vec(), (position, Draft::new(value.clone())));
        let has_comma = position > 0 || !object.is_empty_container();
        Ok(Some((usize::from(has_comma) + name.len() + 1 + value.root().text.len()) as isize))
    }

    fn plan<'a>(self, value: ValueRef<'a>, builder: &mut PatchBuilder<'a>) -> Result<(), EditError> {
        for (offset, child) in self.children {
            let original = value.child_at(offset).value;
            match child {
                Child::Changed(changes) => changes.plan(original, builder)?,
                Child::Replaced(draft) => builder.replace(original, draft.into_document().root().text)?,
            }
        }
        let mut added: Vec<_> = self.added.into_iter().collect();
        added.sort_unstable_by_key(|(_, (position, _))| *position);
        for (name, (position, member)) in added {
            let comma: &[u8] = if position > 0 || !value.is_empty_container() { b"," } else { b"" };
            builder.append(value, &[comma, &name, b":", member.into_document().root().text])?;
        }
        Ok(())
    }
}

impl Child {
    /// Like [`Draft::assign`], for a child whose text in its parent is `original`.
    fn assign(&mut self, original: ValueRef<'_>, depth: usize, assignment: &mut Assignment<'_>) -> Growth {
        let changes = match self {
            Self::Replaced(draft) => return draft.assign(depth, assignment),
            Self::Changed(changes) => changes,
        };
        if let Some(step) = assignment.path.step(depth) {
            return changes.assign(original, step, depth, assignment);
        }
        let document = Document::from_normalized(original.text.to_vec());
        let mut draft = Draft { document, changes: std::mem::take(changes) };
        let growth = draft.assign(depth, assignment);
        *self = Self::Replaced(draft);
        growth
    }
}
