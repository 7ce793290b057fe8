//! RESTORE: creates a key from a DUMP payload.

use pycluster_config::EventClass;
use pycluster_protocol::{Category, CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_server::limits::{compression, memory as memory_limit, restore_buffers};
use pycluster_store::keyspace::{HashedKey, Item, Keyspace, NewExpiry};
use pycluster_store::rdb::read::{BuiltValue, LoadOptions, PayloadError, read_payload};

use crate::Command;
use crate::call::{Call, CommandResult};

const BUSY_KEY_ERROR: CommandError = CommandError::from_static("BUSYKEY Target key name already exists.");
const BAD_FOOTER_ERROR: CommandError =
    CommandError::from_static("ERR DUMP payload version or checksum are wrong");
const BAD_FORMAT_ERROR: CommandError = CommandError::from_static("ERR Bad data format");

/// The options that follow the payload.
#[derive(Default)]
struct Options {
    replace: bool,
    absolute: bool,
    idle_s: Option<u64>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(call: &Call<'_>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = 4;
        while index < call.args.len() {
            let has_value = index + 1 < call.args.len();
            if call.is_keyword(index, "REPLACE") {
                options.replace = true;
            } else if call.is_keyword(index, "ABSTTL") {
                options.absolute = true;
            } else if call.is_keyword(index, "IDLETIME") && has_value && options.frequency.is_none() {
                index += 1;
                let idle_s = u64::try_from(call.parse_integer(index)?)
                    .map_err(|_| CommandError::from_static("ERR Invalid IDLETIME value, must be >= 0"))?;
                options.idle_s = Some(idle_s);
            } else if call.is_keyword(index, "FREQ") && has_value && options.idle_s.is_none() {
                index += 1;
                let frequency = u8::try_from(call.parse_integer(index)?).map_err(|_| {
                    CommandError::from_static("ERR Invalid FREQ value, must be >= 0 and <= 255")
                })?;
                options.frequency = Some(frequency);
            } else {
                return Err(CommandError::SYNTAX);
            }
            index += 1;
        }
        Ok(options)
    }
}

/// RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds | FREQ frequency]
fn restore(call: &mut Call<'_>) -> CommandResult {
    let restoration = Restoration::prepare(call)?;
    let payload = call.args.get(3);
    let outcome = read_payload(payload, &restoration.load, call.keys.keyspace, |keyspace, built, item| {
        restoration.store(keyspace, built, item)
    });
    restoration.finish(call, outcome, payload.len())
}

/// The steps of RESTORE that do not depend on where the payload is.
pub(super) struct Restoration<'a> {
    key: HashedKey<'a>,
    db: usize,
    options: Options,
    exists: bool,
    deadline_ms: Option<i64>,
    is_expired: bool,
    /// The limit on the decoded value, which can be much larger than the payload.
    bytes_max: u64,
    pub(super) load: LoadOptions,
}

impl<'a> Restoration<'a> {
    /// Validates all arguments except the payload.
    pub(super) fn prepare(call: &mut Call<'a>) -> Result<Self, CommandError> {
        let options = Options::parse(call)?;
        let key = call.key(1);
        let exists = call.keys.exists(&key);
        if exists && !options.replace {
            return Err(BUSY_KEY_ERROR);
        }
        let ttl_ms = call.parse_integer(2)?;
        if ttl_ms < 0 {
            return Err(CommandError::from_static("ERR Invalid TTL value, must be >= 0"));
        }
        let now_ms = call.now.unix_ms();
        // As in Valkey, a deadline that overflows wraps around to the distant past.
        let deadline_ms =
            (ttl_ms != 0).then(|| if options.absolute { ttl_ms } else { ttl_ms.wrapping_add(now_ms) });
        // A key from the primary or the AOF is stored even if it has already expired.
        let is_expired = deadline_ms.is_some_and(|at_ms| at_ms < now_ms) && call.keys.expires_by_own_clock();
        // If the command is replicated, keep expired hash fields. They are removed later, one by one, so that
        // each removal is replicated.
        let field_now_ms = if call.is_replicated { i64::MIN } else { call.keys.expiry_now_ms() };
        let load = call.server.config.load_options(field_now_ms);
        let bytes_max = if call.keys.is_replaying() {
            u64::MAX
        } else {
            memory_limit::added_bytes_max(call.keys.keyspace, call.server)
        };
        Ok(Self { key, db: call.keys.db, options, exists, deadline_ms, is_expired, bytes_max, load })
    }

    /// Applies the limit of RESTOREFROM, which includes the memory of the replaced value.
    pub(super) fn limit_chunked_value(&mut self, call: &Call<'_>) {
        if !call.keys.is_replaying() {
            let replaced = call.keys.keyspace.database(self.db).find(&self.key);
            let replaced_bytes = replaced.map_or(0, |entry| entry.memory_bytes() as u64);
            self.bytes_max =
                restore_buffers::value_bytes_max(call.keys.keyspace, call.server, replaced_bytes);
        }
    }

    /// Stores the decoded value. Returns false if it has already expired.
    pub(super) fn store(
        &self,
        keyspace: &mut Keyspace,
        built: BuiltValue<'_>,
        item: Item,
    ) -> Result<bool, CommandError> {
        let value = match built {
            BuiltValue::Value(value) => value,
            // As in Valkey, an empty collection is invalid.
            BuiltValue::Empty => return Err(BAD_FORMAT_ERROR),
            BuiltValue::Expired => return Ok(false),
        };
        if self.is_expired || value.len_bytes() as u64 > self.bytes_max {
            keyspace.dispose_value(value);
            return if self.is_expired { Ok(false) } else { Err(CommandError::OUT_OF_MEMORY) };
        }
        let mut database = keyspace.database_mut(self.db);
        // Remove the old entry first, so that its access statistics are replaced too.
        database.remove(&self.key);
        let expiry = self.deadline_ms.map_or(NewExpiry::None, NewExpiry::At);
        // Drop the CAS token: no client holds a token for the restored value.
        database.set_with_item(&self.key, value, expiry, item.without_cas());
        Ok(true)
    }

    /// Records the change and replies. `outcome` is the parser's result, with that of [`Self::store`] inside.
    pub(super) fn finish(
        self,
        call: &mut Call<'_>,
        outcome: Result<Result<bool, CommandError>, PayloadError>,
        payload_bytes: usize,
    ) -> CommandResult {
        let Self { key, options, .. } = self;
        let is_stored = outcome.map_err(|error| match error {
            PayloadError::Footer => BAD_FOOTER_ERROR,
            PayloadError::Format => BAD_FORMAT_ERROR,
        })??;
        if is_stored {
            call.record_change(EventClass::GENERIC, "restore", &key);
            // Set the access data last: some eviction policies count the change above as an access.
            call.keys.database_mut().set_access(&key, options.idle_s, options.frequency);
            if let Some(deadline_ms) = self.deadline_ms.filter(|_| !options.absolute) {
                replicate_restore(call, deadline_ms);
            }
            compression::record_restore(call.keys.keyspace, call.server, payload_bytes);
        } else if self.exists && call.keys.remove(&key) {
            call.record_change(EventClass::GENERIC, "del", &key);
            call.replicate(&[call.server.server_delete_command(), key.bytes]);
        }
        call.reply.ok();
        Ok(())
    }
}

/// Replicates the command with ABSTTL, so that the expiry does not depend on when a replica receives it.
fn replicate_restore(call: &mut Call<'_>, deadline_ms: i64) {
    let mut digits = itoa::Buffer::new();
    let mut args: Vec<&[u8]> = call.args.iter_from(0).collect();
    if call.server.commands.renamed.is_some() {
        args[0] = call.spec.name.as_bytes();
    }
    args[2] = digits.format(deadline_ms).as_bytes();
    args.push(b"ABSTTL");
    call.replicate(&args);
}

pub(super) const DANGEROUS_CATEGORIES: Category = Category::KEYSPACE.union(Category::DANGEROUS);
const OVERWRITE_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::OW.union(KeyFlags::UPDATE))];
const USAGE: &str = "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]";

pub(super) const TABLE: &[Command] = &[
    Command::new("restore", -4, Group::Generic, restore)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .with_categories(DANGEROUS_CATEGORIES)
        .keys(OVERWRITE_KEY)
        .usage(USAGE)
        .with_docs("2.6.0", "Create a key from a DUMP payload."),
    Command::new("restore-asking", -4, Group::Server, restore)
        .flags(Flags::WRITE.union(Flags::DENYOOM).union(Flags::ASKING))
        .with_categories(DANGEROUS_CATEGORIES)
        .keys(OVERWRITE_KEY)
        .usage(USAGE)
        .with_docs("3.0.0", "Like RESTORE, for keys that are migrating between cluster nodes."),
];
