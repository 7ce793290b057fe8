//! HOTKEYS SAMPLE: samples of the node's keys, reads and evictions, from which `pycluster usage` finds key
//! patterns.
//!
//! The command keeps no state between calls, and each call does a bounded amount of work.

use pycluster_hashing::Rng;
use pycluster_protocol::{Category, CommandError, Flags, Group};
use pycluster_server::acl::User;
use pycluster_server::observe::hot_keys::{KeyName, find_visible};
use pycluster_store::keyspace::{EntryRef, Keyspace};
use pycluster_store::sampling::{KeyLog, LOGGED_NAME_BYTES_MAX};
use pycluster_system::clock::monotonic_us;

use crate::Command;
use crate::call::{Call, CommandResult};

/// A call stops examining keys after this time, or once it has this many rows.
const TIME_BUDGET_US: u64 = 500;
const ROWS_MAX: usize = 1_024;
/// Keys examined between two checks of these limits.
const BATCH_KEYS: usize = 32;
/// Adjacent keys taken from each random position. Longer runs are cheaper, but keys with the same hash tag are
/// adjacent, so they would make the sample less representative.
const RUN_KEYS: usize = 4;
/// Older reads and evictions are not reported.
const EVENT_AGE_US_MAX: u64 = 30_000_000;
const INVALID_CURSOR_ERROR: CommandError = CommandError::from_static("ERR invalid cursor");

/// A sampled key or event.
struct Row<'a> {
    db: usize,
    name: &'a [u8],
    /// The bytes of a key, or the number of events that a sampled event represents.
    amount: f64,
    /// Whether a key has a TTL, or whether a read found its key.
    flag: bool,
}

/// The result of one call.
#[derive(Default)]
struct Page<'a> {
    rows: Vec<Row<'a>>,
    /// The cursor for the next call, or `None` at the end.
    cursor: Option<String>,
    /// The keys or events examined, including those without a row.
    examined: u64,
    /// Whether a row was omitted because the user may not read its key.
    is_filtered: bool,
    /// The age of the oldest examined event.
    age_us: u64,
}

/// HOTKEYS SAMPLE <RANDOM | SCAN | LARGEST | READS | EVICTIONS> cursor count step
fn sample(call: &mut Call<'_>) -> CommandResult {
    let cursor = std::str::from_utf8(call.args.get(3)).map_err(|_| INVALID_CURSOR_ERROR)?;
    let (count, step_bytes) = (parse_positive(call.args.get(4))?, parse_positive(call.args.get(5))?);
    let [random, scan, largest, reads, evictions] =
        ["RANDOM", "SCAN", "LARGEST", "READS", "EVICTIONS"].map(|keyword| call.is_keyword(2, keyword));
    let (user, keyspace) = (call.session.user.clone(), &*call.keys.keyspace);
    let page = if random || scan || largest {
        let mut sampler = KeySampler::new(&user, count, step_bytes);
        if random {
            sampler.examine_random(keyspace, parse_cursor(cursor)?);
        } else if largest {
            let tracked = call.server.monitoring.hot_keys.big_keys.tracked();
            sampler.examine_named(keyspace, tracked.iter().map(|big| &big.key), call.keys.now_ms);
        } else {
            let (db, position) = cursor.split_once('-').unwrap_or(("0", cursor));
            sampler.examine_in_order(keyspace, parse_cursor(db)? as usize, parse_cursor(position)?);
        }
        sampler.page
    } else if reads || evictions {
        let log = if reads { &call.server.monitoring.hot_keys.read_log } else { &keyspace.evictions.log };
        recent_events(log, &user, parse_cursor(cursor)?, count, call.now.monotonic_us)
    } else {
        return Err(CommandError::SYNTAX);
    };
    // Not `MemoryUsage::dataset`, which visits every table.
    let overhead_bytes = call.server.memory.startup_bytes + call.server.stream.log.memory_bytes() as u64;
    let reply = &mut *call.reply;
    reply.map(7);
    reply.bulk(b"cursor");
    reply.bulk(page.cursor.as_deref().unwrap_or("0").as_bytes());
    let stats = [
        ("keys", keyspace.total_len()),
        ("bytes", keyspace.used_bytes().saturating_sub(overhead_bytes)),
        ("examined", page.examined),
        ("filtered", u64::from(page.is_filtered)),
        ("age-ms", page.age_us / 1_000),
    ];
    for (name, value) in stats {
        reply.bulk(name.as_bytes());
        reply.integer(value as i64);
    }
    reply.bulk(b"rows");
    reply.array(4 * page.rows.len());
    for row in page.rows {
        reply.integer(row.db as i64);
        reply.bulk(&row.name[..row.name.len().min(LOGGED_NAME_BYTES_MAX)]);
        reply.double(row.amount);
        reply.integer(i64::from(row.flag));
    }
    Ok(())
}

fn parse_cursor(text: &str) -> Result<u64, CommandError> {
    text.parse().map_err(|_| INVALID_CURSOR_ERROR)
}

fn parse_positive(text: &[u8]) -> Result<u64, CommandError> {
    let number = pycluster_resp::parse_i64(text).filter(|number| *number > 0);
    number
        .map(i64::unsigned_abs)
        .ok_or(CommandError::from_static("ERR count and step must be positive integers"))
}

/// Returns up to `count` events, newest first, that precede the event number `cursor`. 0 starts at the newest.
fn recent_events<'a>(log: &'a KeyLog, user: &User, cursor: u64, count: u64, now_us: u64) -> Page<'a> {
    let mut page = Page::default();
    let end = if cursor == 0 { log.event_count() } else { cursor };
    for number in (0..end).rev() {
        let Some(event) = log.get(number) else { break };
        let age_us = now_us.saturating_sub(event.time_us);
        if age_us > EVENT_AGE_US_MAX {
            break;
        }
        if page.examined == count.min(ROWS_MAX as u64) {
            page.cursor = Some((number + 1).to_string());
            break;
        }
        (page.examined, page.age_us) = (page.examined + 1, age_us);
        // A key pattern cannot be checked against a name that may have been truncated.
        let is_complete = event.name.len() < LOGGED_NAME_BYTES_MAX;
        if user.may_read_database(event.db) || is_complete && user.may_read(event.db, event.name) {
            page.rows.push(Row { db: event.db, name: event.name, amount: event.weight, flag: event.is_hit });
        } else {
            page.is_filtered = true;
        }
    }
    page
}

/// Examines keys and selects them with a probability proportional to their size (systematic sampling).
///
/// A key of at least `step_bytes` is always selected. A smaller selected key represents `step_bytes`.
struct KeySampler<'a, 'u> {
    page: Page<'a>,
    user: &'u User,
    count: u64,
    step_bytes: u64,
    /// The bytes of small keys since the last selected one.
    pending_bytes: u64,
    start_us: u64,
    batch: Vec<(usize, EntryRef<'a>)>,
}

impl<'a, 'u> KeySampler<'a, 'u> {
    fn new(user: &'u User, count: u64, step_bytes: u64) -> Self {
        let start_us = monotonic_us();
        // A random start keeps the selection unbiased, however few keys a call examines.
        let pending_bytes = Rng::from_seed(start_us).next_below(step_bytes);
        Self { page: Page::default(), user, count, step_bytes, pending_bytes, start_us, batch: Vec::new() }
    }

    /// Examines uniformly random keys of all databases, with replacement.
    fn examine_random(&mut self, keyspace: &'a Keyspace, seed: u64) {
        let mut total = 0;
        let ends: Vec<(usize, u64)> = keyspace
            .database_numbers()
            .map(|db| {
                total += keyspace.database(db).len();
                (db, total)
            })
            .collect();
        if total == 0 {
            return;
        }
        let mut rng = Rng::from_seed(seed);
        loop {
            for _ in 0..BATCH_KEYS / RUN_KEYS {
                let rank = rng.next_below(total);
                let (db, _) = ends[ends.partition_point(|(_, end)| *end <= rank)];
                keyspace.database(db).sample(&mut rng, RUN_KEYS, false, |entry| self.batch.push((db, entry)));
            }
            if !self.examine_batch() {
                break;
            }
        }
        self.page.cursor = Some(rng.next_u64().max(1).to_string());
    }

    /// Examines the keys in table order, starting at `position` in the database `first_db`.
    fn examine_in_order(&mut self, keyspace: &'a Keyspace, first_db: usize, position: u64) {
        let mut has_budget = true;
        for db in keyspace.database_numbers().filter(|db| *db >= first_db) {
            let mut position = if db == first_db { position } else { 0 };
            loop {
                if !has_budget {
                    self.page.cursor = Some(format!("{db}-{position}"));
                    return;
                }
                position = keyspace.database(db).scan(position, BATCH_KEYS, |entry| {
                    entry.prefetch();
                    self.batch.push((db, entry));
                });
                has_budget = self.examine_batch();
                if position == 0 {
                    break;
                }
            }
        }
    }

    /// Examines those of the named keys that exist.
    fn examine_named<'n>(
        &mut self,
        keyspace: &'a Keyspace,
        names: impl Iterator<Item = &'n KeyName>,
        now_ms: i64,
    ) {
        self.batch.extend(names.filter_map(|key| Some((key.db, find_visible(keyspace, key, now_ms)?))));
        self.examine_batch();
    }

    /// Selects keys from the batch and empties it. Returns whether the call may examine another batch.
    fn examine_batch(&mut self) -> bool {
        for (db, entry) in self.batch.drain(..) {
            self.page.examined += 1;
            let bytes = entry.memory_bytes() as u64;
            if bytes < self.step_bytes {
                self.pending_bytes += bytes;
                if self.pending_bytes < self.step_bytes {
                    continue;
                }
                self.pending_bytes -= self.step_bytes;
            }
            if self.user.may_read(db, entry.key()) {
                let flag = entry.expiry_ms().is_some();
                self.page.rows.push(Row { db, name: entry.key(), amount: bytes as f64, flag });
            } else {
                self.page.is_filtered = true;
            }
        }
        self.page.examined < self.count
            && self.page.rows.len() < ROWS_MAX
            && monotonic_us() - self.start_us < TIME_BUDGET_US
    }
}

/// The command table entry, included in the subcommands of HOTKEYS.
pub(super) const ROW: Command = Command::new("hotkeys|sample", 6, Group::Server, sample)
    // Without the `readonly` flag, this diagnostic does not wait for unconfirmed writes.
    .flags(Flags::STALE.union(Flags::NOSCRIPT))
    .with_categories(Category::KEYSPACE.union(Category::READ))
    .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
    .usage("<RANDOM | SCAN | LARGEST | READS | EVICTIONS> cursor count step")
    .with_docs("8.6.0", "Return a sample of this node's keys, recent reads or recent evictions.");
