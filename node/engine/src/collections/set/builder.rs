//! Builds a temporary set outside the keyspace, for the result of a set operation.

use super::{Member, PackedSet, SetEncoding, SetLimits, SetObject, SetView, intset};
use crate::collections::{Object, PACKED_BYTES_MAX};
use crate::keyspace::{KeyHasher, NewValue, PackedForm, ValueType};
use crate::memory::SlabAllocator;

/// A set under construction. A large set leaks its members unless it is stored or explicitly freed.
pub struct SetBuilder<'h> {
    form: Form,
    hasher: &'h KeyHasher,
    limits: SetLimits,
}

enum Form {
    Packed(PackedSet),
    Object(SetObject),
}

/// The result of a [`SetBuilder`].
pub enum BuiltSet {
    Packed(PackedSet),
    Object(SetObject),
}

impl<'h> SetBuilder<'h> {
    /// Creates an empty builder.
    pub fn new(encoding: SetEncoding, hasher: &'h KeyHasher, limits: SetLimits) -> Self {
        Self { form: Form::Packed(PackedSet::new(encoding)), hasher, limits }
    }

    /// Changes the initial encoding. The builder must still be empty.
    pub fn start_as(&mut self, encoding: SetEncoding) {
        self.form = Form::Packed(PackedSet::new(encoding));
    }

    /// Adds a member. Returns false if it was already present.
    pub fn add(&mut self, slabs: &mut SlabAllocator, member: Member<'_>) -> bool {
        let mut digits = itoa::Buffer::new();
        let text = member.text(&mut digits);
        match &mut self.form {
            Form::Packed(set) => {
                let new = set.add(text, &self.limits);
                if set.bytes().len() > PACKED_BYTES_MAX {
                    self.form = Form::Object(set.to_set_object(slabs, self.hasher));
                }
                new
            }
            Form::Object(set) => set.add(slabs, text, &self.limits),
        }
    }

    /// Removes a member. Returns false if it was not present.
    pub fn remove(&mut self, slabs: &mut SlabAllocator, member: Member<'_>) -> bool {
        let mut digits = itoa::Buffer::new();
        let text = member.text(&mut digits);
        match &mut self.form {
            Form::Packed(set) => set.remove(text),
            Form::Object(set) => set.remove(slabs, text),
        }
    }

    pub fn len(&self) -> usize {
        match &self.form {
            Form::Packed(set) => set.view().len(),
            Form::Object(set) => set.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Converts the set to an intset if all members are integers and their number is within
    /// `set-max-intset-entries`.
    pub fn turn_into_integers(&mut self, slabs: &mut SlabAllocator) {
        let view = match &self.form {
            Form::Packed(set) if set.encoding() == SetEncoding::IntSet => return,
            Form::Packed(set) => set.view(),
            Form::Object(set) => SetView::Object(set),
        };
        if view.len() > self.limits.intset_entries {
            return;
        }
        let mut bytes = intset::EMPTY.to_vec();
        for member in view.members() {
            let Some(value) = member.integer() else { return };
            intset::insert(&mut bytes, value);
        }
        match &mut self.form {
            Form::Object(set) if bytes.len() > PACKED_BYTES_MAX => set.set_encoding(SetEncoding::IntSet),
            form => {
                if let Form::Object(set) = form {
                    set.free_step(slabs, usize::MAX);
                }
                *form = Form::Packed(PackedSet::unpack(&bytes, false));
            }
        }
    }

    /// Returns the finished set.
    pub fn build(self) -> BuiltSet {
        match self.form {
            Form::Packed(set) => BuiltSet::Packed(set),
            Form::Object(set) => BuiltSet::Object(set),
        }
    }
}

impl BuiltSet {
    /// Returns a read-only view of the set.
    pub fn view(&self) -> SetView<'_> {
        match self {
            Self::Packed(set) => set.view(),
            Self::Object(set) => SetView::Object(set),
        }
    }

    /// Passes the set to `store` as a keyspace value: packed bytes or an object. A packed set must not be
    /// empty.
    pub fn store<T>(self, store: impl FnOnce(NewValue<'_>) -> T) -> T {
        match self {
            Self::Packed(set) => {
                store(NewValue::Packed { value_type: ValueType::Set, bytes: set.bytes(), flag: set.flag() })
            }
            Self::Object(set) => store(NewValue::Object(Box::new(Object::Set(set)))),
        }
    }

    /// Returns the object that the caller must free if the set is not stored, or `None` for a packed set.
    pub fn into_object(self) -> Option<Object> {
        match self {
            Self::Packed(_) => None,
            Self::Object(set) => Some(Object::Set(set)),
        }
    }
}
