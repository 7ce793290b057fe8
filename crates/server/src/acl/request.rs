//! Finds the databases, keys and channels that a command accesses, for ACL checks.

use std::ops::ControlFlow;

use pycluster_protocol::{
    BeginSearch, Category, CommandSpec, Entry, FindKeys, Flags, KeyFlags, KeySpec, for_each_key,
    keys_and_flags,
};
use pycluster_resp::{Args, parse_i64};

use super::denial::Denial;
use super::pattern::Access;

/// Commands that access every database.
const ALL_DATABASE_COMMANDS: [&str; 2] = ["flushall", "cluster|flushslot"];

/// A command invocation to be checked against the ACL.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub(super) spec: &'static CommandSpec,
    pub(super) id: usize,
    pub(super) args: Args<'a>,
    db: usize,
    db_count: usize,
}

impl<'a> Request<'a> {
    /// Creates a request for a command that runs in database `db`, on a server with `db_count` databases.
    #[inline]
    pub fn new(entry: Entry, args: Args<'a>, db: usize, db_count: usize) -> Self {
        Self { spec: entry.spec, id: entry.id, args, db, db_count }
    }

    /// Checks that the command accesses only allowed databases.
    pub(super) fn check_databases(&self, allows: impl Fn(usize) -> bool) -> Result<(), Denial> {
        let spec = self.spec;
        for index in self.db_arg_indexes().unwrap_or_default() {
            // The command itself rejects an invalid database number.
            let Some(db) = self.parse_db_arg(index) else { break };
            if !allows(db) {
                return Err(Denial::Database(index));
            }
        }
        let refused = if ALL_DATABASE_COMMANDS.contains(&spec.name) {
            !(0..self.db_count).all(allows)
        } else {
            let key_categories = Category::KEYSPACE.union(Category::READ).union(Category::WRITE);
            // Shard channels are routed like keys but belong to no database.
            let has_keys = spec.key_specs.iter().any(|keys| !keys.flags.contains(KeyFlags::NOT_KEY));
            let uses_selected_db = !matches!(spec.name, "select" | "swapdb")
                && (has_keys || spec.categories().intersects(key_categories));
            uses_selected_db && !allows(self.db)
        };
        if refused { Err(Denial::Database(0)) } else { Ok(()) }
    }

    /// Returns the indexes of the arguments that are database numbers, or `None` if there are none or they
    /// are malformed.
    fn db_arg_indexes(&self) -> Option<Vec<usize>> {
        let found = match self.spec.name {
            "select" => vec![1],
            "swapdb" => vec![1, 2],
            "move" => vec![2],
            "copy" => self.copy_command_db_arg_indexes()?,
            _ => return None,
        };
        found.iter().all(|index| self.parse_db_arg(*index).is_some()).then_some(found)
    }

    fn copy_command_db_arg_indexes(&self) -> Option<Vec<usize>> {
        let (mut found, mut index) = (Vec::new(), 3);
        while index < self.args.len() {
            let option = self.args.get(index);
            if option.eq_ignore_ascii_case(b"DB") && index + 1 < self.args.len() {
                found.push(index + 1);
                index += 2;
            } else if option.eq_ignore_ascii_case(b"REPLACE") {
                index += 1;
            } else {
                return None;
            }
        }
        Some(found)
    }

    fn parse_db_arg(&self, index: usize) -> Option<usize> {
        parse_i64(self.args.get(index))
            .and_then(|db| usize::try_from(db).ok())
            .filter(|db| *db < self.db_count)
    }

    /// Checks that all of the command's keys are allowed. If the keys cannot be extracted, the check passes
    /// and the command itself fails.
    #[inline]
    pub(super) fn check_keys(&self, allows: impl Fn(&[u8], Access) -> bool) -> Result<(), Denial> {
        let check = |flags: KeyFlags, index: usize| {
            let allowed = allows(self.args.get(index), Access::required_by(flags));
            if allowed { Ok(()) } else { Err(Denial::Key(index)) }
        };
        match self.spec.key_specs {
            [] => Ok(()),
            // Fast path for nearly all commands: a single key at a fixed index.
            [
                KeySpec {
                    begin: BeginSearch::Index(index),
                    find: FindKeys::Range { last: 0, .. },
                    flags,
                    ..
                },
            ] if self.spec.key_finder.is_none() && !flags.contains(KeyFlags::NOT_KEY) => {
                check(*flags, *index)
            }
            _ => self.check_all_keys(check),
        }
    }

    fn check_all_keys(&self, check: impl Fn(KeyFlags, usize) -> Result<(), Denial>) -> Result<(), Denial> {
        if self.spec.key_finder.is_some() {
            let keys = keys_and_flags(self.spec, self.args).unwrap_or_default();
            return keys.into_iter().try_for_each(|(index, flags)| check(flags, index));
        }
        let mut result = ControlFlow::Continue(());
        let found = for_each_key(self.spec, self.args, |flags, index| {
            if result.is_continue()
                && !flags.contains(KeyFlags::NOT_KEY)
                && let Err(denial) = check(flags, index)
            {
                result = ControlFlow::Break(denial);
            }
        });
        match result {
            ControlFlow::Break(denial) if found.is_ok() => Err(denial),
            _ => Ok(()),
        }
    }

    /// Checks that the command publishes or subscribes only to allowed channels. The second argument of
    /// `allows` is true for a pattern.
    #[inline]
    pub(super) fn check_channels(&self, allows: impl Fn(&[u8], bool) -> bool) -> Result<(), Denial> {
        if !self.spec.flags.contains(Flags::PUBSUB) {
            return Ok(());
        }
        let end = match self.spec.name {
            "publish" | "spublish" => 2,
            "subscribe" | "ssubscribe" | "psubscribe" => self.args.len(),
            _ => return Ok(()),
        };
        let is_pattern = self.spec.name == "psubscribe";
        match (1..end).find(|index| !allows(self.args.get(*index), is_pattern)) {
            Some(index) => Err(Denial::Channel(index)),
            None => Ok(()),
        }
    }
}
