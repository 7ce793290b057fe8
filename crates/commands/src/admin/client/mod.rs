//! The CLIENT command: connection metadata, per-connection options and client administration.

mod consistency;
mod filter;
pub(crate) mod identity;
mod kill;
mod list;
mod modes;
mod pause;
mod tracking;
mod unix_socket;

use pycluster_protocol::{Flags, Group};

use self::consistency::consistency;
use self::identity::{capa, getname, id, setinfo, setname};
use self::kill::kill;
use self::list::{info, list};
use self::modes::{import_source, no_evict, no_touch, reply};
use self::pause::{pause, unblock, unpause};
use self::tracking::{caching, getredir, tracking, trackinginfo};
use self::unix_socket::unixsocket;
use crate::shared::help;
use crate::{Command, Handler};

const BASE_FLAGS: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const ALLOW_BUSY_FLAGS: Flags = BASE_FLAGS.union(Flags::ALLOW_BUSY);
const ADMIN_FLAGS: Flags = BASE_FLAGS.union(Flags::ADMIN);
const NO_MULTI_FLAGS: Flags = ALLOW_BUSY_FLAGS.union(Flags::NO_MULTI);
const NONDETERMINISTIC_TIPS: &[&str] = &["nondeterministic_output"];
const ALL_NODES_TIPS: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

const LIST_USAGE: &str = "[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]] [USER \
    username] [ADDR ip:port] [LADDR ip:port] [SKIPME <YES | NO>] [MAXAGE maxage] \
    [NAME name] [IDLE idle] [FLAGS flags] [LIB-NAME lib-name] [LIB-VER lib-ver] [DB \
    db] [CAPA capa] [IP ip] [NOT-TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [NOT-ID \
    not-client-id [not-client-id ...]] [NOT-USER not-username] [NOT-ADDR ip:port] \
    [NOT-LADDR ip:port] [NOT-NAME not-name] [NOT-FLAGS not-flags] [NOT-LIB-NAME \
    not-lib-name] [NOT-LIB-VER not-lib-ver] [NOT-DB not-db] [NOT-CAPA not-capa] \
    [NOT-IP not-ip]";

const fn row(name: &'static str, arity: i32, handler: Handler, flags: Flags) -> Command {
    Command::new(name, arity, Group::Connection, handler).flags(flags)
}

pub(crate) const TABLES: &[&[Command]] = &[TABLE];

const TABLE: &[Command] = &[Command::container(
    "client",
    Group::Connection,
    &[
        row("client|caching", 3, caching, ALLOW_BUSY_FLAGS)
            .usage("<YES | NO>")
            .with_docs("6.0.0", "Enable or disable key tracking for the next command."),
        row("client|capa", -3, capa, ALLOW_BUSY_FLAGS).usage("capability [capability ...]").with_docs(
            "8.0.0",
            "Declare client capabilities. REDIRECT means that the client follows redirects to the \
                 primary.",
        ),
        row("client|consistency", -3, consistency, NO_MULTI_FLAGS)
            .usage("<EVENTUAL | ACKNOWLEDGED [numreplicas] | DEFAULT>")
            .with_docs(
                "7.2.0",
                "Choose whether replies to this client's writes wait for replica acknowledgements.",
            ),
        row("client|getname", 2, getname, ALLOW_BUSY_FLAGS)
            .with_docs("2.6.9", "Return this connection's name."),
        row("client|getredir", 2, getredir, ALLOW_BUSY_FLAGS).with_docs(
            "6.0.0",
            "Return the id of the client that receives this connection's invalidation messages.",
        ),
        help::row("client|help", Group::Connection, "5.0.0"),
        row("client|id", 2, id, ALLOW_BUSY_FLAGS).with_docs("5.0.0", "Return this connection's id."),
        row("client|import-source", 3, import_source, BASE_FLAGS)
            .usage("<ON | OFF>")
            .with_docs("8.1.0", "Mark this connection as a data import source. Requires import mode."),
        row("client|info", 2, info, BASE_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("6.2.0", "Return this connection's CLIENT LIST line."),
        row("client|kill", -3, kill, ADMIN_FLAGS)
            .usage("<ip:port | filter value [filter value ...]>")
            .with_docs(
                "2.4.0",
                "Close connections that match CLIENT LIST filters. Skips this connection by default.",
            ),
        row("client|list", -2, list, ADMIN_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .usage(LIST_USAGE)
            .with_docs("2.4.0", "List client connections, one per line."),
        row("client|no-evict", 3, no_evict, ADMIN_FLAGS.union(Flags::ALLOW_BUSY))
            .usage("<ON | OFF>")
            .with_docs("7.0.0", "Exempt this connection from client eviction."),
        row("client|no-touch", 3, no_touch, ALLOW_BUSY_FLAGS).usage("<ON | OFF>").with_docs(
            "7.2.0",
            "Stop this connection's commands from updating the LRU and LFU data of keys.",
        ),
        row("client|pause", -3, pause, ADMIN_FLAGS)
            .usage("timeout [WRITE | ALL]")
            .with_docs("3.0.0", "Pause all commands, or only writes, for all clients."),
        row("client|reply", 3, reply, NO_MULTI_FLAGS)
            .usage("<ON | OFF | SKIP>")
            .with_docs("3.2.0", "Turn replies on or off, or skip the next reply."),
        row("client|setinfo", 4, setinfo, ALLOW_BUSY_FLAGS)
            .tips(ALL_NODES_TIPS)
            .usage("<LIB-NAME libname | LIB-VER libver>")
            .with_docs("7.2.0", "Set the name or version of this connection's client library."),
        row("client|setname", 3, setname, ALLOW_BUSY_FLAGS)
            .tips(ALL_NODES_TIPS)
            .usage("connection-name")
            .with_docs("2.6.9", "Set this connection's name."),
        row("client|tracking", -3, tracking, BASE_FLAGS)
            .usage(
                "<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] \
                 [OPTOUT] [NOLOOP]",
            )
            .with_docs("6.0.0", "Turn invalidation messages for client-side caching on or off."),
        row("client|trackinginfo", 2, trackinginfo, BASE_FLAGS)
            .with_docs("6.2.0", "Return this connection's key tracking settings."),
        row("client|unblock", -3, unblock, ADMIN_FLAGS)
            .usage("client-id [TIMEOUT | ERROR]")
            .with_docs("5.0.0", "Unblock a client that is waiting in a blocking command."),
        row("client|unixsocket", 2, unixsocket, ALLOW_BUSY_FLAGS)
            .with_docs("7.2.0", "Return the Unix socket that this client can use instead of TCP."),
        row("client|unpause", 2, unpause, ADMIN_FLAGS)
            .with_docs("6.2.0", "Resume clients paused by CLIENT PAUSE."),
    ],
)
.with_docs("2.4.0", "Inspect and manage client connections.")];
