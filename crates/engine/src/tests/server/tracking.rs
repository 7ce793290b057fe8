//! Tests of `tracking` on a running node.

use std::collections::HashMap;

use pycluster_hashing::Rng;

use crate::testing::{TestClient, TestServer};

/// A client that caches the values it reads until they are invalidated.
struct CachingClient {
    wire: TestClient,
    cache: HashMap<String, String>,
    /// The client caches only keys that start with one of these characters.
    prefixes: &'static str,
}

impl CachingClient {
    fn new(host: &mut TestServer, options: &str, prefixes: &'static str) -> Self {
        let mut wire = host.connect();
        host.run(&mut wire, "HELLO 3");
        assert_eq!(host.run(&mut wire, &format!("CLIENT TRACKING ON {options}")), "+OK\r\n");
        Self { wire, cache: HashMap::new(), prefixes }
    }

    fn read(&mut self, host: &mut TestServer, key: &str) {
        self.process_invalidations();
        let received = host.run(&mut self.wire, &format!("GET {key}"));
        let may_cache = key.starts_with(|first| self.prefixes.contains(first));
        self.apply(&received, may_cache.then_some(key));
    }

    fn process_invalidations(&mut self) {
        let received = self.wire.received();
        assert_eq!(self.apply(&received, None), "");
    }

    /// Applies the invalidations in `received` and caches the reply as the value of the key `read`.
    /// Invalidations can precede or follow the reply, and an invalidation after the reply may be for that
    /// same key. Returns the output that is not an invalidation.
    fn apply(&mut self, received: &str, read: Option<&str>) -> String {
        let mut lines = received.split_terminator("\r\n");
        let mut others = String::new();
        while let Some(line) = lines.next() {
            if line != ">2" {
                others += line;
                if let Some(key) = read {
                    self.cache.insert(key.to_owned(), others.clone());
                }
                continue;
            }
            assert_eq!(lines.nth(1), Some("invalidate"));
            match lines.next() {
                Some("_") => self.cache.clear(),
                Some(count) => {
                    for _ in 0..count[1..].parse::<usize>().unwrap() {
                        self.cache.remove(lines.nth(1).unwrap());
                    }
                }
                None => panic!("truncated invalidation message: {received}"),
            }
        }
        others
    }
}

#[test]
fn cache_is_never_stale_after_processing_invalidations() {
    const KEYS: &[&str] = &["a1", "a2", "b1", "b2", "c1", "c2"];
    let mut host = TestServer::standalone();
    let mut clients = [
        CachingClient::new(&mut host, "", "abc"),
        CachingClient::new(&mut host, "OPTOUT", "abc"),
        CachingClient::new(&mut host, "BCAST", "abc"),
        CachingClient::new(&mut host, "BCAST NOLOOP PREFIX a PREFIX b", "ab"),
        CachingClient::new(&mut host, "NOLOOP", "abc"),
    ];
    let mut writer = host.connect();
    let mut rng = Rng::from_seed(11);
    for step in 0..6_000 {
        let key = KEYS[rng.next_below(KEYS.len() as u64) as usize];
        let other = KEYS[rng.next_below(KEYS.len() as u64) as usize];
        let index = rng.next_below(clients.len() as u64) as usize;
        match rng.next_below(40) {
            0..=23 => clients[index].read(&mut host, key),
            24..=28 => {
                host.run(&mut writer, &format!("SET {key} {step}"));
            }
            // Only clients without NOLOOP write here: clients with NOLOOP would not be notified of their own
            // writes.
            29 if index < 3 => {
                clients[index].process_invalidations();
                let received = host.run(&mut clients[index].wire, &format!("SET {key} {step}"));
                assert_eq!(clients[index].apply(&received, None), "+OK");
            }
            30 => {
                host.run(&mut writer, &format!("MULTI\nSET {key} {step}\nAPPEND {other} x\nDEL {key}\nEXEC"));
            }
            31 => {
                host.run(&mut writer, &format!("SELECT 1\nSET {key} {step}\nSELECT 0"));
            }
            32 => {
                host.run(&mut writer, &format!("RENAME {key} {other}\nCOPY {other} {key}"));
            }
            33 => {
                host.run(&mut writer, &format!("MOVE {key} 1\nSET {other} {step} PXAT 1"));
            }
            34 => {
                host.run(&mut writer, "SWAPDB 0 1");
            }
            35 => {
                host.run(&mut writer, "FLUSHDB");
            }
            36 => {
                host.run(&mut writer, &format!("CONFIG SET tracking-table-max-keys {}", rng.next_below(5)));
            }
            _ => {
                host.run(&mut writer, &format!("DEL {key} {other}"));
            }
        }
        for client in &mut clients {
            client.process_invalidations();
            for (key, cached) in &client.cache {
                let now = host.run(&mut writer, &format!("GET {key}")).replace("\r\n", "");
                let now = if now == "$-1" { "_".to_owned() } else { now };
                assert_eq!(*cached, now, "{key} after step {step}");
            }
        }
    }
}

#[test]
fn invalidation_for_many_readers_is_sent_in_batches() {
    let mut host = TestServer::standalone();
    let mut clients: Vec<CachingClient> = (0..300).map(|_| CachingClient::new(&mut host, "", "k")).collect();
    clients.iter_mut().for_each(|client| client.read(&mut host, "k"));
    let tracking = &host.core.server.tracking;
    assert_eq!((tracking.client_count(), tracking.key_count(), tracking.item_count()), (300, 1, 300));
    let mut writer = host.connect();
    writer.send("SET k v");
    host.step();
    clients.iter_mut().for_each(CachingClient::process_invalidations);
    let invalidated = clients.iter().filter(|client| client.cache.is_empty()).count();
    assert!((1..300).contains(&invalidated), "{invalidated} clients were invalidated in one batch");
    host.run_until_idle();
    clients.iter_mut().for_each(CachingClient::process_invalidations);
    assert!(clients.iter().all(|client| client.cache.is_empty()));
    let tracking = &host.core.server.tracking;
    assert_eq!((tracking.key_count(), tracking.item_count()), (0, 0));
    drop(clients);
    host.run_until_idle();
    assert!(!host.core.server.tracking.is_active() && !host.core.server.changes.has_consumers());
}

#[test]
fn tracked_keys_are_limited_by_tracking_table_max_keys() {
    let mut host = TestServer::standalone();
    let mut client = CachingClient::new(&mut host, "", "k");
    host.core.server.config.tracking_table_max_keys = 10;
    for number in 0..1_000 {
        client.read(&mut host, &format!("k{number}"));
    }
    client.process_invalidations();
    assert_eq!((client.cache.len(), host.core.server.tracking.key_count()), (10, 10));
    // Eviction is random, so some recently read keys must remain.
    assert!(client.cache.keys().any(|key| key.len() == 4 && key.as_str() > "k900"));
}

#[test]
fn client_caches_are_flushed_when_the_node_loses_slots() {
    let mut host = TestServer::cluster_member(16_384);
    let mut client = CachingClient::new(&mut host, "", "k");
    client.read(&mut host, "k");
    host.serve_slots_below(16_384);
    client.process_invalidations();
    assert_eq!(client.cache.len(), 1);
    host.serve_slots_below(100);
    client.process_invalidations();
    assert!(client.cache.is_empty());
}
