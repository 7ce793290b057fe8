//! `ma`: the meta command that increments or decrements a counter.

use super::options::{BAD_FLAG, Options};
use super::{add as add_word, add_number, answer_status, echo, seconds_left};
use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};
use crate::commands::memcached::arithmetic::{add, outcomes};
use crate::commands::memcached::checked_key;
use crate::commands::memcached::fetch::live_for;
use crate::commands::memcached::lifetime::expiry;
use crate::commands::memcached::number::{item_of, renumber};
use crate::commands::memcached::store::put_text;
use crate::keyspace::Item;
use crate::resp::Args;

const BAD_MODE: CommandError = CommandError::text("CLIENT_ERROR invalid mode for ma M token");

/// ma key flags*
pub(in crate::commands::memcached) fn count(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    let options = Options::parse(words, 1).map_err(|_| BAD_FLAG)?;
    let key = checked_key(call, 1)?;
    let up = match options.mode {
        None | Some(b'I' | b'i' | b'+') => true,
        Some(b'D' | b'd' | b'-') => false,
        Some(_) => return Err(BAD_MODE),
    };
    call.replicate_nothing();
    if let (Some(number), Some(item)) = (options.number, item_of(call, &key))
        && (number != item.cas || number == 0)
    {
        return answer_status(call, words, &options, b"EX");
    }
    let number = match (add(call, &key, options.delta.unwrap_or(1), up)?, options.vivify) {
        (Some(number), _) => number,
        (None, Some(seconds)) => {
            let lives = expiry(call, seconds);
            let text = itoa::Buffer::new().format(options.initial).to_owned();
            put_text(call, &key, text.as_bytes(), lives, Item::default());
            options.initial
        }
        (None, None) => {
            outcomes(call, up).count(false);
            return answer_status(call, words, &options, b"NF");
        }
    };
    if let Some(number) = options.new_number {
        renumber(call, &key, number);
    }
    if let Some(seconds) = options.ttl {
        live_for(call, &key, seconds);
    }
    if options.quiet {
        return Ok(());
    }
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(number).as_bytes();
    if options.value {
        call.reply.raw(b"VA ");
        call.reply.raw(itoa::Buffer::new().format(digits.len()).as_bytes());
    } else {
        call.reply.raw(b"HD");
    }
    for word in words.iter_from(1) {
        match word.first() {
            Some(b'c') => add_number(call, &key)?,
            Some(b't') => {
                let expiry_ms = call.keys.glance(&key).and_then(|entry| entry.expiry_ms());
                let seconds = seconds_left(expiry_ms, call.now);
                add_word(call.reply, b't', seconds);
            }
            _ => echo(call.reply, words, &options, word)?,
        }
    }
    call.reply.raw(b"\r\n");
    if options.value {
        call.reply.raw(digits);
        call.reply.raw(b"\r\n");
    }
    Ok(())
}
