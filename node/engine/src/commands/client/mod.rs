//! The CLIENT command: connection metadata, per-connection options and client administration.

mod consistency;
mod filter;
pub(super) mod identity;
mod kill;
mod list;
mod switches;
mod tracking;
mod unix_socket;
mod wait;

use self::consistency::consistency;
use self::identity::{capa, getname, id, setinfo, setname};
use self::kill::kill;
use self::list::{info, list};
use self::switches::{import_source, no_evict, no_touch, reply};
use self::tracking::{caching, getredir, tracking, trackinginfo};
use self::unix_socket::unixsocket;
use self::wait::{pause, unblock, unpause};
use crate::command_table::{Flags, Group};
use crate::commands::Command;
use crate::commands::{Handler, help};

const ALWAYS: Flags = Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE);
const BUSY: Flags = ALWAYS.union(Flags::ALLOW_BUSY);
const ADMIN: Flags = ALWAYS.union(Flags::ADMIN);
const NO_MULTI: Flags = BUSY.union(Flags::NO_MULTI);
const CHANGING: &[&str] = &["nondeterministic_output"];
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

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

pub(super) const TABLES: &[&[Command]] = &[TABLE];

const TABLE: &[Command] = &[Command::container(
    "client",
    Group::Connection,
    &[
        row("client|caching", 3, caching, BUSY)
            .usage("<YES | NO>")
            .about("6.0.0", "Say whether the next command's keys are to be tracked."),
        row("client|capa", -3, capa, BUSY)
            .usage("capability [capability ...]")
            .about("8.0.0", "Return what this client can do: REDIRECT, follow a primary to another node."),
        row("client|consistency", -3, consistency, NO_MULTI)
            .usage("<EVENTUAL | ACKNOWLEDGED [numreplicas] | DEFAULT>")
            .about("7.2.0", "Answer this client's writes at once, or when replicas have them."),
        row("client|getname", 2, getname, BUSY).about("2.6.9", "Return this connection's name."),
        row("client|getredir", 2, getredir, BUSY)
            .about("6.0.0", "Return which client this one's tracking messages go to."),
        help::row("client|help", Group::Connection, "5.0.0"),
        row("client|id", 2, id, BUSY).about("5.0.0", "Return this connection's number."),
        row("client|import-source", 3, import_source, ALWAYS)
            .usage("<ON | OFF>")
            .about("8.1.0", "Say that this client imports data; the server has to be in import mode."),
        row("client|info", 2, info, ALWAYS)
            .tips(CHANGING)
            .about("6.2.0", "Describe this connection in a line."),
        row("client|kill", -3, kill, ADMIN)
            .usage("<ip:port | filter value [filter value ...]>")
            .about("2.4.0", "Close connections; filters as for LIST, but this one is left out."),
        row("client|list", -2, list, ADMIN)
            .tips(CHANGING)
            .usage(LIST_USAGE)
            .about("2.4.0", "Describe connections, a line each."),
        row("client|no-evict", 3, no_evict, ADMIN.union(Flags::ALLOW_BUSY))
            .usage("<ON | OFF>")
            .about("7.0.0", "Keep this client connected when clients take too much memory."),
        row("client|no-touch", 3, no_touch, BUSY)
            .usage("<ON | OFF>")
            .about("7.2.0", "Let this client's commands leave no trace on when keys were last used."),
        row("client|pause", -3, pause, ADMIN)
            .usage("timeout [WRITE | ALL]")
            .about("3.0.0", "Let all clients' commands wait, or those that write."),
        row("client|reply", 3, reply, NO_MULTI)
            .usage("<ON | OFF | SKIP>")
            .about("3.2.0", "Answer this client's commands, leave all replies out, or only the next."),
        row("client|setinfo", 4, setinfo, BUSY)
            .tips(ALL_NODES)
            .usage("<LIB-NAME libname | LIB-VER libver>")
            .about("7.2.0", "Return which library this client uses."),
        row("client|setname", 3, setname, BUSY)
            .tips(ALL_NODES)
            .usage("connection-name")
            .about("2.6.9", "Name this connection."),
        row("client|tracking", -3, tracking, ALWAYS)
            .usage(
                "<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] \
                 [OPTOUT] [NOLOOP]",
            )
            .about("6.0.0", "Have messages sent when keys change that this client has read."),
        row("client|trackinginfo", 2, trackinginfo, ALWAYS)
            .about("6.2.0", "Return how keys are tracked for this client."),
        row("client|unblock", -3, unblock, ADMIN)
            .usage("client-id [TIMEOUT | ERROR]")
            .about("5.0.0", "Let a client go on that waits in a blocking command."),
        row("client|unixsocket", 2, unixsocket, BUSY)
            .about("7.2.0", "Return the Unix socket by which this client reaches the server without TCP."),
        row("client|unpause", 2, unpause, ADMIN).about("6.2.0", "End CLIENT PAUSE."),
    ],
)
.about("2.4.0", "Commands about connections.")];
