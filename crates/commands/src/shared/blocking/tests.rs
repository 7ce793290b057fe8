use pycluster_hashing::Rng;
use pycluster_store::keyspace::ValueType;

use super::*;
use crate::testing::Node;

#[test]
fn timeout_parsing_matches_valkey() {
    let now = pycluster_system::clock::Now { unix_us: 1_700_000_000_000_000, monotonic_us: 5 };
    let seconds = |text: &str| Timeout::from_seconds(text.as_bytes(), now).map(|timeout| timeout.deadline_us);
    assert_eq!(seconds("0"), Ok(None));
    assert_eq!(seconds("-0.0001"), Ok(None));
    assert_eq!(seconds("0.0001"), Ok(Some(1_005)));
    assert_eq!(seconds("1.5"), Ok(Some(1_500_005)));
    for (text, error) in [
        ("-1", "ERR timeout is negative"),
        ("-inf", "ERR timeout is negative"),
        ("inf", "ERR timeout is out of range"),
        ("9223372036854775", "ERR timeout is out of range"),
        ("nan", "ERR timeout is not a float or out of range"),
        ("", "ERR timeout is not a float or out of range"),
    ] {
        assert_eq!(seconds(text).unwrap_err().as_bytes(), error.as_bytes(), "{text}");
    }
    let milliseconds =
        |text: &str| Timeout::from_milliseconds(text.as_bytes(), now).map(|timeout| timeout.deadline_us);
    assert_eq!(milliseconds("2"), Ok(Some(2_005)));
    assert_eq!(milliseconds("1.5").unwrap_err().as_bytes(), b"ERR timeout is not an integer or out of range");
}

#[test]
fn unblocking_ten_thousand_clients_leaves_no_state_behind() {
    let mut node = Node::standalone();
    let key = node.core.keyspace.hash_key(b"k");
    let mut sessions: Vec<_> = (0..10_000u32)
        .map(|index| {
            let key = pycluster_server::clients::ClientKey { index, generation: index };
            let now = node.core.server.now;
            pycluster_server::clients::Session::new(
                u64::from(index),
                key,
                -1,
                String::new(),
                String::new(),
                now,
            )
        })
        .collect();
    for session in &mut sessions {
        let waited_for = WakeCondition { value_type: ValueType::String, wake_on_delete: session.id % 2 == 0 };
        let wait =
            Wait { db: 0, keys: vec![key], waited_for, deadline_us: Some(session.id), memo: [].into() };
        node.core.server.waiting.blocking.block(&mut node.core.server.changes, session, wait);
    }
    let blocking = &node.core.server.waiting.blocking;
    assert_eq!(
        (blocking.clients_len(), blocking.keys_len(), blocking.wake_on_delete_keys_len()),
        (10_000, 1, 1)
    );
    assert_eq!(blocking.next_deadline_us(), Some(0));
    // Unblock the clients one by one, in random order.
    let mut rng = Rng::from_seed(1);
    while !sessions.is_empty() {
        let mut session = sessions.swap_remove(rng.next_below(sessions.len() as u64) as usize);
        node.core.server.waiting.blocking.unblock(&mut node.core.server.changes, &mut session);
    }
    let blocking = &node.core.server.waiting.blocking;
    assert_eq!((blocking.clients_len(), blocking.keys_len(), blocking.wake_on_delete_keys_len()), (0, 0, 0));
    assert_eq!((blocking.next_deadline_us(), node.core.server.changes.has_consumers()), (None, false));
}
