//! `mg`: the meta command that returns a key's metadata and, optionally, its value.

use pycluster_protocol::CommandError;
use pycluster_resp::{Args, Reply};
use pycluster_store::keyspace::{EntryRef, HashedKey, Item, ItemState, NewExpiry};
use pycluster_system::clock::Now;

use super::options::Options;
use super::{append_flag, echo_flag, idle_s, reply_status, seconds_left};
use crate::call::{Call, CommandResult};
use crate::memcached::cas_token::{ensure_cas_token, set_cas_token, set_item};
use crate::memcached::checked_key;
use crate::memcached::exptime::exptime_to_expiry;
use crate::memcached::fetch::{is_string, set_exptime, write_data_line};
use crate::memcached::store::put_text;
use crate::shared::string_value::{length_of, string_value};

/// The item's access state before this request.
#[derive(Clone, Copy, Default)]
struct PriorAccess {
    is_fetched: bool,
    idle_s: Option<u64>,
    /// The key did not exist, and this request created it.
    is_new: bool,
}

/// mg key flags*
pub(in crate::memcached) fn get(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let options = Options::parse(extra_args, 1)?;
    let key = checked_key(call, 1)?;
    call.suppress_verbatim_replication();
    let mut prior = PriorAccess::default();
    if options.wants_access_info
        && let Some(entry) = call.keys.find_unexpired(&key)
    {
        let idle_s = idle_s(&call.keys.keyspace.access_clock, &entry);
        prior = PriorAccess { is_fetched: entry.is_fetched(), idle_s, is_new: false };
    }
    if options.vivify.is_some() {
        call.server.monitoring.stats.memcached.sets_without_value += 1;
        if call.keys.find_unexpired(&key).is_none() {
            create_placeholder(call, &key, &options);
            prior = PriorAccess { is_fetched: false, idle_s: Some(0), is_new: true };
        }
    }
    if options.wants_cas && call.keys.find_unexpired(&key).as_ref().is_some_and(is_string) {
        ensure_cas_token(call, &key)?;
    }
    let deadlines = [options.ttl, options.vivify, options.recache]
        .map(|seconds| seconds.map(|seconds| exptime_to_expiry(call, seconds)));
    let (now, clock, is_winner) = (call.now, call.keys.keyspace.cas_generator, prior.is_new);
    let found = if options.no_touch { call.keys.peek(&key) } else { call.keys.read_and_mark_fetched(&key) };
    let Some(entry) = found.filter(is_string) else {
        call.keys.keyspace.stats.misses += u64::from(options.no_touch);
        return if options.quiet { Ok(()) } else { reply_status(call, extra_args, &options, b"EN") };
    };
    let item = clock.clear_invalid_cas(entry.memcached_item());
    let mut response = ResponseWriter {
        extra_args,
        options: &options,
        prior,
        deadlines,
        now,
        item,
        new_exptime: None,
        is_winner,
    };
    response.write(call.reply, &entry)?;
    let ResponseWriter { new_exptime, is_winner, .. } = response;
    call.keys.keyspace.stats.hits += u64::from(options.no_touch);
    if options.ttl.is_some() {
        call.server.monitoring.stats.memcached.count_get_and_touch(true);
    }
    if is_winner {
        set_item(call, &key, Item { state: item.state | ItemState::LEASED, ..item });
    }
    if let Some(seconds) = new_exptime {
        set_exptime(call, &key, seconds);
    }
    Ok(())
}

/// Creates an empty placeholder for the value that the client will compute.
fn create_placeholder(call: &mut Call<'_>, key: &HashedKey<'_>, options: &Options) {
    put_text(call, key, b"", NewExpiry::None, Item::default());
    if let Some(number) = options.new_cas {
        set_cas_token(call, key, number);
    }
}

/// Builds the response flag by flag. Each flag sees the changes made by earlier flags.
struct ResponseWriter<'a> {
    extra_args: Args<'a>,
    options: &'a Options,
    prior: PriorAccess,
    /// The deadlines given by `T`, `N` and `R`.
    deadlines: [Option<NewExpiry>; 3],
    now: Now,
    item: Item,
    /// The new expiration time, if the request changes it.
    new_exptime: Option<i64>,
    /// This client wins the right to recompute the value: it is missing, stale or about to expire, and no
    /// other client has won yet.
    is_winner: bool,
}

impl ResponseWriter<'_> {
    fn write(&mut self, reply: &mut Reply, entry: &EntryRef<'_>) -> Result<(), CommandError> {
        let (item, value, options) = (self.item, string_value(entry)?, self.options);
        // Omit the value if the client's CAS token shows that the client already has this value.
        let includes_value =
            options.wants_value && options.compare_cas.is_none_or(|number| number == 0 || number != item.cas);
        if includes_value {
            reply.raw(b"VA ");
            reply.raw(itoa::Buffer::new().format(length_of(value)).as_bytes());
        } else {
            reply.raw(b"HD");
        }
        let is_leased = item.state.contains(ItemState::LEASED);
        let is_stale = item.state.contains(ItemState::STALE);
        let mut expiry_ms = entry.expiry_ms();
        for flag in self.extra_args.iter_from(1) {
            match flag.first() {
                Some(b'v') => {}
                Some(b'T') => (expiry_ms, self.new_exptime) = (deadline_ms(self.deadlines[0]), options.ttl),
                Some(b'N') if self.prior.is_new => {
                    (expiry_ms, self.new_exptime) = (deadline_ms(self.deadlines[1]), options.vivify);
                }
                Some(b'R') if !is_leased && !self.prior.is_new && expiry_ms.is_some() => {
                    let recache_ms = deadline_ms(self.deadlines[2]).unwrap_or(i64::MIN);
                    self.is_winner |= seconds_left(expiry_ms, self.now)
                        < (recache_ms.saturating_sub(self.now.unix_ms())) / 1_000;
                }
                Some(b't') => append_flag(reply, b't', seconds_left(expiry_ms, self.now)),
                Some(b's') => append_flag(reply, b's', length_of(value)),
                Some(b'f') => append_flag(reply, b'f', item.flags),
                Some(b'l') => {
                    if let Some(idle_s) = self.prior.idle_s {
                        append_flag(reply, b'l', idle_s);
                    }
                }
                Some(b'h') => append_flag(reply, b'h', u8::from(self.prior.is_fetched)),
                Some(b'c') => append_flag(reply, b'c', item.cas),
                _ => echo_flag(reply, self.extra_args, options, flag)?,
            }
        }
        self.is_winner |= is_stale && !is_leased;
        for (is_set, flag) in [(is_leased, b" Z"), (is_stale, b" X"), (self.is_winner, b" W")] {
            if is_set {
                reply.raw(flag);
            }
        }
        reply.raw(b"\r\n");
        if includes_value {
            write_data_line(reply, value);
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
