//! An ACL selector: one self-contained set of permissions.

use pycluster_protocol::{Entry, Flags, Registry};
use pycluster_resp::glob::Pattern;

use super::commands::AllowedCommands;
use super::databases::Databases;
use super::denial::Denial;
use super::error::RuleError;
use super::pattern::{Access, AllowedNames, KeyPattern};
use super::request::Request;
use super::rules::is_valid_name;

/// A set of allowed commands, keys, channels and databases. A request is allowed only if a single selector
/// allows the entire request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    commands: AllowedCommands,
    keys: AllowedNames<KeyPattern>,
    channels: AllowedNames<Pattern>,
    databases: Databases,
}

impl Selector {
    /// Creates a selector that allows no commands or keys. Channels follow `acl-pubsub-default`.
    pub(super) fn new(all_channels: bool) -> Self {
        Self {
            commands: AllowedCommands::new(false),
            keys: AllowedNames::NONE,
            channels: if all_channels { AllowedNames::All } else { AllowedNames::NONE },
            databases: Databases::All,
        }
    }

    /// Creates a selector that allows everything.
    pub(super) fn unrestricted() -> Self {
        Self {
            commands: AllowedCommands::new(true),
            keys: AllowedNames::All,
            channels: AllowedNames::All,
            databases: Databases::All,
        }
    }

    /// Returns whether the selector allows everything.
    pub(super) fn is_unrestricted(&self) -> bool {
        self.commands.allows_all()
            && self.keys.allows_all()
            && self.channels.allows_all()
            && self.databases.allows_all()
    }

    /// Applies a command, key, channel or database rule.
    pub(super) fn apply(&mut self, rule: &[u8], registry: &Registry) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.keys = AllowedNames::All,
            b"resetkeys" => self.keys = AllowedNames::NONE,
            b"allchannels" | b"&*" => self.channels = AllowedNames::All,
            b"resetchannels" => self.channels = AllowedNames::NONE,
            b"alldbs" => self.databases = Databases::All,
            b"resetdbs" => self.databases = Databases::Only(Vec::new()),
            b"allcommands" | b"+@all" => self.commands = AllowedCommands::new(true),
            b"nocommands" | b"-@all" => self.commands = AllowedCommands::new(false),
            [b'd', b'b', b'=', numbers @ ..] => self.databases = Databases::parse(numbers)?,
            [b'+', name @ ..] => self.commands.apply_rule(registry, true, name)?,
            [b'-', name @ ..] => self.commands.apply_rule(registry, false, name)?,
            [b'~' | b'%', ..] => self.add_keys(rule)?,
            [b'&', ..] => self.add_channels(&rule[1..])?,
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let AllowedNames::Only(patterns) = &mut self.keys else {
            return Err(RuleError::KeysAfterAllKeys);
        };
        let (access, pattern) = split_access(rule)?;
        if !is_valid_name(pattern) {
            return Err(RuleError::Syntax);
        }
        match patterns.iter_mut().find(|known| known.pattern.text() == pattern) {
            Some(known) => known.access |= access,
            None => patterns.push(KeyPattern { access, pattern: Pattern::new(pattern) }),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        let AllowedNames::Only(patterns) = &mut self.channels else {
            return Err(RuleError::ChannelsAfterAllChannels);
        };
        if !is_valid_name(pattern) {
            return Err(RuleError::Syntax);
        }
        if !patterns.iter().any(|known| known.text() == pattern) {
            patterns.push(Pattern::new(pattern));
        }
        Ok(())
    }

    /// Checks that this selector allows the entire request.
    #[inline]
    pub(super) fn check(&self, request: &Request<'_>) -> Result<(), Denial> {
        if !self.databases.allows_all() {
            request.check_databases(|db| self.databases.contains(db))?;
        }
        if !self.commands.allows(request.spec, request.id, request.args) {
            return Err(Denial::Command);
        }
        if let AllowedNames::Only(patterns) = &self.keys {
            request.check_keys(|key, access| matches_key(patterns, key, access))?;
        }
        if let AllowedNames::Only(patterns) = &self.channels {
            request.check_channels(|channel, is_pattern| matches_channel(patterns, channel, is_pattern))?;
        }
        Ok(())
    }

    /// Returns whether this selector allows every request of a command.
    pub(super) fn allows_any_args(&self, entry: Entry) -> bool {
        self.commands.allows_any_args(entry.id)
            && self.keys.allows_all()
            && self.databases.allows_all()
            && (self.channels.allows_all() || !entry.spec.flags.contains(Flags::PUBSUB))
    }

    /// Returns whether `access` is granted for every key.
    pub(super) fn covers_all_keys(&self, access: Access) -> bool {
        let is_all = |known: &KeyPattern| known.access.contains(access) && known.pattern.text() == b"*";
        self.keys.allows_all() || self.keys.patterns().iter().any(is_all)
    }

    /// Returns whether one pattern grants `access` for every key that starts with `prefix`.
    pub(super) fn covers_prefix(&self, prefix: &[u8], access: Access) -> bool {
        let covers = |known: &KeyPattern| {
            known.access.contains(access) && known.pattern.matches_all_with_prefix(prefix)
        };
        self.keys.patterns().iter().any(covers)
    }

    /// Returns whether the value of `key` in database `db` may be read.
    pub(super) fn allows_key_read(&self, db: usize, key: &[u8]) -> bool {
        (self.databases.allows_all() || self.databases.contains(db))
            && (self.keys.allows_all() || matches_key(self.keys.patterns(), key, Access::READ))
    }

    /// Returns whether the values of all keys in database `db` may be read.
    pub(super) fn allows_all_key_reads(&self, db: usize) -> bool {
        (self.databases.allows_all() || self.databases.contains(db)) && self.keys.allows_all()
    }

    /// Returns whether all channels are allowed.
    pub(super) fn has_all_channels(&self) -> bool {
        self.channels.allows_all()
    }

    /// Returns the channel patterns, or an empty slice if all channels are allowed.
    pub(super) fn channel_patterns(&self) -> &[Pattern] {
        self.channels.patterns()
    }

    /// Formats the command permissions as rules.
    pub fn command_rules(&self) -> String {
        self.commands.to_rules()
    }

    /// Formats the key permissions as rules.
    pub fn key_rules(&self) -> Vec<u8> {
        if self.keys.allows_all() {
            return b"~*".to_vec();
        }
        join_patterns(self.keys.patterns(), KeyPattern::write)
    }

    /// Formats the channel permissions as rules.
    pub fn channel_rules(&self) -> Vec<u8> {
        if self.channels.allows_all() {
            return b"&*".to_vec();
        }
        join_patterns(self.channels.patterns(), |pattern, text| {
            text.push(b'&');
            text.extend_from_slice(pattern.text());
        })
    }

    /// Formats the database permissions as a rule, or returns an empty string if no database is allowed.
    pub fn database_rule(&self) -> String {
        match &self.databases {
            Databases::Only(numbers) if numbers.is_empty() => String::new(),
            databases => databases.to_rule(),
        }
    }

    /// Appends the space-separated rules that recreate this selector.
    pub(super) fn write(&self, text: &mut Vec<u8>) {
        let mut add = |rules: &[u8]| {
            if !rules.is_empty() {
                text.extend_from_slice(rules);
                text.push(b' ');
            }
        };
        add(&self.key_rules());
        if !self.channels.allows_all() {
            add(b"resetchannels");
        }
        add(&self.channel_rules());
        if !self.databases.allows_all() {
            add(self.databases.to_rule().as_bytes());
        }
        text.extend_from_slice(self.command_rules().as_bytes());
    }
}

/// Returns whether any of the patterns grants `access` to `key`.
#[inline]
fn matches_key(patterns: &[KeyPattern], key: &[u8], access: Access) -> bool {
    patterns.iter().any(|known| known.access.contains(access) && known.pattern.matches(key))
}

/// Returns whether any of the patterns allows `channel`. A PSUBSCRIBE pattern must equal one of the allowed
/// patterns literally.
pub(super) fn matches_channel(patterns: &[Pattern], channel: &[u8], is_pattern: bool) -> bool {
    patterns.iter().any(|known| if is_pattern { known.text() == channel } else { known.matches(channel) })
}

/// Splits a `~`, `%R~`, `%W~` or `%RW~` rule into the granted access and the pattern.
fn split_access(rule: &[u8]) -> Result<(Access, &[u8]), RuleError> {
    if let Some(pattern) = rule.strip_prefix(b"~") {
        return Ok((Access::all(), pattern));
    }
    let mut access = Access::empty();
    for (index, byte) in rule.iter().enumerate().skip(1) {
        let letter = match byte.to_ascii_uppercase() {
            b'R' => Access::READ,
            b'W' => Access::WRITE,
            b'~' if !access.is_empty() => return Ok((access, &rule[index + 1..])),
            _ => return Err(RuleError::Syntax),
        };
        if access.contains(letter) {
            return Err(RuleError::Syntax);
        }
        access |= letter;
    }
    // Like Valkey, treat a rule without `~` as having an empty pattern.
    if access.is_empty() { Err(RuleError::Syntax) } else { Ok((access, &[])) }
}

fn join_patterns<P>(patterns: &[P], write: impl Fn(&P, &mut Vec<u8>)) -> Vec<u8> {
    let mut text = Vec::new();
    for (index, pattern) in patterns.iter().enumerate() {
        if index > 0 {
            text.push(b' ');
        }
        write(pattern, &mut text);
    }
    text
}
