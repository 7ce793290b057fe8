//! Hash templates: field names that many hashes share. A snapshot from Redis 8.10 or later stores each
//! template once, before the keys. A `DUMP` payload has its template inline.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Part, ValueReader};
use crate::rdb::opcode;
use crate::rdb::read::cursor::{Cursor, Step};
use crate::rdb::read::error::Reason;
use crate::rdb::read::listpack::Listpack;
use crate::rdb::read::room::Room;
use crate::rdb::read::text::{Text, TextBuffer};

const UNEVEN: Reason = Reason::Malformed("hash value count does not match its template");

/// A hash's field names, in the order of its values.
pub type Names = Arc<[Box<[u8]>]>;

/// A snapshot's templates, by ID.
#[derive(Debug, Default)]
pub struct Templates {
    complete: BTreeMap<u64, Names>,
    /// The template that is being read: its ID and the names so far.
    begun: (u64, Vec<Box<[u8]>>),
}

impl Templates {
    /// Reads a template's ID and field count, and returns the count.
    pub fn begin(&mut self, cursor: &mut Cursor<'_>) -> Step<u64> {
        let (number, count) = (cursor.length()?, cursor.length()?);
        if count == 0 || self.complete.contains_key(&number) {
            return Err(Reason::Malformed("hash template is empty or has a duplicate ID").into());
        }
        self.begun = (number, Vec::new());
        Ok(count)
    }

    /// Reads the next field name. `last` completes the template.
    pub fn name(&mut self, cursor: &mut Cursor<'_>, buffer: &mut TextBuffer, last: bool) -> Step<()> {
        let name = owned(cursor.text(buffer)?);
        self.begun.1.push(name);
        if last {
            let (number, names) = std::mem::take(&mut self.begun);
            self.complete.insert(number, names.into());
        }
        Ok(())
    }

    /// Returns the field names of a template.
    ///
    /// # Errors
    /// Fails if the snapshot has no template with this ID.
    pub fn get(&self, number: u64) -> Result<Names, Reason> {
        self.complete.get(&number).cloned().ok_or(Reason::Malformed("hash references an unknown template"))
    }
}

impl ValueReader {
    /// Reads the inline field names or the template ID. If the values are packed, reads them too.
    pub(super) fn head_of_template(
        &mut self,
        cursor: &mut Cursor<'_>,
        room: &mut Room<'_>,
        packed: bool,
        own: bool,
    ) -> Step<()> {
        let own_names = if own { Some(own_names(cursor, &mut self.buffers[0])?) } else { None };
        if !packed {
            self.names = match own_names {
                Some(names) => names,
                None => self.templates.get(cursor.length()?)?,
            };
            self.hash.start(self.names.len() > room.limits.hash.entries);
            self.part = Part::Elements { left: self.names.len() as u64 };
            return Ok(());
        }
        let Text::Bytes(blob) = cursor.text(&mut self.buffers[0])? else {
            return Err(Reason::Malformed("packed collection is encoded as an integer").into());
        };
        let mut values = Listpack::new(blob)?;
        let number = values.next().transpose()?.and_then(|number| u64::try_from(number.integer()?).ok());
        let number = number.ok_or(Reason::Malformed("hash has no valid template ID"))?;
        let names = own_names.map_or_else(|| self.templates.get(number), Ok)?;
        self.hash.start(false);
        let mut names = names.iter();
        for value in values {
            let name = names.next().ok_or(UNEVEN)?;
            self.hash.add(room, Text::Bytes(name), value?)?;
        }
        if names.next().is_some() {
            return Err(UNEVEN.into());
        }
        self.part = Part::Done;
        Ok(())
    }
}

/// Reads an inline template: the field names that precede the hash's values.
fn own_names(cursor: &mut Cursor<'_>, buffer: &mut TextBuffer) -> Step<Names> {
    let names: Vec<_> = match cursor.length()? {
        opcode::FIELDS_PACKED => {
            let Text::Bytes(blob) = cursor.text(buffer)? else {
                return Err(Reason::Malformed("hash template's field names are encoded as an integer").into());
            };
            Listpack::new(blob)?.map(|name| name.map(owned)).collect::<Result<_, _>>()?
        }
        opcode::FIELDS_PLAIN => {
            let count = cursor.length()?;
            let mut names = Vec::new();
            for _ in 0..count {
                names.push(owned(cursor.text(buffer)?));
            }
            names
        }
        _ => return Err(Reason::Malformed("unknown encoding of a hash template's field names").into()),
    };
    if names.is_empty() {
        return Err(Reason::Malformed("hash template has no fields").into());
    }
    Ok(names.into())
}

fn owned(text: Text<'_>) -> Box<[u8]> {
    text.bytes(&mut itoa::Buffer::new()).into()
}
