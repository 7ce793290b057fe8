//! The data that all scripted nodes share, as if replication and slot migration lost nothing.
//!
//! A key describes its only use ([`Access`]), and a value names the key's tag. A reply therefore reveals which request
//! it answers.

use std::collections::{HashMap, HashSet};

/// One read or write of a *register*, which is a hash tag that belongs to one client.
#[derive(Clone, Copy, Debug)]
pub(super) struct Access {
    pub group: usize,
    pub client: usize,
    /// Unique, and increasing in the order of the requests.
    pub tag: usize,
    /// The number of padding bytes in the reply.
    pub padding: usize,
}

impl Access {
    pub(super) fn key(self) -> String {
        format!("{{{}}}:{}:{}:{}", self.group, self.client, self.tag, self.padding)
    }

    pub(super) fn parse(key: &[u8]) -> Self {
        let [group, client, tag, padding] = numbers(key);
        Self { group, client, tag, padding }
    }
}

/// An idempotency token.
#[derive(Clone, Debug)]
pub(super) struct Token {
    pub session: Vec<u8>,
    pub sequence: usize,
    pub acknowledged: usize,
}

#[derive(Default)]
pub(super) struct Session {
    pub acknowledged: usize,
    pub is_expired: bool,
    pub replies: HashMap<usize, Vec<u8>>,
}

#[derive(Default)]
pub(super) struct Data {
    pub executed: HashSet<usize>,
    /// The writes that ran after a later write of the same register.
    pub overtaken: HashSet<usize>,
    /// The highest tag that has been written to each register.
    latest: HashMap<(usize, usize), usize>,
    pub sessions: HashMap<Vec<u8>, Session>,
    /// The reads that were recorded after the latest write, each with its node's run ID.
    pub latest_read_records: Vec<(usize, Token)>,
    /// The number of retried reads that have got their recorded reply.
    pub replayed_reads_count: usize,
    pub messages_count: usize,
}

impl Data {
    /// Returns a value with the tag, the database and the register's latest write.
    pub(super) fn read(&self, key: &[u8], database: usize) -> Vec<u8> {
        let access = Access::parse(key);
        let latest = self.latest.get(&(access.client, access.group)).unwrap_or(&0);
        let mut value = format!("{}:{database}:{latest}:", access.tag).into_bytes();
        value.extend_from_slice(&vec![b'x'; access.padding]);
        value
    }

    /// Runs a write, and returns the value that a read would have returned before it.
    pub(super) fn write(&mut self, key: &[u8], database: usize) -> Vec<u8> {
        let (access, value) = (Access::parse(key), self.read(key, database));
        self.execute(access.tag);
        let latest = self.latest.entry((access.client, access.group)).or_default();
        self.overtaken.extend((*latest > access.tag).then_some(access.tag));
        *latest = access.tag.max(*latest);
        value
    }

    pub(super) fn execute(&mut self, tag: usize) {
        assert!(self.executed.insert(tag), "write {tag} has run twice");
        self.latest_read_records.clear();
    }

    /// Loses the end of a crashed node's replication stream, as far as it holds no write.
    pub(super) fn lose_latest_read_records(&mut self, run_id: usize) {
        for (_, token) in self.latest_read_records.extract_if(.., |(node, _)| *node == run_id) {
            self.sessions.entry(token.session).or_default().replies.remove(&token.sequence);
        }
    }
}

/// Returns the first `N` decimal numbers in `text`.
pub(super) fn numbers<const N: usize>(text: &[u8]) -> [usize; N] {
    let mut runs = text.split(|byte| !byte.is_ascii_digit()).filter(|digits| !digits.is_empty());
    std::array::from_fn(|_| {
        let digits = runs.next().unwrap_or_else(|| panic!("expected {N} numbers in {}", excerpt(text)));
        digits.iter().fold(0, |number, digit| 10 * number + usize::from(digit - b'0'))
    })
}

pub(super) fn excerpt(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(200)].escape_ascii().to_string()
}
