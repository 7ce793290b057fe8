//! Controls what a command writes to the replication stream.

use pycluster_protocol::CommandSpec;
use pycluster_resp::Args;
use pycluster_store::keyspace::HashedKey;

use crate::call::Call;

impl Call<'_> {
    /// Replicates the given command instead of the original one. May be called several times.
    ///
    /// By default, a command that changes data is replicated verbatim. A handler must call this if replaying
    /// the command later or on another node could give a different result: because it is random, depends on
    /// the clock, or blocks. If the arguments are expensive to build, check [`Call::is_replicated`] first.
    pub(crate) fn replicate(&mut self, args: &[&[u8]]) {
        self.replicate_in_db(self.keys.db, args);
    }

    /// Like [`Call::replicate`], but for database `db`.
    pub(crate) fn replicate_in_db(&mut self, db: usize, args: &[&[u8]]) {
        self.has_custom_replication = true;
        if self.is_replicated {
            self.server.replicate_effects(self.keys.keyspace);
            self.server.stream.add(db, args.iter().copied());
        }
    }

    /// Like [`Call::replicate`], but takes the arguments from an iterator.
    pub(crate) fn replicate_iter<'w>(&mut self, args: impl ExactSizeIterator<Item = &'w [u8]>) {
        self.has_custom_replication = true;
        if self.is_replicated {
            self.server.replicate_effects(self.keys.keyspace);
            self.server.stream.add(self.keys.db, args);
        }
    }

    /// Replicates the command as it is, unless it has been rewritten. A command that has a `Fallback` needs this
    /// call, because the default path does not record its position in the stream.
    pub(crate) fn replicate_extended_command(&mut self) {
        if self.dirty > 0 && !self.has_custom_replication {
            self.replicate(&args_with_original_name(self.spec, self.args));
        }
    }

    /// Replicates a key's expiry as PEXPIREAT with a Unix time in milliseconds.
    pub(crate) fn replicate_expiry(&mut self, key: &HashedKey<'_>, deadline_ms: i64) {
        if !self.is_replicated {
            return;
        }
        let mut digits = itoa::Buffer::new();
        self.replicate(&[b"PEXPIREAT", key.bytes, digits.format(deadline_ms).as_bytes()]);
    }

    /// Replicates a hash field command: the leading arguments followed by `fields`. Replicates nothing if
    /// `fields` is empty.
    pub(crate) fn replicate_fields(&mut self, leading_args: &[&[u8]], fields: &[&[u8]]) {
        self.suppress_verbatim_replication();
        if self.is_replicated && !fields.is_empty() {
            self.replicate(&[leading_args, fields].concat());
        }
    }

    /// Like [`Call::replicate_fields`], but inserts `FIELDS numfields` before the fields.
    pub(crate) fn replicate_counted_fields(&mut self, leading_args: &[&[u8]], fields: &[&[u8]]) {
        if !self.is_replicated {
            return;
        }
        let mut digits = itoa::Buffer::new();
        let count: [&[u8]; 2] = [b"FIELDS", digits.format(fields.len()).as_bytes()];
        self.replicate_fields(&[leading_args, &count].concat(), fields);
    }

    /// Suppresses verbatim replication. Only the commands passed to [`Call::replicate`] are replicated.
    pub(crate) fn suppress_verbatim_replication(&mut self) {
        self.has_custom_replication = true;
    }

    /// Replicates a published message, because replicas have their own subscribers. In a cluster, the nodes
    /// forward messages to each other instead.
    pub(crate) fn replicate_message(&mut self) {
        if self.is_replicated && self.server.stream.replicates_pubsub() && !self.server.identity.cluster {
            if self.server.commands.renamed.is_none() {
                return self.server.stream.add(self.keys.db, self.args.iter_from(0));
            }
            self.server.stream.add(self.keys.db, args_with_original_name(self.spec, self.args).into_iter());
        }
    }

    /// Finishes replication after a command. Appends the deletions of expired keys that the command found,
    /// and then the command itself if it changed data and was not rewritten.
    #[inline]
    pub(crate) fn replicate_changes(&mut self) {
        self.server.replicate_effects(self.keys.keyspace);
        if self.dirty > 0 && !self.has_custom_replication {
            if self.server.commands.renamed.is_none() {
                return self.server.stream.end_command_verbatim(self.keys.db, self.args);
            }
            self.server.stream.add(self.keys.db, args_with_original_name(self.spec, self.args).into_iter());
        }
        self.server.stream.end_command();
    }
}

/// Returns the arguments with the command's original name, which replicas and the AOF need regardless of
/// `rename-command`.
fn args_with_original_name<'a>(spec: &CommandSpec, args: Args<'a>) -> Vec<&'a [u8]> {
    let name = spec.name.split('|').next().unwrap_or_default().as_bytes();
    std::iter::once(name).chain(args.iter_from(1)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use pycluster_protocol::{CommandSpec, Flags, Group};

    use crate::registry;

    /// Write commands that are replicated verbatim, because replaying them on the same data always gives the
    /// same result.
    const VERBATIM_COMMANDS: &str = "append bitfield copy decr decrby del flushall flushdb function|delete \
        function|flush function|load function|restore georadius georadiusbymember geosearchstore hmset hset \
        incr incrby linsert lmove lpop lpush lpushx lrem lset ltrim move mset msetnx persist pfadd pfdebug \
        pfmerge rename renamenx rpop rpoplpush rpush rpushx sadd sdiffstore setbit setnx setrange sinterstore smove \
        srem sunionstore swapdb unlink xack xdel xgroup|create xgroup|createconsumer xgroup|delconsumer \
        xgroup|destroy xgroup|setid xsetid zadd zdiffstore zincrby zpopmax zpopmin zrangestore \
        zrem zremrangebylex zremrangebyrank zremrangebyscore";

    /// Write commands that replicate their effects, either always or when the result may depend on the time,
    /// on another command or on randomness.
    const REWRITTEN_COMMANDS: &str = "bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin cluster|flushslot delex \
        delifeq expire expireat geoadd getdel getex getset hdel hexpire hexpireat hgetdel hgetex hincrby hincrbyfloat hpersist hpexpire \
        hpexpireat hsetex hsetnx incrbyfloat increx lmpop migrate msetex pexpire pexpireat psetex restore restore-asking set setex sort \
        restorechunk restorefrom spop xackdel xadd xautoclaim xcfgset xclaim xdelex xidmprecord xnack xreadgroup xtrim zinterstore zmpop zunionstore";

    #[test]
    fn every_write_command_is_classified_for_replication() {
        let words = |text: &'static str| text.split_whitespace().collect::<BTreeSet<_>>();
        let (verbatim, rewritten) = (words(VERBATIM_COMMANDS), words(REWRITTEN_COMMANDS));
        assert_eq!(verbatim.intersection(&rewritten).next(), None);
        // The conformance tests check the replication of extension types.
        let writes = |spec: &&CommandSpec| {
            spec.flags.contains(Flags::WRITE) && !spec.name.starts_with("wait") && spec.group != Group::Module
        };
        let written: BTreeSet<&str> = registry().all().filter(writes).map(|spec| spec.name).collect();
        assert_eq!(written, &verbatim | &rewritten);
    }
}
