//! Access control: authenticates clients, applies ACL changes to their sessions and records denials.
//!
//! Each session references an immutable user. Modifying a user creates a new one and replaces it in all
//! sessions.

use std::sync::Arc;

use pycluster_config::Config;
use pycluster_protocol::proxy_link::USER_CHANGED_NOTICE;
use pycluster_protocol::{CommandError, INTERNAL_USER, SubscriptionKind, proxy_token, relay_token};
use pycluster_system::clock::Now;
use pycluster_system::sockets::PROTECTED_MODE_ERROR;

use crate::acl::{AclLog, DenialRecord, User, Users, superuser};
use crate::clients::{ClientInfo, Clients, Session, SessionFlags, WaitReason};

/// The ACL users, the ACL log and the denial counters.
#[derive(Debug, Default)]
pub struct AccessControl {
    pub users: Users,
    pub log: AclLog,
    pub denied: DeniedCounts,
    /// The secret that authenticates the cluster's own processes, independently of the ACL users. During a
    /// rotation the value has two lines: the current secret, then the previous secret. Other processes may
    /// still use the previous secret.
    pub internal_secret: Vec<u8>,
    /// The `requirepass` value that was last applied to the default user.
    password: Vec<u8>,
}

/// The ACL denial counters that INFO reports.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeniedCounts {
    pub logins: u64,
    /// Client certificates that name no enabled user.
    pub certificates: u64,
    pub commands: u64,
    pub keys: u64,
    pub channels: u64,
    pub databases: u64,
}

impl AccessControl {
    /// Authenticates a new client as the first enabled user named by its certificate, and returns whether
    /// there is such a user. Otherwise the client becomes the default user and may have to log in.
    pub fn authenticate_new_client(&self, session: &mut Session) -> bool {
        let mut named = session.certificate_users.iter().filter_map(|name| self.users.get(name.as_bytes()));
        if let Some(user) = named.find(|user| user.is_enabled()) {
            mark_authenticated(session, user, false);
            return true;
        }
        session.set_user(self.users.default_user());
        session.flags.set(SessionFlags::UNAUTHENTICATED, !self.serves_anonymously(session));
        false
    }

    /// Sets whether protected mode applies to a client. A client that has logged in stays logged in.
    pub fn set_needs_credentials(&self, session: &mut Session, is_needed: bool) {
        if session.flags.contains(SessionFlags::NEEDS_CREDENTIALS) != is_needed {
            session.flags.toggle(SessionFlags::NEEDS_CREDENTIALS);
            if is_needed || session.flags.contains(SessionFlags::UNAUTHENTICATED) {
                self.authenticate_new_client(session);
            }
        }
    }

    #[inline]
    fn serves_anonymously(&self, session: &Session) -> bool {
        self.users.allows_anonymous() && !session.flags.contains(SessionFlags::NEEDS_CREDENTIALS)
    }

    /// Returns whether only protected mode keeps the client from acting as the default user.
    fn is_protected_from(&self, session: &Session) -> bool {
        self.users.allows_anonymous() && session.flags.contains(SessionFlags::NEEDS_CREDENTIALS)
    }

    /// Returns the error for a missing or failed login: `usual`, unless protected mode is the reason.
    #[cold]
    pub fn refusal(&self, session: &Session, usual: CommandError) -> CommandError {
        if self.is_protected_from(session) { CommandError::from_static(PROTECTED_MODE_ERROR) } else { usual }
    }

    /// Returns the accepted cluster secrets, the current one first.
    fn secrets(&self) -> impl Iterator<Item = &[u8]> {
        self.internal_secret.split(|&byte| byte == b'\n')
    }

    /// Applies `requirepass` to the default user if the setting has changed.
    pub fn apply_requirepass(&mut self, clients: &mut Clients, password: &[u8]) {
        if self.password != password {
            self.password = password.to_vec();
            let mut user = User::clone(self.users.default_user());
            user.set_password(password);
            self.put_user(clients, None, user);
        }
    }

    /// Records a denial in the ACL log.
    pub(crate) fn log_denial(
        &mut self,
        denial: DenialRecord,
        line: &ClientInfo<'_>,
        now: Now,
        config: &Config,
    ) {
        let mut client = Vec::new();
        line.write(now, &mut client);
        let client = String::from_utf8_lossy(client.trim_ascii_end()).into_owned();
        self.log.push(denial, client, now.unix_ms(), config.acllog_max_len as usize);
    }

    /// Returns whether the client still has to log in. A client that connected while no password was required
    /// never has to log in.
    #[inline]
    pub fn is_unauthenticated(&self, session: &Session) -> bool {
        session.flags.contains(SessionFlags::UNAUTHENTICATED) && !self.serves_anonymously(session)
    }

    /// Authenticates the client as user `name` and returns whether that succeeded. On failure the client
    /// keeps its current user. In protected mode, a login as a user without a password proves nothing and fails.
    pub fn log_in(&self, session: &mut Session, name: &[u8], password: &[u8]) -> bool {
        // Accept the secret as a password too: a client that has the secret could also pass the challenge.
        let is_internal = name == INTERNAL_USER
            && self.secrets().next().is_some_and(|secret| constant_time_eq(secret, password));
        if is_internal {
            mark_authenticated(session, superuser(), true);
        } else if let Some(user) = self.users.authenticate(name, password)
            && !(user.needs_no_password() && self.is_protected_from(session))
        {
            mark_authenticated(session, user, false);
        } else {
            return false;
        }
        true
    }

    /// Authenticates the client as one of the cluster's own processes if `proof` answers its pending
    /// challenge. Returns this node's proof for mutual authentication. Each challenge allows only one
    /// attempt.
    pub fn authenticate_cluster_member(&self, session: &mut Session, proof: &[u8]) -> Option<String> {
        let challenge = session.challenge.take()?;
        let answer = self.secrets().find_map(|secret| challenge.verify_and_respond(secret, proof))?;
        mark_authenticated(session, superuser(), true);
        // The console continues as its own client's user, on the nodes of every host.
        session.flags.remove(SessionFlags::NEEDS_CREDENTIALS);
        Some(answer)
    }

    /// Returns whether `token` shows that the cluster's bus authorised a relay to forward clients to the
    /// incarnation `run_id`.
    pub fn verify_relay_token(&self, run_id: &str, token: &[u8]) -> bool {
        self.secrets().any(|secret| constant_time_eq(relay_token(secret, run_id).as_bytes(), token))
    }

    /// Returns whether `token` shows that one of the cluster's proxies is connecting to the incarnation `run_id`.
    pub fn verify_proxy_token(&self, run_id: &str, certificate_users: &[u8], token: &[u8]) -> bool {
        self.secrets()
            .any(|secret| constant_time_eq(proxy_token(secret, run_id, certificate_users).as_bytes(), token))
    }

    /// Adds a user or replaces the user of the same name. Connected clients get the new permissions, and are
    /// disconnected if they are subscribed to a channel that is now forbidden. `current_client` is the client
    /// whose command is running.
    pub fn put_user(&mut self, clients: &mut Clients, current_client: Option<&mut Session>, user: User) {
        let user = Arc::new(user);
        if let Some(old) = self.users.put(user.clone()) {
            self.replace_user(clients, current_client, &old, Some(&user));
        }
    }

    /// Deletes a user and disconnects its clients. Returns false if the user does not exist.
    pub fn delete_user(&mut self, clients: &mut Clients, current_client: &mut Session, name: &[u8]) -> bool {
        let Some(old) = self.users.remove(name) else { return false };
        self.replace_user(clients, Some(current_client), &old, None);
        true
    }

    /// Replaces all users. If `users` has no explicit rules for the default user, a non-empty `password`
    /// becomes the default user's password.
    pub fn load_users(&mut self, clients: &mut Clients, users: Users, password: &[u8]) {
        let old = std::mem::replace(&mut self.users, users);
        if !self.users.has_explicit_default() && !password.is_empty() {
            let mut user = User::clone(self.users.default_user());
            user.set_password(password);
            self.users.put(Arc::new(user));
        }
        for user in old.iter() {
            let new = self.users.get(user.name()).cloned();
            self.replace_user(clients, None, user, new.as_ref());
        }
    }

    fn replace_user(
        &self,
        clients: &mut Clients,
        current_client: Option<&mut Session>,
        old: &Arc<User>,
        new: Option<&Arc<User>>,
    ) {
        withdraw_allowed_commands(clients, old);
        let loses_channels = new.is_none_or(|new| !new.covers_channels_of(old));
        let loses_logins = new.is_none_or(|new| !new.accepts_logins_of(old));
        let default = self.users.default_user().clone();
        let mut to_disconnect = Vec::new();
        let replace = |session: &mut Session| {
            if !Arc::ptr_eq(&session.user, old) {
                return false;
            }
            let retained_user = new.filter(|new| !loses_channels || are_subscriptions_allowed(session, new));
            session.set_user(retained_user.unwrap_or(&default));
            session.flags.set(
                SessionFlags::UNAUTHENTICATED,
                retained_user.is_none() || session.flags.contains(SessionFlags::UNAUTHENTICATED),
            );
            if loses_logins {
                session.flags.insert(SessionFlags::OUTDATED_LOGIN);
            }
            retained_user.is_none()
        };
        if let Some(session) = current_client
            && replace(session)
        {
            session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        }
        for client in clients.others_mut() {
            if !replace(&mut client.session) {
                continue;
            }
            // This client may be waiting for the reply to the command that caused the change, so deliver that
            // reply first.
            match client.session.waiting {
                WaitReason::Control(_) => client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY),
                _ => to_disconnect.push(client.key),
            }
        }
        for key in to_disconnect {
            clients.kill(key);
        }
    }
}

/// Makes the proxies check the permissions for the split requests of `user` again.
fn withdraw_allowed_commands(clients: &mut Clients, user: &Arc<User>) {
    let (mut notified, mut to_disconnect) = (Vec::new(), Vec::new());
    for client in clients.others_mut() {
        let session = &mut client.session;
        if !session.flags.contains(SessionFlags::SKIPS_PERMISSION_CHECKS) || !Arc::ptr_eq(&session.user, user)
        {
            continue;
        }
        session.flags.remove(SessionFlags::SKIPS_PERMISSION_CHECKS);
        // The notice must not appear within an incomplete reply.
        if session.partial_reply.is_some() || session.listing.is_some() {
            to_disconnect.push(client.key);
        } else {
            client.reply.raw(USER_CHANGED_NOTICE);
            notified.push(client.key);
        }
    }
    for key in notified {
        clients.schedule_processing(key);
    }
    for key in to_disconnect {
        clients.kill(key);
    }
}

fn mark_authenticated(session: &mut Session, user: &Arc<User>, is_internal: bool) {
    session.flags.set(SessionFlags::INTERNAL, is_internal);
    session.set_user(user);
    session.flags.remove(SessionFlags::UNAUTHENTICATED | SessionFlags::OUTDATED_LOGIN);
}

/// Compares `given` with `secret` in constant time. An empty secret never matches.
fn constant_time_eq(secret: &[u8], given: &[u8]) -> bool {
    let differing = secret.iter().zip(given).fold(0, |bits, (a, b)| bits | (a ^ b));
    !secret.is_empty() && secret.len() == given.len() && differing == 0
}

/// Returns whether `user` is allowed all of the client's subscriptions.
fn are_subscriptions_allowed(session: &Session, user: &User) -> bool {
    let Some(subscriptions) = &session.subscriptions else { return true };
    [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard].into_iter().all(|topic| {
        let mut names = subscriptions.table_for(topic).iter();
        names.all(|name| user.may_subscribe(&name.bytes, topic == SubscriptionKind::Pattern))
    })
}

/// The context in which a denied command was issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialContext {
    /// Sent directly by the client.
    TopLevel,
    /// Part of a transaction.
    Multi,
    /// Called by a script.
    Script,
}

impl DenialContext {
    /// Returns the context of the client's next command.
    pub fn of(session: &Session) -> Self {
        let is_queued = session.flags.intersects(SessionFlags::MULTI | SessionFlags::IN_EXEC);
        if is_queued { Self::Multi } else { Self::TopLevel }
    }

    /// Returns the `context` field of ACL LOG.
    pub fn name(self) -> &'static str {
        match self {
            Self::TopLevel => "toplevel",
            Self::Multi => "multi",
            Self::Script => "lua",
        }
    }
}
