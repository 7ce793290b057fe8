//! Generates a client's requests, each with the reply that it must get.

use std::collections::VecDeque;

use pycluster_resp::Reply;

use super::data::Access;
use super::dice::Dice;
use crate::{PortOptions, Purpose};

/// The number of registers of each client.
pub(super) const GROUPS_COUNT: usize = 6;

/// The shape of a successful reply.
#[derive(Debug)]
pub(super) enum Expected {
    /// Exactly these bytes.
    Bytes(String),
    /// A reply that ends with these bytes. After an error instead, the connection must close.
    StateChange(&'static str),
    /// The value of the only access.
    Value,
    /// An array of the accesses' values. It may be null if `may_abort` is set, and no write runs then.
    Values { may_abort: bool },
    /// The count of a PUBLISH, which is the tag, or zero if the reply was lost.
    Receivers(usize),
    /// A memcached response with the accesses' values.
    Items,
    /// An error, after which the connection closes.
    ProtocolError,
}

#[derive(Debug)]
pub(super) struct Request {
    pub expected: Expected,
    /// Each access, and whether it is a write.
    pub accesses: Vec<(Access, bool)>,
    pub database: usize,
}

#[derive(Default)]
pub(super) struct Generator {
    pub client: usize,
    /// The requests that have no reply yet.
    pub unanswered: VecDeque<Request>,
    pub encoded: Vec<u8>,
    /// The client has sent a request that ends the connection.
    pub has_ended: bool,
    latest_tag: usize,
    database: usize,
    is_subscribed: bool,
}

impl Generator {
    pub(super) fn new(client: usize) -> Self {
        Self { client, latest_tag: client * 1_000_000, ..Self::default() }
    }

    /// Adds a request, a transaction, or a pipeline that is long enough for a Redis port's shared link.
    pub(super) fn generate(&mut self, dice: &mut Dice, options: &PortOptions) {
        if options.is_memcached {
            return self.generate_memcached(dice);
        }
        let channel = format!("channel:{}", self.client);
        if std::mem::take(&mut self.is_subscribed) {
            return self.push(&["UNSUBSCRIBE", &channel], Expected::StateChange(":0\r\n"), &[]);
        }
        match dice.below(40) {
            0 | 1 => (0..dice.below(150)).for_each(|_| self.push_single(dice, false)),
            2..5 => self.push_multi_key(dice),
            5..9 => self.push_transaction(dice),
            9 | 10 => {
                let (access, timeout) = (self.access(dice, true), dice.pick(&["0", "0", "0.05"]));
                let expected = Expected::Values { may_abort: timeout != "0" };
                self.push(&["BLPOP", &access.key(), timeout], expected, &[(access, true)]);
            }
            11 | 12 => self.push_publish(dice),
            13 | 14 => {
                self.is_subscribed = true;
                self.push(&["SUBSCRIBE", &channel], Expected::StateChange(":1\r\n"), &[]);
            }
            15 | 16 => {
                let text = self.access(dice, false).tag.to_string();
                self.push(&["ECHO", &text], Expected::Bytes(format!("${}\r\n{text}\r\n", text.len())), &[]);
            }
            17 => {
                self.database = dice.below(3);
                self.push(&["SELECT", &self.database.to_string()], Expected::StateChange("+OK\r\n"), &[]);
            }
            18 => self.push(&["HELLO", dice.pick(&["2", "3"])], Expected::StateChange("0\r\n"), &[]),
            19 => self.push(&["AUTH", "password"], Expected::StateChange("+OK\r\n"), &[]),
            20 if options.purpose != Purpose::General => {
                let command = dice.pick(&[&["ON"][..], &["ON", "BCAST"], &["OFF"]]);
                let command = [&["CLIENT", "TRACKING"], command].concat();
                self.push(&command, Expected::StateChange("+OK\r\n"), &[]);
            }
            21 if options.is_sharded => self.push(&["DBSIZE"], Expected::Bytes(":16384\r\n".to_owned()), &[]),
            22 if dice.one_in(4) => {
                self.push(&["QUIT"], Expected::StateChange("+OK\r\n"), &[]);
                self.has_ended = true;
            }
            23 if dice.one_in(4) => {
                self.expect(b"*1\r\n$x\r\n", Expected::ProtocolError, &[]);
                self.has_ended = true;
            }
            24 => {
                for _ in 0..dice.below(6) {
                    self.push_single(dice, false);
                    self.push_publish(dice);
                }
            }
            // This pipeline opens the read window.
            25 if dice.one_in(20) => {
                for index in 0..700 {
                    let access = self.access(dice, index > 650);
                    self.push(&["GET", &access.key()], Expected::Value, &[(access, false)]);
                }
            }
            26..30 => self.push_reads_and_writes(dice),
            _ => self.push_single(dice, true),
        }
    }

    fn generate_memcached(&mut self, dice: &mut Dice) {
        let is_write = dice.one_in(2);
        let count = if is_write { 1 } else { dice.pick(&[1, 1, 2, 8]) };
        let accesses: Vec<_> = (0..count).map(|_| (self.access(dice, true), is_write)).collect();
        let keys = accesses.iter().map(|(access, _)| access.key()).collect::<Vec<_>>().join(" ");
        let line = if is_write { format!("incr {keys} 1\r\n") } else { format!("get {keys}\r\n") };
        self.expect(line.as_bytes(), Expected::Items, &accesses);
    }

    fn push_single(&mut self, dice: &mut Dice, may_be_large: bool) {
        let access = self.access(dice, may_be_large);
        if dice.one_in(2) {
            self.push(&["GET", &access.key()], Expected::Value, &[(access, false)]);
        } else {
            let value = "v".repeat(if may_be_large { padding(dice) } else { 1 });
            self.push(&["GETSET", &access.key(), &value], Expected::Value, &[(access, true)]);
        }
    }

    /// Adds a pipeline that reads registers and then writes them. Few of its replies are too large to record.
    fn push_reads_and_writes(&mut self, dice: &mut Dice) {
        for _ in 0..=dice.below(20) {
            let (group, may_be_large) = (dice.below(GROUPS_COUNT), dice.one_in(4));
            for _ in 0..=dice.below(2) {
                let read = Access { group, ..self.access(dice, may_be_large) };
                self.push(&["GET", &read.key()], Expected::Value, &[(read, false)]);
            }
            if dice.one_in(8) {
                self.push_multi_key(dice);
            }
            let write = Access { group, ..self.access(dice, false) };
            self.push(&["GETSET", &write.key(), "v"], Expected::Value, &[(write, true)]);
        }
    }

    fn push_publish(&mut self, dice: &mut Dice) {
        let access = self.access(dice, false);
        self.push(&["PUBLISH", &access.key(), "m"], Expected::Receivers(access.tag), &[(access, true)]);
    }

    fn push_multi_key(&mut self, dice: &mut Dice) {
        let (is_write, first_group) = (dice.one_in(2), dice.below(GROUPS_COUNT));
        let mut args = vec![if is_write { "MSET" } else { "MGET" }.to_owned()];
        let mut accesses = Vec::new();
        let padding = dice.one_in(20).then_some(200_000);
        for offset in 0..=dice.below(GROUPS_COUNT) {
            let access = self.access(dice, true);
            let group = (first_group + offset) % GROUPS_COUNT;
            let access = Access { group, padding: padding.unwrap_or(access.padding), ..access };
            args.extend([access.key()].into_iter().chain(is_write.then(|| "v".to_owned())));
            accesses.push((access, is_write));
        }
        let expected = if is_write {
            Expected::Bytes("+OK\r\n".to_owned())
        } else {
            Expected::Values { may_abort: false }
        };
        self.push(&args.iter().map(String::as_str).collect::<Vec<_>>(), expected, &accesses);
    }

    fn push_transaction(&mut self, dice: &mut Dice) {
        let (first, is_watching) = (self.access(dice, false), dice.one_in(3));
        if is_watching {
            self.push(&["WATCH", &first.key()], Expected::StateChange("+OK\r\n"), &[]);
        }
        self.push(&["MULTI"], Expected::StateChange("+OK\r\n"), &[]);
        let mut accesses = Vec::new();
        for _ in 0..=dice.below(3) {
            let (access, is_write) =
                (Access { group: first.group, ..self.access(dice, true) }, dice.one_in(2));
            let (key, queued) = (access.key(), Expected::StateChange("+QUEUED\r\n"));
            self.push(&if is_write { vec!["GETSET", &key, "v"] } else { vec!["GET", &key] }, queued, &[]);
            accesses.push((access, is_write));
        }
        self.push(&["EXEC"], Expected::Values { may_abort: is_watching }, &accesses);
    }

    fn access(&mut self, dice: &mut Dice, may_be_large: bool) -> Access {
        self.latest_tag += 1;
        let padding = if may_be_large { padding(dice) } else { 0 };
        Access { group: dice.below(GROUPS_COUNT), client: self.client, tag: self.latest_tag, padding }
    }

    fn push(&mut self, args: &[&str], expected: Expected, accesses: &[(Access, bool)]) {
        let mut request = Reply::default();
        request.array(args.len());
        args.iter().for_each(|arg| request.bulk(arg.as_bytes()));
        self.expect(&request.take_all(), expected, accesses);
    }

    fn expect(&mut self, request: &[u8], expected: Expected, accesses: &[(Access, bool)]) {
        self.encoded.extend_from_slice(request);
        self.unanswered.push_back(Request { expected, accesses: accesses.to_vec(), database: self.database });
    }
}

/// Returns a size on either side of the proxy's thresholds for copying, backpressure and private links.
fn padding(dice: &mut Dice) -> usize {
    if dice.one_in(12) { dice.pick(&[3_000, 3_000, 40_000, 200_000, 300_000]) } else { 0 }
}
