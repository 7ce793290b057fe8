//! Replays the commands of an AOF.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use pycluster_commands::dispatch;
use pycluster_protocol::for_each_key;
use pycluster_resp::{ArgStore, Args, Protocol, Reply, StoredArgs};
use pycluster_server::Core;
use pycluster_server::clients::{ClientKey, Session};
use pycluster_server::persistence::aof::{CommandReader, PositionTracker, ReplayError};
use pycluster_server::replication::UnappliedCommand;
use pycluster_store::keyspace::ExpiryMode;
use pycluster_system::clock::{ticks, ticks_to_ns};
use pycluster_system::log_lines;

/// A step ends with the first command that finishes after this time.
const STEP_NS: u64 = 1_000_000;
/// Keys or members freed between clock checks.
const FREES_PER_CLOCK_CHECK: usize = 64;

/// Parses commands from chunks of a file and executes them.
///
/// Commands between `MULTI` and `EXEC` run only once `EXEC` is read, so an incomplete transaction has no
/// effect.
pub(super) struct Replay {
    reader: CommandReader,
    runner: CommandRunner,
}

struct CommandRunner {
    session: Session,
    reply: Reply,
    /// The transaction whose `EXEC` has not been read yet.
    transaction: Option<Transaction>,
    /// The commands that have yet to run, of the transaction whose `EXEC` has been read.
    committed: Option<Transaction>,
    commands: u64,
    /// The command that was rejected, with its file offset or its transaction's file offset.
    rejected: Option<(u64, UnappliedCommand)>,
}

#[derive(Default)]
struct Transaction {
    /// The file offset of its `MULTI`.
    offset: u64,
    store: ArgStore,
    commands: VecDeque<StoredArgs>,
}

impl Replay {
    /// Creates a replay that starts at file offset `offset`.
    pub(super) fn new(core: &Core, offset: u64) -> Self {
        let key = ClientKey { index: u32::MAX, generation: 0 };
        let session = Session::new(0, key, -1, String::new(), String::new(), core.server.now);
        let reply = Reply::new(Protocol::Resp2);
        let runner =
            CommandRunner { session, reply, transaction: None, committed: None, commands: 0, rejected: None };
        Self { reader: CommandReader::new(offset), runner }
    }

    /// Executes the complete commands of the next chunk for about a millisecond. Returns the number of bytes
    /// consumed.
    ///
    /// # Errors
    /// Returns [`ReplayError`] at the first malformed or [rejected](Self::take_rejected) command. All earlier
    /// commands have been executed.
    pub(super) fn feed(&mut self, core: &mut Core, bytes: &[u8]) -> Result<usize, ReplayError> {
        // Expirations are logged as explicit deletions. If a key's deletion has not been read yet, the key
        // still existed when the command originally ran. A role change between two chunks resets the mode.
        core.keyspace.expiry_mode = ExpiryMode::Ignore;
        let (runner, start_ticks) = (&mut self.runner, ticks());
        let consumed_bytes = match runner.catch_up(core, start_ticks) {
            Ok(true) => self.reader.feed_while(bytes, |offset, args| {
                runner.handle_command(core, offset, args)?;
                runner.catch_up(core, start_ticks)
            })?,
            Ok(false) => 0,
            Err(reason) => return Err(ReplayError { offset: self.reader.offset(), reason }),
        };
        core.server
            .record_replay_step(&core.keyspace, ticks_to_ns(ticks().wrapping_sub(start_ticks)) / 1_000);
        core.keyspace.compress_loaded(consumed_bytes);
        Ok(consumed_bytes)
    }

    /// Returns true if consumed commands have yet to run, so [`feed`](Self::feed) must be called again.
    pub(super) fn has_queued_commands(&self) -> bool {
        self.runner.committed.is_some()
    }

    /// Returns the end of the last complete command, or the start of the unfinished transaction. Later bytes
    /// have had no effect.
    pub(super) fn valid_bytes(&self) -> u64 {
        self.runner.transaction.as_ref().map_or(self.reader.offset(), |queued| queued.offset)
    }

    /// Returns true if a command or transaction has been read only in part.
    pub(crate) fn has_partial_command(&self) -> bool {
        self.runner.transaction.is_some() || self.reader.has_partial_command()
    }

    /// After a parse error, returns true if the rest of the file looks like a torn write rather than
    /// corruption.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub(crate) fn is_torn_write(&self, path: &Path) -> io::Result<bool> {
        self.reader.is_torn_write(path)
    }

    /// At the end of the file, checks that an incomplete command is the last one.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub(crate) fn check_last_command(&self, path: &Path) -> io::Result<Result<(), ReplayError>> {
        self.reader.check_last_command(path)
    }

    /// Returns the tracker of the replication position.
    pub(super) fn position(&self) -> &PositionTracker {
        self.reader.position_tracker()
    }

    /// Returns the latest value of `value-compression` that the file records, if any.
    pub(super) fn compression(&self) -> Option<bool> {
        self.reader.compression()
    }

    /// Returns the currently selected database.
    pub(super) fn db(&self) -> usize {
        self.runner.session.db
    }

    /// Takes the command that was rejected, if any, with its file offset or its transaction's file offset.
    pub(crate) fn take_rejected(&mut self) -> Option<(u64, UnappliedCommand)> {
        self.runner.rejected.take()
    }
}

impl CommandRunner {
    /// Runs the committed transaction, and frees deleted values before each command, so that they do not pile up.
    /// Returns false if the step's time has run out.
    fn catch_up(&mut self, core: &mut Core, start_ticks: u64) -> Result<bool, String> {
        while ticks_to_ns(ticks().wrapping_sub(start_ticks)) < STEP_NS {
            if core.keyspace.has_lazy_free_pending() {
                core.keyspace.free_step(FREES_PER_CLOCK_CHECK);
                continue;
            }
            let Some(mut queued) = self.committed.take() else { return Ok(true) };
            if let Some(stored) = queued.commands.pop_front() {
                self.apply(core, queued.offset, queued.store.get(stored))?;
                self.committed = Some(queued).filter(|queued| !queued.commands.is_empty());
            }
        }
        Ok(false)
    }

    fn handle_command(&mut self, core: &mut Core, offset: u64, args: Args<'_>) -> Result<(), String> {
        let name = args.get(0);
        if name.eq_ignore_ascii_case(b"MULTI") {
            if self.transaction.is_some() {
                return Err("MULTI within MULTI".to_owned());
            }
            self.transaction = Some(Transaction { offset, ..Transaction::default() });
            return Ok(());
        }
        if name.eq_ignore_ascii_case(b"EXEC") {
            self.committed = Some(self.transaction.take().ok_or("EXEC without MULTI")?);
            return Ok(());
        }
        match &mut self.transaction {
            Some(queued) => {
                queued.commands.push_back(queued.store.push(args));
                Ok(())
            }
            None => self.apply(core, offset, args),
        }
    }

    fn apply(&mut self, core: &mut Core, offset: u64, args: Args<'_>) -> Result<(), String> {
        // A replica's AOF is its primary's stream, which includes replication control commands.
        if [&b"REPLCONF"[..], b"PING"].iter().any(|name| args.get(0).eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        self.commands += 1;
        let mut result = dispatch::replay(core, &mut self.session, &mut self.reply, args);
        if result.is_err() && remove_expired_key(core, self.session.db, args) {
            log_lines::add(&format!(
                "the append only file lacks the expiry of a key before offset {offset}, as files of releases \
                 before 0.8.0 can; other keys that were written again after their expiry may be wrong"
            ));
            result = dispatch::replay(core, &mut self.session, &mut self.reply, args);
        }
        result.map_err(|error| {
            let rejected = core.server.describe_unapplied(args, &error);
            let reason = rejected.to_string();
            self.rejected = Some((offset, rejected));
            reason
        })
    }
}

/// Removes the only key of a rejected command if that key has expired, and returns whether it did.
fn remove_expired_key(core: &mut Core, db: usize, args: Args<'_>) -> bool {
    let Some(entry) = core.server.commands.find_stored(args.get(0)) else { return false };
    let Ok(entry) = pycluster_commands::registry().resolve_and_check_arity(Some(entry), args) else {
        return false;
    };
    let mut indexes = Vec::new();
    let result = for_each_key(entry.spec, args, |_, index| indexes.push(index));
    let (Ok(()), &[index]) = (result, indexes.as_slice()) else { return false };
    let (key, now_ms) = (core.keyspace.hash_key(args.get(index)), core.server.now.unix_ms());
    let is_removed = core.keyspace.database(db).find(&key).is_some_and(|entry| entry.is_expired(now_ms))
        && core.keyspace.database_mut(db).remove(&key);
    core.keyspace.reindex(db, key.bytes);
    is_removed
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use pycluster_commands::testing::Node;
    use pycluster_server::replication::write_command;

    use super::*;

    fn encode_aof(lines: &[&str]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines {
            match line.strip_prefix('#') {
                Some(_) => bytes.extend_from_slice(format!("{line}\r\n").as_bytes()),
                None => write_command(
                    &mut bytes,
                    line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter(),
                ),
            }
        }
        bytes
    }

    /// Replays all of `bytes`, and returns the number of steps.
    fn feed_all(replay: &mut Replay, node: &mut Node, mut bytes: &[u8]) -> Result<usize, ReplayError> {
        let mut steps = 0;
        while !bytes.is_empty() || replay.has_queued_commands() {
            bytes = &bytes[replay.feed(&mut node.core, bytes)?..];
            steps += 1;
        }
        Ok(steps)
    }

    fn replay_chunks(chunks: &[&[u8]]) -> (Node, Result<Replay, ReplayError>) {
        let mut node = Node::standalone();
        let mut replay = Replay::new(&node.core, 0);
        let result = chunks.iter().try_for_each(|chunk| feed_all(&mut replay, &mut node, chunk).map(drop));
        (node, result.map(|()| replay))
    }

    #[test]
    fn replay_honours_select_and_transactions() {
        let bytes = encode_aof(&[
            "#TS:1700000000",
            "SELECT 2",
            "SET a 1",
            "MULTI",
            "INCR a",
            "SELECT 3",
            "RPUSH l x y",
            "EXEC",
            "DEL nosuchkey",
            "LPUSH",
        ]);
        let (mut node, result) = replay_chunks(&[&bytes]);
        let error = result.err().unwrap();
        assert_eq!(error.offset as usize, bytes.len() - "*1\r\n$5\r\nLPUSH\r\n".len());
        assert!(
            error
                .to_string()
                .starts_with("LPUSH can't be run: ERR wrong number of arguments for 'lpush' command at ")
        );
        node.expect(&[
            ("SELECT 2", "+OK\r\n"),
            ("GET a", "$1\r\n2\r\n"),
            ("SELECT 3", "+OK\r\n"),
            ("LLEN l", ":2\r\n"),
        ]);
        assert_eq!(
            node.core
                .server
                .monitoring
                .stats
                .command(pycluster_commands::registry().find(b"incr").unwrap().id)
                .calls,
            0
        );
    }

    /// Returns the command that creates a sorted set, whose union takes several steps' time.
    fn large_sorted_set() -> String {
        (0..50_000).fold("ZADD z".to_owned(), |line, number| line + &format!(" {number} m{number}"))
    }

    #[test]
    fn replay_yields_after_each_slow_command_even_in_a_transaction() {
        let (mut node, replay) = replay_chunks(&[&encode_aof(&[&large_sorted_set()])]);
        let mut replay = replay.unwrap();
        let bytes = encode_aof(&[
            "ZUNIONSTORE a 2 z z",
            "MULTI",
            "ZUNIONSTORE b 2 a z",
            "ZUNIONSTORE c 2 b z",
            "ZUNIONSTORE d 2 c z",
            "EXEC",
        ]);
        assert!(feed_all(&mut replay, &mut node, &bytes).unwrap() >= 4);
        node.expect(&[("ZSCORE d m1", "$1\r\n5\r\n")]);
    }

    #[test]
    fn deleted_values_are_freed_before_the_next_command() {
        let create = large_sorted_set();
        for delete in ["UNLINK z", "FLUSHALL ASYNC", "SET z 1"] {
            let (node, replay) =
                replay_chunks(&[&encode_aof(&[&create, "MULTI", delete, "SET a 1", "EXEC"])]);
            assert!(replay.is_ok() && !node.core.keyspace.has_lazy_free_pending(), "{delete}");
        }
    }

    #[test]
    fn transaction_without_exec_has_no_effect() {
        let complete = encode_aof(&["SELECT 0", "SET a 1"]);
        let bytes = [complete.clone(), encode_aof(&["MULTI", "SET a 2", "SET b 2"])].concat();
        let (mut node, replay) = replay_chunks(&[&bytes]);
        let replay = replay.unwrap();
        assert_eq!((replay.valid_bytes(), replay.has_partial_command()), (complete.len() as u64, true));
        node.expect(&[("GET a", "$1\r\n1\r\n"), ("DBSIZE", ":1\r\n")]);
    }

    #[test]
    fn invalid_command_reports_its_reason_and_offset() {
        for (text, reason) in [
            ("SET a 1\r\n", "expected '*' at the start of a command, got byte 0x53"),
            ("\0\0\0", "expected '*' at the start of a command, got byte 0x00"),
            ("*x\r\n", "Protocol error: invalid multibulk length"),
            ("*2\r\n$3\r\nGET\r\n+a\r\n", "Protocol error: expected '$', got '+'"),
            ("*1\r\n$4\r\nEXEC\r\n", "EXEC without MULTI"),
            ("*1\r\n$5\r\nMULTI\r\n*1\r\n$5\r\nMULTI\r\n", "MULTI within MULTI"),
            ("*1\r\n$6\r\nNOSUCH\r\n", "NOSUCH can't be run: there is no such command here"),
            (
                "*2\r\n$6\r\nSELECT\r\n$2\r\n16\r\n",
                "SELECT can't be run: only 16 databases are configured (see the databases setting, or cluster-databases in cluster mode)",
            ),
        ] {
            let start = encode_aof(&["SET k v"]);
            let (_, result) = replay_chunks(&[&start, text.as_bytes()]);
            let error = result.err().unwrap();
            assert_eq!(error.reason, reason);
            assert!(error.offset as usize >= start.len());
        }
    }

    #[test]
    fn expired_key_exists_until_its_deletion_is_replayed() {
        let bytes =
            encode_aof(&["SET a 5 PXAT 1000", "INCR a", "SET b 5 PXAT 1000", "APPEND b x", "UNLINK b"]);
        let (mut node, _) = replay_chunks(&[&bytes]);
        node.core.keyspace.expiry_mode = ExpiryMode::Remove;
        // `INCR` must not have recreated the key without an expiry.
        node.expect(&[("GET a", "$-1\r\n"), ("DBSIZE", ":0\r\n")]);
    }

    #[test]
    fn role_change_during_the_replay_hides_no_expired_key() {
        let (mut node, replay) = replay_chunks(&[&encode_aof(&["SET a 5 PXAT 1000"])]);
        let mut replay = replay.unwrap();
        node.core.set_primary("127.0.0.1", 1);
        feed_all(&mut replay, &mut node, &encode_aof(&["INCR a"])).unwrap();
        node.core.become_primary();
        feed_all(&mut replay, &mut node, &encode_aof(&["RENAME a b", "PERSIST b"])).unwrap();
        node.expect(&[("GET b", "$1\r\n6\r\n")]);
    }

    #[test]
    fn command_that_conflicts_with_an_expired_key_replaces_it() {
        let (mut node, replay) = replay_chunks(&[&encode_aof(&["SET a 5 PXAT 1000", "RPUSH a job"])]);
        assert!(replay.is_ok());
        node.expect(&[("LLEN a", ":1\r\n"), ("TTL a", ":-1\r\n")]);
        assert!(replay_chunks(&[&encode_aof(&["SET a 5", "RPUSH a job"])]).1.is_err());
    }

    proptest! {
        #[test]
        fn replay_result_is_independent_of_chunk_boundaries(
            values in prop::collection::vec((0usize..5, 0usize..100_000), 1..8),
            cuts in prop::collection::vec(0usize..200_000, 0..12),
        ) {
            let mut bytes = Vec::new();
            for (key, length) in &values {
                let value = vec![b'x'; *length];
                write_command(&mut bytes, [b"SET", format!("k{key}").as_bytes(), &value].into_iter());
            }
            let mut cuts: Vec<usize> = cuts.into_iter().map(|cut| cut.min(bytes.len())).collect();
            cuts.extend([0, bytes.len()]);
            cuts.sort_unstable();
            let chunks: Vec<&[u8]> = cuts.windows(2).map(|pair| &bytes[pair[0]..pair[1]]).collect();
            let (mut node, replay) = replay_chunks(&chunks);
            let replay = replay.unwrap();
            prop_assert_eq!((replay.valid_bytes(), replay.has_partial_command()), (bytes.len() as u64, false));
            prop_assert_eq!(replay.runner.commands, values.len() as u64);
            for key in 0..5 {
                let last = values.iter().rev().find(|(other, _)| *other == key);
                let expected = last.map_or(0, |(_, length)| *length);
                prop_assert_eq!(node.run(&format!("STRLEN k{key}")), format!(":{expected}\r\n"));
            }
        }
    }
}
