//! The users, as files and settings have them.

use super::{Engine, EngineError};
use crate::acl::Users;
use crate::clients::{Session, SessionFlags};

impl Engine {
    /// Have the users of an ACL file and no others; `path` is for the error.
    ///
    /// # Errors
    /// All that is wrong with the file; then nothing has changed.
    pub fn load_users(&mut self, text: &[u8], path: &str) -> Result<(), EngineError> {
        let server = &mut self.core.server;
        let users = Users::parse(text, path, server.acl_basis())
            .map_err(|errors| EngineError::Invalid(String::from_utf8_lossy(&errors).into_owned()))?;
        server.access.load_users(&mut server.clients, users, &server.config.requirepass);
        Ok(())
    }

    /// Close the connections of a user, also while a script is busy. Links of replication are nobody's.
    ///
    /// # Errors
    /// The engine is closed, or the system refused to set a timer.
    pub fn close_clients_of(&mut self, user: &[u8]) -> Result<(), EngineError> {
        let links = SessionFlags::PRIMARY | SessionFlags::REPLICA;
        self.close_clients(|session| session.user.name() == user && !session.flags.intersects(links))
    }

    /// Close the links of all replicas, which then connect again and go on where they were.
    ///
    /// # Errors
    /// The engine is closed, or the system refused to set a timer.
    pub fn close_replica_links(&mut self) -> Result<(), EngineError> {
        self.close_clients(|session| session.flags.contains(SessionFlags::REPLICA))
    }

    fn close_clients(&mut self, is_meant: impl Fn(&Session) -> bool) -> Result<(), EngineError> {
        self.open()?;
        let clients = &mut self.core.server.clients;
        let meant = clients.others().filter(|client| is_meant(&client.session));
        for key in meant.map(|client| client.key).collect::<Vec<_>>() {
            clients.kill(key);
        }
        Ok(self.reactor.settle(&mut self.core)?)
    }

    /// Let in who logs in as `internal connection` with this secret, as the cluster's own processes do, and refuse nothing to
    /// them. A second line is the secret before, which others may still have.
    pub fn admit(&mut self, secret: &[u8]) {
        self.core.server.access.internal_secret = secret.to_vec();
    }

    /// What was given to [`Self::admit`], or has taken its place since.
    pub fn secret(&self) -> &[u8] {
        &self.core.server.access.internal_secret
    }

    /// The text of an ACL file with all users.
    pub fn users_text(&self) -> Vec<u8> {
        self.core.server.access.users.to_text()
    }
}
