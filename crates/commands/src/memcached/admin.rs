//! memcached's administrative commands. Those that tune its slab allocator or LRU have no effect here.

use pycluster_protocol::CommandError;
use pycluster_resp::{Args, parse_i64, parse_u64};

use super::dump::{metadump, mgdump};
use super::{BAD_FORMAT_ERROR, reply_line};
use crate::admin::control::forward_to_python;
use crate::admin::server::config::change_for_client;
use crate::call::{Call, CommandResult};

const GENERIC_ERROR: CommandError = CommandError::from_static("ERROR");
const MEMLIMIT_MB_MIN: u64 = 8;
const MEMLIMIT_MB_MAX: u64 = 1_000_000_000;

/// cache_memlimit megabytes [noreply]
pub(super) fn cache_memlimit(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let megabytes = parse_u64(extra_args.get(0)).ok_or(GENERIC_ERROR)?;
    if megabytes < MEMLIMIT_MB_MIN {
        return reply_line(call, b"MEMLIMIT_TOO_SMALL cannot set maxbytes to less than 8m");
    }
    if megabytes > MEMLIMIT_MB_MAX {
        return reply_line(call, b"MEMLIMIT_ADJUST_FAILED input value is megabytes not bytes");
    }
    let value = format!("{megabytes}mb");
    let is_done = change_for_client(call, vec![(b"maxmemory", value.as_bytes())])?;
    if is_done { reply_line(call, b"OK") } else { Ok(()) }
}

/// lru_crawler (metadump | mgdump) classes. The subcommands that control memcached's crawler thread are
/// accepted and ignored.
pub(super) fn lru_crawler(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    match (extra_args.get(0), extra_args.len()) {
        (b"metadump", 2) => metadump(call),
        (b"mgdump", 2) => mgdump(call),
        (b"enable" | b"disable", 1) | (b"crawl", 2) => reply_line(call, b"OK"),
        (b"sleep" | b"tocrawl", 2) => {
            parse_u64(extra_args.get(1)).ok_or(BAD_FORMAT_ERROR)?;
            reply_line(call, b"OK")
        }
        _ => Err(GENERIC_ERROR),
    }
}

/// slabs automove ..., or slabs reassign source destination. All values are in one slab class, so there is
/// nothing to move.
pub(super) fn slabs(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    match extra_args.get(0) {
        b"automove" if extra_args.len() > 1 => reply_line(call, b"OK"),
        b"reassign" if extra_args.len() == 3 => {
            let [source, destination] =
                [1, 2].map(|index| parse_i64(extra_args.get(index)).ok_or(BAD_FORMAT_ERROR));
            if source? == destination? {
                reply_line(call, b"SAME src and dst class are identical")
            } else {
                reply_line(call, b"NOSPARE source class has no spare pages")
            }
        }
        _ => Err(GENERIC_ERROR),
    }
}

/// lru (tune | mode | temp_ttl) ...
pub(super) fn lru(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    match extra_args.get(0) {
        b"tune" | b"mode" | b"temp_ttl" if extra_args.len() > 1 => reply_line(call, b"OK"),
        _ => Err(GENERIC_ERROR),
    }
}

/// watch ...: not supported. Use MONITOR on a RESP port, which shows more.
pub(super) fn watch(_call: &mut Call<'_>, _extra_args: Args<'_>) -> CommandResult {
    Err(CommandError::from_static("CLIENT_ERROR watch commands not allowed"))
}

/// shutdown [graceful]
pub(super) fn shutdown(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    if !call.server.config.memcached_shutdown {
        return Err(CommandError::from_static("ERROR: shutdown not enabled"));
    }
    match extra_args.get(0) {
        b"" | b"graceful" => forward_to_python(call),
        _ => Err(CommandError::from_static("CLIENT_ERROR invalid shutdown mode")),
    }
}
