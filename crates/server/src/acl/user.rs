//! An ACL user.

use pycluster_protocol::Entry;
use pycluster_resp::glob::Pattern;
use pycluster_resp::split_args;

use super::denial::Denial;
use super::error::RuleError;
use super::password::PasswordHash;
use super::pattern::Access;
use super::request::Request;
use super::rules::RuleContext;
use super::selector::{Selector, matches_channel};

/// A user's name, credentials and permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    name: Vec<u8>,
    is_enabled: bool,
    /// `nopass`: any password is accepted.
    needs_no_password: bool,
    passwords: Vec<PasswordHash>,
    /// The root selector, which holds the rules outside parentheses.
    root: Selector,
    selectors: Vec<Selector>,
    is_unrestricted: bool,
}

impl User {
    /// Creates a disabled user without permissions. `all_channels` is the value of `acl-pubsub-default`.
    pub fn new(name: &[u8], all_channels: bool) -> Self {
        Self {
            name: name.to_vec(),
            is_enabled: false,
            needs_no_password: false,
            passwords: Vec::new(),
            root: Selector::new(all_channels),
            selectors: Vec::new(),
            is_unrestricted: false,
        }
    }

    /// Creates an enabled user with all permissions and no password.
    pub fn unrestricted(name: &[u8]) -> Self {
        Self {
            is_enabled: true,
            needs_no_password: true,
            root: Selector::unrestricted(),
            is_unrestricted: true,
            ..Self::new(name, true)
        }
    }

    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Returns whether clients may log in as this user.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns whether any password is accepted (`nopass`).
    pub fn needs_no_password(&self) -> bool {
        self.needs_no_password
    }

    /// Returns the password hashes in hexadecimal.
    pub fn password_hashes(&self) -> impl ExactSizeIterator<Item = String> {
        self.passwords.iter().map(|hash| hash.to_hex())
    }

    /// Returns the root selector, which holds the rules outside parentheses.
    pub fn root_selector(&self) -> &Selector {
        &self.root
    }

    /// Returns the additional selectors, which are given in parentheses.
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Returns whether the user is allowed everything, so that ACL checks can be skipped.
    #[inline]
    pub fn is_unrestricted(&self) -> bool {
        self.is_unrestricted
    }

    /// Returns whether every password that authenticates `old` also authenticates this user.
    pub(crate) fn accepts_logins_of(&self, old: &Self) -> bool {
        let is_kept = |hash| self.passwords.iter().any(|known| known.constant_time_eq(hash));
        self.is_enabled
            && (self.needs_no_password || !old.needs_no_password && old.passwords.iter().all(is_kept))
    }

    /// Returns whether `password` authenticates this user.
    ///
    /// The hashes are compared in constant time.
    pub fn accepts_password(&self, password: &[u8]) -> bool {
        if !self.is_enabled || self.needs_no_password {
            return self.is_enabled;
        }
        let hash = PasswordHash::of(password);
        self.passwords.iter().fold(false, |found, known| found | known.constant_time_eq(&hash))
    }

    /// Checks that the user may run the request.
    ///
    /// # Errors
    /// Returns the denial if no selector allows the request.
    #[inline]
    pub fn check(&self, request: &Request<'_>) -> Result<(), Denial> {
        match self.root.check(request) {
            Ok(()) => Ok(()),
            Err(denial) => self.check_extra_selectors(denial, request),
        }
    }

    #[cold]
    fn check_extra_selectors(&self, mut denial: Denial, request: &Request<'_>) -> Result<(), Denial> {
        for selector in &self.selectors {
            match selector.check(request) {
                Ok(()) => return Ok(()),
                Err(other) => denial = denial.max(other),
            }
        }
        Err(denial)
    }

    /// Returns whether the user may run a command with any arguments.
    pub fn allows_any_args(&self, entry: Entry) -> bool {
        self.all_selectors().any(|selector| selector.allows_any_args(entry))
    }

    /// Returns whether a single selector both allows the request and grants `access` to every key.
    pub fn allows_with_all_keys(&self, request: &Request<'_>, access: Access) -> bool {
        let may = |selector: &Selector| selector.covers_all_keys(access) && selector.check(request).is_ok();
        self.is_unrestricted || self.all_selectors().any(may)
    }

    /// Returns whether a single selector both allows the request and grants `access` to every key that starts
    /// with one of `prefixes`. No prefixes stand for all keys.
    pub fn allows_with_prefixes(&self, request: &Request<'_>, prefixes: &[Vec<u8>], access: Access) -> bool {
        let may = |selector: &Selector| {
            let covers = |prefix: &Vec<u8>| selector.covers_prefix(prefix, access);
            !prefixes.is_empty() && prefixes.iter().all(covers) && selector.check(request).is_ok()
        };
        self.allows_with_all_keys(request, access) || self.all_selectors().any(may)
    }

    /// Returns whether the user may read `key`, regardless of command permissions.
    pub fn may_read(&self, db: usize, key: &[u8]) -> bool {
        self.is_unrestricted || self.all_selectors().any(|selector| selector.allows_key_read(db, key))
    }

    /// Returns whether the user may read every key of the database `db`.
    pub fn may_read_database(&self, db: usize) -> bool {
        self.is_unrestricted || self.all_selectors().any(|selector| selector.allows_all_key_reads(db))
    }

    /// Returns whether the user may subscribe to a channel or channel pattern.
    pub(crate) fn may_subscribe(&self, channel: &[u8], is_pattern: bool) -> bool {
        let allows = |selector: &Selector| {
            selector.has_all_channels() || matches_channel(selector.channel_patterns(), channel, is_pattern)
        };
        self.all_selectors().any(allows)
    }

    /// Returns whether this user may use every channel that `other` may use, comparing the patterns
    /// literally.
    pub fn covers_channels_of(&self, other: &Self) -> bool {
        let has_pattern = |pattern: &Pattern| {
            self.all_selectors().any(|selector| selector.channel_patterns().contains(pattern))
        };
        self.all_selectors().any(Selector::has_all_channels)
            || other.all_selectors().all(|selector| {
                !selector.has_all_channels() && selector.channel_patterns().iter().all(has_pattern)
            })
    }

    /// Applies one rule. A selector must be passed as a single rule.
    ///
    /// # Errors
    /// Fails if the rule is invalid, leaving the user unchanged.
    pub fn apply(&mut self, rule: &[u8], context: RuleContext) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            // Accepted for compatibility with existing files. RESTORE payloads are always validated.
            b"" | b"sanitize-payload" | b"skip-sanitize-payload" => {}
            b"on" => self.is_enabled = true,
            b"off" => self.is_enabled = false,
            b"nopass" => (self.needs_no_password, self.passwords) = (true, Vec::new()),
            b"resetpass" => (self.needs_no_password, self.passwords) = (false, Vec::new()),
            b"clearselectors" => self.selectors.clear(),
            b"reset" => *self = Self::new(&self.name, context.all_channels),
            [b'>', ..] => self.add_password(PasswordHash::of(&rule[1..])),
            [b'#', ..] => self.add_password(PasswordHash::parse(&rule[1..])?),
            [b'<', ..] => self.remove_password(PasswordHash::of(&rule[1..]))?,
            [b'!', ..] => self.remove_password(PasswordHash::parse(&rule[1..])?)?,
            [b'(', .., b')'] => {
                let mut selector = Selector::new(context.all_channels);
                for rule in split_args(&rule[1..rule.len() - 1]).ok_or(RuleError::Syntax)? {
                    // A rule that contains quotes could not be parsed again after it is saved.
                    if rule.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
                        return Err(RuleError::Syntax);
                    }
                    selector.apply(&rule, context.commands)?;
                }
                self.selectors.push(selector);
            }
            _ => self.root.apply(rule, context.commands)?,
        }
        let is_unrestricted = self.all_selectors().any(Selector::is_unrestricted);
        self.is_unrestricted = is_unrestricted;
        Ok(())
    }

    /// Replaces all passwords with `password`, or sets `nopass` if it is empty.
    pub(crate) fn set_password(&mut self, password: &[u8]) {
        self.needs_no_password = password.is_empty();
        self.passwords = if password.is_empty() { Vec::new() } else { vec![PasswordHash::of(password)] };
    }

    /// Returns the rules that recreate this user.
    pub fn rules(&self) -> Vec<u8> {
        let mut text = if self.is_enabled { "on " } else { "off " }.to_owned();
        if self.needs_no_password {
            text.push_str("nopass ");
        }
        for hash in self.password_hashes() {
            text.push_str(&format!("#{hash} "));
        }
        [text.into_bytes(), self.permission_rules()].concat()
    }

    /// Returns the rules for this user's permissions, without its passwords.
    pub fn permission_rules(&self) -> Vec<u8> {
        let mut text = Vec::new();
        self.root.write(&mut text);
        for selector in &self.selectors {
            text.extend_from_slice(b" (");
            selector.write(&mut text);
            text.push(b')');
        }
        text
    }

    /// Creates a nameless user from the result of [`User::permission_rules`].
    pub fn from_permission_rules(text: &[u8], context: RuleContext) -> Option<Self> {
        let words: Vec<&[u8]> = text.split(|byte| *byte == b' ').collect();
        let mut user = Self::new(b"", context.all_channels);
        for rule in super::rules::merge_selectors(&words).ok()? {
            user.apply(&rule, context).ok()?;
        }
        Some(user)
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    fn add_password(&mut self, hash: PasswordHash) {
        self.needs_no_password = false;
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), RuleError> {
        let index =
            self.passwords.iter().position(|known| *known == hash).ok_or(RuleError::NoSuchPassword)?;
        self.passwords.remove(index);
        Ok(())
    }
}
