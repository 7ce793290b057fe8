//! Decides which connections a node serves, within `maxclients` and its descriptor budget.

use std::num::NonZeroU32;

use pycluster_protocol::CommandError;
use pycluster_system::descriptors::{Budget, OWN_CONNECTIONS_RESERVED, Role};
use pycluster_system::sockets::MAX_CLIENTS_ERROR;

use crate::clients::{Admission, Session, SessionFlags};
use crate::server::Server;

impl Server {
    /// Returns the node's role in the descriptor budget.
    pub fn budget_role(&self) -> Role {
        Role::of_node(self.ownership.is_member)
    }

    /// Returns the `maxclients` that a session sees. A proxy may be able to serve fewer clients than the node.
    pub fn announced_maxclients(&self, session: Option<&Session>) -> u64 {
        let proxy_max = session.and_then(|session| session.proxy_clients_max).map(NonZeroU32::get);
        proxy_max.map_or(u64::MAX, u64::from).min(self.config.maxclients as u64)
    }

    /// Returns whether one more connection of this kind fits.
    pub fn has_room_for(&self, admission: Admission) -> bool {
        let count = |admission| self.clients.admissions().count(admission);
        let own = count(Admission::Cluster).saturating_sub(OWN_CONNECTIONS_RESERVED);
        let used = count(Admission::Client) + count(Admission::Link) + own;
        match admission {
            Admission::Client => {
                count(Admission::Client) < self.config.maxclients as u64
                    && used < Budget::current().clients(self.budget_role())
            }
            Admission::Link => used < Budget::current().descriptors(),
            Admission::Cluster | Admission::Provisional => true,
        }
    }

    /// Admits a provisional connection as `admission`, or changes the kind of an admitted one.
    ///
    /// # Errors
    /// There is no room, and the connection closes after the reply.
    pub fn admit(&mut self, session: &mut Session, admission: Admission) -> Result<(), CommandError> {
        if session.flags.contains(SessionFlags::PROVISIONAL) && !self.has_room_for(admission) {
            return Err(self.refuse(session));
        }
        self.clients.set_admission(session, admission);
        Ok(())
    }

    /// Closes a connection after its next reply, and returns that reply.
    pub fn refuse(&mut self, session: &mut Session) -> CommandError {
        self.count_rejected_connection();
        session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        CommandError::from_static(MAX_CLIENTS_ERROR)
    }
}
