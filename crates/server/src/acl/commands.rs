//! The commands that a selector allows, and the rules that define them.

use pycluster_protocol::{CATEGORY_NAMES, Category, CommandSpec, Entry, Flags, Registry};
use pycluster_resp::Args;

use super::error::RuleError;
use super::rules::is_valid_name;

const WORD_BITS: usize = u64::BITS as usize;

/// The command permissions of a selector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AllowedCommands {
    /// The rules start with `+@all`, so commands are allowed by default.
    begins_with_all: bool,
    /// One bit per command id. Commands beyond the end of the vector have the default permission.
    bits: Vec<u64>,
    /// Pairs of command id and lowercase first argument. The command is allowed with that argument even if
    /// its bit is clear.
    first_args: Vec<(usize, Vec<u8>)>,
    /// The rules applied since `+@all` or `-@all`, each as `+name` or `-name`. Superseded rules are removed.
    rules: Vec<String>,
}

impl AllowedCommands {
    /// Creates a set that allows either all commands or none.
    pub(super) fn new(all: bool) -> Self {
        Self { begins_with_all: all, bits: Vec::new(), first_args: Vec::new(), rules: Vec::new() }
    }

    /// Returns whether every command is allowed.
    pub(super) fn allows_all(&self) -> bool {
        self.begins_with_all && self.bits.iter().all(|bits| *bits == u64::MAX)
    }

    /// Returns whether the command may run with these arguments.
    #[inline]
    pub(super) fn allows(&self, spec: &CommandSpec, id: usize, args: Args<'_>) -> bool {
        self.allows_any_args(id)
            || spec.flags.contains(Flags::NO_AUTH)
            || self
                .first_args
                .iter()
                .any(|(command, arg)| *command == id && args.get(1).eq_ignore_ascii_case(arg))
    }

    /// Returns whether the command may run whatever its first argument is.
    #[inline]
    pub(super) fn allows_any_args(&self, id: usize) -> bool {
        let bits = self.bits.get(id / WORD_BITS).copied().unwrap_or_else(|| self.default_bits());
        bits >> (id % WORD_BITS) & 1 == 1
    }

    /// Returns the bits for commands that no rule has mentioned.
    fn default_bits(&self) -> u64 {
        if self.begins_with_all { u64::MAX } else { 0 }
    }

    /// Applies `+name`, `-name`, `+@category` or `-@category`.
    pub(super) fn apply_rule(&mut self, known: &Registry, allow: bool, name: &[u8]) -> Result<(), RuleError> {
        if let Some(category) = name.strip_prefix(b"@") {
            let category = find_category(category).ok_or(RuleError::UnknownCommand)?;
            self.set_category(known, category, allow);
        } else if let Some(entry) = find_command(known, name) {
            self.set_command(entry, allow);
        } else if allow && name.contains(&b'|') {
            self.allow_first_arg(known, name)?;
        } else {
            return Err(RuleError::UnknownCommand);
        }
        self.record_rule(allow, &String::from_utf8_lossy(name).to_ascii_lowercase());
        Ok(())
    }

    /// Formats the permissions as ACL rules.
    pub(super) fn to_rules(&self) -> String {
        let mut text = if self.begins_with_all { "+@all" } else { "-@all" }.to_owned();
        for rule in &self.rules {
            text.push(' ');
            text.push_str(rule);
        }
        text
    }

    fn set_category(&mut self, known: &Registry, category: Category, allow: bool) {
        for &entry in known.top_level() {
            if entry.spec.categories().contains(category) {
                self.set_command(entry, allow);
            }
            for subcommand in known.subcommands(entry) {
                if subcommand.spec.categories().contains(category) {
                    self.set_bit(subcommand.id, allow);
                }
            }
        }
    }

    /// Allows or denies a command together with all its subcommands.
    fn set_command(&mut self, entry: Entry, allow: bool) {
        self.first_args.retain(|(command, _)| *command != entry.id);
        for id in entry.id..=entry.id + entry.spec.subcommands_count {
            self.set_bit(id, allow);
        }
    }

    fn set_bit(&mut self, id: usize, allow: bool) {
        let (word, bit) = (id / WORD_BITS, 1 << (id % WORD_BITS));
        if word >= self.bits.len() {
            self.bits.resize(word + 1, self.default_bits());
        }
        let bits = &mut self.bits[word];
        *bits = if allow { *bits | bit } else { *bits & !bit };
    }

    /// Applies `+command|argument` for a command that has no subcommands.
    fn allow_first_arg(&mut self, known: &Registry, name: &[u8]) -> Result<(), RuleError> {
        let end = name.iter().rposition(|byte| *byte == b'|').unwrap_or(name.len());
        let (command, arg) = (&name[..end], &name[(end + 1).min(name.len())..]);
        let entry = find_command(known, command).ok_or(RuleError::UnknownCommand)?;
        if entry.spec.name.contains('|') {
            return Err(RuleError::FirstArgOfSubcommand);
        }
        // The rule is stored as text for ACL LIST and ACL SAVE.
        if arg.is_empty() || !is_valid_name(arg) || std::str::from_utf8(arg).is_err() {
            return Err(RuleError::Syntax);
        }
        if entry.spec.subcommands_count > 0 {
            return Err(RuleError::UnknownCommand);
        }
        let allowed = (entry.id, arg.to_ascii_lowercase());
        if !self.first_args.contains(&allowed) {
            self.first_args.push(allowed);
        }
        Ok(())
    }

    /// Records a rule and drops the rules that it supersedes: the rules for the same name and for that
    /// command's subcommands.
    fn record_rule(&mut self, allow: bool, name: &str) {
        self.rules.retain(|rule| {
            let rest = rule[1..].strip_prefix(name);
            !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        });
        self.rules.push(format!("{}{name}", if allow { '+' } else { '-' }));
    }
}

/// Looks up the command table entry of a command, or of a subcommand given as `container|name`.
fn find_command(known: &Registry, name: &[u8]) -> Option<Entry> {
    let mut parts = name.splitn(2, |byte| *byte == b'|');
    let entry = known.find(parts.next()?)?;
    match parts.next() {
        None => Some(entry),
        Some(subcommand) => known.find_subcommand(entry, subcommand),
    }
}

/// Looks up a category by its name, given without the `@`.
pub fn find_category(name: &[u8]) -> Option<Category> {
    let found = CATEGORY_NAMES.iter().find(|(_, known)| known.as_bytes().eq_ignore_ascii_case(name));
    found.map(|(category, _)| *category)
}
