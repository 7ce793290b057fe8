//! Builds a temporary set outside the keyspace, for the result of a set operation.

use pycluster_memory::SlabAllocator;

use super::{Member, PackedSet, SetEncoding, SetLimits, SetObject, SetView, intset};
use crate::collections::{Object, PACKED_BYTES_MAX};
use crate::keyspace::{KeyHasher, NewValue, PackedCollection, ValueType};

/// A set under construction. A large set leaks its members unless it is stored or explicitly freed.
pub struct SetBuilder<'h> {
    repr: Repr,
    hasher: &'h KeyHasher,
    limits: SetLimits,
}

enum Repr {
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
        Self { repr: Repr::Packed(PackedSet::new(encoding)), hasher, limits }
    }

    /// Changes the initial encoding. The builder must still be empty.
    pub fn set_initial_encoding(&mut self, encoding: SetEncoding) {
        self.repr = Repr::Packed(PackedSet::new(encoding));
    }

    /// Adds a member. Returns false if it was already present.
    pub fn add(&mut self, slabs: &mut SlabAllocator, member: Member<'_>) -> bool {
        let mut digits = itoa::Buffer::new();
        let text = member.text(&mut digits);
        match &mut self.repr {
            Repr::Packed(set) => {
                let new = set.add(text, &self.limits);
                if set.bytes().len() > PACKED_BYTES_MAX {
                    self.repr = Repr::Object(set.to_set_object(slabs, self.hasher));
                }
                new
            }
            Repr::Object(set) => set.add(slabs, text, &self.limits),
        }
    }

    /// Removes a member. Returns false if it was not present.
    pub fn remove(&mut self, slabs: &mut SlabAllocator, member: Member<'_>) -> bool {
        let mut digits = itoa::Buffer::new();
        let text = member.text(&mut digits);
        match &mut self.repr {
            Repr::Packed(set) => set.remove(text),
            Repr::Object(set) => set.remove(slabs, text),
        }
    }

    pub fn len(&self) -> usize {
        match &self.repr {
            Repr::Packed(set) => set.view().len(),
            Repr::Object(set) => set.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Converts the set to an intset if all members are integers and their number is within
    /// `set-max-intset-entries`.
    pub fn try_convert_to_intset(&mut self, slabs: &mut SlabAllocator) {
        let view = match &self.repr {
            Repr::Packed(set) if set.encoding() == SetEncoding::IntSet => return,
            Repr::Packed(set) => set.view(),
            Repr::Object(set) => SetView::Object(set),
        };
        if view.len() > self.limits.intset_entries {
            return;
        }
        let mut bytes = intset::EMPTY_INTSET.to_vec();
        for member in view.members() {
            let Some(value) = member.as_integer() else { return };
            intset::insert(&mut bytes, value);
        }
        match &mut self.repr {
            Repr::Object(set) if bytes.len() > PACKED_BYTES_MAX => set.set_encoding(SetEncoding::IntSet),
            repr => {
                if let Repr::Object(set) = repr {
                    set.free_step(slabs, usize::MAX);
                }
                *repr = Repr::Packed(PackedSet::unpack(&bytes, false));
            }
        }
    }

    /// Returns the finished set.
    pub fn build(self) -> BuiltSet {
        match self.repr {
            Repr::Packed(set) => BuiltSet::Packed(set),
            Repr::Object(set) => BuiltSet::Object(set),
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
            Self::Packed(set) => store(NewValue::Packed {
                value_type: ValueType::Set,
                bytes: set.bytes(),
                flag: set.type_specific_flag(),
            }),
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
