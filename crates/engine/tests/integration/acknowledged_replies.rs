//! Checks, for every command in the command table, that no reply reveals an unconfirmed change.
//!
//! A primary makes changes that never reach its replica, and the replica is promoted. The promoted replica is
//! the oracle: every reply that the old primary has released must match the new primary's reply. Replies that
//! the old primary has deferred must become errors, even if that node becomes the primary again and its new
//! history passes the offsets of those replies.

use std::collections::BTreeSet;
use std::net::TcpListener;

use pycluster_commands::registry;
use pycluster_hashing::Rng;
use pycluster_protocol::{CommandSpec, Flags, Group};
use pycluster_server::clients::ClientKey;
use pycluster_testing::runs_all;

use crate::acknowledged::node::{Link, Node, Port};
use crate::fuzz::commands::{Choices, Command};

/// One key of each type, each in a separate slot.
const SETUP_COMMANDS: &[&str] = &[
    "SET string 1",
    "SET {string}2 x PX 100000",
    "RPUSH {string}chunks DUMPED",
    "PFADD hll x y",
    "RPUSH list x y 12",
    "SADD set x y 12",
    "GEOADD zset 13 38 x 13.1 38 y",
    // As in Redis, SORT converts a packed sorted set, which changes its DUMP on that node only. A long member
    // converts it on both nodes beforehand.
    "ZADD zset 0 LONG",
    "ZREM zset LONG",
    "HSET hash x 1 y 2",
    "HPEXPIRE hash 100000 FIELDS 1 y",
    "XADD stream 0-1 x 1",
    "XADD stream 1-1 y 2",
    "XGROUP CREATE stream x 0",
    "XREADGROUP GROUP x x COUNT 1 STREAMS stream >",
    r#"JSON.SET json $ {"array":[1,2],"flag":true,"number":2,"text":"x"}"#,
    "BF.ADD bf x",
    "CF.ADD cf x",
    "CMS.INITBYDIM cms 8 2",
    "TOPK.RESERVE topk 2",
    "TDIGEST.CREATE tdigest",
    "VADD vectors VALUES 1 1 x",
    "FT.CREATE index PREFIX 1 hash SCHEMA x TAG",
    "FT.ALIASADD alias index",
];
const KEYS: &[&str] = &[
    "string",
    "{string}2",
    "hll",
    "list",
    "set",
    "zset",
    "hash",
    "stream",
    "json",
    "vectors",
    "bf",
    "cf",
    "cms",
    "topk",
    "tdigest",
];
const LIBRARY_SOURCE: &str = "#!lua name=x\nredis.register_function{function_name='x', flags={'no-writes'}, callback=function() return 1 end}";

/// Valid forms of certain commands. For these commands, arguments generated from the usage line are rarely
/// valid or effective.
const EXAMPLE_COMMANDS: &[&str] = &[
    "BF.ADD bf y",
    "BF.INSERT bf ITEMS y",
    "BF.LOADCHUNK bf 4 abc",
    "BF.MADD bf y",
    "BF.RESERVE {bf}2 0.1 9",
    "BITFIELD string SET i8 0 1",
    "BITOP NOT {string}3 string",
    "CF.ADD cf y",
    "CF.ADDNX cf y",
    "CF.COMPACT cf",
    "CF.DEL cf x",
    "CF.INSERT cf ITEMS y",
    "CF.INSERTNX cf ITEMS y",
    "CF.LOADCHUNK cf 4 abc",
    "CF.RESERVE {cf}2 9",
    "CLUSTER COUNTKEYSINSLOT 12291",
    "CLUSTER FLUSHSLOT 12291",
    "CLUSTER GETKEYSINSLOT 12291 9",
    "CMS.INCRBY cms x 1",
    "CMS.INITBYDIM {cms}2 8 2",
    "CMS.INITBYPROB {cms}2 0.1 0.1",
    "CMS.LOADCHUNK cms 1 0 x",
    "CMS.MERGE cms 1 cms WEIGHTS 2",
    "DELIFEQ string 1",
    "EVAL return(redis.call('GET','string')) 0",
    "EVAL_RO return(redis.call('GET',KEYS[1])) 1 string",
    "FCALL x 0",
    "FCALL_RO x 0",
    "FT._MERGECATALOG CATALOG",
    "FT.AGGREGATE index * GROUPBY 1 @x REDUCE COUNT 0",
    "FT.ALIASADD other index",
    "FT.ALIASDEL alias",
    "FT.ALIASUPDATE other index",
    "FT.ALTER index SCHEMA ADD y TAG",
    "FT.CREATE other SCHEMA x TAG",
    "FT.DROPINDEX index",
    "FT.INFO index",
    "FT.SEARCH index * NOCONTENT",
    "FT.SYNDUMP index",
    "FT.SYNUPDATE index group x y",
    "FT.TAGVALS index x",
    "FUNCTION DELETE x",
    "FUNCTION LOAD #!lua\tname=y\nredis.register_function('y',function()end)",
    "GEOADD zset 14 38 z",
    "GEORADIUS zset 13 38 100 km STORE {zset}2",
    "GEORADIUSBYMEMBER zset x 100 km STORE {zset}2",
    "GEOSEARCHSTORE {zset}2 zset FROMMEMBER x BYRADIUS 100 km",
    "HPERSIST hash FIELDS 1 y",
    "JSON.ARRAPPEND json $.array 3",
    "JSON.ARRINSERT json $.array 0 3",
    "JSON.ARRPOP json $.array",
    "JSON.ARRTRIM json $.array 0 0",
    "JSON.CLEAR json",
    "JSON.DEL json $.flag",
    "JSON.FORGET json",
    "JSON.MERGE json $.number 3",
    "JSON.MSET json $.number 3",
    "JSON.NUMINCRBY json $.number 1",
    "JSON.NUMMULTBY json $.number 2",
    "JSON.NUMPOWBY json $.number 2",
    "JSON.SET json $ 1",
    "JSON.STRAPPEND json $.text \"y\"",
    "JSON.TOGGLE json $.flag",
    "PFDEBUG TODENSE hll",
    "RESTORE-ASKING {string}3 0 DUMPED",
    "RESTORE {string}3 0 DUMPED",
    "RESTORECHUNK {string}chunks 1 x",
    "RESTOREFROM {string}3 0 {string}chunks",
    "SORT list BY nosort GET string",
    "TDIGEST.ADD tdigest 1",
    "TDIGEST.CREATE {tdigest}2",
    "TDIGEST.MERGE {tdigest}2 1 tdigest",
    "TDIGEST.RESET tdigest",
    "TOPK.ADD topk x",
    "TOPK.INCRBY topk x 2",
    "TOPK.RESERVE {topk}2 2",
    "VADD vectors VALUES 1 1 y",
    "VLOADCHUNK chunked 0 \x02\x02\x02\x04\x03x\x01\x03A\x0a\x02\0\0\0\0",
    "VREM vectors x",
    "VSETATTR vectors x {}",
    "WAITGETDEL {string}2 0",
    "XACKDEL stream x IDS 1 0-1",
    "XCFGSET stream IDMP-MAXSIZE 3",
    "XIDMPRECORD stream x y 1-1",
    "XNACK stream x FAIL IDS 1 0-1",
    "ZREMRANGEBYLEX zset - +",
];
/// The payload of DUMP for the string `x`.
const DUMP_PAYLOAD: &[u8] = b"\x00\x01xP\x00\xed\xaaO\xce#\xba/$";

/// Name prefixes of the commands that describe a node or a connection rather than the data set. They are
/// exempt from the rule (see `docs/concepts/reliability.md`).
const DIAGNOSTIC_COMMAND_PREFIXES: &[&str] = &[
    "acl|genpass",
    "bgrewriteaof",
    "bgsave",
    "client|",
    "cluster|slot-stats",
    "commandlog|",
    "config|get",
    "debug",
    "function|stats",
    "hello",
    "hotkeys|",
    "info",
    "latency|",
    "memory|doctor",
    "memory|malloc-stats",
    "memory|stats",
    "psync",
    "replconf",
    "role",
    "save",
    "slowlog|",
    "wait",
];

/// A primary and an in-sync replica, both loaded with [`SETUP_COMMANDS`].
struct Shard {
    primary: Node,
    replica: Node,
    link: Link,
    /// The requests sent to the primary since the replica's last acknowledgement, each on its own connection.
    requests: Vec<(ClientKey, Vec<Command>)>,
}

impl Shard {
    fn new(port: Port) -> Self {
        let (mut primary, mut replica) = (Node::new(port, 1), Node::new(port, 2));
        let link = replica.replicate_from(&mut primary);
        let mut shard = Self { primary, replica, link, requests: Vec::new() };
        shard.send(SETUP_COMMANDS.iter().map(|line| split_args(line)).collect());
        shard.send(vec![["FUNCTION", "LOAD", LIBRARY_SOURCE].map(Vec::from).to_vec()]);
        shard.link.catch_up(&mut shard.primary, &mut shard.replica);
        for (client, _) in shard.requests.drain(..) {
            let replies = shard.primary.receive(client);
            assert!(
                !shard.primary.has_deferred_reply(client)
                    && !replies.is_empty()
                    && !replies.starts_with(b"-")
            );
        }
        shard
    }

    /// Sends commands on a new connection. Returns true if they changed data.
    fn send(&mut self, commands: Vec<Command>) -> bool {
        let (client, before) = (self.primary.connect(), self.primary.core.keyspace.stats.dirty);
        commands.iter().for_each(|command| self.primary.run(client, command));
        self.requests.push((client, commands));
        self.primary.core.keyspace.stats.dirty != before
    }

    /// Promotes the replica and checks all replies. Returns how many replies the old primary had released.
    fn fail_over(mut self, is_diagnostic: bool, fails_back: bool) -> usize {
        self.replica.core.become_primary();
        let requests = std::mem::take(&mut self.requests);
        let history: Vec<String> = requests.iter().map(|(_, commands)| format_commands(commands)).collect();
        let (deferred, released): (Vec<_>, Vec<_>) =
            requests.into_iter().partition(|(client, _)| self.primary.has_deferred_reply(*client));
        for (client, commands) in &released {
            let sent = self.primary.receive(*client);
            if sent.is_empty() {
                // The command is blocked or is waiting for Python.
                continue;
            }
            let oracle = self.replica.connect();
            commands.iter().for_each(|command| self.replica.run(oracle, command));
            let expected = self.replica.receive(oracle);
            let (sent, expected) = (sent.escape_ascii().to_string(), expected.escape_ascii().to_string());
            assert!(
                is_diagnostic || sent == expected,
                "{}: got {sent}, expected {expected}, in {history:#?}",
                format_commands(commands)
            );
        }
        deferred.iter().for_each(|(client, _)| drop(self.primary.receive(*client)));
        if fails_back {
            self.fail_back();
        } else {
            self.primary.core.set_primary("there", 1);
            self.primary.finish_batch();
        }
        for (client, commands) in &deferred {
            let sent = self.primary.receive(*client);
            assert!(sent.starts_with(b"-NOACK "), "{}: {}", format_commands(commands), sent.escape_ascii());
        }
        released.len()
    }

    /// Makes the old primary sync from the new primary, get promoted again, and confirm offsets beyond its
    /// old history.
    fn fail_back(&mut self) {
        let (old, new) = (&mut self.primary, &mut self.replica);
        let (old_end, client) = (old.offset(), new.connect());
        new.run(client, &["SET", "padding", &"x".repeat(old_end as usize)]);
        old.replicate_from(new).catch_up(new, old);
        old.core.become_primary();
        let (mut link, client) = (new.replicate_from(old), old.connect());
        old.run(client, &["SET", "padding", "y"]);
        link.catch_up(old, new);
        assert_eq!(old.receive(client), b"+OK\r\n");
        assert!(old.offset() > old_end);
    }
}

fn split_args(line: &str) -> Command {
    let word = |word: &str| match word {
        "DUMPED" => DUMP_PAYLOAD.to_vec(),
        "LONG" => vec![b'x'; 100],
        "CATALOG" => encoded_catalog(),
        _ => word.replace('\t', " ").into_bytes(),
    };
    line.split(' ').map(word).collect()
}

fn encoded_catalog() -> Vec<u8> {
    let mut catalog = pycluster_search::Catalog::default();
    catalog.apply(&["FT.CREATE", "other", "SCHEMA", "x", "TAG"].map(str::as_bytes)).expect("it is valid");
    catalog.encode()
}

fn format_commands(commands: &[Command]) -> String {
    let line =
        |command: &Command| command.join(&b' ').escape_ascii().take(200).map(char::from).collect::<String>();
    commands.iter().map(line).collect::<Vec<_>>().join("; ")
}

/// Generates deterministic invocations of a command on keys of its type. MIGRATE always targets
/// `migration_port`.
fn generate_invocations(spec: &'static CommandSpec, migration_port: u16) -> impl Iterator<Item = Command> {
    let prefix = format!("{} ", spec.name.replace('|', " ").to_ascii_uppercase());
    let examples =
        EXAMPLE_COMMANDS.iter().filter(move |line| line.starts_with(&prefix)).map(|line| split_args(line));
    let mut rng =
        Rng::from_seed(spec.name.bytes().fold(0, |seed, byte| seed * 31 % 1_000_003 + u64::from(byte)));
    examples.chain(std::iter::repeat_with(move || {
        if spec.name == "migrate" {
            return split_args(&format!("MIGRATE 127.0.0.1 {migration_port} string 0 1"));
        }
        let key = match spec.group {
            Group::String | Group::Bitmap => "string",
            Group::HyperLogLog => "hll",
            Group::List => "list",
            Group::Set => "set",
            Group::SortedSet | Group::Geo => "zset",
            Group::Hash => "hash",
            Group::Stream => "stream",
            // The key of a module's type is named like the prefix of its commands.
            Group::Module if spec.name.starts_with('v') => "vectors",
            Group::Module => KEYS.iter().copied().find(|key| spec.name.starts_with(key)).unwrap_or("json"),
            _ => KEYS[rng.next_below(KEYS.len() as u64) as usize],
        };
        let bytes: Vec<u8> = (0..128).map(|_| rng.next_u64() as u8).collect();
        let rename = |word: Vec<u8>| match &word[..] {
            b"a" | b"b" | b"{a}1" => key.into(),
            b"c" => format!("{{{key}}}3").into_bytes(),
            _ => word,
        };
        Choices::new(&bytes).generate_command_for(spec).into_iter().map(rename).collect()
    }))
}

/// Wraps the command according to `variant`: unchanged, in a transaction, or in a script.
fn wrap_command(command: Command, variant: usize) -> Vec<Command> {
    match variant % 3 {
        0 => vec![command],
        1 => vec![split_args("MULTI"), command, split_args("PING"), split_args("EXEC")],
        _ => vec![[split_args("EVAL return(redis.call(unpack(ARGV))) 0"), command].concat()],
    }
}

fn local_listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind should succeed");
    let port = listener.local_addr().expect("the listener has an address").port();
    (listener, port)
}

#[test]
fn no_command_reveals_an_unconfirmed_deletion() {
    const INVOCATIONS_PER_COMMAND: usize = 12;
    let (_listener, migration_port) = local_listener();
    let (mut released, mut trials) = (0, 0);
    for (parity, port) in [Port::Cluster, Port::Plain].into_iter().enumerate() {
        // By default, the commands alternate between the ports.
        for (_, spec) in registry().all().enumerate().filter(|(index, _)| runs_all() || index % 2 == parity) {
            trials += 1;
            let mut shard = Shard::new(port);
            for (index, key) in KEYS.iter().enumerate() {
                shard.send(wrap_command(split_args(&format!("DEL {key}")), index));
            }
            if spec.group == Group::Scripting {
                shard.send(vec![split_args("FUNCTION FLUSH")]);
            }
            let is_keyed = !spec.key_specs.is_empty();
            for (index, command) in
                generate_invocations(spec, migration_port).take(INVOCATIONS_PER_COMMAND).enumerate()
            {
                shard.send(wrap_command(command, if is_keyed { index / 4 } else { 0 }));
            }
            released += shard.fail_over(
                DIAGNOSTIC_COMMAND_PREFIXES.iter().any(|prefix| spec.name.starts_with(prefix)),
                false,
            );
        }
    }
    assert!(released > trials, "only {released} replies were compared");
}

#[test]
fn no_unconfirmed_write_is_acknowledged_or_revealed_to_readers() {
    const ATTEMPTS_MAX: usize = 400;
    let writes = || registry().all().filter(|spec| spec.flags.contains(Flags::WRITE));
    // Without a reactor, MIGRATE never reaches the point where it deletes the key. FUNCTION RESTORE needs a
    // payload from this exact build. FT._SHARD* need another node's login, and wrap FT commands that are tested.
    // FT._REPLAY runs only on a replica.
    let mut ineffective: BTreeSet<&str> = writes().map(|spec| spec.name).collect();
    for (index, spec) in writes().enumerate().filter(|(_, spec)| spec.name != "migrate") {
        // A trial combines a port with a wrapper. By default, the first trial that changes data is the last.
        for trial in index..index + 6 {
            if !runs_all() && !ineffective.contains(spec.name) {
                break;
            }
            let mut shard = Shard::new([Port::Cluster, Port::Plain][trial % 2]);
            let mut attempts = generate_invocations(spec, 0).take(ATTEMPTS_MAX);
            let mut attempt = |command| {
                shard.requests.clear();
                shard.send(wrap_command(command, trial))
            };
            if !attempts.any(&mut attempt) {
                continue;
            }
            ineffective.remove(spec.name);
            assert!(
                shard.primary.has_deferred_reply(shard.requests[0].0),
                "{}",
                format_commands(&shard.requests[0].1)
            );
            let derived = KEYS.iter().flat_map(|key| [format!("{{{key}}}2"), format!("{{{key}}}3")]);
            for key in KEYS.iter().map(|key| (*key).to_owned()).chain(derived) {
                shard.send(vec![
                    split_args(&format!("DUMP {key}")),
                    split_args(&format!("PEXPIRETIME {key}")),
                ]);
            }
            for line in ["DBSIZE", "KEYS *", "FUNCTION LIST", "FT._LIST", "FT.SEARCH index * NOCONTENT"] {
                shard.send(vec![split_args(line)]);
            }
            let released = shard.fail_over(false, trial == index);
            assert!(
                released > 0 || spec.key_specs.is_empty(),
                "{} deferred the reads of all keys",
                spec.name
            );
        }
    }
    assert_eq!(
        ineffective,
        BTreeSet::from(["ft._replay", "ft._shardchange", "ft._sharddelete", "function|restore", "migrate"])
    );
}

#[test]
fn deferred_replies_are_sent_unchanged_once_the_replica_has_the_write() {
    for port in [Port::Cluster, Port::Plain] {
        let mut shard = Shard::new(port);
        shard.send(wrap_command(split_args("INCR string"), 2));
        shard.send(vec![split_args("GET string"), split_args("LLEN list")]);
        shard.send(vec![split_args("LLEN list")]);
        let clients: Vec<ClientKey> = shard.requests.iter().map(|(client, _)| *client).collect();
        let receive =
            |node: &mut Node| clients.iter().map(|client| node.receive(*client)).collect::<Vec<_>>();
        assert_eq!(receive(&mut shard.primary), [&b""[..], b"", b":3\r\n"]);
        shard.link.catch_up(&mut shard.primary, &mut shard.replica);
        assert_eq!(receive(&mut shard.primary), [&b":2\r\n"[..], b"$1\r\n2\r\n:3\r\n", b""]);
    }
}

#[test]
fn wait_does_not_confirm_a_write_lost_in_a_failover() {
    for wait in ["WAIT 1 0", "WAITAOF 0 0 0"] {
        let mut shard = Shard::new(Port::Plain);
        let (writer, reader) = (shard.primary.connect(), shard.primary.connect());
        for line in ["CLIENT CONSISTENCY EVENTUAL", "SET lost 1"] {
            shard.primary.run(writer, &split_args(line));
        }
        assert_eq!(shard.primary.receive(writer), b"+OK\r\n+OK\r\n");
        shard.replica.core.become_primary();
        shard.fail_back();
        shard.primary.run(writer, &split_args(wait));
        assert!(shard.primary.receive(writer).starts_with(b"-NOACK a full sync has replaced"), "{wait}");
        shard.primary.run(reader, &split_args("WAIT 1 0"));
        assert_eq!(shard.primary.receive(reader), b":1\r\n");
    }
}
