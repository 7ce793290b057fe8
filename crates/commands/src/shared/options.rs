//! The options that SET, GETEX and MSETEX share with HSETEX and HGETEX.

use pycluster_protocol::CommandError;
use pycluster_resp::Args;

use super::comparison::Comparison;
use super::expiry::{ExpiryOption, TimeFormat};

/// The command whose options are being parsed. Each command accepts a subset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OptionsCommand {
    Set,
    GetEx,
    MSetEx,
    HSetEx,
    HGetEx,
}

impl OptionsCommand {
    /// Returns whether the command stores values rather than reading them.
    fn is_store_command(self) -> bool {
        matches!(self, Self::Set | Self::MSetEx | Self::HSetEx)
    }
}

/// The condition under which a value is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Condition<'a> {
    #[default]
    Always,
    /// NX: the key does not exist.
    Missing,
    /// XX: the key exists.
    Exists,
    /// IFEQ, IFNE, IFDEQ or IFDNE: the key's current string passes the comparison.
    Compares(Comparison<'a>),
}

impl Condition<'_> {
    /// Combines two conditions. Returns `None` if they conflict.
    fn combine(self, other: Self) -> Option<Self> {
        (self == Self::Always || self == other).then_some(other)
    }
}

/// The parsed options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Options<'a> {
    pub condition: Condition<'a>,
    /// The condition on the fields of a hash: FNX or FXX.
    pub(crate) field_condition: Condition<'a>,
    /// GET: reply with the old value.
    pub get: bool,
    pub expiry: ExpiryOption,
}

impl<'a> Options<'a> {
    /// Parses the options in arguments `first..end`.
    ///
    /// # Errors
    /// `syntax error` if an option is unknown, conflicts with another, or lacks its argument.
    pub(crate) fn parse(
        args: Args<'a>,
        first: usize,
        end: usize,
        command: OptionsCommand,
    ) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = first;
        while index < end {
            let has_next = index + 1 < end;
            let keyword = args.get(index);
            if let Some(format) = TimeFormat::from_keyword(keyword) {
                // Repeating the same option is allowed, and the last one wins.
                let is_compatible = match options.expiry {
                    ExpiryOption::Unspecified => true,
                    ExpiryOption::At { format: other, .. } => other == format,
                    ExpiryOption::Keep | ExpiryOption::Persist => false,
                };
                if !is_compatible || !has_next {
                    return Err(CommandError::SYNTAX);
                }
                options.expiry = ExpiryOption::At { format, index: index + 1 };
                index += 2;
                continue;
            }
            index += options.parse_keyword(keyword, args, index, end, command).ok_or(CommandError::SYNTAX)?;
        }
        Ok(options)
    }

    /// Parses an option other than EX, PX, EXAT and PXAT. Returns the number of arguments consumed, or `None`
    /// if the option is invalid here.
    fn parse_keyword(
        &mut self,
        keyword: &[u8],
        args: Args<'a>,
        index: usize,
        end: usize,
        command: OptionsCommand,
    ) -> Option<usize> {
        let is = |name: &[u8]| keyword.eq_ignore_ascii_case(name);
        let stores = command.is_store_command();
        if stores && is(b"NX") {
            self.condition = self.condition.combine(Condition::Missing)?;
        } else if stores && is(b"XX") {
            self.condition = self.condition.combine(Condition::Exists)?;
        } else if command == OptionsCommand::HSetEx && is(b"FNX") {
            self.field_condition = self.field_condition.combine(Condition::Missing)?;
        } else if command == OptionsCommand::HSetEx && is(b"FXX") {
            self.field_condition = self.field_condition.combine(Condition::Exists)?;
        } else if command == OptionsCommand::Set && is(b"GET") {
            self.get = true;
        } else if stores && is(b"KEEPTTL") {
            self.merge_expiry(ExpiryOption::Keep)?;
        } else if !stores && is(b"PERSIST") {
            self.merge_expiry(ExpiryOption::Persist)?;
        } else if command == OptionsCommand::Set && self.condition == Condition::Always && index + 1 < end {
            self.condition = Condition::Compares(Comparison::parse(keyword, args.get(index + 1))?);
            return Some(2);
        } else {
            return None;
        }
        Some(1)
    }

    fn merge_expiry(&mut self, expiry: ExpiryOption) -> Option<()> {
        let is_compatible = self.expiry == ExpiryOption::Unspecified || self.expiry == expiry;
        self.expiry = expiry;
        is_compatible.then_some(())
    }
}
