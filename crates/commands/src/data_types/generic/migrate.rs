//! MIGRATE: transfers keys to another server. See [`pycluster_server::cluster::migration`].

use std::time::Duration;

use pycluster_config::{EventClass, FsyncPolicy};
use pycluster_protocol::{
    BeginSearch, Category, CommandError, FindKeys, Flags, Group, InvalidKeysError, KeyFlags, KeySpec,
};
use pycluster_resp::Args;
use pycluster_server::changes::Wait;
use pycluster_server::clients::{WaitReason, WakeCondition, Watch};
use pycluster_server::cluster::migration::{Outcome, Transfer};
use pycluster_store::keyspace::{HashedKey, ValueType};
use pycluster_store::rdb::dump_payload;

use crate::Command;
use crate::call::{Call, CommandResult};

/// Index of the first argument after the timeout.
const FIRST_OPTION_INDEX: usize = 6;
const DEFAULT_TIMEOUT_MS: u64 = 1_000;

const KEY_WITH_KEYS_OPTION_ERROR: CommandError = CommandError::from_static(
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
);
const IN_TRANSACTION_ERROR: CommandError = CommandError::from_static(
    "ERR MIGRATE is not allowed in a transaction or script because it blocks on another server",
);
const TOO_MANY_MIGRATIONS_ERROR: CommandError =
    CommandError::from_static("ERR too many MIGRATE commands are running, try again later");
const THREAD_SPAWN_ERROR: CommandError =
    CommandError::from_static("IOERR cannot start a thread to connect to the target instance");
const KEY_CHANGED_ERROR: CommandError = CommandError::from_static(
    "ERR a key was changed while it was sent to the target instance; the key was not deleted, and \
         the target has an older value",
);

/// The parsed MIGRATE options.
#[derive(Default)]
struct Options<'a> {
    copy: bool,
    replace: bool,
    /// The arguments of AUTH or AUTH2.
    credentials: Vec<&'a [u8]>,
    /// Index of the first argument after KEYS.
    keys: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = FIRST_OPTION_INDEX;
        while index < args.len() {
            let remaining = args.len() - index - 1;
            match args.get(index).to_ascii_uppercase().as_slice() {
                b"COPY" => options.copy = true,
                b"REPLACE" => options.replace = true,
                arg @ (b"AUTH" | b"AUTH2") => {
                    let count = if arg == b"AUTH" { 1 } else { 2 };
                    if remaining < count {
                        return Err(CommandError::SYNTAX);
                    }
                    options.credentials = (index + 1..=index + count).map(|index| args.get(index)).collect();
                    index += count;
                }
                b"KEYS" if !args.get(3).is_empty() => return Err(KEY_WITH_KEYS_OPTION_ERROR),
                b"KEYS" => {
                    options.keys = Some(index + 1);
                    break;
                }
                _ => return Err(CommandError::SYNTAX),
            }
            index += 1;
        }
        Ok(options)
    }

    /// Returns the indices of the key arguments.
    fn key_indices(&self, args: Args<'_>) -> std::ops::Range<usize> {
        self.keys.map_or(3..4, |first| first..args.len())
    }
}

/// MIGRATE host port <key | ""> destination-db timeout [COPY] [REPLACE] [AUTH password | AUTH2 username
/// password] [KEYS key [key ...]]
fn migrate(call: &mut Call<'_>) -> CommandResult {
    if let Some([id]) = call.saved_blocking_state() {
        let id = *id;
        return finish_migration(call, id);
    }
    let options = Options::parse(call.args)?;
    let (timeout_ms, db) = (call.parse_integer(5)?, call.parse_integer(4)?);
    let mut keys: Vec<HashedKey<'_>> = options.key_indices(call.args).map(|index| call.key(index)).collect();
    keys.retain(|key| call.keys.read(key).is_some());
    if keys.is_empty() {
        call.reply.simple("NOKEY");
        return Ok(());
    }
    if !call.may_block() {
        return Err(IN_TRANSACTION_ERROR);
    }
    if call.server.ownership.migrations.is_full() {
        return Err(TOO_MANY_MIGRATIONS_ERROR);
    }
    let mut request = Vec::new();
    if !options.credentials.is_empty() {
        push_command(&mut request, &[&[b"AUTH".as_slice()], options.credentials.as_slice()].concat());
    }
    push_command(&mut request, &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()]);
    for key in &keys {
        push_restore(call, &mut request, key, options.replace);
    }
    let (server, is_move) = (&*call.server, !options.copy);
    let is_durable = server.persistence.aof.is_enabled() && server.config.aof.fsync != FsyncPolicy::No;
    let awaits_fsync = is_move && is_durable && server.identity.cluster;
    if awaits_fsync {
        push_command(&mut request, &[b"WAITAOF", b"1", b"0", b"0"]);
    }
    let timeout_ms = u64::try_from(timeout_ms).ok().filter(|timeout_ms| *timeout_ms > 0);
    let transfer = Transfer {
        host: String::from_utf8_lossy(call.args.get(1)).into_owned(),
        // An invalid port becomes port 0, so the connection attempt fails.
        port: std::str::from_utf8(call.args.get(2)).ok().and_then(|port| port.parse().ok()).unwrap_or(0),
        timeout: Duration::from_millis(timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS)),
        request,
        preamble_count: 1 + usize::from(!options.credentials.is_empty()),
        key_count: keys.len(),
        awaits_fsync,
        security: call.server.link_tls_config(),
    };
    let db = call.keys.db;
    let removed: &[HashedKey<'_>] = if options.copy { &[] } else { &keys };
    let watches = removed.iter().map(|key| call.server.add_internal_watch(db, key)).collect();
    let id = call
        .server
        .ownership
        .migrations
        .begin(call.session.key, watches, transfer)
        .map_err(|_| THREAD_SPAWN_ERROR)?;
    call.server.waiting.blocking.block(
        &mut call.server.changes,
        call.session,
        Wait {
            db,
            keys: Vec::new(),
            waited_for: WakeCondition { value_type: ValueType::String, wake_on_delete: false },
            deadline_us: None,
            memo: [id].into(),
        },
    );
    Ok(())
}

/// Appends the RESTORE command for `key` to `request`.
fn push_restore(call: &mut Call<'_>, request: &mut Vec<u8>, key: &HashedKey<'_>, replace: bool) {
    let (compress, now_ms) = (call.server.config.rdb_compression, call.now.unix_ms());
    let Some(entry) = call.keys.read(key) else { return };
    let ttl_ms = entry.expiry_ms().map_or(0, |deadline_ms| (deadline_ms - now_ms).max(1));
    let payload: Vec<u8> = dump_payload(entry, compress);
    let name: &[u8] = if call.server.identity.cluster { b"RESTORE-ASKING" } else { b"RESTORE" };
    let mut digits = itoa::Buffer::new();
    let args = [name, key.bytes, digits.format(ttl_ms).as_bytes(), &payload, b"REPLACE"];
    push_command(request, if replace { &args } else { &args[..4] });
}

fn push_command(request: &mut Vec<u8>, args: &[&[u8]]) {
    request.extend_from_slice(format!("*{}\r\n", args.len()).as_bytes());
    for arg in args {
        request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        request.extend_from_slice(arg);
        request.extend_from_slice(b"\r\n");
    }
}

/// Deletes the keys that the target has stored, then replies. If the transfer is still running, keeps the
/// client blocked.
fn finish_migration(call: &mut Call<'_>, id: u64) -> CommandResult {
    let Some((keys, Outcome { stored, error })) = call.server.ownership.migrations.take_finished(id) else {
        call.session.waiting = WaitReason::Keys;
        return Ok(());
    };
    let mut removed: Vec<Watch> = Vec::new();
    let mut changed = false;
    for (index, watch) in keys.into_iter().enumerate() {
        let has_changed = call.server.transactions.watches.has_changed(&watch);
        call.server.remove_internal_watch(&watch);
        let key = watch.name.as_hashed_key();
        if !stored.get(index).is_some_and(|stored| *stored) || !call.keys.exists(&key) {
            continue;
        }
        if has_changed {
            changed = true;
        } else if call.keys.remove(&key) {
            call.record_change(EventClass::GENERIC, "del", &key);
            removed.push(watch);
        }
    }
    if !removed.is_empty() {
        let names = removed.iter().map(|watch| &*watch.name.bytes);
        call.replicate(&std::iter::once(b"DEL".as_slice()).chain(names).collect::<Vec<_>>());
    }
    match error {
        Some(error) => Err(CommandError::new(error)),
        None if changed => Err(KEY_CHANGED_ERROR),
        None => {
            call.reply.ok();
            Ok(())
        }
    }
}

/// Returns the key arguments: either the single key or the keys after KEYS. If an option is invalid, returns
/// the single key, which the command will not touch.
fn migrated_keys(args: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError> {
    let indices = match Options::parse(args) {
        Ok(options) => options.key_indices(args),
        Err(error) if error == KEY_WITH_KEYS_OPTION_ERROR => return Err(InvalidKeysError),
        Err(_) => 3..4,
    };
    Ok(indices.filter(|index| *index < args.len()).map(|index| (index, KEY_FLAGS)).collect())
}

const KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE);
const KEYS: &[KeySpec] = &[
    KeySpec::one(3, KEY_FLAGS),
    KeySpec {
        flags: KEY_FLAGS.union(KeyFlags::INCOMPLETE),
        begin: BeginSearch::Keyword("KEYS", -2),
        find: FindKeys::Range { last: -1, step: 1, limit: 0 },
        notes: None,
    },
];

pub(super) const TABLE: &[Command] = &[Command::new("migrate", -6, Group::Generic, migrate)
    .flags(Flags::WRITE)
    .with_categories(Category::KEYSPACE.union(Category::DANGEROUS))
    .keys(KEYS)
    .with_key_finder(migrated_keys)
    .first_key_varies()
    .tips(&["nondeterministic_output"])
    .usage(
        "host port <key | \"\"> destination-db timeout [COPY] [REPLACE] [AUTH password | AUTH2 username password] \
         [KEYS key [key ...]]",
    )
    .with_docs("2.6.0", "Move or copy keys to another server.")];
