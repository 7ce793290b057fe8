//! Tests of behaviour that memcached lacks. `tests/differential/test_memcached_binary.py` compares the rest
//! with memcached.

use pycluster_commands::testing::take_replicated;
use pycluster_store::keyspace::CasGenerator;
use pycluster_testing::memcached::{decode_responses, encode_request};

use crate::testing::{TestClient, TestServer};

const GET: u8 = 0x00;
const SET: u8 = 0x01;
const FLUSH: u8 = 0x08;
const VERSION: u8 = 0x0b;
const STAT: u8 = 0x10;
const SETQ: u8 = 0x11;
const SASL_LIST: u8 = 0x20;
const SASL_AUTH: u8 = 0x21;
const SASL_STEP: u8 = 0x22;

fn exchange(host: &mut TestServer, wire: &mut TestClient, sent: &[u8]) -> Vec<u8> {
    wire.send_bytes(sent);
    host.run_until_idle();
    wire.received_bytes()
}

/// Sends a request and returns the status and body of its single response.
fn round_trip(host: &mut TestServer, wire: &mut TestClient, sent: &[u8]) -> (u16, String) {
    let [(opcode, status, body)] =
        decode_responses(&exchange(host, wire, sent)).try_into().expect("one response");
    assert_eq!(opcode, sent[1]);
    (status, body)
}

fn get_request(key: &[u8]) -> Vec<u8> {
    encode_request(GET, b"", key, b"")
}

fn set_request(key: &[u8]) -> Vec<u8> {
    encode_request(SET, &[0; 8], key, b"v")
}

fn login_request(message: &[u8]) -> Vec<u8> {
    encode_request(SASL_AUTH, b"", b"PLAIN", message)
}

/// Returns a node that requires a login, and an admin connection to it.
fn password_protected_host() -> (TestServer, TestClient) {
    let mut host = TestServer::standalone();
    let mut admin = host.connect();
    host.run(&mut admin, "ACL SETUSER app on >pw ~app:* +get +set +info\nCONFIG SET requirepass secret");
    (host, admin)
}

#[test]
fn data_request_or_large_frame_before_auth_closes_the_connection() {
    let (mut host, _admin) = password_protected_host();
    for sent in [get_request(b"k"), set_request(b"k"), login_request(&[b'x'; 17_000])[..24].to_vec()] {
        let mut wire = host.connect_memcached(0);
        assert_eq!(round_trip(&mut host, &mut wire, &encode_request(VERSION, b"", b"", b"")).0, 0);
        let received = exchange(&mut host, &mut wire, &sent);
        let received = received.strip_suffix(b"<closed>").expect("a closed connection");
        assert_eq!(decode_responses(received), [(sent[1], 0x20, "Auth failure.".to_owned())]);
    }
}

#[test]
fn sasl_plain_applies_the_users_acl_permissions() {
    let (mut host, mut admin) = password_protected_host();
    let mut wire = host.connect_memcached(0);
    assert_eq!(
        round_trip(&mut host, &mut wire, &encode_request(SASL_LIST, b"", b"", b"")),
        (0, "PLAIN".to_owned())
    );
    let other_mechanism = encode_request(SASL_AUTH, b"", b"CRAM-MD5", b"\0app\0pw");
    for wrong in [login_request(b"\0app\0mistyped"), login_request(b"app pw"), other_mechanism] {
        assert_eq!(round_trip(&mut host, &mut wire, &wrong), (0x20, "Auth failure.".to_owned()));
    }
    // The authorization identity grants nothing.
    assert_eq!(
        round_trip(&mut host, &mut wire, &login_request(b"default\0app\0pw")),
        (0, "Authenticated".to_owned())
    );
    assert_eq!(round_trip(&mut host, &mut wire, &set_request(b"app:1")).0, 0);
    let reset = encode_request(STAT, b"", b"reset", b"");
    for denied in [
        get_request(b"other"),
        encode_request(SETQ, &[0; 8], b"other", b""),
        encode_request(FLUSH, b"", b"", b""),
        reset,
    ] {
        let (status, message) = round_trip(&mut host, &mut wire, &denied);
        assert!(status == 0x20 && message.starts_with("NOPERM"), "{message}");
    }
    let log = host.run(&mut admin, "ACL LOG");
    assert!(["\nauth\r", "\nother\r", "\nflushdb\r"].iter().all(|entry| log.contains(entry)), "{log}");
    assert!(!log.contains("mistyped"));
    host.run(&mut admin, "ACL DELUSER app");
    assert_eq!(wire.received(), "<closed>");
}

#[test]
fn sasl_credentials_are_accepted_in_a_sasl_step_request() {
    let (mut host, _admin) = password_protected_host();
    let mut wire = host.connect_memcached(0);
    assert_eq!(round_trip(&mut host, &mut wire, &login_request(b"")).0, 0x21);
    assert_eq!(
        round_trip(&mut host, &mut wire, &encode_request(SASL_STEP, b"", b"PLAIN", b"\0default\0secret")).0,
        0
    );
    assert_eq!(round_trip(&mut host, &mut wire, &get_request(b"k")).0, 0x01);
}

#[test]
fn server_errors_are_sent_as_binary_responses() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    host.run(&mut redis, "RPUSH list a");
    assert_eq!(round_trip(&mut host, &mut wire, &get_request(b"list")).0, 0x01);
    assert_eq!(round_trip(&mut host, &mut wire, &set_request(b"list")).0, 0x04);
    host.run(&mut redis, "CONFIG SET maxmemory 1");
    assert_eq!(round_trip(&mut host, &mut wire, &encode_request(SETQ, &[0; 8], b"k", b"v")).0, 0x82);
    host.run(&mut redis, "CONFIG SET maxmemory 0");
    host.core.set_primary("there", 1);
    let (status, message) = round_trip(&mut host, &mut wire, &set_request(b"k"));
    assert!(status == 0x86 && message.starts_with("READONLY"), "{message}");
}

#[test]
fn read_returns_a_placeholder_cas_token_if_none_can_be_assigned() {
    let mut host = TestServer::standalone();
    let (mut wire, mut redis) = (host.connect_memcached(0), host.connect());
    host.run(&mut redis, "SET k v\nCONFIG SET maxmemory 1");
    let received = exchange(&mut host, &mut wire, &get_request(b"k"));
    assert_eq!(received[16..24], CasGenerator::NEVER_ASSIGNED_TOKEN.to_be_bytes());
    host.run(&mut redis, "CONFIG SET maxmemory 0");
    let mut swap = set_request(b"k");
    swap[16..24].copy_from_slice(&received[16..24]);
    assert_eq!(round_trip(&mut host, &mut wire, &swap).0, 0x02);
    host.core.set_primary("there", 1);
    assert_eq!(exchange(&mut host, &mut wire, &get_request(b"k")), received);
}

#[test]
fn writes_are_replicated_as_redis_commands_with_cas_tokens() {
    let mut host = TestServer::standalone();
    host.core.server.set_stream_enabled(&mut host.core.keyspace, true);
    let mut wire = host.connect_memcached(0);
    let touch = encode_request(0x1c, &[0; 4], b"k", b"");
    for (sent, expected) in [
        (set_request(b"k"), "MULTI; SET k v; ECHO pycluster-item TOKEN 0 0 k; EXEC"),
        (get_request(b"k"), ""),
        (encode_request(SETQ, &[0; 8], b"k", b"w"), "set k w"),
        (get_request(b"k"), "ECHO pycluster-item TOKEN 0 0 k"),
        (touch, ""),
        (encode_request(0x0e, b"", b"k", b"x"), "MULTI; APPEND k x; ECHO pycluster-item TOKEN 0 0 k; EXEC"),
        (encode_request(0x05, &[0; 20], b"n", b""), "MULTI; SET n 0; ECHO pycluster-item TOKEN 0 0 n; EXEC"),
        (encode_request(0x04, b"", b"k", b""), "DEL k"),
        (encode_request(FLUSH, b"", b"", b""), "FLUSHDB"),
    ] {
        let received = exchange(&mut host, &mut wire, &sent);
        let token =
            received.get(16..).and_then(<[u8]>::first_chunk).map_or(0, |token| u64::from_be_bytes(*token));
        let replicated = take_replicated(&mut host.core);
        assert_eq!(replicated.replace("SELECT 0; ", ""), expected.replace("TOKEN", &token.to_string()));
    }
}
