//! memcached's connection commands: `version`, `verbosity` and `quit`.

use pycluster_resp::{Args, parse_u64};
use pycluster_server::clients::SessionFlags;
use pycluster_system::version::MEMCACHED_VERSION;

use super::{BAD_FORMAT_ERROR, reply_line};
use crate::call::{Call, CommandResult};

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
