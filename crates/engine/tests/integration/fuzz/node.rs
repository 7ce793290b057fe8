//! A complete engine on a loopback socket, driven by the same thread that acts as its client.

// Each fuzz target uses only part of this module.
#![allow(dead_code)]

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use pycluster_engine::engine::Engine;
use pycluster_server::Identity;
use pycluster_server::clients::ReplyValue;

use super::commands::{Choices, Command};
use super::replies::scan_first_value;

/// Number of event-loop iterations without traffic after which the client is considered blocked.
const IDLE_TURNS: usize = 3;
const TURN_BUDGET_US: u64 = 100;
/// Maximum time for the engine to remove a disconnected client. This normally takes a few iterations, or
/// longer if replies are waiting for a replica's acknowledgement.
const DISCONNECT_TIME_MAX: Duration = Duration::from_secs(20);
const COMMANDS_MAX: usize = 40;
/// The sentinel that the last command of each exchange echoes.
const SENTINEL: &str = "the end of the conversation";
/// Small limits, so that no command can create a value that takes seconds to process, and the backlog fills
/// quickly.
const SETTINGS: &[(&str, &str)] = &[
    ("proto-max-bulk-len", "1048576"),
    ("databases", "16"),
    ("repl-backlog-size", "16384"),
    ("ack-timeout", "10"),
];

/// Commands that can produce several replies or no reply, so replies cannot be counted.
const IRREGULAR_REPLY_COMMANDS: &[&str] = &[
    "client",
    "monitor",
    "psubscribe",
    "punsubscribe",
    "quit",
    "reset",
    "ssubscribe",
    "subscribe",
    "sunsubscribe",
    "unsubscribe",
];

/// An engine with its port and one client.
pub(crate) struct Node {
    engine: Engine,
    port: u16,
    /// The port that serves the memcached protocol.
    memcached_port: u16,
    client: Option<TcpStream>,
    /// The directory to which commands such as SAVE and BGREWRITEAOF write.
    directory: PathBuf,
}

impl Drop for Node {
    fn drop(&mut self) {
        // Best effort: a leftover directory is small.
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

impl Node {
    /// Starts an empty standalone node, or a cluster node without a topology.
    pub(crate) fn start(cluster: bool) -> Self {
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster };
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let directory = std::env::temp_dir().join(format!("pycluster-fuzz-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("creating the directory should succeed");
        let path = directory.to_str().expect("the path should be UTF-8");
        let settings = SETTINGS.iter().copied().chain([("dir", path)]);
        let mut engine = Engine::new(identity, settings).expect("the engine should start");
        let port = engine.listen("127.0.0.1", 0).expect("listen should succeed");
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind should succeed");
        listener.set_nonblocking(true).expect("set_nonblocking should succeed");
        engine
            .hold_memcached_port(listener.as_fd(), 0)
            .expect("registering the memcached port should succeed");
        engine.open_plain_port().expect("opening the plain port should succeed");
        let memcached_port = listener.local_addr().expect("the listener has an address").port();
        Self { engine, port, memcached_port, client: None, directory }
    }

    /// Pipelines the commands, checks the replies, and then removes all data.
    ///
    /// # Panics
    ///
    /// Panics if the engine panics, a reply is not valid RESP, the number of replies is wrong, or memory is
    /// leaked.
    pub(crate) fn check_commands(&mut self, commands: &[Command], resp3: bool) {
        let hello = if resp3 { vec![to_command(&["HELLO", "3"])] } else { Vec::new() };
        // RESET clears any state that the commands set up: transactions, subscriptions and suppressed
        // replies.
        let end = [to_command(&["RESET"]), to_command(&["ECHO", SENTINEL])];
        let all: Vec<&Command> = hello.iter().chain(commands).chain(&end).collect();
        let sent = all.iter().map(|command| encode(command)).collect::<Vec<_>>().concat();
        let received = self.exchange(&sent);
        if commands.iter().any(is_sync_command) {
            // The client is now a replica for good, and receives a replication stream instead of replies.
            self.client = None;
            return self.clean_up();
        }
        let counted = commands.iter().all(|command| {
            let name = command[0].to_ascii_lowercase();
            !IRREGULAR_REPLY_COMMANDS.iter().any(|uncounted| uncounted.as_bytes() == name)
        });
        let replies = count_replies(&received.bytes);
        if counted && received.saw_sentinel {
            assert_eq!(replies, all.len(), "{}", format_bytes(&received.bytes));
        }
        self.clean_up();
    }

    /// Sends arbitrary bytes and checks the replies.
    ///
    /// # Panics
    ///
    /// As for [`Node::check_commands`], except that the number of replies is not checked.
    pub(crate) fn check_bytes(&mut self, bytes: &[u8]) {
        let received = self.exchange(bytes);
        count_replies(&received.bytes);
        self.client = None;
        self.clean_up();
    }

    /// Sends arbitrary bytes to the memcached port and checks that the output consists of complete lines or
    /// binary frames.
    ///
    /// # Panics
    ///
    /// As for [`Node::check_bytes`].
    pub(crate) fn check_memcached(&mut self, bytes: &[u8]) {
        self.client = None;
        let port = std::mem::replace(&mut self.port, self.memcached_port);
        let received = self.exchange(bytes);
        self.port = port;
        let is_complete = if bytes.first() == Some(&0x80) {
            are_complete_frames(&received.bytes)
        } else {
            received.bytes.is_empty() || received.bytes.ends_with(b"\r\n")
        };
        assert!(is_complete, "{}", format_bytes(&received.bytes));
        self.client = None;
        self.clean_up();
    }

    /// Disconnects the client and runs the engine until it has removed the client.
    ///
    /// # Panics
    ///
    /// Panics if the client is not removed in time.
    pub(crate) fn disconnect(&mut self) {
        self.client = None;
        let start = Instant::now();
        while start.elapsed() < DISCONNECT_TIME_MAX {
            let core = self.engine.core_mut();
            if core.server.clients.is_empty() {
                return;
            }
            // One of the client's remaining commands may be CLIENT PAUSE.
            core.server.waiting.pauses.end_client_pause(&mut core.server.clients, &mut core.keyspace);
            self.turn();
        }
        panic!("a disconnected client was not removed");
    }

    /// Removes all data and resets the settings and statistics that commands may have changed.
    fn clean_up(&mut self) {
        let core = self.engine.core_mut();
        core.server.waiting.pauses.end_client_pause(&mut core.server.clients, &mut core.keyspace);
        if self.client.is_none() {
            // Commands from a disconnected client may still run. They must finish before the data is removed.
            self.disconnect();
        }
        // ACL commands may have locked out every user.
        self.engine.core_mut().server.config.requirepass.clear();
        self.engine.load_users(b"", "").expect("an empty user list should load");
        let lines = [
            "RESET",
            "ACL LOG RESET",
            "FLUSHALL SYNC",
            "CONFIG SET requirepass =",
            "CONFIG SET maxmemory 0",
            "CONFIG RESETSTAT",
            "SLOWLOG RESET",
            "LATENCY RESET",
        ];
        let commands = lines.iter().map(|line| line.split(' ').map(|arg| arg.trim_matches('=')).collect());
        let commands =
            commands.chain([vec!["ECHO", SENTINEL]]).map(|all: Vec<&str>| encode(&to_command(&all)));
        let commands: Vec<Vec<u8>> = commands.collect();
        let received = self.exchange(&commands.concat());
        if !received.saw_sentinel {
            // The client was blocked or closed, so use a new client. The old client's pending commands may
            // still run, so wait for them first.
            self.disconnect();
            assert!(self.exchange(&commands.concat()).saw_sentinel, "a new client is not served");
        }
        while self.engine.core_mut().keyspace.free_step(1_000) {}
        let keyspace = &self.engine.core_mut().keyspace;
        assert_eq!((keyspace.total_len(), keyspace.volatile_len()), (0, 0));
        assert_eq!(keyspace.slab_bytes(), 0, "slab memory was leaked after all keys were removed");
    }

    /// Runs one event-loop iteration and answers control requests with an error. Returns true if there were
    /// control requests.
    fn turn(&mut self) -> bool {
        let requests = self.engine.turn(TURN_BUDGET_US).expect("the event loop should not fail");
        for request in &requests {
            let error = ReplyValue::Error("ERR control requests are not supported in this test".to_owned());
            self.engine.reply(request.id, &error).expect("the request should be pending");
        }
        !requests.is_empty()
    }

    /// Sends bytes and runs the engine until everything is answered, the client is closed, or the engine is
    /// idle.
    fn exchange(&mut self, bytes: &[u8]) -> ExchangeResult {
        let mut received = ExchangeResult::default();
        let mut client = match self.client.take() {
            Some(client) => client,
            None => TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).expect("connect should succeed"),
        };
        client.set_nonblocking(true).expect("set_nonblocking should succeed");
        // Close with a reset, which the engine sees immediately. A FIN would queue behind the unread bytes of
        // a blocked client.
        rustix::net::sockopt::set_socket_linger(&client, Some(Duration::ZERO))
            .expect("setting SO_LINGER should succeed");
        let mut unsent = bytes;
        let mut buffer = vec![0; 64 << 10];
        let mut idle_turns = 0;
        while idle_turns < IDLE_TURNS && !received.saw_sentinel {
            idle_turns += 1;
            match client.write(unsent) {
                Ok(0) => {}
                Ok(count) => {
                    unsent = &unsent[count..];
                    idle_turns = 0;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return received,
            }
            if self.turn() {
                idle_turns = 0;
            }
            match client.read(&mut buffer) {
                Ok(0) => return received,
                Ok(count) => {
                    received.bytes.extend_from_slice(&buffer[..count]);
                    received.saw_sentinel = received
                        .bytes
                        .strip_suffix(b"\r\n")
                        .is_some_and(|all| all.ends_with(SENTINEL.as_bytes()));
                    idle_turns = 0;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return received,
            }
        }
        if received.saw_sentinel {
            self.client = Some(client);
        }
        received
    }
}

/// Returns true if `bytes` consists of complete memcached binary responses.
fn are_complete_frames(mut bytes: &[u8]) -> bool {
    while let Some((header @ [0x81, ..], rest)) = bytes.split_first_chunk::<24>() {
        let body_bytes = u32::from_be_bytes([header[8], header[9], header[10], header[11]]);
        let Some(rest) = rest.get(body_bytes as usize..) else { return false };
        bytes = rest;
    }
    bytes.is_empty()
}

/// The received bytes, and whether the last command was answered.
#[derive(Default)]
struct ExchangeResult {
    bytes: Vec<u8>,
    saw_sentinel: bool,
}

/// Generates a list of commands from `choices`.
pub(crate) fn generate_commands(choices: &mut Choices<'_>) -> Vec<Command> {
    let mut commands = Vec::new();
    while choices.has_remaining() && commands.len() < COMMANDS_MAX {
        commands.push(choices.generate_command());
    }
    commands
}

/// Returns true if the command turns its client into a replica.
fn is_sync_command(command: &Command) -> bool {
    [&b"sync"[..], b"psync"].iter().any(|name| command[0].eq_ignore_ascii_case(name))
}

fn to_command(all: &[&str]) -> Command {
    all.iter().map(|arg| arg.as_bytes().to_vec()).collect()
}

fn encode(command: &Command) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", command.len()).into_bytes();
    for arg in command {
        bytes.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        bytes.extend_from_slice(arg);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Counts the replies, excluding push messages. The last reply may be truncated if the connection was closed.
fn count_replies(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    let mut count = 0;
    while !rest.is_empty() {
        match scan_first_value(rest) {
            Ok(Some((length, is_push))) => {
                rest = &rest[length..];
                count += usize::from(!is_push);
            }
            Ok(None) => break,
            Err(reason) => panic!("{reason} in {}", format_bytes(rest)),
        }
    }
    count
}

fn format_bytes(bytes: &[u8]) -> String {
    bytes[..bytes.len().min(4_000)].escape_ascii().to_string()
}
