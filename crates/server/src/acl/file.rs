//! Parses and formats ACL files, which have one `user <name> <rule> ...` line per user.

use std::collections::BTreeMap;
use std::sync::Arc;

use pycluster_resp::split_args;

use super::error::RuleError;
use super::ignored_rules::IgnoredRules;
use super::rules::{RuleContext, is_valid_name, merge_selectors};
use super::user::User;
use super::users::Users;

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
/// Stop collecting errors at this length, because a file in the wrong format has an error on every line.
pub const ERROR_TEXT_BYTES_MAX: usize = 4_096;

impl Users {
    /// Parses the text of an ACL file. A byte-order mark and Windows line endings are accepted, and lines
    /// that start with `#` are comments, as in Redis 8. Rules for unsupported commands are ignored.
    ///
    /// # Errors
    /// Returns one message that lists the errors, each with `path` and its line number. It contains no
    /// passwords.
    pub fn parse(text: &[u8], path: &str, context: RuleContext) -> Result<Self, Vec<u8>> {
        let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        let mut users = BTreeMap::new();
        let mut errors = Vec::new();
        let mut ignored_rules = IgnoredRules::default();
        for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
            let line = line.trim_ascii();
            if !line.is_empty() && !line.starts_with(b"#") && errors.len() < ERROR_TEXT_BYTES_MAX {
                let location = format!("{path}:{}", index + 1);
                parse_line(line, &mut users, &location, context, &mut ignored_rules, &mut errors);
            }
        }
        if errors.is_empty() {
            return Ok(Self::new(users, ignored_rules));
        }
        errors.extend_from_slice(
            b"WARNING: ACL errors detected, no change to the previously active ACL rules was performed",
        );
        Err(errors)
    }

    /// Parses the `user` lines of a configuration, given without the `user` keyword. Arguments are split as
    /// in configuration files, so arguments that contain spaces must be quoted.
    ///
    /// # Errors
    /// Returns the first error found.
    pub fn from_settings(lines: &[u8], context: RuleContext) -> Result<Self, String> {
        let mut users = BTreeMap::new();
        let mut ignored_rules = IgnoredRules::default();
        for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty()) {
            let args = split_args(line).ok_or("Unbalanced quotes in configuration line")?;
            let [name, rules @ ..] = args.as_slice() else { continue };
            let display_name = String::from_utf8_lossy(name);
            let declaration_error = |reason: &dyn std::fmt::Display| {
                format!("Error in user declaration '{display_name}': {reason}")
            };
            if !is_valid_name(name) {
                return Err(declaration_error(&"Spaces not allowed in ACL usernames"));
            }
            let rules = ignored_rules.filter(rules, context.commands);
            let rules: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
            let rules = merge_selectors(&rules)
                .map_err(|_| declaration_error(&"Unmatched parenthesis in acl selector"))?;
            let mut user = User::new(name, context.all_channels);
            for rule in &rules {
                user.apply(rule, context).map_err(|error| match error {
                    RuleError::UnknownCommand => {
                        declaration_error(&format!("{error}: '{}'", String::from_utf8_lossy(rule)))
                    }
                    _ => declaration_error(&error),
                })?;
            }
            if users.insert(name.clone(), Arc::new(user)).is_some() {
                return Err(declaration_error(
                    &"Duplicate user found. A user can only be defined once in config files",
                ));
            }
        }
        Ok(Self::new(users, ignored_rules))
    }

    /// Formats all users as an ACL file.
    pub fn to_text(&self) -> Vec<u8> {
        self.iter().flat_map(|user| [format_user(user), b"\n".to_vec()].concat()).collect()
    }
}

/// Formats a user as a line of ACL LIST or of an ACL file.
pub fn format_user(user: &User) -> Vec<u8> {
    [b"user ", user.name(), b" ", &user.rules()].concat()
}

fn parse_line(
    line: &[u8],
    users: &mut BTreeMap<Vec<u8>, Arc<User>>,
    location: &str,
    context: RuleContext,
    ignored_rules: &mut IgnoredRules,
    errors: &mut Vec<u8>,
) {
    let args: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [b"user", name, rules @ ..] = args.as_slice() else {
        errors
            .extend(format!("{location} should start with user keyword followed by the username. ").bytes());
        return;
    };
    let display_name = String::from_utf8_lossy(name);
    if !is_valid_name(name) {
        errors
            .extend(format!("'{location}: username '{display_name}' contains invalid characters. ").bytes());
        return;
    }
    if users.contains_key(*name) {
        let line = location.rsplit(':').next().unwrap_or_default();
        errors.extend(format!("WARNING: Duplicate user '{display_name}' found on line {line}. ").bytes());
        return;
    }
    let mut user = User::new(name, context.all_channels);
    let rules = ignored_rules.filter(rules, context.commands);
    let rules: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
    let Ok(rules) = merge_selectors(&rules) else {
        errors.extend(format!("{location}: Unmatched parenthesis in selector definition. ").bytes());
        return;
    };
    let mut has_reported = false;
    for rule in &rules {
        match user.apply(rule.trim_ascii(), context) {
            Ok(()) => {}
            // Command names are not secret, so the rule can be quoted.
            Err(error @ RuleError::UnknownCommand) => {
                let rule = String::from_utf8_lossy(rule);
                errors.extend(format!("{location}: Error in applying operation '{rule}': {error}. ").bytes());
            }
            Err(error) => {
                // Report only the first error, because it may be the cause of the later errors.
                if !std::mem::replace(&mut has_reported, true) {
                    let hint = if is_quoted(rule) { " (rules must not be quoted)" } else { "" };
                    errors.extend(format!("{location}: {error}{hint}. ").bytes());
                }
            }
        }
    }
    users.insert(name.to_vec(), Arc::new(user));
}

/// Returns whether a rule starts with a straight or typographic quotation mark.
fn is_quoted(rule: &[u8]) -> bool {
    ["\"", "'", "\u{201C}", "\u{201D}", "\u{201E}", "\u{2018}", "\u{2019}", "\u{AB}"]
        .iter()
        .any(|mark| rule.starts_with(mark.as_bytes()))
}
