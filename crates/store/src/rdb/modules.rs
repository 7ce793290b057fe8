//! Module type IDs, and descriptions of the module data in RDB files that no extension type can load.

use std::collections::BTreeSet;

use super::opcode;
use super::versions::describe_unsupported_type;
use crate::collections::extension::ExtensionType;

/// A module type ID consists of nine characters of this alphabet, followed by ten bits of encoding version.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const VERSION_BITS: u32 = 10;
/// The module types of RediSearch and valkey-search whose auxiliary data defines indexes.
const SEARCH_TYPES: [&str; 2] = ["ft_index0", "Vk-Search"];
const MODULES_UNSUPPORTED: &str = "modules are not supported";
/// Maximum number of distinct module types reported per file.
const REPORTED_TYPES_MAX: usize = 32;
/// Maximum number of key bytes shown in an error message.
const SHOWN_KEY_BYTES_MAX: usize = 256;

/// The module data that a reader of an RDB file has skipped.
#[derive(Clone, Debug, Default)]
pub struct SkippedModuleData {
    types: BTreeSet<String>,
    keys_with_metadata: u64,
}

impl SkippedModuleData {
    /// Records auxiliary data of the module type `id`.
    pub(crate) fn add_aux(&mut self, id: u64) {
        if self.types.len() < REPORTED_TYPES_MAX {
            self.types.insert(type_name(id));
        }
    }

    /// Records module metadata that is attached to a key.
    pub(crate) fn add_key_metadata(&mut self) {
        self.keys_with_metadata += 1;
    }

    /// Returns one warning for each kind of skipped data.
    pub fn warnings(&self) -> Vec<String> {
        let aux = self.types.iter().map(|name| {
            if SEARCH_TYPES.contains(&name.as_str()) {
                format!("skipped search index definitions of module type {name}: create them with FT.CREATE")
            } else {
                format!("skipped auxiliary data of module type {name}: {MODULES_UNSUPPORTED}")
            }
        });
        let count = self.keys_with_metadata;
        let metadata =
            (count > 0).then(|| format!("skipped module metadata of keys ({count}): {MODULES_UNSUPPORTED}"));
        aux.chain(metadata).collect()
    }
}

/// Returns true if values of RDB type `type_code` belong to a module. Such a value begins with its module
/// type ID.
pub(crate) fn is_module_value(type_code: u8) -> bool {
    matches!(type_code, opcode::TYPE_MODULE_PRERELEASE | opcode::TYPE_MODULE)
}

/// Describes a key whose value has an unsupported type: `key 'k' is a value of a module (type TSDB-TYPE)`.
pub(crate) fn describe_unsupported(
    key: &[u8],
    type_code: u8,
    valkey: bool,
    module_id: Option<u64>,
) -> String {
    let description = match module_id {
        Some(id) if type_code == opcode::TYPE_MODULE && registered_type(id).is_some() => {
            format!("a value of type {} in the unsupported encoding version {}", type_name(id), version(id))
        }
        Some(id) => format!("a value of a module (type {})", type_name(id)),
        None => describe_unsupported_type(type_code, valkey).unwrap_or("of an unknown type").to_owned(),
    };
    format!("{} is {description}", describe_key(key))
}

/// Names a key in an error message: `key 'k'`.
pub(crate) fn describe_key(key: &[u8]) -> String {
    let shown = &key[..key.len().min(SHOWN_KEY_BYTES_MAX)];
    let ellipsis = if shown.len() < key.len() { "..." } else { "" };
    format!("key '{}{ellipsis}'", shown.escape_ascii())
}

/// Returns the module type ID for a valid type name and an encoding version.
pub fn module_id(name: &str, version: u16) -> u64 {
    let digit = |letter| ALPHABET.iter().position(|other| *other == letter).expect("the type name is valid");
    name.bytes().fold(0, |id, letter| id << 6 | digit(letter) as u64) << VERSION_BITS | u64::from(version)
}

/// Returns the extension type that can load values with the module type ID `id`, and their encoding version.
pub fn loadable_type(id: u64) -> Option<(&'static ExtensionType, u16)> {
    let value_type = registered_type(id)?;
    value_type.loaded_versions.contains(&version(id)).then_some((value_type, version(id)))
}

fn registered_type(id: u64) -> Option<&'static ExtensionType> {
    ExtensionType::all().find(|value_type| value_type.name.bytes().eq(name_letters(id)))
}

fn version(id: u64) -> u16 {
    (id & ((1 << VERSION_BITS) - 1)) as u16
}

fn name_letters(id: u64) -> impl Iterator<Item = u8> {
    (0..9).map(move |index| ALPHABET[((id >> (58 - 6 * index)) & 63) as usize])
}

fn type_name(id: u64) -> String {
    name_letters(id).map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_ids_match_those_that_redis_writes() {
        // From an RDB file of Redis 8.8.
        for (name, encoding_version, id) in
            [("CMSk-TYPE", 0, 0x8c4_a4f9_360f_1000), ("MBbloom--", 4, 0x3016_e5a2_89be_f804)]
        {
            assert_eq!(module_id(name, encoding_version), id);
            assert_eq!((type_name(id).as_str(), version(id)), (name, encoding_version));
        }
    }
}
