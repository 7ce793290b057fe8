//! Filters out ACL rules for unsupported commands. Files written by other servers contain such rules, which
//! have no effect here.

use std::collections::BTreeSet;

use pycluster_protocol::{Registry, is_category_unsupported, unsupported_feature};

/// Maximum number of distinct ignored rules to record.
const RULES_MAX: usize = 100;

/// The distinct rules that were ignored.
#[derive(Clone, Debug, Default)]
pub struct IgnoredRules(BTreeSet<String>);

impl IgnoredRules {
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns the rules of a user's line, omitting the rules for unsupported commands. A selector may span
    /// one or several arguments.
    pub(super) fn filter(&mut self, args: &[impl AsRef<[u8]>], commands: &Registry) -> Vec<Vec<u8>> {
        let filtered = |arg: &[u8]| match arg {
            [b'+' | b'-' | b'(', ..] => {
                let rules = arg.split(|byte| *byte == b' ').map(|rule| self.filter_rule(rule, commands));
                rules.collect::<Vec<_>>().join(&b' ')
            }
            _ => arg.to_vec(),
        };
        args.iter().map(AsRef::as_ref).map(filtered).collect()
    }

    /// Returns the rule unchanged unless it is ignored. For an ignored rule, returns only the surrounding
    /// selector parentheses.
    fn filter_rule(&mut self, arg: &[u8], commands: &Registry) -> Vec<u8> {
        let rule = arg.strip_prefix(b"(").unwrap_or(arg);
        let begin = arg.len() - rule.len();
        let rule = rule.strip_suffix(b")").unwrap_or(rule);
        if !is_unsupported_rule(rule, commands) {
            return arg.to_vec();
        }
        if self.0.len() < RULES_MAX {
            self.0.insert(String::from_utf8_lossy(rule).to_lowercase());
        }
        [&arg[..begin], &arg[begin + rule.len()..]].concat()
    }
}

fn is_unsupported_rule(rule: &[u8], commands: &Registry) -> bool {
    match rule {
        [b'+' | b'-', b'@', category @ ..] => is_category_unsupported(category),
        [b'+' | b'-', name @ ..] => unsupported_feature(name).is_some() && commands.find(name).is_none(),
        _ => false,
    }
}
