//! Groups the clients that can share links: those with the same user, database and protocol version.

use std::cell::{Cell, RefCell};

use pycluster_protocol::CommandError;
use pycluster_system::sockets::PROTECTED_MODE_ERROR;

use super::SharedLink;
use crate::table::Key;

/// The state that a link has on its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Profile {
    /// The user name and password with which the clients have logged in.
    pub credentials: Option<(Vec<u8>, Vec<u8>)>,
    /// The user names in the clients' certificate, separated by spaces.
    pub certificate_users: String,
    pub database: usize,
    pub is_resp3: bool,
    /// The links carry only the logins of clients, so their user changes and is never relied on.
    pub(crate) is_for_logins: bool,
    /// Protected mode applies to the clients; see `Config::needs_credentials`.
    pub(crate) needs_credentials: bool,
}

impl Profile {
    /// Returns the profile after RESET, which keeps only the properties of the connection.
    pub(crate) fn after_reset(&self) -> Self {
        let (certificate_users, needs_credentials) = (self.certificate_users.clone(), self.needs_credentials);
        Self { certificate_users, needs_credentials, ..Self::default() }
    }

    /// Returns whether the clients act as a user that can be revoked.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.credentials.is_some() || !self.certificate_users.is_empty()
    }
}

/// The shared links of one profile on one worker.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    pub(crate) profile: Profile,
    /// The two shared links to each node, in the order of the nodes in the routes.
    pub links: RefCell<Vec<Key>>,
    /// The user that the nodes have assigned to the links.
    pub user: RefCell<Option<Vec<u8>>>,
    /// Whether the profile needed no login when a node was last queried, and the time of that query.
    pub access: Cell<Option<(bool, u64)>>,
    /// The reason for the latest refusal was protected mode, not a password.
    pub(crate) is_protected: Cell<bool>,
    /// A node has rejected the credentials, so the clients must be disconnected.
    pub(crate) is_revoked: Cell<bool>,
    /// At a Redis port, the clients use only their dedicated links until this time.
    pub(crate) unshared_until_us: Cell<u64>,
}

impl Pool {
    /// Returns the error for a client that must log in: `usual`, unless protected mode is the reason.
    #[cold]
    pub(crate) fn refusal(&self, usual: CommandError) -> CommandError {
        if self.is_protected.get() { CommandError::from_static(PROTECTED_MODE_ERROR) } else { usual }
    }

    #[inline]
    pub(crate) fn link_to(&self, node: usize, shared: SharedLink) -> Key {
        self.links.borrow().get(link_index(node, shared)).copied().unwrap_or_default()
    }

    pub(crate) fn set_link(&self, node: usize, shared: SharedLink, link: Key) {
        let (mut links, index) = (self.links.borrow_mut(), link_index(node, shared));
        let length = links.len().max(index + 1);
        links.resize(length, Key::default());
        links[index] = link;
    }
}

#[inline]
fn link_index(node: usize, shared: SharedLink) -> usize {
    2 * node + usize::from(shared == SharedLink::Write)
}
