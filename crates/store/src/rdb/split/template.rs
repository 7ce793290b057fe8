//! Converts hashes that reference a snapshot's template into `DUMP` payloads, which have the field names
//! inline.

use std::collections::BTreeMap;

use super::decode_string;
use super::error::SplitError;
use super::skipper::{decode_length, decode_string_header};
use crate::rdb::opcode;
use crate::rdb::read::Listpack;

/// A snapshot's hash templates.
#[derive(Debug, Default)]
pub(super) struct Templates {
    /// For each template ID, the field count and the serialized names, including their count prefix.
    names: BTreeMap<u64, (u64, Vec<u8>)>,
}

const TRUNCATED_ERROR: SplitError = SplitError::Malformed("hash template is incomplete");

impl Templates {
    /// Adds a template from its serialized bytes.
    ///
    /// # Errors
    /// Fails if the template is truncated or has no fields.
    pub(super) fn add(&mut self, bytes: &[u8]) -> Result<(), SplitError> {
        let (id_bytes, id) = decode_length(bytes)?.ok_or(TRUNCATED_ERROR)?;
        let names = &bytes[id_bytes..];
        let (_, count) = decode_length(names)?.ok_or(TRUNCATED_ERROR)?;
        if count == 0 {
            return Err(SplitError::Malformed("hash template has no fields"));
        }
        self.names.insert(id, (count, names.to_vec()));
        Ok(())
    }

    /// Returns the payload prefix for a hash whose values follow as separate strings, and the number of
    /// values.
    ///
    /// # Errors
    /// Fails if the template is unknown.
    pub(crate) fn payload_prefix(&self, id: u64) -> Result<(Vec<u8>, u64), SplitError> {
        let (count, names) = self.get(id)?;
        Ok((inline_header(opcode::TYPE_REDIS_HASH_TEMPLATE, names), *count))
    }

    /// Returns the payload for a hash whose serialized listpack is `string`.
    ///
    /// # Errors
    /// Fails if the listpack does not start with a known template ID.
    pub(crate) fn inline_template(&self, string: &[u8]) -> Result<Vec<u8>, SplitError> {
        let (head_bytes, _) = decode_string_header(string)?.ok_or(TRUNCATED_ERROR)?;
        let pack = decode_string(&string[..head_bytes], &string[head_bytes..])?;
        let first = Listpack::new(&pack).ok().and_then(|mut elements| elements.next()?.ok()?.integer());
        let id = first.and_then(|id| u64::try_from(id).ok()).ok_or(TRUNCATED_ERROR)?;
        let mut payload = inline_header(opcode::TYPE_REDIS_HASH_TEMPLATE_LISTPACK, &self.get(id)?.1);
        payload.extend_from_slice(string);
        Ok(payload)
    }

    fn get(&self, id: u64) -> Result<&(u64, Vec<u8>), SplitError> {
        self.names.get(&id).ok_or(SplitError::Malformed("hash references an unknown template"))
    }
}

fn inline_header(type_code: u8, names: &[u8]) -> Vec<u8> {
    [&[type_code, opcode::TEMPLATE_FIELDS_PLAIN as u8], names].concat()
}
