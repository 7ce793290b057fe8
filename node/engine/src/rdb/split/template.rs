//! Converts hashes that reference a snapshot's template into `DUMP` payloads, which have the field names
//! inline.

use std::collections::BTreeMap;

use super::error::SplitError;
use super::extent::{length, text_head};
use super::text;
use crate::rdb::opcode;
use crate::rdb::read::Listpack;

/// A snapshot's hash templates.
#[derive(Debug, Default)]
pub struct Templates {
    /// For each template ID, the field count and the serialized names, including their count prefix.
    names: BTreeMap<u64, (u64, Vec<u8>)>,
}

const CUT: SplitError = SplitError::Malformed("hash template is incomplete");

impl Templates {
    /// Adds a template from its serialized bytes.
    ///
    /// # Errors
    /// Fails if the template is truncated or has no fields.
    pub fn add(&mut self, bytes: &[u8]) -> Result<(), SplitError> {
        let (number_bytes, number) = length(bytes)?.ok_or(CUT)?;
        let names = &bytes[number_bytes..];
        let (_, count) = length(names)?.ok_or(CUT)?;
        if count == 0 {
            return Err(SplitError::Malformed("hash template has no fields"));
        }
        self.names.insert(number, (count, names.to_vec()));
        Ok(())
    }

    /// Returns the payload prefix for a hash whose values follow as separate strings, and the number of
    /// values.
    ///
    /// # Errors
    /// Fails if the template is unknown.
    pub fn head_of_values(&self, number: u64) -> Result<(Vec<u8>, u64), SplitError> {
        let (count, names) = self.get(number)?;
        Ok((head(opcode::TYPE_REDIS_HASH_TEMPLATE, names), *count))
    }

    /// Returns the payload for a hash whose serialized listpack is `string`.
    ///
    /// # Errors
    /// Fails if the listpack does not start with a known template ID.
    pub fn with_names(&self, string: &[u8]) -> Result<Vec<u8>, SplitError> {
        let (head_bytes, _) = text_head(string)?.ok_or(CUT)?;
        let pack = text(&string[..head_bytes], &string[head_bytes..])?;
        let first = Listpack::new(&pack).ok().and_then(|mut words| words.next()?.ok()?.integer());
        let number = first.and_then(|number| u64::try_from(number).ok()).ok_or(CUT)?;
        let mut payload = head(opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK, &self.get(number)?.1);
        payload.extend_from_slice(string);
        Ok(payload)
    }

    fn get(&self, number: u64) -> Result<&(u64, Vec<u8>), SplitError> {
        self.names.get(&number).ok_or(SplitError::Malformed("hash references an unknown template"))
    }
}

fn head(number: u8, names: &[u8]) -> Vec<u8> {
    [&[number, opcode::FIELDS_PLAIN as u8], names].concat()
}
