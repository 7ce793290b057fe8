//! Hash templates: field names that many hashes share. A snapshot from Redis 8.10 or later stores each
//! template once, before the keys. A `DUMP` payload has its template inline.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{State, ValueReader};
use crate::rdb::opcode;
use crate::rdb::read::context::BuildContext;
use crate::rdb::read::cursor::{Cursor, Step};
use crate::rdb::read::error::RdbErrorKind;
use crate::rdb::read::listpack::Listpack;
use crate::rdb::read::string::{RdbString, StringBuffer};

const COUNT_MISMATCH_ERROR: RdbErrorKind =
    RdbErrorKind::Malformed("hash value count does not match its template");

/// A hash's field names, in the order of its values.
pub(super) type FieldNames = Arc<[Box<[u8]>]>;

/// A snapshot's templates, by ID.
#[derive(Debug, Default)]
pub(crate) struct Templates {
    complete: BTreeMap<u64, FieldNames>,
    /// The template that is being read: its ID and the names so far.
    current: (u64, Vec<Box<[u8]>>),
}

impl Templates {
    /// Reads a template's ID and field count, and returns the count.
    pub(crate) fn begin_template(&mut self, cursor: &mut Cursor<'_>) -> Step<u64> {
        let (id, count) = (cursor.read_length()?, cursor.read_length()?);
        if count == 0 || self.complete.contains_key(&id) {
            return Err(RdbErrorKind::Malformed("hash template is empty or has a duplicate ID").into());
        }
        self.current = (id, Vec::new());
        Ok(count)
    }

    /// Reads the next field name. `last` completes the template.
    pub(crate) fn read_field_name(
        &mut self,
        cursor: &mut Cursor<'_>,
        buffer: &mut StringBuffer,
        last: bool,
    ) -> Step<()> {
        let name = to_boxed_bytes(cursor.read_string(buffer)?);
        self.current.1.push(name);
        if last {
            let (id, names) = std::mem::take(&mut self.current);
            self.complete.insert(id, names.into());
        }
        Ok(())
    }

    /// Returns the field names of a template.
    ///
    /// # Errors
    /// Fails if the snapshot has no template with this ID.
    pub(crate) fn get(&self, id: u64) -> Result<FieldNames, RdbErrorKind> {
        self.complete.get(&id).cloned().ok_or(RdbErrorKind::Malformed("hash references an unknown template"))
    }
}

impl ValueReader {
    /// Reads the inline field names or the template ID. If the values are packed, reads them too.
    pub(super) fn read_template_header(
        &mut self,
        cursor: &mut Cursor<'_>,
        context: &mut BuildContext<'_>,
        packed: bool,
        inline: bool,
    ) -> Step<()> {
        let inline_names = if inline { Some(read_inline_names(cursor, &mut self.buffers[0])?) } else { None };
        if !packed {
            self.names = match inline_names {
                Some(names) => names,
                None => self.templates.get(cursor.read_length()?)?,
            };
            self.hash.start(self.names.len() > context.limits.hash.entries);
            self.state = State::Elements { remaining: self.names.len() as u64 };
            return Ok(());
        }
        let RdbString::Bytes(blob) = cursor.read_string(&mut self.buffers[0])? else {
            return Err(RdbErrorKind::Malformed("packed collection is encoded as an integer").into());
        };
        let mut values = Listpack::new(blob)?;
        let id = values.next().transpose()?.and_then(|id| u64::try_from(id.integer()?).ok());
        let id = id.ok_or(RdbErrorKind::Malformed("hash has no valid template ID"))?;
        let names = inline_names.map_or_else(|| self.templates.get(id), Ok)?;
        self.hash.start(false);
        let mut names = names.iter();
        for value in values {
            let name = names.next().ok_or(COUNT_MISMATCH_ERROR)?;
            self.hash.add(context, RdbString::Bytes(name), value?)?;
        }
        if names.next().is_some() {
            return Err(COUNT_MISMATCH_ERROR.into());
        }
        self.state = State::Done;
        Ok(())
    }
}

/// Reads an inline template: the field names that precede the hash's values.
fn read_inline_names(cursor: &mut Cursor<'_>, buffer: &mut StringBuffer) -> Step<FieldNames> {
    let names: Vec<_> = match cursor.read_length()? {
        opcode::TEMPLATE_FIELDS_PACKED => {
            let RdbString::Bytes(blob) = cursor.read_string(buffer)? else {
                return Err(
                    RdbErrorKind::Malformed("hash template's field names are encoded as an integer").into()
                );
            };
            Listpack::new(blob)?.map(|name| name.map(to_boxed_bytes)).collect::<Result<_, _>>()?
        }
        opcode::TEMPLATE_FIELDS_PLAIN => {
            let count = cursor.read_length()?;
            let mut names = Vec::new();
            for _ in 0..count {
                names.push(to_boxed_bytes(cursor.read_string(buffer)?));
            }
            names
        }
        _ => return Err(RdbErrorKind::Malformed("unknown encoding of a hash template's field names").into()),
    };
    if names.is_empty() {
        return Err(RdbErrorKind::Malformed("hash template has no fields").into());
    }
    Ok(names.into())
}

fn to_boxed_bytes(text: RdbString<'_>) -> Box<[u8]> {
    text.bytes(&mut itoa::Buffer::new()).into()
}
