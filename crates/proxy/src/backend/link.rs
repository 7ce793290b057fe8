//! A connection to a node, with the operations that await its replies.
//!
//! Each queued operation names its client by index and generation, so a reply for a closed connection is
//! dropped.

use std::collections::{HashSet, VecDeque};
use std::os::fd::OwnedFd;
use std::rc::Rc;

use pycluster_protocol::proxy_link::{
    CLIENTS_MAX_OPTION, KEEPS_REPLIES_OPTION, NEW_CLIENT_OPTION, NO_DISK_WAIT_OPTION, NO_KEY_WAIT_OPTION,
    SCRIPT_COMMAND, SUBSCRIBER_OPTION,
};
use pycluster_protocol::{INTERNAL_USER, NEEDS_CREDENTIALS_OPTION, proxy_token};
use pycluster_resp::Reply;
use pycluster_resp::frames::FrameScanner;
use pycluster_system::tcp_liveness::configure_link;
use pycluster_tls::{TlsStream, Transport};
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType, sockopt};

use super::pool::Pool;
use super::scripts::Digest;
use crate::budget;
use crate::client::Client;
use crate::connection::Connection;
use crate::routes::NodeRoute;
use crate::shared::{Purpose, Settings, Shared, lock};
use crate::table::Key;

/// A Unix socket's buffer does not grow as TCP's does, and a large value would wait for the node several times.
const UNIX_SEND_BUFFER_BYTES: usize = 512 << 10;
/// The most scripts that a link remembers having loaded.
const LINK_SCRIPTS_MAX: usize = 4_096;

/// The kind of link that an operation needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Lane {
    /// The link that all clients of a pool share.
    #[default]
    Shared,
    /// A link of one client, for operations that block, watch keys or transfer large values.
    Private,
    /// A RESP3 link of one client that carries its subscriptions.
    Subscription,
    /// The link that represents a client of a Redis port on its node.
    Dedicated,
}

/// Which of a pool's two shared links to a node a link is (`client/write_link.rs`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SharedLink {
    #[default]
    Main,
    /// The link on which requests may wait for the node's disk.
    Write,
}

/// An operation that has been written to a link. A default `client` means that nobody awaits the reply.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pending {
    pub client: Key,
    pub operation: u32,
    /// The number of replies that precede the operation's own, such as those to MULTI and queued commands.
    pub(crate) leading_replies: u32,
}

/// The state of a link that sends nothing more, and is read until EOF (`worker/retirement.rs`).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retirement {
    /// The link's node was the primary of the home shard.
    pub(crate) was_home: bool,
}

/// A connection to one incarnation of a node.
pub(crate) struct Link {
    pub key: Key,
    pub connection: Connection,
    /// The requests to send. Requests are encoded like replies.
    pub output: Reply,
    pub scanner: FrameScanner,
    pub pending: VecDeque<Pending>,
    /// The number of operations at the end of `pending` of which no byte has been sent.
    pub unsent: usize,
    /// The first error among the leading replies of the next operation.
    pub(crate) leading_error: Option<Vec<u8>>,
    pub(crate) pool: Rc<Pool>,
    pub(crate) lane: Lane,
    /// Applies only to the shared lane.
    pub(crate) shared: SharedLink,
    /// The client that owns a link that is not shared.
    pub owner: Key,
    pub node_id: u64,
    pub(crate) awaits_handshake: bool,
    /// The number of outstanding replies to the commands that restore the owner's state.
    pub(crate) setup_replies: usize,
    /// The private link is a tracking link.
    pub(crate) is_tracking: bool,
    /// SYNC or PSYNC has been sent, and has not been refused.
    pub(crate) expects_stream: bool,
    /// The link is not read, because its owner does not read.
    pub(crate) is_paused: bool,
    pub(crate) retirement: Option<Retirement>,
    /// The node has been notified that the successor will replace the link.
    pub(crate) is_being_replaced: bool,
    /// The node has accepted a subscription command on this subscription link.
    pub(crate) is_confirmed: bool,
    /// The node has announced a planned step that moves the link's subscriptions.
    pub(crate) is_departing: bool,
    /// The latest push was the notice that marks the next message as published by a client.
    pub(crate) has_published_notice: bool,
    /// The names of the commands that the pool's user may run with any arguments (`redis/permissions.rs`).
    pub(crate) allowed_commands: Vec<Vec<u8>>,
    /// The scripts that have been loaded through this link.
    pub scripts: HashSet<Digest>,
    /// When the timeout of the pending blocking command ends, or 0.
    pub(crate) blocked_until_us: u64,
    /// When the link last made progress.
    pub(crate) active_us: u64,
    pub(crate) is_queued_for_flush: bool,
}

impl Link {
    /// Writes the handshake that `auth_proxy` accepts on the node.
    pub(crate) fn write_handshake(
        &mut self,
        node: &NodeRoute,
        secret: &[u8],
        purpose: Purpose,
        owner: Option<&Client>,
    ) {
        let profile = &self.pool.profile;
        let token = proxy_token(secret, &node.run_id, profile.certificate_users.as_bytes());
        let version = if profile.is_resp3 || self.lane == Lane::Subscription { "resp3" } else { "resp2" };
        let subscriber_id = owner.map_or(0, Client::subscriber_id);
        let mut options = match (self.lane, purpose) {
            (Lane::Shared, Purpose::Redis) => format!("{version} shared hidden"),
            (Lane::Shared, _) => format!("{version} shared"),
            (Lane::Subscription | Lane::Dedicated, _) => {
                format!("{version} private {SUBSCRIBER_OPTION}{subscriber_id}")
            }
            _ => format!("{version} private"),
        };
        match (self.lane, self.shared) {
            (Lane::Shared, SharedLink::Main) => {
                options += &format!(" {NO_KEY_WAIT_OPTION} {NO_DISK_WAIT_OPTION}")
            }
            (Lane::Shared, SharedLink::Write) => options += &format!(" {NO_KEY_WAIT_OPTION}"),
            _ => {}
        }
        options += &format!(" {KEEPS_REPLIES_OPTION} {CLIENTS_MAX_OPTION}{}", budget::clients_max());
        if owner.and_then(|client| client.dedicated.as_ref()).is_some_and(|dedicated| dedicated.state.id == 0)
        {
            options += &format!(" {NEW_CLIENT_OPTION}");
        }
        if profile.needs_credentials {
            options += &format!(" {NEEDS_CREDENTIALS_OPTION}");
        }
        let database = profile.database.to_string();
        let mut args = vec![&b"AUTH"[..], INTERNAL_USER, b"PROXY"];
        args.extend([&token, &profile.certificate_users, &database, &options].map(String::as_bytes));
        args.extend(profile.credentials.iter().flat_map(|(user, password)| [user.as_slice(), password]));
        self.output.array(args.len());
        args.into_iter().for_each(|arg| self.output.bulk(arg));
    }

    /// Writes a command that restores the owner's state. It must precede all operations.
    pub(crate) fn write_setup(&mut self, args: &[impl AsRef<[u8]>]) {
        self.output.array(args.len());
        args.iter().for_each(|arg| self.output.bulk(arg.as_ref()));
        self.setup_replies += 1;
    }

    /// Loads a cached script, if the node may lack it.
    pub(crate) fn load_script(&mut self, shared: &Shared, digest: &Digest, now_us: u64) {
        if self.scripts.contains(digest) {
            return;
        }
        let cache = lock(&shared.scripts);
        let (command, script) = match self.lane {
            Lane::Dedicated => (SCRIPT_COMMAND, cache.accepted_elsewhere(digest, self.node_id)),
            _ => (&b"SCRIPT"[..], cache.get(digest)),
        };
        drop(cache);
        if let Some(script) = script {
            if self.scripts.len() == LINK_SCRIPTS_MAX {
                self.scripts.clear();
            }
            self.scripts.insert(*digest);
            self.write_unanswered(&[command, b"LOAD", &script], now_us);
        }
    }

    /// Writes a command whose reply is discarded.
    pub(crate) fn write_unanswered(&mut self, args: &[&[u8]], now_us: u64) {
        self.output.array(args.len());
        args.iter().for_each(|arg| self.output.bulk(arg));
        self.push_pending(Pending::default(), now_us);
    }

    /// Records that an operation has been written to the output.
    #[inline]
    pub(crate) fn push_pending(&mut self, pending: Pending, now_us: u64) {
        if self.pending.is_empty() {
            self.active_us = now_us;
        }
        self.pending.push_back(pending);
        self.unsent += 1;
    }
}

/// Starts connecting to a node. Requests can be written at once, and are sent when the connection is ready.
pub(super) fn connect(node: &NodeRoute, settings: &Settings) -> Result<(OwnedFd, Transport), Errno> {
    let open = |family| {
        net::socket_with(family, SocketType::STREAM, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC, None)
    };
    let is_local = !node.unix_socket.is_empty();
    if is_local {
        let socket = open(AddressFamily::UNIX)?;
        // A node whose Unix socket is missing or busy still has its TCP port.
        if SocketAddrUnix::new(node.unix_socket.as_str())
            .and_then(|path| net::connect(&socket, &path))
            .is_ok()
        {
            sockopt::set_socket_send_buffer_size(&socket, UNIX_SEND_BUFFER_BYTES)?;
            return Ok((socket, Transport::Plaintext));
        }
    }
    let socket = open(if node.address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 })?;
    sockopt::set_tcp_nodelay(&socket, true)?;
    configure_link(&socket);
    match net::connect(&socket, &node.address) {
        Ok(()) | Err(Errno::INPROGRESS) => {}
        Err(error) => return Err(error),
    }
    let connector =
        settings.tls.connector.clone().filter(|_| !is_local && settings.config.tls.links_use_tls());
    let stream = connector.map(|connector| TlsStream::connect(connector, &node.host)).transpose();
    let transport = stream
        .map_err(|_| Errno::INVAL)?
        .map_or(Transport::Plaintext, |stream| Transport::Tls(Box::new(stream)));
    Ok((socket, transport))
}
