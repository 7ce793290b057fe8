//! Stores and looks up values of extension types.
//!
//! Like a collection, such a value is either packed or an [`Object`]. The first byte of a packed value is the
//! index of its type among the registered types.

use std::any::Any;

use super::keys::Keys;
use super::value::{Collection, HashedKey, NewExpiry, NewValue, ValueType, WrongType};
use crate::collections::extension::{ExtensionType, ExtensionValue};
use crate::collections::{Object, ObjectMut, PACKED_BYTES_MAX};

/// A borrowed value of an extension type.
#[derive(Debug)]
pub enum ExtensionRef<'a, T: ?Sized> {
    /// The bytes that [`ExtensionValue::pack`] wrote.
    Packed(&'a [u8]),
    Object(&'a T),
}

impl<'a> Collection<'a> {
    /// Returns the type and the representation of an extension value. Panics for any other value.
    pub fn expect_extension(self) -> (&'static ExtensionType, ExtensionRef<'a, dyn ExtensionValue>) {
        match self {
            Self::Packed { bytes, .. } => {
                let value_type = ExtensionType::all().nth(usize::from(bytes[0]));
                (value_type.expect("the type is registered"), ExtensionRef::Packed(&bytes[1..]))
            }
            Self::Object(Object::Extension(value)) => (value.value_type(), ExtensionRef::Object(&**value)),
            Self::Object(other) => panic!("expected an extension value, found {:?}", other.value_type()),
        }
    }

    /// Calls `read` with an extension value, which is unpacked first if necessary. Panics for any other
    /// value.
    pub fn with_extension<R>(self, read: impl FnOnce(&dyn ExtensionValue) -> R) -> R {
        match self.expect_extension() {
            (value_type, ExtensionRef::Packed(bytes)) => read(&*unpack(value_type, bytes)),
            (_, ExtensionRef::Object(value)) => read(value),
        }
    }
}

impl<'a> NewValue<'a> {
    /// Prepares an extension value for storage. A small value is packed into `buffer` if its type allows it.
    pub fn from_extension(value: Box<dyn ExtensionValue>, buffer: &'a mut Vec<u8>) -> Self {
        buffer.clear();
        buffer.push(value.value_type().packed_tag());
        if value.pack(buffer) && buffer.len() <= PACKED_BYTES_MAX {
            Self::Packed { value_type: ValueType::Extension, bytes: buffer, flag: false }
        } else {
            Self::Object(Box::new(Object::Extension(value)))
        }
    }
}

impl Keys<'_> {
    /// Looks up a value of `value_type` for reading. `T` is the Rust type of its values.
    ///
    /// # Errors
    /// [`WrongType`] if the key holds a value of another type.
    pub fn extension<T: ExtensionValue>(
        &mut self,
        key: &HashedKey<'_>,
        value_type: &ExtensionType,
    ) -> Result<Option<ExtensionRef<'_, T>>, WrongType> {
        let Some(found) = self.collection(key, ValueType::Extension)? else { return Ok(None) };
        Ok(Some(match check_type(found, value_type)? {
            ExtensionRef::Packed(bytes) => ExtensionRef::Packed(bytes),
            ExtensionRef::Object(value) => {
                ExtensionRef::Object((value as &dyn Any).downcast_ref().ok_or(WrongType)?)
            }
        }))
    }

    /// Calls `edit` to modify a value of `value_type`. Returns the result of `edit`, or `None` if the key
    /// does not exist. A packed value is unpacked and then stored again, with its TTL.
    ///
    /// # Errors
    /// [`WrongType`] if the key holds a value of another type.
    pub fn edit_extension<T: ExtensionValue, R>(
        &mut self,
        key: &HashedKey<'_>,
        value_type: &ExtensionType,
        edit: impl FnOnce(&mut T) -> R,
    ) -> Result<Option<R>, WrongType> {
        let Some(found) = self.collection_for_write(key, ValueType::Extension)? else { return Ok(None) };
        let edit = |value: &mut dyn Any| value.downcast_mut().map(edit).ok_or(WrongType);
        if let ExtensionRef::Packed(bytes) = check_type(found, value_type)? {
            let (mut value, mut buffer) = (unpack(value_type, bytes), Vec::new());
            let result = edit(&mut *value)?;
            self.database_mut().set(key, NewValue::from_extension(value, &mut buffer), NewExpiry::Keep);
            return Ok(Some(result));
        }
        match self.object_mut(key) {
            Some(ObjectMut { object: Object::Extension(value), .. }) => edit(&mut **value).map(Some),
            _ => unreachable!("the preceding lookup found an extension object"),
        }
    }

    /// Stores an extension value, replacing any existing value. Returns true if the key is new.
    pub fn set_extension(
        &mut self,
        key: &HashedKey<'_>,
        value: impl ExtensionValue,
        expiry: NewExpiry,
    ) -> bool {
        self.set(key, NewValue::from_extension(Box::new(value), &mut Vec::new()), expiry)
    }
}

fn check_type<'a>(
    found: Collection<'a>,
    expected: &ExtensionType,
) -> Result<ExtensionRef<'a, dyn ExtensionValue>, WrongType> {
    let (value_type, value) = found.expect_extension();
    if std::ptr::eq(value_type, expected) { Ok(value) } else { Err(WrongType) }
}

fn unpack(value_type: &ExtensionType, bytes: &[u8]) -> Box<dyn ExtensionValue> {
    value_type.unpack.expect("a type that packs its values can unpack them")(bytes)
}
