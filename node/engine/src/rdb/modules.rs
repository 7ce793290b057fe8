//! Descriptions of module data in RDB files. Such data can be loaded only by the module that wrote it.

use std::collections::BTreeSet;

use super::opcode;
use super::versions::describe_unsupported_type;

/// A module type ID consists of nine characters of this alphabet, followed by ten bits of encoding version.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// The module types of RediSearch and valkey-search whose auxiliary data defines indexes.
const SEARCH_TYPES: [&str; 2] = ["ft_index0", "Vk-Search"];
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
    pub fn add_aux(&mut self, id: u64) {
        if self.types.len() < REPORTED_TYPES_MAX {
            self.types.insert(type_name(id));
        }
    }

    /// Records module metadata that is attached to a key.
    pub fn add_key_metadata(&mut self) {
        self.keys_with_metadata += 1;
    }

    /// Returns one warning for each kind of skipped data.
    pub fn warnings(&self) -> Vec<String> {
        let aux = self.types.iter().map(|name| {
            let is_search = SEARCH_TYPES.contains(&name.as_str());
            let description = if is_search { "search index definitions" } else { "auxiliary data" };
            format!("{description} of module type {name}")
        });
        let count = self.keys_with_metadata;
        let metadata = (count > 0).then(|| format!("module metadata of keys ({count})"));
        aux.chain(metadata)
            .map(|description| format!("skipped {description}: modules are not supported"))
            .collect()
    }
}

/// Returns true if values of RDB type `type_code` belong to a module. Such a value begins with its module
/// type ID.
pub fn is_module_value(type_code: u8) -> bool {
    matches!(type_code, opcode::TYPE_MODULE_PRERELEASE | opcode::TYPE_MODULE)
}

/// Describes a key whose value has an unsupported type: `key 'k' is a value of a module (type ReJSON-RL)`.
pub fn describe_unsupported(key: &[u8], type_code: u8, valkey: bool, module_id: Option<u64>) -> String {
    let description = match module_id {
        Some(id) => format!("a value of a module (type {})", type_name(id)),
        None => describe_unsupported_type(type_code, valkey).unwrap_or("of an unknown type").to_owned(),
    };
    let shown = &key[..key.len().min(SHOWN_KEY_BYTES_MAX)];
    let ellipsis = if shown.len() < key.len() { "..." } else { "" };
    format!("key '{}{ellipsis}' is {description}", shown.escape_ascii())
}

fn type_name(id: u64) -> String {
    (0..9).map(|index| char::from(ALPHABET[((id >> (58 - 6 * index)) & 63) as usize])).collect()
}
