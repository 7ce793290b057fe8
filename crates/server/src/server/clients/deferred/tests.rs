use super::*;
use crate::clients::DeferredReplies;

const ONE_REPLICA_CONDITION: ReleaseCondition =
    ReleaseCondition::Durable(Durability { replicas: 1, on_other_host: false, on_disk: false });

fn deferred_reply(start: u64, end: u64, offset: u64, deadline_us: Option<u64>) -> DeferredReply {
    DeferredReply {
        start,
        end,
        offset,
        condition: ONE_REPLICA_CONDITION,
        deadline_us,
        is_write: true,
        is_one_reply: true,
        request: Default::default(),
    }
}

#[test]
fn output_before_the_first_deferred_reply_is_sendable() {
    let mut deferred = DeferredReplies::default();
    assert_eq!(deferred.sendable_bytes(1_000, 7), 7);
    deferred.push(deferred_reply(1_010, 1_015, 50, Some(1)));
    deferred.push(deferred_reply(1_030, 1_035, 60, Some(2)));
    assert_eq!((deferred.sendable_bytes(1_000, 100), deferred.sendable_bytes(1_010, 90)), (10, 0));
    let acknowledged = |offset| ReachedOffsets::new(vec![offset], 0, 0);
    assert!(!deferred.release(&acknowledged(49)));
    assert!(deferred.release(&acknowledged(50)));
    assert_eq!(deferred.sendable_bytes(1_010, 90), 20);
    assert!(deferred.release(&acknowledged(60)) && deferred.is_empty());
    assert_eq!(deferred.sendable_bytes(1_010, 90), 90);
}

#[test]
fn adjacent_deferred_replies_without_a_deadline_are_merged() {
    let mut deferred = DeferredReplies::default();
    deferred.push(deferred_reply(0, 5, 50, None));
    deferred.push(deferred_reply(5, 10, 60, None));
    deferred.push(deferred_reply(12, 20, 70, None));
    assert_eq!(deferred.marks.len(), 2);
    assert_eq!(deferred.pop_expired(u64::MAX - 1).map(|mark| mark.start), None);
}

#[test]
fn write_transaction_reply_is_deferred_in_full() {
    let mut deferred = DeferredReplies::default();
    let subscription = DeferredReply::with_deadline(20, 1, ReleaseCondition::Announced, 9);
    deferred.push(subscription);
    deferred.push(subscription);
    deferred.push(deferred_reply(10, 30, 50, Some(9)));
    assert_eq!((deferred.marks.len(), deferred.sendable_bytes(0, 100)), (2, 10));
    assert!(!deferred.release(&ReachedOffsets::new(vec![50], 0, 0)));
    assert!(deferred.release(&ReachedOffsets::new(vec![], 0, 1)));
    assert_eq!(deferred.sendable_bytes(0, 100), 10);
    assert!(deferred.release(&ReachedOffsets::new(vec![50], 0, 1)) && deferred.is_empty());
}
