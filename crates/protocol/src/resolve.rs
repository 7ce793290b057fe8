//! Resolves a request to its command, and words the errors for an unknown one.

use pycluster_resp::{Args, truncate_at_nul};

use super::{CommandError, Entry, Registry};

impl Registry {
    /// Resolves a request's subcommand if `entry` is a container; otherwise returns `entry`. Returns `None` for
    /// an unknown subcommand.
    #[inline]
    pub fn resolve_subcommand(&self, entry: Entry, args: Args<'_>) -> Option<Entry> {
        if entry.spec.subcommands_count > 0 && args.len() > 1 {
            self.find_subcommand(entry, args.get(1))
        } else {
            Some(entry)
        }
    }

    /// Resolves the subcommand, if any, and checks the number of arguments.
    ///
    /// # Errors
    /// The command or subcommand is unknown, or has the wrong number of arguments.
    #[inline(always)]
    pub fn resolve_and_check_arity(
        &self,
        entry: Option<Entry>,
        args: Args<'_>,
    ) -> Result<Entry, CommandError> {
        let Some(first) = entry else {
            return Err(unknown_command_error(args));
        };
        let entry = self
            .resolve_subcommand(first, args)
            .ok_or_else(|| CommandError::unknown_subcommand(first.spec.name, args.get(1)))?;
        if !entry.spec.accepts_arg_count(args.len()) {
            return Err(CommandError::wrong_arity(entry.spec.name));
        }
        Ok(entry)
    }
}

/// Returns whether an unresolved request is a line of an HTTP request.
pub fn is_http_request(args: Args<'_>) -> bool {
    [&b"POST"[..], b"Host:"].iter().any(|arg| args.get(0).eq_ignore_ascii_case(arg))
}

/// Maximum number of argument bytes quoted in an error message.
const QUOTED_BYTES_MAX: usize = 128;

/// Truncates an argument for an error message, at its first NUL or at `bytes_max`.
pub(crate) fn truncate_for_error(arg: &[u8], bytes_max: usize) -> &[u8] {
    let arg = truncate_at_nul(arg);
    &arg[..arg.len().min(bytes_max)]
}

#[cold]
pub(crate) fn unknown_command_error(args: Args<'_>) -> CommandError {
    let mut list: Vec<u8> = Vec::new();
    for arg in args.iter_from(1) {
        if list.len() >= QUOTED_BYTES_MAX {
            break;
        }
        let remaining = QUOTED_BYTES_MAX - list.len();
        list.push(b'\'');
        list.extend_from_slice(truncate_for_error(arg, remaining));
        list.extend_from_slice(b"' ");
    }
    let mut text = b"ERR unknown command '".to_vec();
    text.extend_from_slice(truncate_for_error(args.get(0), QUOTED_BYTES_MAX));
    text.extend_from_slice(b"', with args beginning with: ");
    text.extend(list);
    CommandError::new(text)
}
