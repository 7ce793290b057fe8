//! The connection handshake: AUTH and HELLO.

use std::net::SocketAddr;
use std::num::NonZeroU32;

use pycluster_protocol::proxy_link::{
    CLIENTS_MAX_OPTION, NEW_CLIENT_OPTION, NO_DISK_WAIT_OPTION, NO_KEY_WAIT_OPTION, SUBSCRIBER_OPTION,
};
use pycluster_protocol::{
    Challenge, CommandError, DEFAULT_USER, Group, INTERNAL_USER, NEEDS_CREDENTIALS_OPTION, validate_name,
};
use pycluster_resp::{Protocol, parse_i64};
use pycluster_server::clients::{Admission, SessionFlags};
use pycluster_system::version::HELLO_SERVER_NAME;

use super::BEFORE_AUTH_FLAGS;
use crate::Command;
use crate::call::{Call, CommandResult};

/// Authenticates the client as `user`.
///
/// # Errors
/// WRONGPASS or DENIED if the login fails. The client then keeps its current user.
fn authenticate(call: &mut Call<'_>, user: &[u8], password: &[u8]) -> CommandResult {
    let Call { spec, args, reply, session, server, .. } = call;
    if server.access.log_in(session, user, password) {
        return Ok(());
    }
    server.log_auth_failure(session, reply, spec, *args, user);
    Err(server.access.refusal(session, CommandError::WRONG_PASS))
}

/// AUTH [username] password
fn auth(call: &mut Call<'_>) -> CommandResult {
    let (user, password) = match call.args.len() {
        2 if call.server.access.users.default_user().needs_no_password() => {
            let error = CommandError::from_static(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                 configuration is correct?",
            );
            return Err(call.server.access.refusal(call.session, error));
        }
        2 => (DEFAULT_USER, call.args.get(1)),
        3 => (call.args.get(1), call.args.get(2)),
        4 if call.args.get(1) == INTERNAL_USER && call.server.ownership.is_member => {
            return auth_cluster_member(call);
        }
        5 | 6 if call.args.get(1) == INTERNAL_USER && call.server.ownership.is_member => {
            return auth_relay(call);
        }
        7 | 9 if call.args.get(1) == INTERNAL_USER && call.args.get(2) == b"PROXY" => {
            return auth_proxy(call);
        }
        _ => return Err(CommandError::SYNTAX),
    };
    authenticate(call, user, password)?;
    if call.session.flags.contains(SessionFlags::INTERNAL) {
        call.server.admit(call.session, Admission::Cluster)?;
    }
    call.reply.ok();
    Ok(())
}

/// Mutual authentication between cluster processes; see [`Challenge`].
/// `AUTH "internal connection" CHALLENGE number` returns the node's nonce, and
/// `AUTH "internal connection" PROOF digits` returns the node's own proof. An authenticated peer may send
/// `SECRET` followed by the cluster's new secret.
fn auth_cluster_member(call: &mut Call<'_>) -> CommandResult {
    let Call { spec, args, reply, session, server, .. } = call;
    let given = args.get(3);
    match args.get(2) {
        b"CHALLENGE" => {
            let challenge = Challenge::for_nonce(given).ok_or(CommandError::SYNTAX)?;
            reply.simple(challenge.nonce());
            session.challenge = Some(Box::new(challenge));
        }
        b"PROOF" => {
            let Some(answer) = server.access.authenticate_cluster_member(session, given) else {
                server.log_auth_failure(session, reply, spec, *args, INTERNAL_USER);
                return Err(CommandError::WRONG_PASS);
            };
            server.admit(session, Admission::Cluster)?;
            reply.simple(&answer);
        }
        b"SECRET" if session.flags.contains(SessionFlags::INTERNAL) => {
            server.access.internal_secret = given.to_vec();
            reply.ok();
        }
        _ => return Err(CommandError::SYNTAX),
    }
    Ok(())
}

/// `AUTH "internal connection" RELAY address token [port]`: the relay handshake. The rest of the connection
/// carries the traffic of a client that connected on another host, either to the plain port or to the shard's
/// memcached port `port`. `address` is the client's address, or `-` if it runs on the relay's machine.
fn auth_relay(call: &mut Call<'_>) -> CommandResult {
    let result = accept_relay_handshake(call);
    if result.is_err() && call.server.config.tls.requires_tls() {
        // Only an authenticated relay may use plaintext from another host.
        call.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    }
    result
}

fn accept_relay_handshake(call: &mut Call<'_>) -> CommandResult {
    let Call { args, reply, session, server, .. } = call;
    if args.get(2) != b"RELAY" {
        return Err(CommandError::SYNTAX);
    }
    if !server.access.verify_relay_token(&server.identity.run_id, args.get(4)) {
        // After a crash, a relay has the previous incarnation's token until its bus sends a new route.
        return Err(CommandError::from_static("TRYAGAIN the relay's token is not valid for this node"));
    }
    if !server.listeners.serves_plain_port {
        return Err(CommandError::from_static("TRYAGAIN Another node serves the plain port"));
    }
    let port = parse_i64(args.get(5));
    let memcached =
        server.listeners.memcached_ports.iter().copied().find(|(other, _)| port == Some(i64::from(*other)));
    if port.is_some() && memcached.is_none() {
        return Err(CommandError::from_static("TRYAGAIN This node does not serve that memcached port"));
    }
    server.admit(session, Admission::Client)?;
    let address = std::str::from_utf8(args.get(3)).ok().and_then(|text| text.parse::<SocketAddr>().ok());
    if let Some(address) = address {
        session.address = address.to_string();
    }
    server.access.set_needs_credentials(session, server.config.protected_mode && args.get(3) != b"-");
    session
        .flags
        .insert(SessionFlags::PLAIN_PORT | SessionFlags::RELAYED | SessionFlags::RELAY_HANDSHAKE_DONE);
    reply.ok();
    if let Some((_, db)) = memcached {
        session.use_memcached(reply, db);
    }
    Ok(())
}

/// `AUTH "internal connection" PROXY token certificate-users database options [user password]`: the handshake of a proxy's link. Replies with the name of the link's user.
///
/// The proxy sends requests without waiting for the reply, so a failure closes the connection.
fn auth_proxy(call: &mut Call<'_>) -> CommandResult {
    call.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    let (token, certificate_users, options) = (call.args.get(3), call.args.get(4), call.args.get(6));
    if !call.server.access.verify_proxy_token(&call.server.identity.run_id, certificate_users, token) {
        return Err(CommandError::from_static("TRYAGAIN the proxy's token is not valid for this node"));
    }
    let has_option = |name: &str| options.split(|byte| *byte == b' ').any(|option| option == name.as_bytes());
    let admission = match (has_option("shared"), has_option(NEW_CLIENT_OPTION)) {
        (true, _) => Admission::Cluster,
        (false, true) => Admission::Client,
        (false, false) => Admission::Link,
    };
    call.server.admit(call.session, admission)?;
    let names = String::from_utf8_lossy(certificate_users);
    call.session.certificate_users = names.split_terminator(' ').map(str::to_owned).collect();
    call.session.flags.remove(SessionFlags::NEEDS_CREDENTIALS);
    if call.args.len() == 9 {
        authenticate(call, call.args.get(7), call.args.get(8))?;
    } else if !call.server.access.authenticate_new_client(call.session) {
        // New clients join this link for as long as it is open, so a password that is set later must apply to it.
        call.session.flags.insert(SessionFlags::UNAUTHENTICATED);
    }
    // A client that has logged in stays connected if its user's password is removed, so this follows the login.
    call.session.flags.set(SessionFlags::NEEDS_CREDENTIALS, has_option(NEEDS_CREDENTIALS_OPTION));
    let database = usize::try_from(call.parse_integer(5)?).ok();
    call.session.db = database
        .filter(|database| *database < call.server.config.databases as usize)
        .ok_or(CommandError::DB_INDEX_OUT_OF_RANGE)?;
    if has_option("hidden") {
        if call.is_unauthenticated() || !call.server.allows_hidden_links() {
            return Err(CommandError::from_static("TRYAGAIN each client must use its dedicated link"));
        }
        // The proxy sends only the requests of clients that their dedicated links have authenticated.
        call.session.flags.remove(SessionFlags::UNAUTHENTICATED);
        call.session.flags.insert(SessionFlags::HIDDEN_LINK);
    }
    call.session.lib_name = b"pycluster-proxy".to_vec();
    call.session.flags.remove(SessionFlags::CLOSE_AFTER_REPLY);
    call.session.flags.insert(SessionFlags::PROXY_LINK);
    call.session.flags.set(SessionFlags::NO_DISK_WAIT, has_option(NO_DISK_WAIT_OPTION));
    call.session.flags.set(SessionFlags::NO_KEY_WAIT, has_option(NO_KEY_WAIT_OPTION));
    for option in options.split(|byte| *byte == b' ') {
        match option {
            b"resp3" => call.reply.protocol = Protocol::Resp3,
            b"shared" => call.session.flags.insert(SessionFlags::SHARED_LINK),
            _ => {
                let number = |name: &str| option.strip_prefix(name.as_bytes()).and_then(parse_i64);
                if let Some(id) = number(SUBSCRIBER_OPTION) {
                    call.session.subscriber_id = id.unsigned_abs().try_into().ok();
                } else if let Some(clients) = number(CLIENTS_MAX_OPTION) {
                    call.session.proxy_clients_max = u32::try_from(clients).ok().and_then(NonZeroU32::new);
                }
            }
        }
    }
    call.reply.bulk(call.session.user.name());
    if call.server.has_dropped_subscriber(call.session) {
        // This rejects the link's first request, so the proxy disconnects its client instead of hiding the gap.
        call.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        call.reply.raw(b"?ERR the subscriber's messages have exceeded client-output-buffer-limit\r\n");
    }
    Ok(())
}

/// HELLO [protover [AUTH username password] [SETNAME clientname]]
fn hello(call: &mut Call<'_>) -> CommandResult {
    let protocol = match call.args.len() {
        1 => call.reply.protocol,
        _ => match parse_i64(call.args.get(1)) {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => return Err(CommandError::NO_PROTO),
            None => {
                return Err(CommandError::from_static(
                    "ERR Protocol version is not an integer or out of range",
                ));
            }
        },
    };
    let Options { credentials, name } = Options::parse(call)?;
    if let Some((user, password)) = credentials {
        authenticate(call, user, password)?;
    }
    if call.is_unauthenticated() {
        let error = CommandError::from_static(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH \
             <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the \
             same time",
        );
        return Err(call.server.access.refusal(call.session, error));
    }
    if let Some(name) = name {
        call.session.name = name.to_vec();
    }
    call.reply.protocol = protocol;
    write_hello_reply(call);
    Ok(())
}

/// The options that follow the protocol version.
#[derive(Default)]
struct Options<'a> {
    credentials: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(call: &Call<'a>) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = 2;
        while index < call.args.len() {
            let remaining = call.args.len() - index - 1;
            if call.is_keyword(index, "AUTH") && remaining >= 2 {
                options.credentials = Some((call.args.get(index + 1), call.args.get(index + 2)));
                index += 3;
            } else if call.is_keyword(index, "SETNAME") && remaining >= 1 {
                options.name = Some(validate_name(call.args.get(index + 1))?);
                index += 2;
            } else {
                let option = call.args.get(index);
                return Err(CommandError::with_quoted_input(
                    "ERR Syntax error in HELLO option '",
                    option,
                    "'",
                ));
            }
        }
        Ok(options)
    }
}

/// Writes the HELLO reply, which describes the server and the connection.
fn write_hello_reply(call: &mut Call<'_>) {
    let identity = &call.server.identity;
    let role = if call.server.ownership.topology.is_replica() { "replica" } else { "master" };
    let mode = if identity.cluster { "cluster" } else { "standalone" };
    let zone = call.server.config.get("availability-zone").unwrap_or_default();
    let version = call.server.config.redis_version.to_string();
    let reply = &mut *call.reply;
    reply.map(if zone.is_empty() { 7 } else { 8 });
    for (field, value) in [("server", HELLO_SERVER_NAME), ("version", &version)] {
        reply.bulk(field.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"proto");
    reply.integer(if reply.protocol == Protocol::Resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.integer(call.session.id as i64);
    for (field, value) in [("mode", mode), ("role", role)] {
        reply.bulk(field.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"modules");
    reply.array(0);
    if !zone.is_empty() {
        reply.bulk(b"availability_zone");
        reply.bulk(zone.as_bytes());
    }
}

pub(super) const TABLE: &[Command] = &[
    Command::new("auth", -2, Group::Connection, auth)
        .flags(BEFORE_AUTH_FLAGS)
        .usage("[username] password")
        .with_docs("1.0.0", "Log in with a password and an optional user name."),
    Command::new("hello", -1, Group::Connection, hello)
        .flags(BEFORE_AUTH_FLAGS)
        .usage("[protover [AUTH username password] [SETNAME clientname]]")
        .with_docs("6.0.0", "Select the protocol version, and optionally log in and name the connection."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn hello_reports_the_availability_zone_if_set() {
        let mut node = Node::standalone();
        assert!(node.run("HELLO 2").starts_with("*14\r\n"));
        node.run("CONFIG SET availability-zone here");
        let reply = node.run("HELLO 3");
        assert!(reply.starts_with("%8\r\n") && reply.ends_with("$17\r\navailability_zone\r\n$4\r\nhere\r\n"));
    }

    const WRONG_PASS_REPLY: &str = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";

    fn node_with_password() -> Node {
        let mut node = Node::standalone();
        node.run("CONFIG SET requirepass secret");
        // A client that connected before the password was set stays authenticated until RESET.
        assert_eq!(node.run("PING"), "+PONG\r\n");
        assert_eq!(node.run("RESET"), "+RESET\r\n");
        node
    }

    #[test]
    fn hello_replies_in_the_selected_protocol() {
        let mut node = Node::standalone();
        let reply = node.run("HELLO 3");
        assert!(reply.starts_with("%7\r\n$6\r\nserver\r\n"), "{reply}");
        assert!(reply.contains("$5\r\nproto\r\n:3\r\n$2\r\nid\r\n:1\r\n"), "{reply}");
        assert!(
            reply.contains("$4\r\nmode\r\n$10\r\nstandalone\r\n$4\r\nrole\r\n$6\r\nmaster\r\n"),
            "{reply}"
        );
        assert!(node.run("HELLO").starts_with("*14\r\n"));
        assert!(Node::cluster_member().run("HELLO 2").contains("$4\r\nmode\r\n$7\r\ncluster\r\n"));
    }

    #[test]
    fn failed_hello_has_no_side_effects() {
        let mut node = Node::standalone();
        node.expect(&[
            ("HELLO 4", "-NOPROTO unsupported protocol version\r\n"),
            ("HELLO x", "-ERR Protocol version is not an integer or out of range\r\n"),
            ("HELLO 3 SETNAME", "-ERR Syntax error in HELLO option 'SETNAME'\r\n"),
            ("HELLO 3 SETNAME a AUTH default", "-ERR Syntax error in HELLO option 'AUTH'\r\n"),
            ("HELLO 3 SETNAME a AUTH nobody x", WRONG_PASS_REPLY),
            ("CLIENT GETNAME", "$-1\r\n"),
        ]);
        node.run("HELLO 2 AUTH default anything SETNAME a");
        assert_eq!(node.run("CLIENT GETNAME"), "$1\r\na\r\n");
    }

    #[test]
    fn unauthenticated_client_gets_noauth_until_it_logs_in() {
        let mut node = node_with_password();
        for command in ["PING", "NOSUCH", "GET", "CLIENT NOSUCH", "CLIENT ID"] {
            assert_eq!(node.run(command), "-NOAUTH Authentication required.\r\n", "{command}");
        }
        assert!(node.run("HELLO 3").starts_with("-NOAUTH HELLO must be called"));
        node.expect(&[
            ("HELLO 3 AUTH default wrong", WRONG_PASS_REPLY),
            ("AUTH secre", WRONG_PASS_REPLY),
            ("AUTH secret0", WRONG_PASS_REPLY),
            ("AUTH nobody secret", WRONG_PASS_REPLY),
            ("AUTH a b c", "-ERR syntax error\r\n"),
            ("AUTH secret", "+OK\r\n"),
            ("PING", "+PONG\r\n"),
            ("AUTH wrong", WRONG_PASS_REPLY),
            ("PING", "+PONG\r\n"),
        ]);
        let mut node = node_with_password();
        assert!(node.run("HELLO 2 AUTH default secret").starts_with("*14\r\n"));
        assert_eq!(node.run("PING"), "+PONG\r\n");
    }

    #[test]
    fn internal_auth_challenge_is_fresh_and_single_use() {
        let ours = "0".repeat(64);
        let challenge = [&b"AUTH"[..], b"internal connection", b"CHALLENGE", ours.as_bytes()];
        let proof = [&b"AUTH"[..], b"internal connection", b"PROOF", ours.as_bytes()];
        let mut node = Node::cluster_member();
        assert_eq!(node.run_binary(&proof), WRONG_PASS_REPLY.as_bytes());
        let theirs = [node.run_binary(&challenge), node.run_binary(&challenge)];
        assert_ne!(theirs[0], theirs[1]);
        assert_eq!((theirs[0].len(), theirs[0][0]), (1 + 64 + 2, b'+'));
        assert_eq!(node.run_binary(&proof), WRONG_PASS_REPLY.as_bytes());
        assert_eq!(node.session.challenge, None);
        assert_eq!(node.run_binary(&challenge[..3]), WRONG_PASS_REPLY.as_bytes());
        assert_eq!(Node::standalone().run_binary(&challenge), b"-ERR syntax error\r\n");
    }

    #[test]
    fn only_an_authenticated_member_can_rotate_the_cluster_secret() {
        let mut node = Node::cluster_member();
        node.core.server.access.internal_secret = b"new\nold".to_vec();
        let change = [&b"AUTH"[..], b"internal connection", b"SECRET", b"next"];
        assert_eq!(node.run_binary(&change), b"-ERR syntax error\r\n");
        // The previous secret is accepted only by challenge-response, because it may be derived from a
        // password.
        assert_eq!(node.run_binary(&[b"AUTH", b"internal connection", b"old"]), WRONG_PASS_REPLY.as_bytes());
        assert_eq!(node.run_binary(&[b"AUTH", b"internal connection", b"new"]), b"+OK\r\n");
        assert_eq!(node.run_binary(&change), b"+OK\r\n");
        assert_eq!(node.run_binary(&[b"AUTH", b"internal connection", b"new"]), WRONG_PASS_REPLY.as_bytes());
        assert_eq!(node.core.server.access.internal_secret, b"next");
    }

    #[test]
    fn removing_requirepass_lifts_the_authentication_requirement() {
        let mut node = node_with_password();
        node.core.server.config.requirepass.clear();
        let server = &mut node.core.server;
        server.access.apply_requirepass(&mut server.clients, &server.config.requirepass);
        assert_eq!(node.run("PING"), "+PONG\r\n");
        assert!(node.run("AUTH x").starts_with("-ERR AUTH <password> called without any password"));
        assert_eq!(node.run("AUTH default x"), "+OK\r\n");
    }
}
