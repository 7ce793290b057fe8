//! memcached's connection commands: `version`, `verbosity` and `quit`.

use super::{BAD_FORMAT_ERROR, reply_line};
use crate::clients::SessionFlags;
use crate::commands::call::{Call, CommandResult};
use crate::resp::{Args, parse_u64};
use crate::version::MEMCACHED_VERSION;

/// version
pub(super) fn version(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    reply_line(call, format!("VERSION {MEMCACHED_VERSION}").as_bytes())
}

/// verbosity level [noreply]
pub(super) fn verbosity(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    parse_u64(extra_args.get(0)).ok_or(BAD_FORMAT_ERROR)?;
    reply_line(call, b"OK")
}

/// quit
pub(super) fn quit(call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    call.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    Ok(())
}
