//! The rules for requests that a node and the proxy share: command metadata (names, flags, ACL categories, key
//! specifications), error replies, argument validation, and the links and logins between cluster processes.
//!
//! The crate executes nothing, so code that routes, queues, counts or authorizes commands can use it. Each
//! command's metadata is declared next to its handler, in `pycluster_commands`.

mod arguments;
mod conversions;
mod databases;
mod error;
mod flags;
mod internal_login;
mod key_spec;
mod keys;
pub mod memcached;
pub mod proxy_link;
mod registry;
mod renamed;
mod resolve;
mod spec;
mod subscriptions;
mod timeout;
mod unsupported;

pub use arguments::{parse_cursor, validate_library_info, validate_name};
pub use databases::{destination_database, selected_database};
pub use error::{CommandError, error_code};
pub use flags::{CATEGORY_NAMES, Category, FLAG_NAMES, Flags};
pub use internal_login::{
    Challenge, DEFAULT_USER, INTERNAL_USER, NEEDS_CREDENTIALS_OPTION, proxy_token, relay_token,
};
pub use key_spec::{BeginSearch, FindKeys, KEY_FLAG_NAMES, KeyFinder, KeyFlags, KeySpec};
pub use keys::{FirstKey, InvalidKeysError, first_key_position, for_each_key, keys_and_flags};
pub use registry::{Entry, Registry};
pub use renamed::RenamedCommands;
pub use resolve::is_http_request;
pub use spec::{CommandSpec, Group};
pub use subscriptions::{
    SubscriptionKind, WITHDRAWAL_NOTICE, is_allowed_while_subscribed, subscribed_mode_error,
};
pub use timeout::Timeout;
pub use unsupported::{is_category_unsupported, unsupported_feature};

/// The commands of a server, for code that needs their metadata but not their handlers.
#[derive(Clone, Copy, Debug)]
pub struct CommandTables {
    pub registry: &'static Registry,
    /// Looks up a memcached text command by name.
    pub text_verb: fn(&[u8]) -> Option<&'static memcached::VerbSpec>,
    /// Looks up a memcached binary command. Logins have none.
    pub binary_verb: fn(pycluster_resp::memcached_binary::Operation) -> Option<&'static memcached::VerbSpec>,
}
