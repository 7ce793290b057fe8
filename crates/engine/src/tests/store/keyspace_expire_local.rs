//! Tests of `keyspace::expire_local` on a running node.

use crate::testing::TestServer;

#[test]
fn writable_replica_expires_only_keys_written_by_its_own_clients() {
    let mut host = TestServer::standalone();
    let mut client = host.connect();
    host.run(&mut client, "SET theirs v PX 60000\nCONFIG SET replica-read-only no");
    host.core.set_primary("there", 1);
    host.run(
            &mut client,
            "SET a v PX 60000\nSET b v\nPEXPIRE b 60000\nSET c v PX 60000\nRENAME c renamed\nSET d v PX 60000\nCOPY d copied DB 3\n\
             HSETEX hash PX 60000 FIELDS 1 field v\nSET kept v EX 1000\nSET lasting v PX 60000\nPERSIST lasting",
        );
    host.core.server.now.unix_us += 120_000_000;
    // A time slice may end early on a busy machine.
    for _ in 0..20 {
        host.core.tick();
    }
    let keyspace = &host.core.keyspace;
    for name in ["kept", "lasting", "theirs"] {
        assert!(keyspace.database(0).find(&keyspace.hash_key(name.as_bytes())).is_some(), "{name}");
    }
    assert_eq!((keyspace.database(0).len(), keyspace.database(3).len()), (3, 0));
    // Keys that were removed or lost their TTL are no longer tracked.
    assert_eq!(host.core.keyspace.databases[0].local_expiries.len(), 1);
}
