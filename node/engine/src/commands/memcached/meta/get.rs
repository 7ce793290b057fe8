//! `mg`: the meta command that returns a key's metadata and, optionally, its value.

use super::options::Options;
use super::{add, answer_status, echo, idle_s, seconds_left};
use crate::clock::Now;
use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};
use crate::commands::memcached::checked_key;
use crate::commands::memcached::fetch::{is_string, live_for, write_bytes};
use crate::commands::memcached::lifetime::expiry;
use crate::commands::memcached::number::{number, renumber, set_item};
use crate::commands::memcached::store::put_text;
use crate::commands::text::{length_of, string_value};
use crate::keyspace::{EntryRef, HashedKey, Item, ItemState, NewExpiry};
use crate::resp::{Args, Reply};

/// The item's access state before this request.
#[derive(Clone, Copy, Default)]
struct Before {
    is_fetched: bool,
    idle_s: u64,
    /// The key did not exist, and this request created it.
    is_new: bool,
}

/// mg key flags*
pub(in crate::commands::memcached) fn get(call: &mut Call<'_>, words: Args<'_>) -> CommandResult {
    let options = Options::parse(words, 1)?;
    let key = checked_key(call, 1)?;
    call.replicate_nothing();
    let mut before = Before::default();
    if options.asks_for_use
        && let Some(entry) = call.keys.glance(&key)
    {
        let idle_s = idle_s(&call.keys.keyspace.access_clock, &entry);
        before = Before { is_fetched: entry.is_fetched(), idle_s, is_new: false };
    }
    if options.vivify.is_some() {
        call.server.stats.memcached.sets_without_value += 1;
        if call.keys.glance(&key).is_none() {
            vivify(call, &key, &options);
            before.is_new = true;
        }
    }
    if options.asks_for_number && call.keys.glance(&key).as_ref().is_some_and(is_string) {
        number(call, &key)?;
    }
    let times = [options.ttl, options.vivify, options.recache]
        .map(|seconds| seconds.map(|seconds| expiry(call, seconds)));
    let (now, clock, is_winner) = (call.now, call.keys.keyspace.cas_clock, before.is_new);
    let found = if options.untouched { call.keys.peek(&key) } else { call.keys.fetch(&key) };
    let Some(entry) = found.filter(is_string) else {
        call.keys.keyspace.stats.misses += u64::from(options.untouched);
        return if options.quiet { Ok(()) } else { answer_status(call, words, &options, b"EN") };
    };
    let item = clock.counting(entry.item());
    let mut answer =
        Answer { words, options: &options, before, times, now, item, lives_for: None, is_winner };
    answer.write(call.reply, &entry)?;
    let Answer { lives_for, is_winner, .. } = answer;
    call.keys.keyspace.stats.hits += u64::from(options.untouched);
    if options.ttl.is_some() {
        call.server.stats.memcached.count_got_touch(true);
    }
    if is_winner {
        set_item(call, &key, Item { state: item.state | ItemState::LEASED, ..item });
    }
    if let Some(seconds) = lives_for {
        live_for(call, &key, seconds);
    }
    Ok(())
}

/// Creates an empty placeholder for the value that the client will compute.
fn vivify(call: &mut Call<'_>, key: &HashedKey<'_>, options: &Options) {
    put_text(call, key, b"", NewExpiry::None, Item::default());
    if let Some(number) = options.new_number {
        renumber(call, key, number);
    }
}

/// Builds the response flag by flag. Each flag sees the changes made by earlier flags.
struct Answer<'a> {
    words: Args<'a>,
    options: &'a Options,
    before: Before,
    /// The deadlines given by `T`, `N` and `R`.
    times: [Option<NewExpiry>; 3],
    now: Now,
    item: Item,
    /// The new expiration time, if the request changes it.
    lives_for: Option<i64>,
    /// This client wins the right to recompute the value: it is missing, stale or about to expire, and no
    /// other client has won yet.
    is_winner: bool,
}

impl Answer<'_> {
    fn write(&mut self, reply: &mut Reply, entry: &EntryRef<'_>) -> Result<(), CommandError> {
        let (item, value, options) = (self.item, string_value(entry)?, self.options);
        // Omit the value if the client's CAS token shows that it already has it.
        let gives_value =
            options.value && options.number.is_none_or(|number| number == 0 || number != item.cas);
        if gives_value {
            reply.raw(b"VA ");
            reply.raw(itoa::Buffer::new().format(length_of(value)).as_bytes());
        } else {
            reply.raw(b"HD");
        }
        let is_leased = item.state.contains(ItemState::LEASED);
        let is_stale = item.state.contains(ItemState::STALE);
        let mut expiry_ms = entry.expiry_ms();
        for word in self.words.iter_from(1) {
            match word.first() {
                Some(b'v') => {}
                Some(b'T') => (expiry_ms, self.lives_for) = (deadline_ms(self.times[0]), options.ttl),
                Some(b'N') if self.before.is_new => {
                    (expiry_ms, self.lives_for) = (deadline_ms(self.times[1]), options.vivify);
                }
                Some(b'R') if !is_leased && !self.before.is_new && expiry_ms.is_some() => {
                    let recache_ms = deadline_ms(self.times[2]).unwrap_or(i64::MIN);
                    self.is_winner |= seconds_left(expiry_ms, self.now)
                        < (recache_ms.saturating_sub(self.now.unix_ms())) / 1_000;
                }
                Some(b't') => add(reply, b't', seconds_left(expiry_ms, self.now)),
                Some(b's') => add(reply, b's', length_of(value)),
                Some(b'f') => add(reply, b'f', item.flags),
                Some(b'l') => add(reply, b'l', self.before.idle_s),
                Some(b'h') => add(reply, b'h', u8::from(self.before.is_fetched)),
                Some(b'c') => add(reply, b'c', item.cas),
                _ => echo(reply, self.words, options, word)?,
            }
        }
        self.is_winner |= is_stale && !is_leased;
        for (is_so, word) in [(is_leased, b" Z"), (is_stale, b" X"), (self.is_winner, b" W")] {
            if is_so {
                reply.raw(word);
            }
        }
        reply.raw(b"\r\n");
        if gives_value {
            write_bytes(reply, value);
        }
        Ok(())
    }
}

fn deadline_ms(expiry: Option<NewExpiry>) -> Option<i64> {
    match expiry {
        Some(NewExpiry::At(deadline_ms)) => Some(deadline_ms),
        _ => None,
    }
}
