//! The node's table of ACL users.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use pycluster_protocol::DEFAULT_USER;

use super::ignored_rules::IgnoredRules;
use super::rules::{RuleContext, is_valid_name, merge_selectors};
use super::user::User;

/// Returns the unrestricted user for the node itself and the cluster's own processes. It is not in the user
/// table.
pub fn superuser() -> &'static Arc<User> {
    static SUPERUSER: OnceLock<Arc<User>> = OnceLock::new();
    SUPERUSER.get_or_init(|| Arc::new(User::unrestricted(b"(superuser)")))
}

/// The ACL users, indexed by name.
///
/// Users are immutable: a change creates a new value, which must be passed to every holder of the old value.
#[derive(Clone, Debug)]
pub struct Users {
    by_name: BTreeMap<Vec<u8>, Arc<User>>,
    default: Arc<User>,
    /// Whether the default user was configured explicitly.
    has_explicit_default: bool,
    ignored_rules: IgnoredRules,
}

impl Default for Users {
    fn default() -> Self {
        Self::new(BTreeMap::new(), IgnoredRules::default())
    }
}

impl Users {
    /// Creates the table, adding an unrestricted default user if `by_name` has no default user.
    pub(super) fn new(mut by_name: BTreeMap<Vec<u8>, Arc<User>>, ignored_rules: IgnoredRules) -> Self {
        let has_explicit_default = by_name.contains_key(DEFAULT_USER);
        let default = by_name.entry(DEFAULT_USER.to_vec());
        let default = default.or_insert_with(|| Arc::new(User::unrestricted(DEFAULT_USER))).clone();
        Self { by_name, default, has_explicit_default, ignored_rules }
    }

    /// Looks up a user by name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// Returns the default user, which applies to clients until they log in.
    #[inline]
    pub fn default_user(&self) -> &Arc<User> {
        &self.default
    }

    /// Returns whether clients can run commands without logging in.
    #[inline]
    pub fn allows_anonymous(&self) -> bool {
        self.default.is_enabled() && self.default.needs_no_password()
    }

    /// Returns whether the ACL file or configuration defined the default user explicitly.
    pub(crate) fn has_explicit_default(&self) -> bool {
        self.has_explicit_default
    }

    /// Returns the rules that were ignored during parsing because they refer to unsupported commands.
    pub fn ignored_rules(&self) -> &IgnoredRules {
        &self.ignored_rules
    }

    /// Returns all users, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.by_name.values()
    }

    /// Returns the user that these credentials authenticate, if any.
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<&Arc<User>> {
        self.get(name).filter(|user| user.accepts_password(password))
    }

    /// Returns a copy of user `name` with `rules` applied, starting from a new user if none exists. The table
    /// is not modified.
    ///
    /// # Errors
    /// Returns a message that identifies the invalid name or rule.
    pub fn build_user(&self, name: &[u8], rules: &[&[u8]], context: RuleContext) -> Result<User, Vec<u8>> {
        if !is_valid_name(name) {
            return Err(b"Usernames can't contain spaces or null characters".to_vec());
        }
        let mut user = match self.get(name) {
            Some(user) => User::clone(user),
            None => User::new(name, context.all_channels),
        };
        let rules = merge_selectors(rules).map_err(|first| {
            [b"Unmatched parenthesis in acl selector starting at '", first, b"'."].concat()
        })?;
        for rule in &rules {
            user.apply(rule, context).map_err(|error| {
                [b"Error in ACL SETUSER modifier '", rule.as_ref(), format!("': {error}").as_bytes()].concat()
            })?;
        }
        Ok(user)
    }

    /// Inserts a user and returns the previous user of the same name, if any.
    pub fn put(&mut self, user: Arc<User>) -> Option<Arc<User>> {
        if user.name() == DEFAULT_USER {
            self.default = user.clone();
        }
        self.by_name.insert(user.name().to_vec(), user)
    }

    /// Removes and returns a user. The default user cannot be removed.
    pub fn remove(&mut self, name: &[u8]) -> Option<Arc<User>> {
        if name == DEFAULT_USER { None } else { self.by_name.remove(name) }
    }
}
