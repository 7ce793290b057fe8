//! Replicates side effects that no command requested: expiry and eviction.

use crate::keyspace::{Effect, Keyspace};
use crate::server::Server;
use crate::slot::key_slot;

impl Server {
    /// Enables or disables writing changes to the replication stream.
    pub fn set_stream_enabled(&mut self, keyspace: &mut Keyspace, wanted: bool) {
        // Dispatch the pending changes under the old setting first.
        self.dispatch_changes(keyspace);
        self.update_offset_counting(keyspace, wanted);
        self.stream.set_enabled(wanted);
        self.update_effect_recording(keyspace);
    }

    /// Replicates the keys and fields removed by expiry or eviction since the last call. Must be called
    /// before any later change is replicated.
    #[inline]
    pub fn replicate_effects(&mut self, keyspace: &Keyspace) {
        if self.stream.is_enabled() && keyspace.effects.as_slice().len() > self.stream.effects_replicated {
            self.replicate_new_effects(keyspace.effects.as_slice());
        }
    }

    #[cold]
    fn replicate_new_effects(&mut self, effects: &[Effect]) {
        for effect in &effects[self.stream.effects_replicated..] {
            self.stream.begin_command();
            match effect {
                Effect::Expired { db, key } => {
                    self.stream.add(*db, [self.expiry_delete_command(), key].into_iter());
                }
                Effect::Evicted { db, key } => {
                    self.stream
                        .add(*db, [delete_command(self.config.lazyfree_lazy_eviction), key].into_iter());
                }
                Effect::FieldsExpired { db, key, fields, .. } => {
                    let args: Vec<&[u8]> =
                        [b"HDEL", &**key].into_iter().chain(fields.iter().map(|field| &**field)).collect();
                    self.stream.add(*db, args.into_iter());
                }
                Effect::Missed { .. } | Effect::Created { .. } => {}
            }
            self.stream.end_command();
            if let Effect::Expired { key, .. }
            | Effect::Evicted { key, .. }
            | Effect::FieldsExpired { key, .. } = effect
            {
                self.record_change(|| Some(key_slot(key)));
            }
        }
        self.stream.effects_replicated = effects.len();
    }

    /// Returns the command (DEL or UNLINK) that replicates a key's deletion by some other command.
    pub fn server_delete_command(&self) -> &'static [u8] {
        delete_command(self.config.lazyfree_lazy_server_del)
    }

    /// Returns the command (DEL or UNLINK) that replicates a key's expiry.
    pub fn expiry_delete_command(&self) -> &'static [u8] {
        delete_command(self.config.lazyfree_lazy_expire)
    }
}

/// Returns UNLINK for lazy freeing, and DEL otherwise.
fn delete_command(lazily: bool) -> &'static [u8] {
    if lazily { b"UNLINK" } else { b"DEL" }
}

#[cfg(test)]
mod tests {
    use crate::clients::SessionFlags;
    use crate::testing::{Node, TestServer, take_replicated};

    fn replicating_node() -> Node {
        let mut node = Node::standalone();
        node.enable_replication();
        node
    }

    #[test]
    fn only_writes_that_change_data_are_replicated_verbatim() {
        replicating_node().expect_replicated(&[
            ("set k v", "SELECT 0; set k v"),
            ("GET k", ""),
            ("DEL nosuchkey", ""),
            ("LPUSH k x", ""),
            ("SELECT 3", ""),
            ("RPUSH l a b", "SELECT 3; RPUSH l a b"),
            ("FLUSHDB", "FLUSHDB"),
            ("SWAPDB 0 3", "SWAPDB 0 3"),
            ("FLUSHALL ASYNC", "FLUSHALL ASYNC"),
        ]);
        let mut node = Node::standalone();
        node.expect_replicated(&[("SET k v", "")]);
        node.enable_replication();
        node.expect_replicated(&[("SET k w", "SELECT 0; SET k w")]);
        let crate::server::Core { keyspace, server, .. } = &mut node.core;
        server.set_stream_enabled(keyspace, false);
        node.expect_replicated(&[("SET k v", "")]);
    }

    #[test]
    fn transaction_with_several_writes_is_wrapped_in_multi_exec() {
        let mut node = replicating_node();
        node.expect_replicated(&[
            ("MULTI", ""),
            ("SET a 1", ""),
            ("GET a", ""),
            ("INCR a", ""),
            ("SELECT 2", ""),
            ("SET b 2", ""),
            ("EXEC", "MULTI; SELECT 0; SET a 1; INCR a; SELECT 2; SET b 2; EXEC"),
            ("MULTI", ""),
            ("SET a 1", ""),
            ("EXEC", "SET a 1"),
        ]);
    }

    #[test]
    fn expiry_is_replicated_before_the_command_that_triggered_it() {
        let mut node = replicating_node();
        for line in ["SET a v PX 10", "SET b v PX 10", "HSETEX h PX 10 FIELDS 2 f 1 g 2", "SET c v PX 10"] {
            node.run(line);
        }
        node.take_replicated_commands();
        node.advance_ms(10);
        node.expect_replicated(&[("GET a", "UNLINK a"), ("SET d v", "SET d v")]);
        node.run("CONFIG SET lazyfree-lazy-expire no");
        node.expect_replicated(&[("APPEND b x", "MULTI; DEL b; APPEND b x; EXEC")]);
        node.core.tick();
        let replicated = node.take_replicated_commands();
        assert!(["DEL c; HDEL h f g", "DEL c; HDEL h g f"].contains(&replicated.as_str()), "{replicated}");
    }

    #[test]
    fn eviction_is_replicated_before_the_write_that_caused_it() {
        let mut node = replicating_node();
        node.run("SET k v");
        node.run("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1");
        node.take_replicated_commands();
        node.expect_replicated(&[("SET j v", "UNLINK k")]);
    }

    #[test]
    fn unblocked_commands_are_replicated_after_the_write_that_woke_them() {
        let mut host = TestServer::standalone();
        host.core.server.set_stream_enabled(&mut host.core.keyspace, true);
        let (mut first, mut second, mut reader, mut writer) =
            (host.connect(), host.connect(), host.connect(), host.connect());
        host.run(&mut writer, "XGROUP CREATE s g 0 MKSTREAM");
        host.run(&mut first, "BLPOP k 0");
        host.run(&mut second, "BLMOVE k j LEFT RIGHT 0");
        host.run(&mut reader, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
        assert_eq!(
            take_replicated(&mut host.core),
            "SELECT 0; XGROUP CREATE s g 0 MKSTREAM; XGROUP CREATECONSUMER s g c"
        );
        host.run(&mut writer, "MULTI\nRPUSH k a\nRPUSH k b\nEXEC\nXADD s 1-0 f v");
        let time = host.core.server.now.unix_ms();
        let expected = format!(
            "MULTI; RPUSH k a; RPUSH k b; EXEC; LPOP k; LMOVE k j LEFT RIGHT; XADD s 1-0 f v; MULTI; XCLAIM s g c 0 1-0 \
             TIME {time} RETRYCOUNT 1 FORCE JUSTID LASTID 1-0; XGROUP SETID s g 1-0 ENTRIESREAD 1; EXEC"
        );
        assert_eq!(take_replicated(&mut host.core), expected);
    }

    #[test]
    fn commands_from_the_primary_are_not_replicated_again() {
        let mut node = replicating_node();
        node.session.flags.insert(SessionFlags::PRIMARY);
        node.expect_replicated(&[("SET k v", ""), ("MULTI", ""), ("SET k v", ""), ("EXEC", "")]);
    }

    #[test]
    fn publish_is_replicated_only_on_a_standalone_node() {
        let mut node = replicating_node();
        node.expect_replicated(&[("PUBLISH c m", "SELECT 0; PUBLISH c m"), ("SPUBLISH c m", "SPUBLISH c m")]);
        node.core.server.stream.set_replicates_pubsub(false);
        node.expect_replicated(&[("PUBLISH c m", "")]);
        let mut member = Node::cluster_member();
        member.enable_replication();
        member.expect_replicated(&[("PUBLISH c m", "")]);
    }

    #[test]
    fn inline_and_multibulk_requests_are_replicated_identically() {
        let mut host = TestServer::standalone();
        let mut wire = host.connect();
        let server = &mut host.core.server;
        server.set_stream_enabled(&mut host.core.keyspace, true);
        let large = "x".repeat(40_000);
        let expected = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$40000\r\n{large}\r\n");
        let small = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\nvw\r\n";
        for (sent, replicated) in [
            (small, small),
            ("SET k vw\r\n", small),
            ("SET      k      vw\r\n", small),
            ("SET  k   \"vw\"\r\n", small),
            (&expected, &expected),
            ("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n", "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n"),
        ] {
            host.run(&mut wire, "SET first 1");
            let start = host.core.server.stream.log.end();
            wire.send_bytes(sent.as_bytes());
            host.run_until_idle();
            let bytes = host.core.server.stream.log.chunks_from(start).collect::<Vec<_>>().concat();
            assert_eq!(String::from_utf8_lossy(&bytes), replicated, "{sent}");
        }
    }
}
