//! The commands that a selector allows, and the rules that say so.

use super::error::RuleError;
use super::rules::is_name;
use crate::command_table::{CATEGORY_NAMES, Category, CommandSpec, Entry, Flags, Registry};
use crate::resp::Args;

const WORD_BITS: usize = u64::BITS as usize;

/// Which commands may be run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AllowedCommands {
    /// It began with `+@all`: what nothing else is said of is allowed.
    begins_with_all: bool,
    /// A bit for every command, by its number; those behind the end are as they were at the beginning.
    bits: Vec<u64>,
    /// Commands that are not allowed unless their first argument is this one, in lower case.
    first_args: Vec<(usize, Vec<u8>)>,
    /// What was said since `+@all` or `-@all`, each as `+name` or `-name`, without what is outdated.
    rules: Vec<String>,
}

impl AllowedCommands {
    /// All commands, or none.
    pub(super) fn new(all: bool) -> Self {
        Self { begins_with_all: all, bits: Vec::new(), first_args: Vec::new(), rules: Vec::new() }
    }

    /// Whether no command is refused.
    pub(super) fn are_all(&self) -> bool {
        self.begins_with_all && self.bits.iter().all(|bits| *bits == u64::MAX)
    }

    /// Whether a command may be run with these arguments.
    #[inline]
    pub(super) fn allow(&self, spec: &CommandSpec, id: usize, args: Args<'_>) -> bool {
        let bits = self.bits.get(id / WORD_BITS).copied().unwrap_or_else(|| self.untouched());
        bits >> (id % WORD_BITS) & 1 == 1
            || spec.flags.contains(Flags::NO_AUTH)
            || self
                .first_args
                .iter()
                .any(|(command, arg)| *command == id && args.get(1).eq_ignore_ascii_case(arg))
    }

    /// The bits of commands of which nothing was said.
    fn untouched(&self) -> u64 {
        if self.begins_with_all { u64::MAX } else { 0 }
    }

    /// Follow `+name`, `-name`, `+@category` or `-@category`.
    pub(super) fn apply(&mut self, known: &Registry, allow: bool, name: &[u8]) -> Result<(), RuleError> {
        if let Some(category) = name.strip_prefix(b"@") {
            let category = category_of(category).ok_or(RuleError::UnknownCommand)?;
            self.set_category(known, category, allow);
        } else if let Some(entry) = find(known, name) {
            self.set(entry, allow);
        } else if allow && name.contains(&b'|') {
            self.allow_first_arg(known, name)?;
        } else {
            return Err(RuleError::UnknownCommand);
        }
        self.note(allow, &String::from_utf8_lossy(name).to_lowercase());
        Ok(())
    }

    /// The rules that make it.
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
                self.set(entry, allow);
            }
            for subcommand in known.subcommands(entry) {
                if subcommand.spec.categories().contains(category) {
                    self.set_bit(subcommand.id, allow);
                }
            }
        }
    }

    /// Allow a command with all its subcommands, or refuse them.
    fn set(&mut self, entry: Entry, allow: bool) {
        self.first_args.retain(|(command, _)| *command != entry.id);
        for id in entry.id..=entry.id + entry.spec.subcommands_count {
            self.set_bit(id, allow);
        }
    }

    fn set_bit(&mut self, id: usize, allow: bool) {
        let (word, bit) = (id / WORD_BITS, 1 << (id % WORD_BITS));
        if word >= self.bits.len() {
            self.bits.resize(word + 1, self.untouched());
        }
        let bits = &mut self.bits[word];
        *bits = if allow { *bits | bit } else { *bits & !bit };
    }

    /// Follow `+command|argument`, where the command has no subcommands of its own.
    fn allow_first_arg(&mut self, known: &Registry, name: &[u8]) -> Result<(), RuleError> {
        let end = name.iter().rposition(|byte| *byte == b'|').unwrap_or(name.len());
        let (command, arg) = (&name[..end], &name[(end + 1).min(name.len())..]);
        let entry = find(known, command).ok_or(RuleError::UnknownCommand)?;
        if entry.spec.name.contains('|') {
            return Err(RuleError::FirstArgOfSubcommand);
        }
        if arg.is_empty() || !is_name(arg) {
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

    /// Keep a rule in mind, and forget those that it replaces: of the same name, and of subcommands of that name.
    fn note(&mut self, allow: bool, name: &str) {
        self.rules.retain(|rule| {
            let rest = rule[1..].strip_prefix(name);
            !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        });
        self.rules.push(format!("{}{name}", if allow { '+' } else { '-' }));
    }
}

/// The row of a command, or of a subcommand as `container|name`.
fn find(known: &Registry, name: &[u8]) -> Option<Entry> {
    let mut parts = name.splitn(2, |byte| *byte == b'|');
    let entry = known.find(parts.next()?)?;
    match parts.next() {
        None => Some(entry),
        Some(subcommand) => known.find_subcommand(entry, subcommand),
    }
}

/// The category of a name without its `@`.
pub fn category_of(name: &[u8]) -> Option<Category> {
    let found = CATEGORY_NAMES.iter().find(|(_, known)| known.as_bytes().eq_ignore_ascii_case(name));
    found.map(|(category, _)| *category)
}
