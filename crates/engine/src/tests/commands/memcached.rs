//! Tests of the memcached text and meta protocols against a node.

use pycluster_commands::dispatch::replay;
use pycluster_commands::testing::{Node, START_MS, take_replicated};
use pycluster_config::Consistency;
use pycluster_resp::{Parser, Progress, Reply, RequestLimits};
use pycluster_store::keyspace::ExpiryMode;

use crate::testing::TestServer;

/// Sends each request and compares the response with the expected one.
fn expect(host: &mut TestServer, wire: &mut crate::testing::TestClient, exchanges: &[(&str, &str)]) {
    for (sent, answer) in exchanges {
        assert_eq!(host.run(wire, sent), answer.replace('\n', "\r\n"), "{sent}");
    }
}

#[test]
fn storage_commands_honour_conditions_and_keep_flags() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    expect(
        &mut host,
        &mut wire,
        &[
            ("get k", "END\n"),
            ("set k 7 0 2\nab", "STORED\n"),
            ("get k", "VALUE k 7 2\nab\nEND\n"),
            ("add k 1 0 1\nx", "NOT_STORED\n"),
            ("replace k 8 0 1\nx", "STORED\n"),
            ("append k 1 0 2\nyz", "STORED\n"),
            ("prepend k 1 0 1\nw", "STORED\n"),
            ("get k nosuch k", "VALUE k 8 4\nwxyz\nVALUE k 8 4\nwxyz\nEND\n"),
            ("append nosuch 1 0 2\nyz", "NOT_STORED\n"),
            ("set k 0 0 1 noreply\nn\nget k", "VALUE k 0 1\nn\nEND\n"),
            ("delete k", "DELETED\n"),
            ("delete k", "NOT_FOUND\n"),
        ],
    );
}

#[test]
fn meta_delete_of_the_value_only_sets_the_explicit_cas_token() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    expect(&mut host, &mut wire, &[("ms k 1\nv\nmd k x E9\nmg k s c", "HD\nHD\nHD s0 c9\n")]);
}

#[test]
fn stale_flag_survives_rename_copy_restore_and_move() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    expect(&mut host, &mut wire, &[("ms a 3 F4\nold", "HD\n"), ("md a I", "HD\n")]);
    let restore = "EVAL \"redis.call('RESTORE', 'd', 0, redis.call('DUMP', 'c'))\" 0";
    host.run(&mut redis, &format!("RENAME a b\nCOPY b c\n{restore}\nMOVE d 1\nSELECT 1\nMOVE d 0"));
    expect(&mut host, &mut wire, &[("mg d v f", "VA 3 f4 X W\nold\n")]);
}

#[test]
fn gets_returns_cas_zero_when_memory_is_full() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    host.run(&mut redis, "SET k v\nCONFIG SET maxmemory 1");
    expect(&mut host, &mut wire, &[("gets k", "VALUE k 0 1 0\nv\nEND\n"), ("mg k c", "HD c0\n")]);
    host.run(&mut redis, "CONFIG SET maxmemory 0");
    expect(&mut host, &mut wire, &[("cas k 0 0 1 0\nx", "EXISTS\n"), ("ms k 1 MA C0\nx", "EX\n")]);
}

#[test]
fn out_of_range_requests_get_well_formed_responses() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    host.run(&mut redis, "CONFIG SET item-size-max 1024\nSETRANGE long 1023 x");
    expect(
        &mut host,
        &mut wire,
        &[
            ("set k 0 2200000000 1\nv", "STORED\n"),
            ("set gone 0 -3000000000 1\nv\nget gone", "STORED\nEND\n"),
            ("append long 0 0 1\nv", "NOT_STORED\n"),
            ("shutdown", "ERROR: shutdown not enabled\n"),
        ],
    );
    assert_eq!(host.run(&mut redis, "EXPIRETIME k\nSTRLEN long"), ":2200000000\r\n:1024\r\n");
}

#[test]
fn any_modification_changes_the_cas_token() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    let cas_token = |host: &mut TestServer, wire: &mut crate::testing::TestClient| {
        let answer = host.run(wire, "gets k");
        answer.lines().next().and_then(|line| line.split(' ').nth(4)).unwrap_or_default().to_owned()
    };
    expect(&mut host, &mut wire, &[("cas k 0 0 1 5\na", "NOT_FOUND\n"), ("set k 3 0 1\n5", "STORED\n")]);
    let first = cas_token(&mut host, &mut wire);
    assert_eq!(cas_token(&mut host, &mut wire), first);
    expect(
        &mut host,
        &mut wire,
        &[("touch k 100", "TOUCHED\n"), (&format!("cas k 3 0 1 {first}\n6"), "STORED\n")],
    );
    expect(
        &mut host,
        &mut wire,
        &[(&format!("cas k 3 0 1 {first}\n6"), "EXISTS\n"), ("cas k 3 0 1 0\n6", "EXISTS\n")],
    );
    for command in [
        "INCR k",
        "APPEND k 1",
        "SETRANGE k 0 7",
        "SETBIT k 1 0",
        "SET k 7 KEEPTTL",
        "SET k 7",
        "COPY k j\nCOPY j k REPLACE",
        "RENAME k j\nRENAME j k",
        "MOVE k 1\nSELECT 1\nMOVE k 0\nSELECT 0",
    ] {
        let before = cas_token(&mut host, &mut wire);
        host.run(&mut redis, command);
        expect(&mut host, &mut wire, &[(&format!("cas k 3 0 1 {before}\n7"), "EXISTS\n")]);
        assert_ne!(cas_token(&mut host, &mut wire), before, "{command}");
    }
}

#[test]
fn memcached_and_redis_clients_share_the_keyspace() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(2), host.connect());
    host.run(&mut redis, "SELECT 2\nSET n 41\nLPUSH l a");
    expect(
        &mut host,
        &mut wire,
        &[
            ("get n", "VALUE n 0 2\n41\nEND\n"),
            ("incr n 1", "42\n"),
            // A multi-get skips the key of another type and returns the rest.
            ("get n l n", "VALUE n 0 2\n42\nVALUE n 0 2\n42\nEND\n"),
            ("get l\ngets l\ngat 1 l n\nmg l v\nmg l N9 T9 v", "END\nEND\nVALUE n 0 2\n42\nEND\nEN\nEN\n"),
            ("touch l 1", "CLIENT_ERROR Operation against a key holding the wrong kind of value\n"),
            ("set l 0 0 1\nx", "CLIENT_ERROR Operation against a key holding the wrong kind of value\n"),
            ("set f 5 0 1\nx", "STORED\n"),
        ],
    );
    assert_eq!(
        host.run(&mut redis, "GET n\nAPPEND f y\nINCR n\nSET g 1\nLLEN l"),
        "$2\r\n42\r\n:2\r\n:43\r\n+OK\r\n:1\r\n"
    );
    // A Redis command that modifies a value keeps its flags. SET clears them.
    expect(&mut host, &mut wire, &[("get f", "VALUE f 5 2\nxy\nEND\n")]);
    host.run(&mut redis, "SET f z");
    expect(
        &mut host,
        &mut wire,
        &[("get f", "VALUE f 0 1\nz\nEND\n"), ("flush_all", "OK\n"), ("get f", "END\n")],
    );
    assert_eq!(host.run(&mut redis, "DBSIZE"), ":0\r\n");
}

#[test]
fn counters_are_unsigned_64_bit() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    expect(
        &mut host,
        &mut wire,
        &[
            ("incr n 1", "NOT_FOUND\n"),
            ("set n 9 0 19\n9223372036854775807", "STORED\n"),
            ("incr n 1", "9223372036854775808\n"),
            ("incr n 9223372036854775807", "18446744073709551615\n"),
            ("incr n 2", "1\n"),
            ("decr n 5", "0\n"),
            ("get n", "VALUE n 9 1\n0\nEND\n"),
            ("incr n -1", "CLIENT_ERROR invalid numeric delta argument\n"),
            ("set n 0 0 1\nx", "STORED\n"),
            ("incr n 1", "CLIENT_ERROR cannot increment or decrement non-numeric value\n"),
        ],
    );
}

#[test]
fn exptime_is_applied_by_set_gat_and_touch() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    expect(
        &mut host,
        &mut wire,
        &[
            ("set a 0 100 1\na", "STORED\n"),
            ("set b 0 -1 1\nb", "STORED\n"),
            ("set c 0 0 1\nc", "STORED\n"),
            ("get a b c", "VALUE a 0 1\na\nVALUE c 0 1\nc\nEND\n"),
            ("gat 200 a b c", "VALUE a 0 1\na\nVALUE c 0 1\nc\nEND\n"),
        ],
    );
    assert_eq!(host.run(&mut redis, "TTL a\nTTL c"), ":200\r\n:200\r\n");
    expect(
        &mut host,
        &mut wire,
        &[("touch a 0", "TOUCHED\n"), ("touch b 0", "NOT_FOUND\n"), ("gat -1 c", "VALUE c 0 1\nc\nEND\n")],
    );
    assert_eq!(host.run(&mut redis, "TTL a\nTTL c"), ":-1\r\n:-2\r\n");
    expect(
        &mut host,
        &mut wire,
        &[(&format!("touch a {}", START_MS / 1_000 - 5), "TOUCHED\n"), ("get a", "END\n")],
    );
}

#[test]
fn malformed_request_gets_an_error_and_the_connection_stays_usable() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    let long = "k".repeat(251);
    expect(
        &mut host,
        &mut wire,
        &[
            ("nosuch", "ERROR\n"),
            ("get", "ERROR\n"),
            ("set k 0 0", "ERROR\n"),
            ("set k 0 0 -1", "CLIENT_ERROR bad command line format\n"),
            ("set k x 0 1\na", "CLIENT_ERROR bad command line format\n"),
            ("set k 0 0 1\nabc\nget k", "CLIENT_ERROR bad data chunk\nERROR\nEND\n"),
            (&format!("get {long}"), "CLIENT_ERROR bad command line format\n"),
            (&format!("set {long} 0 0 1\na"), "CLIENT_ERROR bad command line format\n"),
            ("touch k x", "CLIENT_ERROR invalid exptime argument\n"),
            ("verbosity", "ERROR\n"),
            ("verbosity 1", "OK\n"),
            ("version", "VERSION 1.6.41\n"),
        ],
    );
    assert_eq!(host.run(&mut wire, "quit"), "<closed>");
}

#[test]
fn oversized_set_deletes_only_the_string_it_would_replace() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    host.run(&mut redis, "SET a 1\nSET b 1\nSET c 1\nRPUSH l x y");
    let length = (1 << 20) + 1;
    let value = "x".repeat(length);
    // The value is larger than what the parser buffers for an incoming request.
    for line in
        ["set a 0 0 N", "ms b N", "ms Yg== N b", "add c 0 0 N", "set l 0 0 N", "ms l N", "ms bA== N b"]
    {
        let line = line.replace('N', &length.to_string());
        let mut left = format!("{line}\r\n{value}\r\n").into_bytes();
        while !left.is_empty() {
            let sent = wire.send_some(&left);
            left.drain(..sent);
            host.run_until_idle();
        }
        assert_eq!(host.wait_for_output(&mut wire), "SERVER_ERROR object too large for cache\r\n", "{line}");
    }
    assert_eq!(host.run(&mut redis, "EXISTS a\nEXISTS b\nGET c\nLLEN l"), ":0\r\n:0\r\n$1\r\n1\r\n:2\r\n");
}

#[test]
fn writes_replicate_as_redis_commands_with_metadata_in_echo() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    host.core.server.set_stream_enabled(&mut host.core.keyspace, true);
    for (sent, replicated) in [
        ("set k 0 0 1\na", "SELECT 0; set k a"),
        ("set k 5 0 1\na", "MULTI; SET k a; ECHO pycluster-item 0 5 0 k; EXEC"),
        ("append k 0 0 1\nb", "APPEND k b"),
        ("prepend k 0 0 1\nb", "MULTI; SET k bab KEEPTTL; ECHO pycluster-item 0 5 0 k; EXEC"),
        ("add n 0 0 1\n1", "SET n 1"),
        ("incr n 2", "INCRBY n 2"),
        ("decr n 9", "DECRBY n 3"),
        ("get k", ""),
        ("delete n", "DEL n"),
        ("flush_all", "FLUSHDB"),
    ] {
        host.run(&mut wire, sent);
        assert_eq!(take_replicated(&mut host.core), replicated, "{sent}");
    }
    host.run(&mut wire, "set k 0 0 1\na\ngets k");
    let replicated = take_replicated(&mut host.core);
    assert!(
        replicated.starts_with("set k a; ECHO pycluster-item ") && replicated.ends_with(" 0 0 k"),
        "{replicated}"
    );
}

#[test]
fn key_dumps_list_string_keys_with_safely_encoded_names() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    host.run(&mut redis, "LPUSH l a\nSET \"a b\" 1");
    expect(
        &mut host,
        &mut wire,
        &[
            // Keys that are unsafe in the text protocol are base64-encoded or omitted.
            ("lru_crawler mgdump all", "mg YSBi b\nEN\n"),
            ("stats cachedump 1 0", "END\n"),
            ("flush_all\nset a:1 0 0 2\nab", "OK\nSTORED\n"),
            ("lru_crawler mgdump all", "mg a:1\nEN\n"),
            ("stats cachedump 1 1", "ITEM a:1 [2 b; 0 s]\nEND\n"),
        ],
    );
}

#[test]
fn text_protocol_login_is_a_set_request_with_credentials() {
    let mut host = TestServer::standalone();
    let mut redis = host.connect();
    host.run(&mut redis, "ACL SETUSER app on >secret ~app:* +get +set\nCONFIG SET requirepass other");
    let mut wire = host.connect_memcached(0);
    expect(
        &mut host,
        &mut wire,
        &[
            ("get k", "CLIENT_ERROR unauthenticated\n"),
            ("set x 0 0 4\nabcd", "CLIENT_ERROR bad authentication token format\n"),
            ("set x 0 0 9\napp wrong", "CLIENT_ERROR authentication failure\n"),
            ("set x 0 0 10\napp secret", "STORED\n"),
            ("set app:x 0 0 1\na", "STORED\n"),
            ("get app:x", "VALUE app:x 0 1\na\nEND\n"),
        ],
    );
    for refused in ["get x", "delete app:x"] {
        assert!(host.run(&mut wire, refused).starts_with("CLIENT_ERROR "), "{refused}");
    }
}

#[test]
fn long_request_before_auth_closes_the_connection_early() {
    let mut host = TestServer::standalone();
    let mut redis = host.connect();
    host.run(&mut redis, "CONFIG SET requirepass secret");
    for (request, error) in [
        ("set k 0 0 16385\r\n".to_owned(), "unauthenticated"),
        ("ms k 1000000\r\n".to_owned(), "unauthenticated"),
        (format!("get{}", " a".repeat(1_100)), "line too long"),
    ] {
        let mut wire = host.connect_memcached(0);
        wire.send_bytes(request.as_bytes());
        host.run_until_idle();
        assert_eq!(wire.received(), format!("CLIENT_ERROR {error}\r\n<closed>"));
    }
    let mut wire = host.connect_memcached(0);
    let after_login = format!("set k 0 0 14\ndefault secret\nset k 0 0 20000\n{}", "x".repeat(20_000));
    expect(&mut host, &mut wire, &[(&after_login, "STORED\nSTORED\n")]);
}

#[test]
fn write_only_user_cannot_read_a_value() {
    for rules in ["%W~* +@all", "~* +set +append +del +expire"] {
        let mut host = TestServer::standalone();
        let mut redis = host.connect();
        host.run(&mut redis, &format!("SET k hidden\nSET n 41\nACL SETUSER app on >secret {rules}"));
        let mut wire = host.connect_memcached(0);
        expect(&mut host, &mut wire, &[("set x 0 0 10\napp secret", "STORED\n"), ("ms new 1\nx", "HD\n")]);
        let reads = "mg k v N30,mg k N30 T30 v,mg aw== b v N30,mg k v T30,mg k v,get k,gets k,gat 0 k,me k,ma n v,incr n 0";
        for request in reads.split(',') {
            assert!(host.run(&mut wire, request).starts_with("CLIENT_ERROR "), "{rules}: {request}");
        }
    }
}

#[test]
fn login_request_is_not_stored_as_a_key_when_auth_is_disabled() {
    let mut host = TestServer::standalone();
    let mut redis = host.connect();
    host.run(&mut redis, "ACL SETUSER app on >secret ~* +@all");
    for (key, seconds, value, answer, is_stored) in [
        ("login", 0, "default secret", "STORED\n", false),
        ("auth", 0, "default two words", "STORED\n", false),
        ("login", 0, "unknown secret", "CLIENT_ERROR authentication failure\n", false),
        ("any", 0, "app secret", "STORED\n", false),
        ("auth", 0, "Bearer abc123", "STORED\n", true),
        ("theme", 0, "default dark", "STORED\n", true),
        ("login", 60, "hello world", "STORED\n", true),
        ("auth", 0, "{\"user\": 1}", "STORED\n", true),
    ] {
        let mut wire = host.connect_memcached(0);
        expect(&mut host, &mut wire, &[(&format!("set {key} 0 {seconds} {}\n{value}", value.len()), answer)]);
        assert_eq!(host.run(&mut redis, &format!("DEL {key}")) == ":1\r\n", is_stored, "{key}: {value}");
    }
    let mut wire = host.connect_memcached(0);
    expect(
        &mut host,
        &mut wire,
        &[("mn\nset login 0 0 3\na b\nget login", "MN\nSTORED\nVALUE login 0 3\na b\nEND\n")],
    );
}

#[test]
fn meta_commands_return_the_requested_flags() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    expect(
        &mut host,
        &mut wire,
        &[
            ("mg k v", "EN\n"),
            ("mg k v q\nmn", "MN\n"),
            ("ms k 2 F5 T100 Oabc k\nhi", "HD Oabc kk\n"),
            ("mg k s v f t k Oq1", "VA 2 s2 f5 t100 kk Oq1\nhi\n"),
            ("mg k h l\nmg k h", "HD h1 l0\nHD h1\n"),
            ("set new 0 0 1\nn\nmg new h T50\nmg new h", "STORED\nHD h0\nHD h1\n"),
            ("ms k 1 ME\nx", "NS\n"),
            ("ms k 1 MA\n!", "HD\n"),
            ("ms k 1 MP q\n>", ""),
            ("mg k v", "VA 4\n>hi!\n"),
            ("mg azE= b k v", "EN kazE= b\n"),
            ("ms azE= 1 b\nx\nget k1", "HD\nVALUE k1 0 1\nx\nEND\n"),
            ("md k1 q\nmd k1", "NF\n"),
            ("ma n", "NF\n"),
            ("ma n N0 J13 v", "VA 2\n13\n"),
            ("ma n D7 v\nma n MD D100 v", "VA 2\n20\nVA 1\n0\n"),
            ("mg k zz", "CLIENT_ERROR invalid flag\n"),
            ("mg k v v", "CLIENT_ERROR duplicate flag\n"),
            ("ms k x", "CLIENT_ERROR bad command line format\n"),
        ],
    );
}

#[test]
fn only_one_client_wins_the_recache_of_a_missing_or_stale_value() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    expect(
        &mut host,
        &mut wire,
        &[
            ("mg k v N30", "VA 0 W\n\n"),
            ("mg k v N30", "VA 0 Z\n\n"),
            ("ms k 1 T100\na", "HD\n"),
            ("mg k v N30", "VA 1\na\n"),
            ("mg k R200 v\nmg k R200 v", "VA 1 W\na\nVA 1 Z\na\n"),
            ("ms k 1 T100\nb", "HD\n"),
            ("md k I T30", "HD\n"),
            ("mg k v t", "VA 1 t30 X W\nb\n"),
            ("mg k v", "VA 1 Z X\nb\n"),
            ("ms k 1\nc\nmg k v", "HD\nVA 1\nc\n"),
        ],
    );
    let answer = host.run(&mut wire, "mg k c");
    let cas_token = answer.trim_end().strip_prefix("HD c").expect("mg should return a CAS token").to_owned();
    expect(
        &mut host,
        &mut wire,
        &[
            ("md k I", "HD\n"),
            (&format!("ms k 1 C{cas_token}\nd"), "EX\n"),
            // With `I`, a write with an outdated CAS token is stored, but as stale.
            (&format!("ms k 1 C{cas_token} I\nd"), "HD\n"),
            ("mg k v", "VA 1 X W\nd\n"),
        ],
    );
}

#[test]
fn replica_gets_the_same_flags_cas_tokens_and_leases() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    host.core.server.set_stream_enabled(&mut host.core.keyspace, true);
    for sent in [
        "set a 5 1000 1\n1\nincr a 9\ngets a",
        "set b 6 0 1\nb\nappend b 0 0 1\nb\ngats 900 b",
        "set c 7 0 1\nc\ngets c\nprepend c 0 0 1\nb",
        "mg d N100 v\nmg e N100\nms e 1 F9 c\ne",
        "ms f 1 T900\nf\nmd f I T30\nmg f v",
        "ma g N0 J18446744073709551615\nma g\nma g MD D5",
        "set h 8 0 1\n9\ngets h",
        "set i 8 0 1\n9\ngets i",
        "ms j 1 F4 E77\nj",
    ] {
        host.run(&mut wire, sent);
    }
    host.run(&mut redis, "INCR h\nSET i x KEEPTTL\nINCRBYFLOAT a 0.5\nSETRANGE b 1 z\nCOPY b k\nRENAME c l");
    let log = &host.core.server.stream.log;
    let bytes = log.chunks_from(log.start()).collect::<Vec<_>>().concat();
    let mut replica = Node::standalone();
    replica.core.keyspace.expiry_mode = ExpiryMode::Ignore;
    let (mut parser, mut reply, mut at) = (Parser::default(), Reply::default(), 0);
    while let Ok(Progress::Complete { consumed }) = parser.advance(&bytes[at..], &RequestLimits::default()) {
        let args = parser.args(&bytes[at..]);
        if !matches!(args.get(0), b"MULTI" | b"EXEC") {
            replay(&mut replica.core, &mut replica.session, &mut reply, args)
                .expect("a replicated command should replay");
        }
        parser.reset();
        at += consumed;
    }
    for name in ["a", "b", "d", "e", "f", "g", "h", "i", "j", "k", "l"] {
        let [ours, theirs] = [&host.core.keyspace, &replica.core.keyspace].map(|keyspace| {
            let entry = keyspace.database(0).find(&keyspace.hash_key(name.as_bytes())).expect(name);
            (entry.memcached_item(), entry.expiry_ms())
        });
        assert_eq!(theirs, ours, "{name}");
    }
}

#[test]
fn unacknowledged_write_returns_server_error_noack() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect_memcached(0);
    host.core.server.set_stream_enabled(&mut host.core.keyspace, true);
    let settings = &mut host.core.server.config.replication;
    (settings.consistency, settings.ack_replicas, settings.ack_timeout_ms) =
        (Consistency::Acknowledged, 1, 5);
    assert_eq!(host.run(&mut wire, "set k 0 0 1 noreply\nv\nset k 0 0 1\nw"), "");
    let error = host.wait_for_output(&mut wire);
    assert!(error.starts_with("SERVER_ERROR NOACK ") && error.lines().count() == 1, "{error}");
}
