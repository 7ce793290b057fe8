//! A seeded model of two shards with lost and delayed requests, promotions, slot moves and full tables. The
//! nodes use the real table and messages. Removing any one rule of the design must break an invariant.

use pycluster_hashing::Rng;
use pycluster_resp::slot::{SLOT_BITMAP_BYTES, SlotIndex, SlotSet};

use super::{OnceLimits, OnceTable, Record, SessionKey, StoredReply, Token, TokenState, message};

const SLOTS: usize = 3;
const LIMITS: OnceLimits = OnceLimits { ttl_ms: 1_000, bytes_max: 2_500 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    ReplicateRecords,
    SyncTable,
    MigrateTable,
    UndoAbortedImport,
    RejectDropped,
    RejectExpiredSession,
}

#[derive(Clone, Copy)]
struct Attempt {
    operation: u64,
    token: Token,
    acknowledged: u64,
    slot: usize,
}

#[derive(Default)]
struct Node {
    /// For each slot, the operations that were applied to it.
    data: [Vec<u64>; SLOTS],
    table: OnceTable,
}

#[derive(Default)]
struct Shard {
    primary: Node,
    replica: Node,
    /// The writes that the replica has not received, each with its record.
    lag: Vec<(Attempt, Vec<u8>)>,
}

struct Model {
    removed: Option<Rule>,
    rng: Rng,
    now_ms: i64,
    shards: [Shard; 2],
    owners: [usize; SLOTS],
    /// Every request that was ever sent. Any of them may arrive at any time.
    network: Vec<Attempt>,
    sessions: [(SessionKey, u64); 3],
}

fn slot_index(slot: usize) -> SlotIndex {
    SlotIndex::new(slot as u16).unwrap()
}

impl Model {
    fn has(&self, rule: Rule) -> bool {
        self.removed != Some(rule)
    }

    fn below(&mut self, end: usize) -> usize {
        self.rng.next_below(end as u64) as usize
    }

    fn new_session(&mut self, client: usize) {
        let uuid = (self.now_ms as u128) << 80 | 7 << 76 | u128::from(self.rng.next_u64());
        self.sessions[client] = (SessionKey::parse(&uuid.to_be_bytes(), b"default").unwrap(), 0);
    }

    /// Sends a pipeline, which acknowledges the session's earlier tokens.
    fn send(&mut self) -> Result<(), String> {
        let client = self.below(self.sessions.len());
        if self.below(8) == 0 {
            self.new_session(client);
        }
        let (session, acknowledged) = self.sessions[client];
        for _ in 0..=self.below(4) {
            let token = Token { session, sequence: self.sessions[client].1 };
            self.sessions[client].1 += 1;
            let attempt = Attempt {
                operation: self.network.len() as u64,
                token,
                acknowledged,
                slot: self.below(SLOTS),
            };
            self.network.push(attempt);
            if self.below(5) > 0 {
                self.deliver(attempt)?;
            }
        }
        Ok(())
    }

    fn deliver(&mut self, attempt: Attempt) -> Result<(), String> {
        let Attempt { operation, token, acknowledged, slot } = attempt;
        let (rejects_dropped, rejects_expired) =
            (self.has(Rule::RejectDropped), self.has(Rule::RejectExpiredSession));
        let Shard { primary, lag, .. } = &mut self.shards[self.owners[slot]];
        let has_effect = primary.data[slot].contains(&operation);
        match primary.table.state_of(token, self.now_ms, LIMITS) {
            TokenState::Executed(record) => {
                assert_eq!(record.reply.as_bytes(), operation.to_le_bytes());
                return has_effect.then_some(()).ok_or("a reply was replayed for a lost write".to_owned());
            }
            TokenState::Dropped if rejects_dropped => return Ok(()),
            TokenState::SessionExpired if rejects_expired => return Ok(()),
            _ if has_effect => return Err("duplicate".to_owned()),
            _ => {}
        }
        let reply = StoredReply::new(&operation.to_le_bytes());
        let record = Record { sequence: token.sequence, fingerprint: 0, slot: Some(slot_index(slot)), reply };
        let mut encoded = Vec::new();
        message::encode_update(&mut encoded, token.session, acknowledged, Some(&record));
        primary.data[slot].push(operation);
        primary.table.update(token.session, acknowledged, Some(record), LIMITS);
        lag.push((attempt, encoded));
        Ok(())
    }

    fn replicate(&mut self, shard: usize, count: usize) {
        let replicates_records = self.has(Rule::ReplicateRecords);
        let Shard { replica, lag, .. } = &mut self.shards[shard];
        for (attempt, encoded) in lag.drain(..count.min(lag.len())) {
            replica.data[attempt.slot].push(attempt.operation);
            if replicates_records {
                replica.table.apply(&encoded, LIMITS).unwrap();
            }
        }
    }

    /// Promotes the replica, which loses the unreplicated writes, and syncs a new replica from it.
    fn promote(&mut self, shard: usize) {
        let primary = std::mem::take(&mut self.shards[shard].replica);
        let mut replica = Node { data: primary.data.clone(), table: OnceTable::default() };
        if self.has(Rule::SyncTable) {
            primary.table.encode(None, |encoded| assert!(replica.table.apply(encoded, LIMITS).is_some()));
        }
        self.shards[shard] = Shard { primary, replica, lag: Vec::new() };
    }

    fn move_slot(&mut self, slot: usize, is_aborted: bool) {
        let (source, target) = (self.owners[slot], 1 - self.owners[slot]);
        let (mut messages, slots) = (Vec::new(), SlotSet::from_iter([slot_index(slot)]));
        self.shards[source].primary.table.encode(Some(&slots), |encoded| messages.push(encoded.to_vec()));
        if !self.has(Rule::UndoAbortedImport) {
            let start = messages[0].iter().position(|byte| *byte == b'U').unwrap();
            messages[0].drain(start..=start + SLOT_BITMAP_BYTES);
        }
        if !self.has(Rule::MigrateTable) {
            messages.clear();
        }
        // The slot changes hands only when the target's replica has everything.
        self.replicate(target, usize::MAX);
        let data = self.shards[source].primary.data[slot].clone();
        let Shard { primary, replica, .. } = &mut self.shards[target];
        for node in [primary, replica] {
            node.data[slot].clone_from(&data);
            messages.iter().for_each(|encoded| assert!(node.table.apply(encoded, LIMITS).is_some()));
        }
        if !is_aborted {
            self.owners[slot] = target;
        }
    }

    fn step(&mut self) -> Result<(), String> {
        let (shard, slot, number) = (self.below(2), self.below(SLOTS), self.below(100));
        match self.below(20) {
            0..5 => self.send()?,
            5..13 if !self.network.is_empty() => {
                let age = if number < 75 { self.below(12) } else { self.below(self.network.len()) };
                self.deliver(self.network[self.network.len().saturating_sub(1 + age)])?;
            }
            13..15 => self.replicate(shard, number % 8),
            15 => self.promote(shard),
            16 | 17 => self.move_slot(slot, number < 50),
            _ => {
                self.now_ms += number as i64;
                // The nodes' clocks differ.
                let Shard { primary, replica, .. } = &mut self.shards[shard];
                let node = if number % 2 == 0 { primary } else { replica };
                node.table.expire(self.now_ms + 8 * number as i64, LIMITS, usize::MAX);
            }
        }
        for node in self.shards.iter().flat_map(|shard| [&shard.primary, &shard.replica]) {
            assert!(node.table.used_bytes() <= LIMITS.bytes_max);
        }
        Ok(())
    }
}

fn first_violation(removed: Option<Rule>) -> Option<String> {
    (0..200).find_map(|seed| {
        let mut model = Model {
            removed,
            rng: Rng::from_seed(seed),
            now_ms: 1_000_000,
            shards: Default::default(),
            owners: [0, 0, 1],
            network: Vec::new(),
            sessions: Default::default(),
        };
        (0..model.sessions.len()).for_each(|client| model.new_session(client));
        (0..400).find_map(|_| model.step().err())
    })
}

#[test]
fn no_write_runs_twice_and_no_lost_write_is_replayed() {
    assert_eq!(first_violation(None), None);
}

#[test]
fn removing_any_rule_breaks_an_invariant() {
    use Rule::*;
    for rule in [ReplicateRecords, SyncTable, MigrateTable, RejectDropped, RejectExpiredSession] {
        assert_eq!(first_violation(Some(rule)).as_deref(), Some("duplicate"), "{rule:?}");
    }
    assert_eq!(first_violation(Some(UndoAbortedImport)).unwrap(), "a reply was replayed for a lost write");
}

#[test]
fn truncated_or_corrupt_messages_never_panic() {
    let key = SessionKey::parse(b"0194f0a0-0000-7000-8000-000000000001", b"default").unwrap();
    let record = Record { sequence: 5, fingerprint: 1, slot: None, reply: StoredReply::new(&[b'x'; 30]) };
    let mut encoded = Vec::new();
    message::encode_update(&mut encoded, key, 2, Some(&record));
    let mut table = OnceTable::default();
    assert_eq!(table.apply(&encoded[..encoded.len() - 1], LIMITS), None);
    for index in 0..encoded.len() {
        table.apply(&encoded[..index], LIMITS);
        for byte in [0, b'H', b'R', b'U', 0xff] {
            let mut corrupt = encoded.clone();
            corrupt[index] = byte;
            table.apply(&corrupt, LIMITS);
            assert!(table.used_bytes() <= LIMITS.bytes_max);
        }
    }
}
