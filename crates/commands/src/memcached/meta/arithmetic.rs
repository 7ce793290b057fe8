//! `ma`: the meta command that increments or decrements a counter.

use pycluster_protocol::CommandError;
use pycluster_resp::Args;
use pycluster_store::keyspace::Item;

use super::options::{INVALID_OR_DUPLICATE_FLAG_ERROR, Options};
use super::{append_cas_flag, append_flag as add_word, echo_flag, reply_status, seconds_left};
use crate::call::{Call, CommandResult};
use crate::memcached::arithmetic::{apply_delta, hit_counters};
use crate::memcached::cas_token::{item_metadata, set_cas_token};
use crate::memcached::checked_key;
use crate::memcached::exptime::exptime_to_expiry;
use crate::memcached::fetch::set_exptime;
use crate::memcached::store::put_text;

const BAD_MODE_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR invalid mode for ma M token");

/// ma key flags*
pub(in crate::memcached) fn arithmetic(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let options = Options::parse(extra_args, 1).map_err(|_| INVALID_OR_DUPLICATE_FLAG_ERROR)?;
    let key = checked_key(call, 1)?;
    let is_increment = match options.mode {
        None | Some(b'I' | b'i' | b'+') => true,
        Some(b'D' | b'd' | b'-') => false,
        Some(_) => return Err(BAD_MODE_ERROR),
    };
    call.suppress_verbatim_replication();
    if let (Some(number), Some(item)) = (options.compare_cas, item_metadata(call, &key))
        && (number != item.cas || number == 0)
    {
        return reply_status(call, extra_args, &options, b"EX");
    }
    let number = match (apply_delta(call, &key, options.delta.unwrap_or(1), is_increment)?, options.vivify) {
        (Some(number), _) => number,
        (None, Some(seconds)) => {
            let new_expiry = exptime_to_expiry(call, seconds);
            let text = itoa::Buffer::new().format(options.initial).to_owned();
            put_text(call, &key, text.as_bytes(), new_expiry, Item::default());
            options.initial
        }
        (None, None) => {
            hit_counters(call, is_increment).count(false);
            return reply_status(call, extra_args, &options, b"NF");
        }
    };
    if let Some(number) = options.new_cas {
        set_cas_token(call, &key, number);
    }
    if let Some(seconds) = options.ttl {
        set_exptime(call, &key, seconds);
    }
    if options.quiet {
        return Ok(());
    }
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(number).as_bytes();
    if options.wants_value {
        call.reply.raw(b"VA ");
        call.reply.raw(itoa::Buffer::new().format(digits.len()).as_bytes());
    } else {
        call.reply.raw(b"HD");
    }
    for flag in extra_args.iter_from(1) {
        match flag.first() {
            Some(b'c') => append_cas_flag(call, &key)?,
            Some(b't') => {
                let expiry_ms = call.keys.find_unexpired(&key).and_then(|entry| entry.expiry_ms());
                let seconds = seconds_left(expiry_ms, call.now);
                add_word(call.reply, b't', seconds);
            }
            _ => echo_flag(call.reply, extra_args, &options, flag)?,
        }
    }
    call.reply.raw(b"\r\n");
    if options.wants_value {
        call.reply.raw(digits);
        call.reply.raw(b"\r\n");
    }
    Ok(())
}
