//! Engine methods for ACL users and the cluster secret.

use pycluster_server::acl::Users;
use pycluster_server::clients::{Session, SessionFlags};

use super::{Engine, EngineError};

impl Engine {
    /// Replaces all users with those in the text of an ACL file. `path` is only used in error messages.
    ///
    /// # Errors
    /// The file is invalid. The error lists every problem, and the users are unchanged.
    pub fn load_users(&mut self, text: &[u8], path: &str) -> Result<(), EngineError> {
        let server = &mut self.core.server;
        let users = Users::parse(text, path, server.acl_rule_context())
            .map_err(|errors| EngineError::Invalid(String::from_utf8_lossy(&errors).into_owned()))?;
        server.access.load_users(&mut server.clients, users, &server.config.requirepass);
        Ok(())
    }

    /// Closes all connections of a user, even while a script is busy. Replication links are exempt.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn close_clients_of(&mut self, user: &[u8]) -> Result<(), EngineError> {
        let links = SessionFlags::PRIMARY | SessionFlags::REPLICA;
        self.close_clients(|session| session.user.name() == user && !session.flags.intersects(links))
    }

    /// Closes the links of all replicas, which then reconnect with a partial resync.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn close_replica_links(&mut self) -> Result<(), EngineError> {
        self.close_clients(|session| session.flags.contains(SessionFlags::REPLICA))
    }

    fn close_clients(&mut self, predicate: impl Fn(&Session) -> bool) -> Result<(), EngineError> {
        self.ensure_open()?;
        let clients = &mut self.core.server.clients;
        let matching = clients.others().filter(|client| predicate(&client.session));
        for key in matching.map(|client| client.key).collect::<Vec<_>>() {
            clients.kill(key);
        }
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    /// Sets the secret with which the cluster's own processes authenticate as `internal connection`, an
    /// unrestricted user. An optional second line holds the previous secret, which other processes may still
    /// use.
    pub fn set_secret(&mut self, secret: &[u8]) {
        self.core.server.access.internal_secret = secret.to_vec();
    }

    /// Returns the current secret, which may have changed since [`Self::set_secret`] set it.
    pub fn secret(&self) -> &[u8] {
        &self.core.server.access.internal_secret
    }

    /// Returns all users in ACL file format.
    pub fn users_text(&self) -> Vec<u8> {
        self.core.server.access.users.to_text()
    }
}
