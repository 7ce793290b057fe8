//! memcached's connection commands: `version`, `verbosity` and `quit`.

use super::{BAD_FORMAT, answer};
use crate::clients::SessionFlags;
use crate::commands::call::{Call, CommandResult};
use crate::resp::{Args, parse_u64};
use crate::version::MEMCACHED_VERSION;

/// version
pub(super) fn version(call: &mut Call<'_>, _words: Args<'_>) -> CommandResult {
    answer(call, format!("VERSION {MEMCACHED_VERSION}").as_bytes())
}

/// verbosity level [noreply]
pub(super) fn verbosity(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    parse_u64(words.get(0)).ok_or(BAD_FORMAT)?;
    answer(call, b"OK")
}

/// quit
pub(super) fn quit(call: &mut Call<'_>, _words: Args<'_>) -> CommandResult {
    call.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    Ok(())
}
