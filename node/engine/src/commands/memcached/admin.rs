//! memcached's administrative commands. Those that tune its slab allocator or LRU have no effect here.

use super::dump::{metadump, mgdump};
use super::{BAD_FORMAT, answer};
use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};
use crate::commands::control::to_python;
use crate::commands::server::config::change_for_client;
use crate::resp::{Args, parse_i64, parse_u64};

const ERROR: CommandError = CommandError::text("ERROR");
const MEGABYTES_MIN: u64 = 8;
const MEGABYTES_MAX: u64 = 1_000_000_000;

/// cache_memlimit megabytes [noreply]
pub(super) fn cache_memlimit(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    let megabytes = parse_u64(words.get(0)).ok_or(ERROR)?;
    if megabytes < MEGABYTES_MIN {
        return answer(call, b"MEMLIMIT_TOO_SMALL cannot set maxbytes to less than 8m");
    }
    if megabytes > MEGABYTES_MAX {
        return answer(call, b"MEMLIMIT_ADJUST_FAILED input value is megabytes not bytes");
    }
    let value = format!("{megabytes}mb");
    change_for_client(call, vec![(b"maxmemory", value.as_bytes())])?;
    answer(call, b"OK")
}

/// lru_crawler (metadump | mgdump) classes. The subcommands that control memcached's crawler thread are
/// accepted and ignored.
pub(super) fn lru_crawler(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    match (words.get(0), words.len()) {
        (b"metadump", 2) => metadump(call),
        (b"mgdump", 2) => mgdump(call),
        (b"enable" | b"disable", 1) | (b"crawl", 2) => answer(call, b"OK"),
        (b"sleep" | b"tocrawl", 2) => {
            parse_u64(words.get(1)).ok_or(BAD_FORMAT)?;
            answer(call, b"OK")
        }
        _ => Err(ERROR),
    }
}

/// slabs automove ..., or slabs reassign source destination. All values are in one slab class, so there is
/// nothing to move.
pub(super) fn slabs(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    match words.get(0) {
        b"automove" if words.len() > 1 => answer(call, b"OK"),
        b"reassign" if words.len() == 3 => {
            let [source, destination] = [1, 2].map(|index| parse_i64(words.get(index)).ok_or(BAD_FORMAT));
            if source? == destination? {
                answer(call, b"SAME src and dst class are identical")
            } else {
                answer(call, b"NOSPARE source class has no spare pages")
            }
        }
        _ => Err(ERROR),
    }
}

/// lru (tune | mode | temp_ttl) ...
pub(super) fn lru(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    match words.get(0) {
        b"tune" | b"mode" | b"temp_ttl" if words.len() > 1 => answer(call, b"OK"),
        _ => Err(ERROR),
    }
}

/// watch ...: not supported. Use MONITOR on a RESP port, which shows more.
pub(super) fn watch(_call: &mut Call<'_>, _words: Args<'_>) -> CommandResult {
    Err(CommandError::text("CLIENT_ERROR watch commands not allowed"))
}

/// shutdown [graceful]
pub(super) fn shutdown(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    if !call.server.config.memcached_shutdown {
        return Err(CommandError::text("ERROR: shutdown not enabled"));
    }
    match words.get(0) {
        b"" | b"graceful" => to_python(call),
        _ => Err(CommandError::text("CLIENT_ERROR invalid shutdown mode")),
    }
}
