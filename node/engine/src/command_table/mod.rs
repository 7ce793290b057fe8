//! Command metadata: names, flags, ACL categories, key specifications, summaries and error replies.
//!
//! This module does not depend on command execution, so the code that queues, counts or authorizes commands
//! can use it. The handlers are in `commands/`, each next to its command's metadata.

mod databases;
mod error;
mod flags;
mod key_spec;
mod keys;
mod registry;
mod renamed;
mod spec;
mod unsupported;

pub use databases::{destination_database, selected_database};
pub use error::{CommandError, error_code};
pub use flags::{CATEGORY_NAMES, Category, FLAG_NAMES, Flags};
pub use key_spec::{BeginSearch, FindKeys, KEY_FLAG_NAMES, KeyFinder, KeyFlags, KeySpec};
pub use keys::{FirstKey, InvalidKeysError, first_key_position, for_each_key, keys_and_flags};
pub use registry::{Entry, Registry};
pub use renamed::RenamedCommands;
pub use spec::{CommandSpec, Group};
pub use unsupported::{is_category_unsupported, unsupported_feature};
