//! A scripted node's side of one link. It follows `pycluster_protocol::proxy_link`, and can fail at every request,
//! including the handshake and the commands that restore a client.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use pycluster_protocol::proxy_link::{
    ALLOWED_NOTICE, CLIENT_COMMAND, DISCONNECTED_REPLY, DISK_READ_REPLY, LARGE_REPLY, NO_DISK_WAIT_OPTION,
    NO_KEY_WAIT_OPTION, PERMISSION_COMMAND, PUSH_PREFIX, SEGMENT_BEGIN, SEGMENT_COMMAND, SHARED_BYTES_MAX,
    SKIPPED_REPLY, USER_CHANGED_NOTICE,
};
use pycluster_resp::frames::{FrameScanner, bulk_strings};
use pycluster_resp::slot::{SlotIndex, SlotSet, key_slot};
use pycluster_resp::{Protocol, Reply};
use pycluster_system::sockets::MAX_CLIENTS_ERROR;

use super::data::{Access, Data, Token, excerpt, numbers};
use super::dice::Dice;
use super::peer::Peer;

/// A fault that a node shows on every link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The node refuses the handshake at `maxclients`.
    Full,
    /// The node runs the requests that it has received, and closes the link without a reply.
    LosesReplies,
    /// The node redirects the requests that have keys to this address with ASK.
    Asks(SocketAddr),
    /// Writes, and the reads of keys with the hash tag 0, wait for the disk.
    StalledDisk,
    /// The writes to keys with the hash tag 0 wait for a snapshot.
    HeldKeys,
}

/// The state of the link's node.
pub(super) struct Context<'a> {
    pub data: &'a mut Data,
    pub dice: &'a mut Dice,
    pub fault: Option<Fault>,
    pub now_us: u64,
    pub run_id: usize,
    pub is_sharded: bool,
    /// Empty for a replica.
    pub slots: Vec<(u16, u16)>,
    pub slots_version: u64,
    pub tcp_socket: &'a OwnedFd,
}

impl Context<'_> {
    /// Returns whether a command is a read whose record exists or has expired. A node does not answer that with ASK.
    fn may_have_read_record(&self, command: &Command) -> bool {
        is_token_on_read(command)
            && self.data.sessions.get(&command[1]).is_some_and(|session| {
                session.is_expired || session.replies.contains_key(&numbers::<1>(&command[2])[0])
            })
    }

    fn owns(&self, slot: SlotIndex) -> bool {
        self.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot.get()))
    }
}

type Command = Vec<Vec<u8>>;

/// The outcome of a request that depends on a stalled disk or a held key, or is in an interrupted segment.
enum Wait {
    Postponed,
    Refused(Vec<u8>),
}

pub(super) struct NodeLink {
    peer: Peer,
    pub stalled_until_us: u64,
    /// No further request runs, and the link closes after its output.
    is_halted: bool,
    has_handshake: bool,
    is_shared: bool,
    is_dedicated: bool,
    refuses_disk_waits: bool,
    refuses_key_waits: bool,
    is_in_segment: bool,
    skips_segment: bool,
    protocol: Protocol,
    database: usize,
    transaction: Option<Vec<Command>>,
    has_lost_watches: bool,
    channel: Option<Vec<u8>>,
    /// When the next request, which is a blocking command, gets its reply.
    blocked_until_us: Option<u64>,
}

impl NodeLink {
    pub(super) fn new(socket: UnixStream) -> Self {
        Self {
            peer: Peer::new(socket),
            stalled_until_us: 0,
            is_halted: false,
            has_handshake: false,
            is_shared: false,
            is_dedicated: false,
            refuses_disk_waits: false,
            refuses_key_waits: false,
            is_in_segment: false,
            skips_segment: false,
            protocol: Protocol::Resp2,
            database: 0,
            transaction: None,
            has_lost_watches: false,
            channel: None,
            blocked_until_us: None,
        }
    }

    /// Serves some of the received requests. Returns false once the link is closed.
    pub(super) fn step(&mut self, node: &mut Context<'_>) -> bool {
        if node.now_us < self.stalled_until_us {
            return true;
        }
        self.peer.receive();
        let (input, mut start) = (std::mem::take(&mut self.peer.input), 0);
        let mut budget = node.dice.pick(&[1, 10, 1_000, 1_000]);
        while !self.is_halted && budget > 0 && node.now_us >= self.stalled_until_us {
            let Some(length) = FrameScanner::default().advance(&input[start..]).unwrap() else {
                self.is_halted = self.peer.has_eof;
                break;
            };
            let command: Command = bulk_strings(&input[start..start + length]).map(<[u8]>::to_vec).collect();
            if self.is_blocked(node, &command) {
                self.is_halted = self.peer.has_eof;
                break;
            }
            match self.wait_for(node, &command) {
                None => self.serve(node, &command),
                Some(Wait::Postponed) => {
                    self.is_halted = self.peer.has_eof;
                    break;
                }
                Some(Wait::Refused(reply)) => self.peer.output.extend(reply),
            }
            (start, budget) = (start + length, budget - 1);
        }
        if node.fault == Some(Fault::LosesReplies) && start == input.len() {
            return start == 0;
        }
        self.peer.input = input;
        self.peer.input.drain(..start);
        if !self.is_halted && !node.slots.is_empty() && node.dice.one_in(8) {
            self.push_message(node);
        }
        if node.now_us >= self.stalled_until_us && node.fault != Some(Fault::LosesReplies) {
            self.peer.send(node.dice);
        }
        !self.is_halted || !self.peer.output.is_empty()
    }

    fn is_blocked(&mut self, node: &mut Context<'_>, command: &Command) -> bool {
        if command.get(4).is_some_and(|name| name == b"BLPOP") {
            self.blocked_until_us.get_or_insert_with(|| node.now_us + node.dice.delay_us() / 10);
        }
        self.blocked_until_us.take_if(|until_us| node.now_us >= *until_us);
        self.blocked_until_us.is_some()
    }

    fn wait_for(&mut self, node: &Context<'_>, command: &Command) -> Option<Wait> {
        if self.skips_segment && command[0] != SEGMENT_COMMAND {
            return Some(Wait::Refused(SKIPPED_REPLY.to_vec()));
        }
        let is_write = command[0] == b"ONCE" && command.len() > 4 && !is_token_on_read(command);
        let has_slow_key = keys_of(command).iter().any(|key| key.starts_with(b"{0}"));
        let is_slow_read = has_slow_key && !is_write && self.transaction.is_none();
        match node.fault? {
            Fault::StalledDisk if is_write && self.refuses_disk_waits => {
                Some(Wait::Refused(self.halt("DISKWAIT injected")))
            }
            Fault::StalledDisk if is_slow_read && self.refuses_disk_waits => {
                self.skips_segment = self.is_in_segment;
                Some(Wait::Refused(DISK_READ_REPLY.to_vec()))
            }
            Fault::StalledDisk if is_write || is_slow_read => Some(Wait::Postponed),
            Fault::HeldKeys if is_write && has_slow_key && self.refuses_key_waits => {
                Some(Wait::Refused(self.halt("KEYWAIT injected")))
            }
            Fault::HeldKeys if is_write && has_slow_key => Some(Wait::Postponed),
            _ => None,
        }
    }

    fn serve(&mut self, node: &mut Context<'_>, command: &Command) {
        if node.fault == Some(Fault::Full) {
            self.is_halted = true;
            return self.peer.output.extend(format!("-{MAX_CLIENTS_ERROR}\r\n").bytes());
        }
        if let Some(Fault::Asks(address)) = node.fault
            && !keys_of(command).is_empty()
            && !node.may_have_read_record(command)
        {
            let reply = self.halt(&format!("ASK 0 {address}"));
            return self.peer.output.extend(reply);
        }
        let is_setup = !self.has_handshake || command[0].starts_with(b"LINK");
        let weight = if is_setup { 8 } else { 1 };
        if node.dice.injects_fault(weight) {
            return self.refuse(node, command);
        }
        let mut reply = match &command[..] {
            _ if !self.has_handshake => self.accept_handshake(command),
            [once, session, sequence, acknowledged, wrapped @ ..] if once == b"ONCE" => {
                let ([sequence], [acknowledged]) = (numbers(sequence), numbers(acknowledged));
                let token = Token { session: session.clone(), sequence, acknowledged };
                if is_token_on_read(command) {
                    self.run_read(node, &token, wrapped)
                } else {
                    self.run_once(node, &token, wrapped)
                }
            }
            [name, phase] if name == SEGMENT_COMMAND => {
                assert_ne!(self.is_in_segment, phase == SEGMENT_BEGIN, "segments must not overlap");
                (self.is_in_segment, self.skips_segment) = (phase == SEGMENT_BEGIN, false);
                b"+OK\r\n".to_vec()
            }
            _ => self.run_repeatable(node, command),
        };
        if !self.is_halted && node.dice.injects_fault(weight) {
            match node.dice.below(5) {
                // The node crashes before it sends the replies to the requests that it has run.
                4 => (self.peer.output, reply, self.is_halted) = (Vec::new(), Vec::new(), true),
                0 => self.stalled_until_us = node.now_us + node.dice.delay_us(),
                1 => (reply, self.is_halted) = (b"invalid\r\n".to_vec(), true),
                _ => {
                    reply.truncate(node.dice.below(reply.len() + 1));
                    self.is_halted = true;
                }
            }
        }
        self.peer.output.extend(reply);
    }

    /// Closes the link without running `command`.
    fn refuse(&mut self, node: &mut Context<'_>, command: &Command) {
        let reply = match node.dice.below(6) {
            0 => Vec::new(),
            1 | 2 if !self.has_handshake => format!("-{MAX_CLIENTS_ERROR}\r\n").into_bytes(),
            _ if !self.has_handshake => node
                .dice
                .pick(&[
                    "-LOADING injected\r\n",
                    "-TRYAGAIN injected\r\n",
                    "-ERR syntax error\r\n",
                    "-WRONGPASS injected\r\n",
                ])
                .into(),
            1 if command[0] == CLIENT_COMMAND => DISCONNECTED_REPLY.to_vec(),
            // The key is migrating to this node's own shard, which keeps the order of the retries defined.
            1 | 2
                if node.is_sharded
                    && !node.may_have_read_record(command)
                    && keys_of(command).iter().any(|key| node.owns(key_slot(key))) =>
            {
                let address = SocketAddr::try_from(rustix::net::getsockname(node.tcp_socket).unwrap());
                format!("?ASK 0 {}\r\n", address.unwrap()).into_bytes()
            }
            _ => node
                .dice
                .pick(&[
                    "?LOADING injected\r\n",
                    "?TRYAGAIN injected\r\n",
                    "?CLUSTERDOWN injected\r\n",
                    "?READONLY injected\r\n",
                ])
                .into(),
        };
        self.peer.output.extend(reply);
        self.is_halted = true;
    }

    fn accept_handshake(&mut self, command: &Command) -> Vec<u8> {
        let options = String::from_utf8_lossy(&command[6]);
        (self.has_handshake, self.is_shared, [self.database]) =
            (true, options.contains("shared"), numbers(&command[5]));
        self.refuses_disk_waits = options.contains(NO_DISK_WAIT_OPTION);
        self.refuses_key_waits = options.contains(NO_KEY_WAIT_OPTION);
        self.protocol = if options.contains("resp3") { Protocol::Resp3 } else { Protocol::Resp2 };
        b"$7\r\ndefault\r\n".to_vec()
    }

    fn run_repeatable(&mut self, node: &mut Context<'_>, command: &[Vec<u8>]) -> Vec<u8> {
        match self.run(node, command) {
            reply if self.is_shared && reply.len() > SHARED_BYTES_MAX => LARGE_REPLY.to_vec(),
            reply => reply,
        }
    }

    fn run_read(&mut self, node: &mut Context<'_>, token: &Token, command: &[Vec<u8>]) -> Vec<u8> {
        let session = node.data.sessions.entry(token.session.clone()).or_default();
        session.acknowledged = session.acknowledged.max(token.acknowledged);
        session.is_expired |= !self.is_in_segment && node.dice.injects_fault(2);
        let is_expired = session.is_expired || token.sequence < session.acknowledged;
        let recorded = session.replies.get(&token.sequence).cloned();
        let is_new = !is_expired && recorded.is_none();
        if !self.is_in_segment && node.dice.injects_fault(4) {
            return b"-NOACK the reply was not confirmed\r\n".to_vec();
        }
        if !self.is_in_segment && !is_new {
            let Some(recorded) = recorded.filter(|_| !is_expired) else {
                return self.halt("TOKENEXPIRED session");
            };
            node.data.replayed_reads_count += 1;
            // The recorded reply stands for its digest.
            let reply = self.run(node, command);
            let is_valid = self.is_halted || reply == recorded;
            return if is_valid { reply } else { b"-NOACK The value has changed\r\n".to_vec() };
        }
        let reply = self.run_repeatable(node, command);
        if !self.is_in_segment || self.is_halted {
            return reply;
        }
        let is_small = reply.len() <= SHARED_BYTES_MAX && reply != LARGE_REPLY;
        self.skips_segment = !is_new || !is_small || node.dice.one_in(100);
        if !self.skips_segment {
            let session = node.data.sessions.entry(token.session.clone()).or_default();
            session.replies.insert(token.sequence, reply.clone());
            node.data.latest_read_records.push((node.run_id, token.clone()));
        }
        if node.dice.injects_fault(2) { b"-NOACK the reply was not confirmed\r\n".to_vec() } else { reply }
    }

    fn run_once(&mut self, node: &mut Context<'_>, token: &Token, command: &[Vec<u8>]) -> Vec<u8> {
        let ends_transaction = matches!(&command[0][..], b"EXEC" | b"DISCARD");
        if self.transaction.is_some() && !ends_transaction {
            return self.run(node, command);
        }
        let session = node.data.sessions.entry(token.session.clone()).or_default();
        session.acknowledged = session.acknowledged.max(token.acknowledged);
        session.is_expired |= node.dice.injects_fault(1) && node.dice.one_in(8);
        if session.is_expired || token.sequence < session.acknowledged {
            return self.halt("TOKENEXPIRED session");
        }
        if let Some(reply) = session.replies.get(&token.sequence) {
            (self.transaction, self.has_lost_watches) = (None, false);
            return reply.clone();
        }
        let reply = self.run(node, command);
        if self.is_halted {
            return reply;
        }
        node.data
            .sessions
            .entry(token.session.clone())
            .or_default()
            .replies
            .insert(token.sequence, reply.clone());
        if node.dice.injects_fault(1) { b"-NOACK the write was not confirmed\r\n".to_vec() } else { reply }
    }

    fn halt(&mut self, error: &str) -> Vec<u8> {
        self.is_halted = true;
        format!("?{error}\r\n").into_bytes()
    }

    fn run(&mut self, node: &mut Context<'_>, command: &[Vec<u8>]) -> Vec<u8> {
        let name = command[0].to_ascii_uppercase();
        let queued = self.transaction.iter().flatten().filter(|_| name == b"EXEC");
        let mut keys = queued.flat_map(|command| keys_of(command)).chain(keys_of(command));
        if keys.any(|key| !node.owns(key_slot(key))) {
            return self.halt(if node.is_sharded { "MOVED 0 127.0.0.1:0" } else { "READONLY replica" });
        }
        let mut out = Reply::new(self.protocol);
        match (&name[..], &mut self.transaction) {
            (b"EXEC" | b"DISCARD", transaction) => {
                let commands = transaction.take().expect("the transaction should have begun on this link");
                if std::mem::take(&mut self.has_lost_watches) || name == b"DISCARD" {
                    out.null_array();
                } else {
                    out.array(commands.len());
                    commands.iter().for_each(|command| out.raw(&self.run(node, command)));
                }
            }
            (b"LINKRETRIED" | b"LINKREADY" | b"LINKREPLACE", _) | (_, None) => {
                self.execute(node, &name, command, &mut out)
            }
            (_, Some(commands)) => {
                commands.push(command.to_vec());
                out.simple("QUEUED");
            }
        }
        let reply = out.take_all();
        if self.is_dedicated && matches!(&name[..], b"EXEC" | b"PUBLISH" | b"SUBSCRIBE" | b"UNSUBSCRIBE") {
            return [format!("!{}\r\n", reply.len()).as_bytes(), &reply, b"\r\n"].concat();
        }
        reply
    }

    fn execute(&mut self, node: &mut Context<'_>, name: &[u8], command: &[Vec<u8>], out: &mut Reply) {
        let (data, database, keys) = (&mut *node.data, self.database, keys_of(command));
        match name {
            b"GET" => out.bulk(&data.read(keys[0], database)),
            b"GETSET" => out.bulk(&data.write(keys[0], database)),
            b"MGET" => {
                out.array(keys.len());
                keys.iter().for_each(|key| out.bulk(&data.read(key, database)));
            }
            b"MSET" => {
                keys.iter().for_each(|key| drop(data.write(key, database)));
                out.ok();
            }
            b"BLPOP" if !command[2].starts_with(b"0.") => {
                out.array(1);
                out.bulk(&data.write(keys[0], database));
            }
            b"BLPOP" => out.null_array(),
            b"MEMCACHED" => {
                let is_read = command[2] == b"get";
                let value =
                    if is_read { data.read(keys[0], database) } else { data.write(keys[0], database) };
                out.bulk(&[b"VALUE ", &value[..], b"\r\nEND\r\n"].concat());
            }
            b"PUBLISH" => {
                let tag = Access::parse(&command[1]).tag;
                data.execute(tag);
                out.integer(tag as i64);
            }
            b"SUBSCRIBE" | b"UNSUBSCRIBE" => {
                self.channel = (name == b"SUBSCRIBE").then(|| command[1].clone());
                out.push(3);
                out.bulk(&name.to_ascii_lowercase());
                out.bulk(&command[1]);
                out.integer(self.channel.is_some().into());
            }
            PERMISSION_COMMAND => {
                let allowed = [ALLOWED_NOTICE, b"mset\r\n"].concat();
                out.raw(node.dice.pick(&[&allowed[..], USER_CHANGED_NOTICE, b""]));
                out.ok();
            }
            b"ECHO" => out.bulk(&command[1]),
            b"DBSIZE" => {
                out.integer(node.slots.iter().map(|(first, last)| i64::from(last - first + 1)).sum())
            }
            b"SHARDSLOTS" => {
                let slots: SlotSet = SlotIndex::all().filter(|slot| node.owns(*slot)).collect();
                out.bulk(&[&slots.to_bitmap()[..], &node.slots_version.to_le_bytes()].concat());
            }
            b"HELLO" => {
                self.protocol = if command[1] == b"3" { Protocol::Resp3 } else { Protocol::Resp2 };
                out.map(0);
            }
            b"LINKCLIENT" => {
                (self.is_dedicated, self.has_lost_watches) = (true, command[8] == b"1");
                out.integer(1);
            }
            b"LINKREADY" => out.bulk(b"default"),
            b"SELECT" => {
                [self.database] = numbers(&command[1]);
                out.ok();
            }
            b"MULTI" => {
                self.transaction = Some(Vec::new());
                out.ok();
            }
            b"AUTH" | b"ONCE" | b"ASKING" | b"WATCH" | b"UNWATCH" | b"CLIENT" => out.ok(),
            _ if name.starts_with(b"LINK") => out.ok(),
            _ => panic!("the proxy has sent the unexpected command {}", excerpt(name)),
        }
    }

    fn push_message(&mut self, node: &mut Context<'_>) {
        let Some(channel) = &self.channel else { return };
        node.data.messages_count += 1;
        let mut out = Reply::new(self.protocol);
        out.raw(if self.is_dedicated { PUSH_PREFIX } else { b"" });
        out.push(3);
        out.bulk(b"message");
        out.bulk(channel);
        let padding = "x".repeat(node.dice.pick(&[0, 0, 0, 0, 3_000, 100_000]));
        out.bulk(format!("{}{padding}", node.data.messages_count).as_bytes());
        self.peer.output.extend(out.take_all());
    }
}

fn is_token_on_read(command: &Command) -> bool {
    command[0] == b"ONCE" && command.get(4).is_some_and(|name| name == b"GET" || name == b"MGET")
}

fn keys_of(command: &[Vec<u8>]) -> Vec<&[u8]> {
    let is_keyless = command[0].eq_ignore_ascii_case(b"PUBLISH")
        || command[0].starts_with(b"LINK")
        || command[0] == PERMISSION_COMMAND;
    command
        .iter()
        .map(Vec::as_slice)
        .filter(|arg| !is_keyless && arg.starts_with(b"{") && arg.get(2..4) == Some(b"}:"))
        .collect()
}
